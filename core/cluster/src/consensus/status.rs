//! The status and metrics of a Raft node.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::metrics::Buckets;
use quorumlite_base::status::SnapshotProgress;

use super::raft::Consensus;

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
        let m = self.metrics();
        let leader = self.leader();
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
            last_log_index: m.last_log_index.unwrap_or(0),
            commit_index: m.local_committed.map_or(0, |id| id.index),
            purged_index: m.purged.map_or(0, |id| id.index),
        }
    }

    /// How far the snapshot is that this node receives, or how far the last one came.
    pub(crate) fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        self.service.snapshot_progress()
    }

    /// Why the snapshot that this node needs cannot be received, where that is this node's own trouble.
    pub(crate) fn snapshot_error(&self) -> Option<Error> {
        self.service.snapshot_error()
    }

    /// Whether this node leads, or a leader has sent it something since it was opened.
    pub(crate) fn has_contact(&self) -> bool {
        self.service.last_contact().is_some()
            || self.raft.metrics().borrow_watched().last_quorum_acked.is_some()
    }

    /// The age of the local data. `None` if it has not been current since the node opened.
    pub fn staleness(&self) -> Option<Duration> {
        self.freshness.lead(&self.raft.metrics().borrow_watched());
        self.freshness.at(self.database.applied_index()).map(env::since)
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
    pub(crate) fn log_syncs(&self) -> Buckets {
        self.log.syncs()
    }

    /// How many writes wait to be put into the log.
    pub fn waiting_proposals(&self) -> u64 {
        self.proposer.waiting() as u64
    }

    /// A warning about clock skew, if any.
    pub fn clock_warning(&self) -> Option<String> {
        self.clock.warning(self.database.applied().timestamp_us)
    }

    /// The index of the last entry in this node's log.
    pub fn last_log_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// Whether the apply thread works on a transaction.
    pub(crate) fn is_applying(&self) -> bool {
        self.database.monitor().upgrade().is_some_and(|pace| pace.is_busy())
    }

    /// The entry whose command is being applied.
    pub fn applying(&self) -> Option<u64> {
        self.database.monitor().upgrade()?.applying()
    }
}
