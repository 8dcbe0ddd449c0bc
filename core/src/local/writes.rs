//! The writes of a handle to a node in this process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::{Caller, ClusterCore, ExternalId, GroupedWrite, WaitLimits, log_index};
use quorumlite_sqlite::{COMPATIBILITY_FEATURE_VERSION, CommandResult, Key, Maintenance, leases};

use super::{LocalNode, WriteOptions};
use crate::protocol::{Claim, ClaimAction};
use crate::write_queue::GroupSender;

/// The lock that [`LocalNode::resolve`] asserts. Later versions must recognize this name.
const RESOLVE_LOCK: &str = "_quorumlite_unused_request";

impl LocalNode {
    /// On the leader, `statements` is shared with the apply thread.
    pub(crate) fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> impl Future<Output = CommandResult> {
        self.write_within(statements, options.key, self.deadline(options.timeout).into(), None)
    }

    /// As [`LocalNode::write`], with a session's limits and a client's request ID.
    pub(crate) async fn write_within(
        &self,
        statements: Arc<[Statement]>,
        key: Option<String>,
        limits: WaitLimits,
        id: Option<ExternalId>,
    ) -> CommandResult {
        let _in_flight = self.handle.writes.token();
        let core = self.core()?;
        if statements.is_empty() {
            return Ok(Vec::new());
        }
        self.check_settings(&statements)?;
        if let Some(maintenance) = Maintenance::of(&statements) {
            return self.maintain(maintenance?, &statements, limits, id).await;
        }
        let key = key.as_deref().map(|key| Key::of_write(key, &statements)).transpose()?;
        if self.is_dial_out() && self.creates_only_existing(statements.iter().collect()).await {
            let unchanged = ExecuteResult { index: self.position(), ..ExecuteResult::default() };
            return Ok(vec![unchanged; statements.len()]);
        }
        let started = env::now();
        let result =
            core.writes.commit(&statements, &[], key.as_ref(), limits, self.caller(id)).await;
        core.counters.write_latency.record(env::since(started));
        core.counters.wrote(&result);
        self.advance_to(log_index(&result));
        result
    }

    /// Whether every member applies [`Statement::settings`].
    pub(crate) fn replicates_settings(&self) -> bool {
        let active =
            self.handle.core.consensus.database().feature_version().load(Ordering::Acquire);
        active >= COMPATIBILITY_FEATURE_VERSION
    }

    /// Keeps settings out of the log while a member would ignore them.
    pub(crate) fn check_settings(&self, statements: &[Statement]) -> Result<(), Error> {
        if statements.iter().all(|s| s.settings == ConnectionSettings::default())
            || self.replicates_settings()
        {
            return Ok(());
        }
        let message =
            "a PRAGMA of this connection needs a newer feature version: upgrade all members";
        Err(Error::config("CONFIG_FEATURE", message))
    }

    /// Takes, renews or releases a lock. This works while the handle closes.
    pub(crate) fn write_claim(
        &self,
        claim: Claim,
        action: ClaimAction,
        deadline: Instant,
        id: Option<ExternalId>,
    ) -> Boxed<'_, CommandResult> {
        let Claim { name, holder, ttl_us } = claim;
        let node_id = self.handle.core.replica.node_id().to_owned();
        let claim = leases::Claim { name, holder, ttl_us, node_id };
        let statement = match action {
            ClaimAction::Take => claim.take(),
            ClaimAction::Renew => claim.renew(),
            ClaimAction::Release => claim.release(),
        };
        boxed(self.write_uncounted(statement, deadline, id))
    }

    /// Returns the outcome of the command `id`, or `None` if it will never be applied.
    ///
    /// This proposes a command with the same ID that always fails, because no lock has token 0.
    /// Replicas run whichever of the two comes first, and return its outcome for the other.
    pub(crate) async fn resolve(&self, id: ExternalId, deadline: Instant) -> Option<CommandResult> {
        // Replicas may drop the message. The failed guard can then be the application's own, but
        // nothing was applied in that case either.
        let is_unused = |error: &Error| {
            error.code() == "LOCK_LOST"
                && (error.message().is_empty() || error.message().contains(RESOLVE_LOCK))
        };
        let guard = leases::guard(RESOLVE_LOCK, 0).into();
        let result = self.write_uncounted(guard, deadline, Some(id)).await;
        (!result.as_ref().is_err_and(is_unused)).then_some(result)
    }

    /// Writes an internal statement, which the metrics omit. It changes no user data, so it is not
    /// fenced: a replaced instance can still release its locks and learn its writes' outcomes.
    async fn write_uncounted(
        &self,
        statement: Statement,
        deadline: Instant,
        id: Option<ExternalId>,
    ) -> CommandResult {
        let (writes, caller) = (&self.handle.core.writes, Caller { id, fence: None });
        let result = writes.commit(&[statement].into(), &[], None, deadline.into(), caller).await;
        self.advance_to(log_index(&result));
        result
    }
}

// The queue holds the core and not the handle, so that dropping the handle closes the queue.
impl GroupSender for Arc<ClusterCore> {
    fn send_group<'a>(
        &'a self,
        writes: &'a [GroupedWrite],
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>> {
        boxed(async move {
            let started = env::now();
            let results = self.writes.execute_group(writes, deadline).await;
            self.counters.write_latency.record(env::since(started));
            for result in &results {
                self.counters.wrote(result);
                self.replica.session_index.fetch_max(log_index(result), Ordering::AcqRel);
            }
            results
        })
    }
}
