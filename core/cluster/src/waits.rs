//! Waiting for a leader, and until this node has applied something.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};

use crate::ClusterCore;

/// The interval at which leader contact is checked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl ClusterCore {
    /// Waits until some node leads, and returns its id.
    pub async fn wait_for_leader(&self, deadline: Instant) -> Result<String> {
        let mut watch = self.consensus.watch_leader();
        loop {
            if let Some(e) = self.stopped() {
                return Err(e);
            }
            if let Some(e) = self.removed() {
                return Err(e);
            }
            if let Some(leader) = self.consensus.leader() {
                return Ok(leader);
            }
            let now = env::now();
            if now >= deadline {
                return Err(self.no_leader());
            }
            // Raft reports no change when a known leader becomes reachable again, so poll.
            watch.changed(deadline.min(now + POLL_INTERVAL)).await;
        }
    }

    /// Like [`Replica::wait_applied`], during startup. Also succeeds on a halted node, which can
    /// still serve reads.
    pub(super) async fn wait_caught_up(&self, index: u64, deadline: Instant) -> Result<()> {
        if *self.consensus.applied().borrow() < index
            && let Err(e) = self.check_halted_before(index + 1)
        {
            tracing::error!(error = %e, "opened without applying a command");
            return Ok(());
        }
        let before = self.consensus.database().applied_index();
        match self.reach_index(index, deadline).await {
            Err(e) if e.kind() == ErrorKind::Timeout => self.open_while_replaying(before, index, e),
            result => result,
        }
    }

    /// Lets the node open although one transaction used up the whole deadline, so that nothing was
    /// applied after `before`. Failing would rerun the transaction at every start, and only open
    /// nodes can void a runaway command. Reads wait until `index` is applied.
    ///
    /// # Errors
    /// `error`, if no such transaction is running.
    pub(super) fn open_while_replaying(&self, before: u64, index: u64, error: Error) -> Result<()> {
        if self.consensus.database().applied_index() != before || !self.consensus.is_applying() {
            return Err(error);
        }
        tracing::error!(after = before, "opened while a long transaction is being applied");
        self.replay_target.store(index, Ordering::Release);
        Ok(())
    }

    /// Whether this node is still replaying the entries that it had when it opened.
    pub(super) fn is_behind(&self) -> bool {
        self.consensus.database().applied_index() < self.replay_target.load(Ordering::Acquire)
    }

    /// Waits until this node's database has applied `index`.
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<()> {
        if *self.consensus.applied().borrow() < index {
            self.check_halted_before(index.saturating_add(1))?;
            if let Some(e) = self.removed() {
                return Err(e);
            }
        }
        self.reach_index(index, deadline).await
    }

    /// Waits until the entry at `index`, which voids the entry at `voided`, is applied. A node that
    /// halted at `voided` resumes when it receives the decision.
    pub async fn wait_voided(&self, voided: u64, index: u64, deadline: Instant) -> Result<()> {
        self.check_halted_before(voided)?;
        self.reach_index(index, deadline).await?;
        self.observe();
        Ok(())
    }

    fn check_halted_before(&self, index: u64) -> Result<()> {
        match self.consensus.database().halted() {
            Some(halted) if halted.index < index => Err(halted.error()),
            _ => Ok(()),
        }
    }

    async fn reach_index(&self, index: u64, deadline: Instant) -> Result<()> {
        let mut applied = self.consensus.applied();
        match env::timeout_at(deadline, applied.wait_for(|i| *i >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(self.stopped().unwrap_or_else(Error::closed)),
            Err(_) => Err(self.stopped().or_else(|| self.removed()).unwrap_or_else(|| {
                Error::new(
                    ErrorKind::Timeout,
                    "TIMEOUT",
                    format!(
                        "this node has applied index {} and did not reach {index} before the \
                         deadline; {}",
                        self.consensus.database().applied_index(),
                        self.consensus.snapshot_error().map_or_else(
                            || "it is behind the leader or cut off from it".to_owned(),
                            |e| format!("the copy of the database that it needs cannot come: {e}")
                        )
                    ),
                )
            })),
        }
    }
}
