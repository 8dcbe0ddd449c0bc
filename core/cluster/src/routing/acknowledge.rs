//! The last step of a write: waiting until no read lease allows a read that misses it.
//!
//! Normally the leader waits before it sends the result. Two kinds of writer know their result
//! earlier, and then ask the leader with [`Writes::acknowledge`]:
//!
//! - A holder of the write lock, so that the lock passes on meanwhile. Its request reaches the
//!   leader at the same time as the reports of the other nodes, so this adds no latency.
//! - A writer that finds on its own replica that its work is already done.

use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_sqlite::CommandResult;

use super::deadline::{deadline, remaining_ms};
use super::leader::{MAX_ATTEMPT, replaced};
use super::writes::Writes;
use crate::consensus::{Commit, READ_LEASE_WAIT, codec};
use crate::proto;
use crate::proto::Method;

impl Writes {
    /// Waits until every read at `acknowledged`, on any node, includes the committed entry `index`.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT_MAYBE_APPLIED`) if no leader answers before `deadline`.
    pub async fn acknowledge(&self, index: u64, deadline: Instant) -> Result<()> {
        // An older leader does not know the request. Every lease covers what it has committed.
        if !self.read_lease.is_supported() {
            return Ok(());
        }
        self.ask_leader(index, deadline).await.map_err(|cause| {
            let message = format!(
                "the write has committed, but other nodes may not see it yet; retry with the same \
                 idempotency key: {}",
                cause.message()
            );
            Error::new(ErrorKind::Timeout, "TIMEOUT_MAYBE_APPLIED", message)
                .with_effect(Effect::Unknown)
        })
    }

    async fn ask_leader(&self, index: u64, deadline: Instant) -> Result<()> {
        self.replica.read_lease().require(index);
        let (read_lease, timeout_ms) = (self.read_lease.id(), remaining_ms(deadline));
        let request = proto::AcknowledgeRequest { index, read_lease, timeout_ms };
        let local = || self.handle_acknowledge(request, deadline);
        let body = codec::encode(&request);
        self.router.index_from_leader(deadline, Method::Acknowledge, body, local).await.map(drop)
    }

    /// Answers a dial-out replica. Only an index that this member has applied reaches the leader, so
    /// that a device cannot fill the connection to it with requests that wait.
    pub(crate) async fn relay_acknowledge(&self, body: Bytes) -> Result<Bytes> {
        let proto::AcknowledgeRequest { index, timeout_ms, .. } = codec::decode(body, "a write")?;
        let deadline = deadline(timeout_ms).min(env::now() + MAX_ATTEMPT);
        self.replica.wait_applied(index, deadline).await?;
        self.acknowledge(index, deadline).await?;
        Ok(codec::encode(&proto::BarrierResponse { index }))
    }

    /// As [`Writes::acknowledge`], for an entry that a leader has applied. This cannot fail, because
    /// any lease that is granted from now on covers the entry.
    pub(super) async fn acknowledge_applied(&self, index: u64) {
        let deadline = env::now() + READ_LEASE_WAIT;
        if self.ask_leader(index, deadline).await.is_err() {
            env::sleep_until(deadline).await;
        }
    }

    /// The leader's part of [`Writes::acknowledge`]. Returns the index.
    pub(crate) async fn handle_acknowledge(
        &self,
        proto::AcknowledgeRequest { index, read_lease, .. }: proto::AcknowledgeRequest,
        deadline: Instant,
    ) -> Result<u64> {
        // Reads without a lease include only what the leader has applied.
        self.replica.wait_applied(index, deadline).await?;
        let applied_term = self.consensus.database().applied_term().unwrap_or(0);
        let term = self.consensus.leadership.leading_term()?;
        if term < applied_term {
            return Err(replaced());
        }
        self.consensus.read_leases.wait(Commit { term, index, took: None }, read_lease).await;
        Ok(index)
    }

    /// On the leader, waits until `results` may be sent to the node that holds `read_lease` (or 0).
    pub(super) async fn wait_for_holders(
        &self,
        results: &[CommandResult],
        commit: Commit,
        read_lease: u64,
    ) {
        let is_repeat = || results.iter().all(|result| log_index(result) < commit.index);
        if InjectedBug::IgnoreReadLeases.is_active()
            || InjectedBug::RepeatIgnoresReadLeases.is_active() && is_repeat()
        {
            return;
        }
        self.consensus.read_leases.wait(commit, exempt(results, read_lease)).await;
    }

    /// On the writing node, makes reads under its lease include `results`.
    pub(super) fn require(&self, results: &[CommandResult]) {
        let index = results.iter().map(log_index).max();
        self.replica.read_lease().require(index.unwrap_or(0));
    }
}

/// The lease for which the leader need not wait: the writer's own, if every result tells it the
/// index of a successful write.
pub(super) fn exempt(results: &[CommandResult], read_lease: u64) -> u64 {
    let has_index = |result: &CommandResult| result.is_ok() && log_index(result) > 0;
    if results.iter().all(has_index) { read_lease } else { 0 }
}

/// The index that later reads must see, or 0. After an error they may look for the conflicting row.
pub fn log_index(result: &CommandResult) -> u64 {
    match result {
        Ok(results) => results.last().map_or(0, |last| last.index),
        Err(error) => error.index().unwrap_or(0),
    }
}
