//! [`ReadIndex`]: the index that a linearizable read must wait for (Raft thesis 6.4).
//!
//! The leader needs a quorum to confirm its term after the read started. A follower that sends its
//! term with the request ([`FollowerAck`]) gives the same confirmation as a heartbeat response. If
//! the two form a quorum, as with three voters, one round trip is enough. No clock is involved.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy, ServerState};
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::Log;
use quorumlite_system::Database;

use super::freshness::Freshness;
use crate::codec;
use crate::handle::{RaftHandle, not_leader};
use crate::member::DirectoryId;
use crate::proto;
use crate::types::{self, LogId, Membership, NodeId};

/// The log indexes that reads must wait for, from a leader that has confirmed its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadIndexes {
    /// Covers every committed write.
    pub committed: u64,
    /// Covers every write whose caller has received a result.
    pub acknowledged: u64,
    /// The confirmed term. Only the leader itself knows it; elsewhere it is 0.
    pub term: u64,
}

/// A follower's confirmation of its term, made after a read started there.
#[derive(Debug, Clone, Copy)]
pub struct FollowerAck {
    /// The highest term that the follower has seen.
    pub term: u64,
    /// Identifies the follower. Another directory with its name would not know its votes.
    pub directory: DirectoryId,
}

impl FollowerAck {
    /// Whether the follower and `leader` form a quorum in `term`, in both sets of a joint
    /// configuration.
    fn confirms(&self, leader: &NodeId, term: u64, membership: &Membership) -> bool {
        let is_sender = |id: &NodeId| {
            membership.get_node(id).is_some_and(|member| member.directory == Some(self.directory))
        };
        self.term == term
            && membership.get_joint_config().iter().all(|voters| {
                let agreeing = voters.iter().filter(|id| *id == leader || is_sender(id)).count();
                agreeing > voters.len() / 2
            })
    }
}

/// Determines which log index a read must wait for, and how stale the local data is.
pub struct ReadIndex {
    pub(crate) raft: RaftHandle,
    pub(crate) log: Log,
    pub(crate) database: Database,
    pub(crate) freshness: Arc<Freshness>,
    /// Whether this node may answer Raft RPCs.
    pub(crate) admitted: Arc<AtomicBool>,
}

impl ReadIndex {
    /// This node's acknowledgement, or `None` if it would not answer a heartbeat either.
    pub fn follower_ack(&self) -> Option<FollowerAck> {
        // Read the vote from the log, which stores it before it is sent. Raft's metrics lag.
        let vote = codec::decode::<proto::Vote>(self.log.vote()?, "the stored vote").ok()?;
        let term = codec::vote_from_proto(Some(vote)).ok()?.leader_id.term;
        self.admitted
            .load(Ordering::Acquire)
            .then_some(FollowerAck { term, directory: self.raft.directory_id })
    }

    /// Confirms this node's leadership, with `follower_ack` if that is enough.
    pub async fn confirm(&self, follower_ack: Option<FollowerAck>) -> Result<ReadIndexes> {
        if let Some(follower_ack) = follower_ack
            && let Some(indexes) = self.read_index_from_ack(follower_ack).await
        {
            return Ok(indexes);
        }
        self.read_indexes().await
    }

    /// The read indexes, without a heartbeat round. `None` if the acknowledgement is
    /// insufficient.
    pub async fn read_index_from_ack(&self, follower_ack: FollowerAck) -> Option<ReadIndexes> {
        let me = self.raft.node_id.clone();
        let found = self.raft.with_raft_state(move |state| {
            let term = state.vote_ref().leader_id.term;
            // Before it has committed an entry of its own, a leader does not know what is
            // committed.
            let committed = state.local_committed().filter(|id| types::term_of(id) == term)?;
            let membership = state.membership_state.effective().membership();
            (state.server_state == ServerState::Leader
                && follower_ack.confirms(&me, term, membership))
            .then_some(types::log_id(term, committed.index))
        });
        found.await.ok()?.map(|committed| self.indexes_at(&committed))
    }

