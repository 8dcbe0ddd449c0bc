//! [`Writes`]: takes SQL and commands to the leader, and applies each exactly once.
//!
//! On the leader, the [`executor`] puts the writes of each database into a [`queue`], whose
//! [`worker`] runs many in one transaction. A synchronous caller who is alone runs its write itself
//! ([`seats`]).
//!
//! An error with a log index is final. One without says
//! that this attempt had no effect, which is not enough after an attempt whose outcome is unknown.

mod executor;
mod limits;
mod messages;
mod queue;
mod refusals;
mod seats;
mod worker;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{ConflictCause, Effect, Error, ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_consensus::{not_ready, transfer_time};
use quorumlite_sqlite::{Origin, Step};
use quorumlite_system::proto::{Command, Receipt};
use quorumlite_system::{
    Action, CommandResult, Fence, Key, LOSSY_FEEDS_FEATURE_VERSION, TOKEN_RIGHTS_FEATURE_VERSION,
};

use self::executor::{Attempt, Executor};
pub(crate) use self::messages::Identified;
pub use self::messages::{MAX_GROUP_BYTES, MAX_GROUP_WRITES, group_from_proto, group_to_proto};
use crate::codec;
pub use crate::codec::{MAX_COMMAND_BYTES, MAX_STATEMENTS, check_size};
use crate::databases::Databases;
use crate::files::Folders;
use crate::peers::Peers;
use crate::proto::{self, Method};
use crate::replica::Replica;
use crate::routing::acknowledge::{Acknowledger, log_index};
use crate::routing::deadline::{deadline, deadline_exceeded, remaining_ms};
use crate::routing::leader::{MAX_ATTEMPT, Request, is_transient, maybe_applied, replaced};
use crate::routing::request_id::{Caller, ExternalId, RequestId, RequestIds};

/// The statements get all but a tenth of the time, or all but this, so that the caller learns of
/// their timeout.
const MAX_REPLY_TIME: Duration = Duration::from_millis(250);

/// Statements that are applied atomically.
pub struct Write {
    pub statements: Arc<[Statement]>,
    /// For an optimistic transaction, one for each statement. Otherwise empty.
    pub steps: Vec<Step>,
    pub key: Option<Key>,
    /// `Device` is decided by the member that authenticates, so here it means `Application`.
    pub origin: Origin,
    pub caller: Caller,
}

impl From<Arc<[Statement]>> for Write {
    fn from(statements: Arc<[Statement]>) -> Write {
        Write {
            statements,
            steps: Vec::new(),
            key: None,
            origin: Origin::Application,
            caller: Caller::default(),
        }
    }
}

pub struct Writes {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    databases: Arc<Databases>,
    acknowledger: Arc<Acknowledger>,
    pub(crate) executor: Arc<Executor>,
    pub(crate) request_ids: Arc<RequestIds>,
}

impl Writes {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        databases: &Arc<Databases>,
        acknowledger: &Arc<Acknowledger>,
        request_ids: Arc<RequestIds>,
    ) -> Arc<Self> {
        let replica = replica.clone();
        let databases = databases.clone();
        let executor = Executor::new(&replica, peers, &databases);
        let acknowledger = acknowledger.clone();
        let peers = peers.clone();
        Arc::new(Writes { replica, peers, databases, acknowledger, executor, request_ids })
    }

    /// Executes a write on `database` exactly once; with a key, also if another client has begun
    /// it. One with a request ID and no statements is a [`Writes::resolve`].
    ///
    /// # Errors
    /// The statements' own; `Busy` (`SQLITE_BUSY`) if the write lock does not become free;
    /// `Unavailable` or `Timeout`, whose [`Effect`] says whether the write may have been applied.
    pub async fn execute(&self, database: &str, write: Write, deadline: Instant) -> CommandResult {
        if let Some(id) = write.caller.id.filter(|_| write.statements.is_empty()) {
            return boxed(self.resolve(id, deadline)).await;
        }
        let has_key = write.key.is_some();
        let is_resent = write.caller.is_resent();
        self.check_can_write(database, is_resent, deadline)?;
        let (_id, write) = self.identify(write)?;
        let result = self.send(database, Arc::new([write]), is_resent, deadline).await.pop();
        result.unwrap_or_else(|| Err(Error::closed())).map_err(|error| match error.effect() {
            Effect::Unknown if has_key => error.with_advice(
                "retry with the same idempotency key, which returns the outcome and never writes \
                 twice",
            ),
            _ => error,
        })
    }

