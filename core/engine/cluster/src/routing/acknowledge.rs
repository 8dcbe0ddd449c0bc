//! [`Acknowledger`]: the last step of a write, which waits until no read lease allows a read that
//! misses it.
//!
//! Normally the leader waits before it sends the result. A writer that finds on its own replica
//! that its work is done asks the leader instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_system::CommandResult;

use super::deadline::{deadline, remaining_ms};
use super::leader::{MAX_ATTEMPT, Router, replaced};
use super::read_lease::ReadLeaseKeeper;
use crate::codec;
use crate::proto::{self, Method};
use quorumlite_consensus::Commit;

pub(crate) struct Acknowledger {
    pub(crate) router: Arc<Router>,
    pub(crate) read_lease: Arc<ReadLeaseKeeper>,
    /// The highest log index that this node knows to be acknowledged.
    acknowledged: AtomicU64,
}

impl Acknowledger {
    pub(crate) fn new(router: &Arc<Router>, read_lease: &Arc<ReadLeaseKeeper>) -> Arc<Self> {
        Arc::new(Acknowledger {
            router: router.clone(),
            read_lease: read_lease.clone(),
            acknowledged: AtomicU64::new(0),
        })
    }

    /// Records that the leader has acknowledged the log up to `index` to this node.
    pub(crate) fn remember(&self, index: u64) {
        self.acknowledged.fetch_max(index, Ordering::AcqRel);
    }

    /// Waits until every read at `acknowledged`, on any node, includes the committed entry `index`.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT_MAYBE_APPLIED`) if no leader answers before `deadline`.
    pub(crate) async fn acknowledge(&self, index: u64, deadline: Instant) -> Result<()> {
        self.router.replica.memory().read_lease.require(index);
        if index <= self.acknowledged.load(Ordering::Acquire) {
            return Ok(());
        }
        // Boxed, because every commit's future has room for this one.
        Box::pin(self.ask_leader(index, deadline)).await
    }

    async fn ask_leader(&self, index: u64, deadline: Instant) -> Result<()> {
        let read_lease = self.read_lease.id();
        let timeout_ms = remaining_ms(deadline);
        let request = proto::AcknowledgeRequest { index, read_lease, timeout_ms };
        let body = codec::encode(&request);
        let local = || self.handle(request, deadline);
        let asked = self.router.index_from_leader(deadline, Method::Acknowledge, body, local).await;
        asked.map(|_| self.remember(index)).map_err(|cause| {
            let message = format!(
                "the write has committed, but other nodes may not see it yet; retry with the same \
                 idempotency key: {}",
                cause.message()
            );
            Error::new(ErrorCode::TimeoutMaybeApplied, message).with_effect(Effect::Unknown)
        })
    }

    /// Answers a dial-out replica. Only an index that this member has applied reaches the leader,
    /// so that a device cannot fill the connection to it with requests that wait.
    pub(crate) async fn relay(&self, body: Bytes) -> Result<Bytes> {
        let proto::AcknowledgeRequest { index, timeout_ms, .. } = codec::decode(body, "a write")?;
        let deadline = deadline(timeout_ms).min(env::now() + MAX_ATTEMPT);
        self.router.replica.wait_applied(index, deadline).await?;
        self.acknowledge(index, deadline).await?;
        Ok(codec::encode(&proto::BarrierResponse { index }))
    }

    /// The leader's part of [`Acknowledger::acknowledge`]. Returns the index.
    pub(crate) async fn handle(
        &self,
        proto::AcknowledgeRequest { index, read_lease, .. }: proto::AcknowledgeRequest,
        deadline: Instant,
    ) -> Result<u64> {
        let replica = &self.router.replica;
        let consensus = &self.router.replica.consensus;
        // Reads without a lease include only what the leader has applied.
        replica.wait_applied(index, deadline).await?;
        let applied_term = consensus.system_database().applied_term().unwrap_or(0);
        let term = consensus.leadership.leading_term()?;
        if term < applied_term {
            return Err(replaced());
        }
        consensus.read_leases.wait(Commit { term, index, took: None }, read_lease).await;
        Ok(index)
    }
}

/// The index that later reads must see, or 0. After an error they may look for the conflicting row.
pub fn log_index(result: &CommandResult) -> u64 {
    match result {
        Ok(results) => results.last().map_or(0, |last| last.index),
        Err(error) => error.index().unwrap_or(0),
    }
}
