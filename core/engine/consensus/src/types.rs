//! The types with which openraft is instantiated.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use quorumlite_base::role::Role;
use quorumlite_system::CommandResult;

use crate::member::{MemberEntry, MemberInfo};

/// A node's name as Raft sees it; cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(Arc<str>);

impl NodeId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for NodeId {
    fn from(s: &str) -> Self {
        NodeId(s.into())
    }
}

impl From<String> for NodeId {
    fn from(s: String) -> Self {
        NodeId(s.into())
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The body of a log entry that is opaque to Raft. The leader encodes it once, and it travels as
/// bytes to the log, to the peers and to the state machine.
#[derive(Clone, PartialEq, Eq)]
pub struct EntryData(pub Bytes);

impl fmt::Debug for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EntryData({} bytes)", self.0.len())
    }
}

impl fmt::Display for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The result of a log entry, if it is a command.
pub type EntryResults = Option<CommandResult>;

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = EntryData,
        R = EntryResults,
        NodeId = NodeId,
        Node = SharedInfo,
        Term = u64,
        // One leader per term. On disk: never change it.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>,
        AsyncRuntime = crate::runtime::Runtime,
);

pub type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
pub type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub type LogId = openraft::LogId<CommittedLeaderId>;
pub type Vote = openraft::Vote<LeaderId>;
pub type Membership = openraft::Membership<NodeId, SharedInfo>;
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub type Payload = openraft::EntryPayload<EntryData, Membership>;
pub type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;

/// Shared member metadata, which keeps Raft's errors small.
pub type SharedInfo = Arc<MemberInfo>;

/// A log id from its parts.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

/// The term of a log id.
pub(crate) fn term_of(id: &LogId) -> u64 {
    id.committed_leader_id().term
}

pub(crate) fn members(membership: &Membership) -> Vec<MemberEntry> {
    let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
    membership
        .nodes()
        .map(|(id, info)| MemberEntry {
            node_id: id.as_str().to_owned(),
            role: if voters.contains(id) { Role::Voter } else { Role::Learner },
            info: MemberInfo::clone(info),
        })
        .collect()
}