    /// Executes independent writes in their order, and returns a result for each. There may be up
    /// to [`MAX_GROUP_WRITES`], which together must stay within [`MAX_COMMAND_BYTES`].
    pub async fn execute_group(
        &self,
        database: &str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Vec<CommandResult> {
        let is_resent = writes.iter().any(|write| write.caller.is_resent());
        if let Err(error) = self.check_can_write(database, is_resent, deadline) {
            return vec![Err(error); writes.len()];
        }
        let mut ids = Vec::new();
        let mut accepted = Vec::new();
        for write in writes {
            match self.identify(write) {
                Ok((id, write)) => {
                    ids.push(Ok(id));
                    accepted.push(write);
                }
                Err(error) => ids.push(Err(error)),
            }
        }
        let mut results =
            self.send(database, accepted.into(), is_resent, deadline).await.into_iter();
        let mut next = || results.next().unwrap_or_else(|| Err(Error::closed()));
        ids.into_iter().map(|id| id.and_then(|_| next())).collect()
    }

    /// Applies `action` to the system database exactly once. The only result has the log index.
    ///
    /// # Errors
    /// The action's own; otherwise as [`Writes::execute`].
    pub async fn command(
        &self,
        action: Action,
        caller: Caller,
        deadline: Instant,
    ) -> CommandResult {
        self.check_majority(caller.is_resent(), deadline)?;
        let fence = caller.fence;
        // The consumer may have stored the result of its work only in a file.
        if matches!(action, Action::Acknowledge(_)) {
            self.await_files(fence, caller.is_resent(), deadline).await?;
        }
        if let Some((version, feature)) = required_feature(&action) {
            self.await_feature_version(version, feature, deadline).await?;
        }
        let id = self.request_ids.begin_with(caller.id);
        let command =
            Command { id: Some(id.to_proto()), action: Some(action), fence, ..Command::default() };
        let request = || proto::CommandRequest {
            command: Some(command.clone()),
            timeout_ms: remaining_ms(deadline),
            read_lease: self.acknowledger.read_lease.id(),
        };
        let remote = Request::new(Method::Command, codec::encode(&request()));
        let local = || boxed(self.databases.decider.handle_command(request()));
        let decode =
            |body| codec::results_from_proto(codec::decode(body, "the result of a write")?);
        let router = &self.acknowledger.router;
        let mut has_unknown_attempt = caller.is_resent();
        let result =
            router.on_leader(&mut has_unknown_attempt, deadline, remote, local, decode).await;
        self.replica.memory().read_lease.require(log_index(&result));
        result
    }

    /// The sender must wait for the feature version, because an older leader would ignore the option.
    async fn await_feature_version(
        &self,
        version: u32,
        feature: &str,
        deadline: Instant,
    ) -> Result<()> {
        let consensus = &self.replica.consensus;
        let is_raised =
            |_: &u64| consensus.system_database().applied().feature_version() >= version;
        match env::timeout_at(deadline, consensus.apply.applied().wait_for(is_raised)).await {
            Ok(raised) => raised.map(drop).map_err(|_| Error::closed()),
            Err(_) => {
                Err(not_ready(&format!("{feature} only once all members have been upgraded")))
            }
        }
    }

    /// Returns the outcome of the write or transaction `id`. If it has none, it will never commit.
    ///
    /// # Errors
    /// Its own; a conflict (`NotApplied`) if it had no outcome; otherwise as [`Writes::execute`].
    pub async fn resolve(&self, id: ExternalId, deadline: Instant) -> CommandResult {
        let caller = Caller { id: Some(ExternalId { resent: true, ..id }), fence: None };
        self.command(not_applied(), caller, deadline).await
    }

    /// Waits until every read at `acknowledged`, on any node, includes the committed entry `index`.
    pub async fn acknowledge(&self, index: u64, deadline: Instant) -> Result<()> {
        self.acknowledger.acknowledge(index, deadline).await
    }

    /// A device that is connected leaves its rights to the member, which may know later ones.
    fn check_can_write(&self, database: &str, is_resent: bool, deadline: Instant) -> Result<()> {
        if !is_resent {
            self.replica.check_not_missing_main(database)?;
        }
        if !is_resent && self.replica.uplink.is_some() && !self.replica.is_connected() {
            self.replica.check_token_writes(database)?;
        }
        self.check_majority(is_resent, deadline)
    }

    /// A write that `is_resent` may have been applied, so it waits for its outcome in any outage.
    fn check_majority(&self, is_resent: bool, deadline: Instant) -> Result<()> {
        if is_resent { Ok(()) } else { self.replica.check_majority(deadline) }
    }

    fn identify(&self, write: Write) -> Result<(RequestId, Identified)> {
        let Write { statements, steps, key, origin, caller: Caller { id, fence } } = write;
        let id = self.request_ids.begin_with(id);
        let key = key.map(Key::to_bytes).unwrap_or_default();
        let receipt = Receipt { id: Some(id.to_proto()), key, fence, ..Receipt::default() };
        let write = Identified::new(receipt, statements, steps, matches!(origin, Origin::Http));
        check_size(write.bytes, write.statements.len()).map(|()| (id, write))
    }

    /// Returns one result for each of `writes`. `unknown`: they may already be in the log.
    pub(crate) async fn send(
        &self,
        database: &str,
        writes: Arc<[Identified]>,
        mut unknown: bool,
        deadline: Instant,
    ) -> Vec<CommandResult> {
        let attempts = self.attempt(database, &writes, &mut unknown, deadline).await;
        let mut results = match attempts {
            Ok(results) if results.len() == writes.len() => results,
            Ok(_) => {
                vec![Err(codec::malformed("the results of writes").after_changes()); writes.len()]
            }
            Err(error) => return vec![Err(error); writes.len()],
        };
        self.replica.memory().read_lease.require(results.iter().map(log_index).max().unwrap_or(0));
        let committed = results.iter().filter(|result| result.is_ok()).map(log_index).max();
        self.acknowledger.remember(committed.unwrap_or(0));
        for error in results.iter_mut().filter_map(|result| result.as_mut().err()) {
            if unknown && error.index().is_none() {
                *error = maybe_applied(error.message());
            }
        }
        results
    }

    async fn attempt(
        &self,
        database: &str,
        writes: &Arc<[Identified]>,
        unknown: &mut bool,
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        // The leader may be another machine, which does not know this one's files.
        let fence = writes.iter().find_map(|write| write.receipt.fence);
        self.await_files(fence, *unknown, deadline).await?;
        let run_until =
            deadline - (deadline.saturating_duration_since(env::now()) / 10).min(MAX_REPLY_TIME);
        let attempt = Attempt {
            deadline: run_until,
            read_lease: self.acknowledger.read_lease.id(),
            is_first: false,
            blocks_until: None,
        };
        // On the leader, the writes need not be encoded. The router reports a stopped node, and
        // waits for a majority.
        let is_leader = self.replica.consensus.leadership.is_leader_with_quorum();
        if is_leader && self.replica.stopped().is_none() {
            let me = self.replica.node_id();
            let router = &self.acknowledger.router;
            let is_first = !*unknown;
            let blocks_until = (is_first && env::caller::may_block().await).then_some(deadline);
            let attempt = Attempt { is_first, blocks_until, ..attempt };
            let executed = pin!(self.executor.execute(database, writes.clone(), attempt));
            match router.unless_replaced(me, "", deadline, executed).await {
                Some(Ok(Ok(results))) => return Ok(results),
                Some(Ok(Err(error))) if error.effect() == Effect::Unknown => *unknown = true,
                Some(Ok(Err(error))) if !*unknown && !is_transient(&error) => return Err(error),
                Some(Ok(Err(_))) => {}
                Some(Err(_)) => {
                    let cause = self.peers.missing_majority();
                    let reason = cause.as_ref().map(Error::message);
                    return Err(maybe_applied(reason.unwrap_or("it was not committed in time")));
                }
                None => *unknown = true,
            }
        }
        boxed(self.forward(database, writes, unknown, attempt, deadline)).await
    }

    /// `unknown`: the write may already be in the log.
    async fn await_files(
        &self,
        fence: Option<Fence>,
        unknown: bool,
        deadline: Instant,
    ) -> Result<()> {
        let late = |_| {
            let message = "the files that were written before this write are still being \
                           replicated: try again, or allow more time";
            Err(Error::new(ErrorCode::Timeout, message))
        };
        let passed = match self.databases.files.folders.barrier(fence) {
            Ok(None) => Ok(()),
            Ok(Some(barrier)) => {
                env::timeout_at(deadline, Folders::pass(barrier)).await.unwrap_or_else(late)
            }
            Err(error) => Err(error),
        };
        passed.map_err(|error| if unknown { maybe_applied(error.message()) } else { error })
    }

    async fn forward(
        &self,
        database: &str,
        writes: &Arc<[Identified]>,
        unknown: &mut bool,
        attempt @ Attempt { deadline: run_until, read_lease, .. }: Attempt,
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        let all = writes.iter().map(Identified::to_proto).collect();
        let name = database.to_owned();
        let request =
            proto::ExecuteRequest { writes: all, database: name, read_lease, ..Default::default() };
        // The data travels twice: to the leader, then to the followers.
        let timeout =
            MAX_ATTEMPT + transfer_time(2 * writes.iter().map(|write| write.bytes).sum::<usize>());
        let local = || self.executor.execute(database, writes.clone(), attempt);
        let decode = |body| group_from_proto(codec::decode(body, "the results of writes")?);
        let body = codec::encode(&request);
        let remote =
            Request { timeout, run_until: Some(run_until), ..Request::new(Method::Execute, body) };
        self.acknowledger.router.on_leader(unknown, deadline, remote, local, decode).await
    }

    /// Executes the writes of another node.
    pub(crate) async fn handle_execute(&self, body: Bytes) -> Result<Bytes> {
        let proto::ExecuteRequest { writes, database, timeout_ms, run_ms, read_lease } =
            codec::decode(body, "writes")?;
        if writes.len() > MAX_GROUP_WRITES {
            return Err(codec::malformed("writes"));
        }
        let writes = writes.into_iter().map(Identified::from_proto).collect::<Result<_>>()?;
        let me = self.replica.node_id();
        let router = &self.acknowledger.router;
        let attempt =
            Attempt { deadline: deadline(run_ms), read_lease, is_first: false, blocks_until: None };
        let executed = pin!(self.executor.execute(&database, writes, attempt));
        let executed = router.unless_replaced(me, "", deadline(timeout_ms), executed).await;
        let results = executed.ok_or_else(replaced)?.map_err(|_| deadline_exceeded())??;
        Ok(codec::encode(&group_to_proto(results)))
    }
}

/// The feature version that `action` needs, if not every cluster has that, and what it allows.
fn required_feature(action: &Action) -> Option<(u32, &'static str)> {
    match action {
        Action::CreateFeed(feed) if feed.definition.as_ref().is_some_and(|it| it.lossy) => {
            Some((LOSSY_FEEDS_FEATURE_VERSION, "a feed can be lossy"))
        }
        Action::IssueToken(token) if !token.read_only.is_empty() => {
            Some((TOKEN_RIGHTS_FEATURE_VERSION, "a token can have read_only databases"))
        }
        Action::UpdateToken(_) => Some((TOKEN_RIGHTS_FEATURE_VERSION, "a token can be updated")),
        _ => None,
    }
}

/// The action of [`Writes::resolve`].
pub(crate) fn not_applied() -> Action {
    let message =
        "the write was not applied before its connection was lost, and never will be: run it again";
    Action::Refuse((&Error::conflict(ConflictCause::NotApplied, message)).into())
}
