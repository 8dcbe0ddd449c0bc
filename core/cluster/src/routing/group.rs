//! Groups of independent writes that share one log entry and are applied in order.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::boxed::boxed;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{CommandResult, Key, precheck_statements, result_dropped};
use quorumlite_transport::WireError;

use super::acknowledge::exempt;
use super::deadline::{WaitLimits, deadline, deadline_exceeded};
use super::leader::{Request, maybe_applied, replaced};
use super::request_id::{Caller, ExternalId};
use super::writes::{Round, Writes, check_size};
use crate::consensus::{MAX_COMMANDS, Proposed, codec};
use crate::proto;
use crate::proto::Method;

/// The size limit of a group's results, the same as for one write.
const MAX_RESULTS: usize = 16 << 20;

/// Error messages are truncated to this many characters, because a group may have many.
const MAX_MESSAGE: usize = 2000;

/// The results of a group, one for each command.
#[derive(Default)]
pub(super) struct GroupResults {
    pub results: Vec<CommandResult>,
    /// Only under the write lock: the index for [`Writes::acknowledge_applied`], or 0 if the results
    /// are already acknowledged.
    pub unacknowledged: u64,
}

/// One of several writes.
pub struct GroupedWrite {
    pub statement: Statement,
    pub key: Option<Key>,
    pub caller: Caller,
}

impl Writes {
    /// Executes writes in their order, each exactly once, and returns a result for each. There are no more of them
    /// than [`MAX_COMMANDS`].
    pub async fn execute_group(
        &self,
        writes: &[GroupedWrite],
        deadline: Instant,
    ) -> Vec<CommandResult> {
        let mut refusals = Vec::with_capacity(writes.len());
        for GroupedWrite { statement, .. } in writes {
            refusals.push(self.validate(statement, deadline).await.err());
        }
        let accepted = writes.iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let command = |(GroupedWrite { statement, key, caller }, _): (&GroupedWrite, _)| {
            let command = codec::statements_to_proto(std::slice::from_ref(statement), &[]);
            let key = key.as_ref().map(codec::key_to_proto);
            (proto::Command { key, fence: caller.fence, ..command }, caller.id)
        };
        let commands = accepted.map(command).collect();
        let mut results = self.send_in_turn(commands, deadline).await.into_iter();
        let mut next = || results.next().unwrap_or_else(|| Err(missing_result()));
        refusals.into_iter().map(|refusal| refusal.map_or_else(&mut next, Err)).collect()
    }

    /// Like [`Writes::send_group`], after this node's earlier transactions.
    pub(crate) async fn send_in_turn(
        &self,
        commands: Vec<(proto::Command, Option<ExternalId>)>,
        deadline: Instant,
    ) -> Vec<CommandResult> {
        let mut limits = deadline.into();
        match self.arbiter.queue.share(&mut limits).await {
            Ok(_turn) => self.send_group(commands, None, limits).await.results,
            Err(error) => vec![Err(error); commands.len()],
        }
    }

    /// Checks a write before it is sent.
    async fn validate(&self, statement: &Statement, deadline: Instant) -> Result<()> {
        check_size(statement.size(), 1)?;
        precheck_statements(std::slice::from_ref(statement))?;
        self.preflight(std::iter::once(statement.sql.as_str()), deadline).await
    }

    /// Gives `commands` their request IDs and executes them. Returns one result for each.
    pub(super) async fn send_group(
        &self,
        commands: Vec<(proto::Command, Option<ExternalId>)>,
        lease: Option<proto::Lease>,
        limits: WaitLimits,
    ) -> GroupResults {
        if commands.is_empty() {
            return GroupResults::default();
        }
        let resent = commands.iter().any(|(_, id)| id.is_some_and(|id| id.resent));
        let ids: Vec<_> = commands.iter().map(|(_, id)| self.request_ids.begin_with(*id)).collect();
        let commands =
            ids.iter().zip(commands).map(|(id, (command, _))| id.identify(command)).collect();
        let read_lease = self.read_lease.id();
        let group = proto::GroupRequest { commands, lease, timeout_ms: 0, read_lease };
        let attempt = |round| boxed(self.attempt_group(&group, round));
        match self.within(limits, resent, attempt).await {
            Ok(answer) if answer.results.len() == ids.len() => answer,
            failed => {
                let results = vec![Err(failed.err().unwrap_or_else(missing_result)); ids.len()];
                GroupResults { results, unacknowledged: 0 }
            }
        }
    }

