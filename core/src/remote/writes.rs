//! A client's writes. The client creates their request IDs, so a new owner applies none twice.
//!
//! After a takeover, a plain write is resent with its ID. A commit or a session's write cannot be
//! rebuilt, so the new owner proposes a command with the same ID that always fails. Deduplication
//! then either returns the original's result or prevents it from ever being applied.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::consensus::codec::{key_to_proto, results_from_proto, statement_to_proto};
use quorumlite_cluster::consensus::stopped_maybe_applied;
use quorumlite_cluster::{GroupedWrite, check_size, group_from_proto};
use quorumlite_sqlite::CommandResult;

use super::write_state::PendingRequest;
use super::{CallError, RemoteNode};
use crate::local::WriteOptions;
use crate::protocol::write_call::Call;
use crate::protocol::{
    Claim, ClaimAction, ClaimWrite, GroupEntry, Write, WriteCall, WriteGroup, reply, request,
    unexpected,
};
use crate::write_queue::GroupSender;

impl RemoteNode {
    pub(crate) fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> Boxed<'_, CommandResult> {
        let deadline = env::now() + self.timeout(options.timeout);
        boxed(async move {
            self.check_open()?;
            check_size(statements.iter().map(Statement::size).sum(), statements.len())?;
            let request = self.write_state().begin();
            let call = Call::Write(Write {
                request_id: Some(request.id.clone()),
                statements: statements.iter().map(statement_to_proto).collect(),
                key: options.key,
            });
            written(Delivery::new(self, deadline).send(call).await?)
        })
    }

    /// Takes, renews or releases a lock. This works while the handle closes.
    pub(crate) async fn write_claim(
        &self,
        claim: Claim,
        action: ClaimAction,
        deadline: Instant,
    ) -> CommandResult {
        let request = self.write_state().begin();
        let call = Call::Claim(ClaimWrite {
            request_id: Some(request.id.clone()),
            claim: Some(claim.clone()),
            action: action.into(),
        });
        let write = async { written(Delivery::new(self, deadline).send(call).await?) };
        self.write_state().claims.track(claim, action, write).await
    }

    /// Returns the outcome of a command that a lost owner may have proposed, or `None` if it will
    /// never be applied. If no owner answers in time, the error's effect is unknown.
    pub(crate) async fn resolve(
        &self,
        request: &PendingRequest,
        deadline: Instant,
    ) -> Result<Option<Vec<ExecuteResult>>> {
        let mut delivery = Delivery { in_doubt: true, ..Delivery::new(self, deadline) };
        match delivery.send(Call::Resolve(request.id.clone())).await? {
            None => Ok(None),
            body => written(body).map(Some),
        }
    }

    async fn write_group(
        &self,
        writes: &[GroupedWrite],
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        if let Some(local) = self.promoted() {
            return Ok(local.core()?.send_group(writes, deadline).await);
        }
        // A write that is too large is alone in its group, so this rejects no other.
        check_size(writes.iter().map(|write| write.statement.size()).sum(), 1)?;
        let requests: Vec<_> = writes.iter().map(|_| self.write_state().begin()).collect();
        let entries = (writes.iter().zip(&requests))
            .map(|(write, request)| GroupEntry {
                request_id: Some(request.id.clone()),
                statement: Some(statement_to_proto(&write.statement)),
                key: write.key.as_ref().map(key_to_proto),
            })
            .collect();
        let mut delivery = Delivery::new(self, deadline);
        let results = match delivery.send(Call::Group(WriteGroup { entries })).await? {
            Some(reply::Body::Group(group)) if group.results.len() == writes.len() => {
                group_from_proto(group).map_err(unconfirmed)?
            }
            _ => return Err(unconfirmed(unexpected())),
        };
        Ok(results.into_iter().map(|result| delivery.qualify(result)).collect())
    }
}

impl GroupSender for RemoteNode {
    fn send_group<'a>(
        &'a self,
        writes: &'a [GroupedWrite],
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>> {
        boxed(async move {
            let results = self.write_group(writes, deadline).await;
            results.unwrap_or_else(|error| vec![Err(error); writes.len()])
        })
    }
}

/// Sends one call to each owner in turn, until one answers.
struct Delivery<'a> {
    node: &'a RemoteNode,
    deadline: Instant,
    /// An owner may have proposed the write without reporting its outcome.
    in_doubt: bool,
}

impl<'a> Delivery<'a> {
    fn new(node: &'a RemoteNode, deadline: Instant) -> Delivery<'a> {
        Delivery { node, deadline, in_doubt: false }
    }

    async fn send(&mut self, call: Call) -> Result<Option<reply::Body>> {
        let _in_flight = self.node.writes().token();
        let result = self.repeat(call).await;
        self.qualify(result)
    }

    async fn repeat(&mut self, call: Call) -> Result<Option<reply::Body>> {
        let mut body = request::Body::Write(WriteCall { resent: self.in_doubt, call: Some(call) });
        let mut link = self.node.link(self.deadline).await?;
        loop {
            let timeout = self.deadline.saturating_duration_since(env::now());
            match link.call(&body, Some(timeout)).await.map(|mut reply| reply.take_body()) {
                // The owner closed while the write was in flight.
                Ok(Err(error)) if error.kind() == ErrorKind::Closed => self.in_doubt = true,
                Ok(result) => return result,
                Err(CallError::NotStarted) => {}
                Err(CallError::Lost) => self.in_doubt = true,
                Err(CallError::Unresponsive(error)) => return Err(unconfirmed(error)),
                Err(CallError::Rejected(error)) => return Err(error),
            }
            if let request::Body::Write(call) = &mut body {
                call.resent = self.in_doubt;
            }
            link = self.node.next_link(&link, self.deadline).await?;
        }
    }

    /// Only an error from the log proves that a write in doubt was not applied.
    fn qualify<T>(&self, result: Result<T>) -> Result<T> {
        match result {
            Err(error) if self.in_doubt && error.index().is_none() && !error.maybe_applied() => {
                Err(unconfirmed(error))
            }
            result => result,
        }
    }
}

fn written(body: Option<reply::Body>) -> CommandResult {
    match body {
        Some(reply::Body::Written(results)) => results_from_proto(results).map_err(unconfirmed),
        _ => Err(unconfirmed(unexpected())),
    }
}

/// The error for a write whose outcome is unknown because of `cause`.
fn unconfirmed(cause: Error) -> Error {
    if cause.kind() == ErrorKind::Closed {
        return stopped_maybe_applied(&cause);
    }
    let message =
        format!("the node's owner did not confirm the write, which may be applied: {cause}");
    Error::new(ErrorKind::Timeout, "TIMEOUT_MAYBE_APPLIED", message)
        .with_effect(Effect::Unknown)
        .with_source(cause)
}
