//! The part of catching up that needs the node itself.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};

use super::LocalNode;
use crate::options::ReadOptions;

impl LocalNode {
    /// Whether the applied log is recent enough for `level`, if the node knows more about that
    /// than the shared memory.
    pub(crate) fn is_current(
        &self,
        level: Consistency,
        max_staleness: Option<Duration>,
    ) -> Option<bool> {
        let core = &self.inner.core;
        let replica = &core.replica;
        // After a failure, Raft's last state and the files are still readable, but stale.
        if replica.stopped().is_some() && !InjectedBug::ReadAfterFailure.is_active() {
            return Some(false);
        }
        if matches!(level, Consistency::None | Consistency::Session) {
            return Some(core.reads.check_staleness(level, max_staleness).is_ok());
        }
        let needs_no_barrier = core.consensus.leadership.is_single_node()
            || InjectedBug::ReadWithoutBarrier.is_active();
        needs_no_barrier.then_some(true)
    }

    /// The error of a read for which waiting would not help.
    pub(crate) fn refusal(
        &self,
        level: Consistency,
        max_staleness: Option<Duration>,
    ) -> Option<Error> {
        let core = &self.inner.core;
        let is_stale = || {
            core.reads.check_staleness(level, max_staleness).err().filter(|_| !self.is_dial_out())
        };
        core.replica.stopped().or_else(is_stale)
    }

    /// Waits until the files meet `level` and include the log index `after`.
    pub(crate) async fn catch_up(
        &self,
        level: Consistency,
        options: &ReadOptions,
        after: u64,
    ) -> Result<()> {
        let core = self.core()?;
        let deadline = self.handle().deadline(options.timeout);
        core.replica.check_running()?;
        if core.reads.needs_refresh(level, options.max_staleness) {
            boxed(core.reads.refresh(deadline)).await;
        }
        let mut index = after;
        // An index from another node may belong to a database that this device does not follow.
        if self.has_token() && after > self.shared().applied() {
            let newest = core.reads.shared_read_index(Consistency::Linearizable, deadline).await?;
            index = index.min(newest);
        }
        let sees_other_nodes =
            matches!(level, Consistency::Acknowledged | Consistency::Linearizable);
        if sees_other_nodes && self.is_current(level, None) != Some(true) {
            core.reads.check_majority(level, deadline)?;
            index = index.max(core.reads.shared_read_index(level, deadline).await?);
        }
        core.replica.check_can_reach(index, deadline)?;
        // A follower may finish a large commit well after the leader has acknowledged it. At
        // `Acknowledged` that time counts only against a timeout that the caller gave.
        if level == Consistency::Acknowledged && options.timeout.is_none() {
            core.replica.catch_up(index, deadline).await?
        } else {
            core.replica.wait_applied(index, deadline).await?
        }
        core.reads.check_staleness(level, options.max_staleness)
    }
}