    async fn attempt_group(
        &self,
        group: &proto::GroupRequest,
        round: Round,
    ) -> Result<GroupResults> {
        let mut body = group.encode_to_vec();
        let bytes = body.len();
        let (Round { deadline, mut unknown, .. }, timeout) = (round, round.timeout(bytes));
        let timeout_ms = timeout.as_millis() as u64;
        // Protobuf merges concatenated messages.
        proto::GroupRequest { timeout_ms, ..Default::default() }.encode_raw(&mut body);
        let local = || async {
            let commands = group.commands.iter().cloned().map(Proposed::from_proto);
            let commands = commands.collect::<Result<_>>()?;
            self.propose_group(commands, bytes, group.lease.as_ref(), 0, deadline).await
        };
        let decode = |body| {
            let response: proto::GroupResponse = codec::decode(body, "the results of writes")?;
            let unacknowledged = response.unacknowledged;
            Ok(GroupResults { results: group_from_proto(response)?, unacknowledged })
        };
        let request = Request { timeout, ..Request::new(Method::ExecuteGroup, body.into()) };
        let mut answer =
            self.router.track_attempts(&mut unknown, deadline, request, local, decode).await?;
        self.require(&answer.results);
        for result in answer.results.iter_mut().filter(|_| unknown) {
            // This leader's preflight refused the write, but an earlier attempt may have proposed it.
            if let Err(refusal) = result
                && refusal.index().is_none()
            {
                *refusal = maybe_applied(refusal.message());
            }
        }
        Ok(answer)
    }

    async fn propose_group(
        &self,
        commands: Vec<Proposed>,
        bytes: usize,
        lease: Option<&proto::Lease>,
        read_lease: u64,
        deadline: Instant,
    ) -> Result<GroupResults> {
        let (proposer, admission) =
            (&self.consensus.proposer, self.arbiter.admit(lease, deadline).await?);
        let permit = proposer.queue_permit(bytes, admission).await;
        let (results, commit) = proposer.propose_together(commands.into(), permit).await?;
        let mut unacknowledged = 0;
        if lease.is_none() {
            self.wait_for_holders(&results, commit, read_lease).await;
        } else if !self.consensus.read_leases.may_acknowledge(commit, exempt(&results, read_lease))
        {
            unacknowledged = commit.index;
        }
        Ok(GroupResults { results: results.into_vec(), unacknowledged })
    }

    /// Executes writes of another node.
    pub(crate) async fn handle_group(&self, body: Bytes) -> Result<Bytes> {
        let bytes = body.len();
        let proto::GroupRequest { commands, timeout_ms, lease, read_lease } =
            codec::decode(body, "writes")?;
        if commands.len() > MAX_COMMANDS {
            return Err(codec::malformed("writes"));
        }
        let mut refusals = Vec::with_capacity(commands.len());
        let mut accepted = Vec::with_capacity(commands.len());
        for command in commands {
            let command = Proposed::from_proto(command)?;
            let compiled = self.preflight(command.texts(), deadline(timeout_ms)).await;
            match compiled {
                Ok(()) => {
                    accepted.push(command);
                    refusals.push(None);
                }
                // An earlier leader may have proposed it.
                Err(e) if e.kind() == ErrorKind::Timeout => return Err(deadline_exceeded()),
                Err(e) => refusals.push(Some(e)),
            }
        }
        let mut answer = GroupResults::default();
        if !accepted.is_empty() {
            let (me, at) = ((self.replica.node_id(), ""), deadline(timeout_ms));
            let proposed = self.propose_group(accepted, bytes, lease.as_ref(), read_lease, at);
            let proposed =
                self.router.unless_replaced(me, Method::ExecuteGroup, at, proposed).await;
            answer = proposed.ok_or_else(replaced)?.map_err(|_| deadline_exceeded())??;
        }
        let (mut results, unacknowledged) = (answer.results.into_iter(), answer.unacknowledged);
        let next = |refusal: Option<Error>| refusal.map(Err).or_else(|| results.next());
        let response = group_to_proto(refusals.into_iter().map_while(next));
        Ok(codec::encode(&proto::GroupResponse { unacknowledged, ..response }))
    }
}

/// Encodes the results of a group. Those beyond the size limit become `RESULT_DROPPED`.
pub fn group_to_proto(results: impl IntoIterator<Item = CommandResult>) -> proto::GroupResponse {
    let mut left = MAX_RESULTS;
    let results = results.into_iter().map(|result| result_to_proto(result, &mut left)).collect();
    proto::GroupResponse { results, unacknowledged: 0 }
}

pub fn group_from_proto(response: proto::GroupResponse) -> Result<Vec<CommandResult>> {
    response.results.into_iter().map(result_from_proto).collect()
}

fn missing_result() -> Error {
    codec::malformed("the results of writes")
}

/// `left` is the space remaining in the response, in bytes.
fn result_to_proto(result: CommandResult, left: &mut usize) -> proto::GroupResult {
    let error = match result {
        Ok(results) => {
            let done = codec::results_to_proto(&results);
            if let Some(rest) = left.checked_sub(done.encoded_len()) {
                *left = rest;
                return proto::GroupResult { done: Some(done), error: None };
            }
            result_dropped(results.last().map_or(0, |result| result.index))
        }
        Err(e) if e.message().len() > MAX_MESSAGE => {
            let message = e.message().chars().take(MAX_MESSAGE).collect();
            e.with_message(message)
        }
        Err(e) => e,
    };
    proto::GroupResult { done: None, error: Some(WireError::from(&error)) }
}

fn result_from_proto(result: proto::GroupResult) -> Result<CommandResult> {
    match (result.done, result.error) {
        (Some(done), None) => codec::results_from_proto(done).map(Ok),
        (None, Some(error)) => Ok(Err(error.into())),
        _ => Err(codec::malformed("the result of a write")),
    }
}
