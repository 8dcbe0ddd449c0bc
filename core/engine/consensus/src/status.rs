//! The status and metrics of a Raft node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::metrics::Buckets;
use quorumlite_log::Stall;

use crate::raft::Consensus;

/// Raft's state and log positions.
#[derive(Debug, Clone)]
pub struct RaftStatus {
    pub state: &'static str,
    pub leader: Option<String>,
    pub term: u64,
    pub last_log_index: u64,
    pub commit_index: u64,
    pub purged_index: u64,
}

impl Consensus {
    /// Raft's state and log positions.
    pub fn status(&self) -> RaftStatus {
        let m = self.raft.current_metrics();
        let leader = self.leadership.leader();
        // The commits of a device with a token do not pass through Raft.
        let applied = if self.leadership.is_dial_out() { self.database.applied_index() } else { 0 };
        let state = match m.state {
            _ if self.failure().is_some() => "stopped",
            ServerState::Leader if leader.is_none() => "candidate",
            ServerState::Leader => "leader",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "learner",
            ServerState::Shutdown => "stopped",
        };
        RaftStatus {
            state,
            leader,
            term: m.current_term,
            last_log_index: m.last_log_index.unwrap_or(0).max(applied),
            commit_index: m.local_committed.map_or(0, |id| id.index).max(applied),
            purged_index: m.purged.map_or(0, |id| id.index),
        }
    }

    /// The index up to which this node knows entries to be committed.
    pub fn commit_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().local_committed.map_or(0, |id| id.index)
    }

    /// The bytes of log on disk.
    pub fn log_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    /// How long the syncs of the log took.
    pub fn log_syncs(&self) -> Buckets {
        self.log.syncs()
    }

    /// How long the log has recently waited for the disk.
    pub fn disk_stall(&self) -> Stall {
        self.log.stall()
    }

    /// Whether a write of the log has been waiting for more than 3 s.
    pub fn disk_hangs(&self) -> bool {
        self.log.stall().current > Some(Duration::from_secs(3))
    }

    /// Makes the log write and sync a frame that changes nothing, so that
    /// [`Consensus::disk_stall`] shows whether the disk responds.
    pub fn probe_disk(&self) {
        let probing = self.is_probing.clone();
        if !probing.swap(true, Ordering::Relaxed) {
            let done = Box::new(move |_| probing.store(false, Ordering::Relaxed));
            // A failure is recorded in the log, and stops the node.
            _ = self.log.save_owner(self.directory_id(), done);
        }
    }

    /// Whether the write of [`Consensus::probe_disk`] is unfinished.
    pub fn is_probing_disk(&self) -> bool {
        self.is_probing.load(Ordering::Relaxed)
    }

    /// The index of the last entry in this node's log.
    pub fn last_log_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// Whether this node's log has an entry at `index` now.
    pub fn has_entry(&self, index: u64) -> bool {
        self.log.term_at(index).is_some()
    }
}