    /// The log index that a linearizable read must wait for. Leader only.
    pub async fn read_index(&self) -> Result<u64> {
        Ok(self.read_indexes().await?.committed)
    }

    /// Confirms this node's leadership with a heartbeat round.
    pub async fn read_indexes(&self) -> Result<ReadIndexes> {
        if InjectedBug::ReadIndexWithoutQuorum.is_active() {
            let committed = self.raft.current_metrics().local_committed.map_or(0, |id| id.index);
            return Ok(ReadIndexes { committed, acknowledged: committed, term: 0 });
        }
        let timeout = self.raft.timing.rpc_timeout();
        let fresh = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
        match self.raft.get_read_log_id(fresh).await {
            Ok((read, _)) => Ok(self.indexes_at(read.log_id())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => {
                Err(not_leader(f.leader_id))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Error::new(
                ErrorCode::NoQuorum,
                "the leader cannot reach a majority of the voters now; retry later, or read \
                     with consistency \"none\"",
            )),
            Err(RaftError::Fatal(e)) => Err(self.raft.stopped(&e)),
        }
    }

    /// `read` is the confirmed read index, which is always in the leader's own term.
    ///
    /// Every result, including errors and results of duplicates, comes from the apply thread of the
    /// node that proposed the entry, after that thread has published its position. The position
    /// thus covers this term. Earlier leaders may have acknowledged any entry before this term, and
    /// may still do so after losing leadership.
    fn indexes_at(&self, read: &LogId) -> ReadIndexes {
        let applied = self.database.applied().position.filter(|applied| {
            applied.term == types::term_of(read) || InjectedBug::ForgetEarlierLeader.is_active()
        });
        let acknowledged = applied.map_or(read.index, |applied| applied.index.min(read.index));
        ReadIndexes { committed: read.index, acknowledged, term: types::term_of(read) }
    }

    /// Records that nothing beyond `index` was committed at `at`.
    pub fn note_committed(&self, index: u64, at: Instant) {
        self.freshness.record(index, at);
    }

    /// The age of the local data. `None` if it has not been current since the node opened.
    pub fn staleness(&self) -> Option<Duration> {
        self.freshness.lead(&self.raft.metrics().borrow_watched());
        self.freshness.at(self.database.applied_index()).map(env::since)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::MemberInfo;

    /// A membership of seven numbered nodes with these voter sets.
    fn membership(sets: &[&[u8]]) -> Membership {
        let id = |n: &u8| NodeId::from(&*n.to_string());
        let member = |n: u8| MemberInfo { directory: Some([n; 16]), ..MemberInfo::default() };
        let nodes: BTreeMap<_, _> = (1..=7).map(|n| (id(&n), member(n).into())).collect();
        let sets = sets.iter().map(|set| set.iter().map(id).collect::<BTreeSet<_>>());
        Membership::new(sets.collect(), nodes).unwrap()
    }

    #[test]
    fn a_follower_ack_needs_a_quorum_in_the_same_term() {
        let confirms = |term, member, sets: &[&[u8]]| {
            let follower_ack = FollowerAck { term, directory: [member; 16] };
            follower_ack.confirms(&NodeId::from("1"), 5, &membership(sets))
        };
        assert!(confirms(5, 2, &[&[1, 2, 3]]));
        assert!(confirms(5, 2, &[&[1, 2]]));
        assert!(confirms(5, 2, &[&[1, 2, 3], &[1, 2, 4]]));
        assert!(!confirms(6, 2, &[&[1, 2, 3]]), "it may have elected another one");
        assert!(!confirms(5, 4, &[&[1, 2, 3]]), "a learner");
        assert!(!confirms(5, 9, &[&[1, 2, 3]]), "no member's directory");
        assert!(!confirms(5, 1, &[&[1, 2, 3]]), "the leader counts once");
        assert!(!confirms(5, 2, &[&[1, 2, 3, 4]]), "half of them");
        assert!(!confirms(5, 2, &[&[1, 2, 3], &[1, 3, 4]]), "a voter that leaves");
        assert!(!confirms(5, 2, &[&[2, 3, 4]]), "a leader that leaves");
    }
}
