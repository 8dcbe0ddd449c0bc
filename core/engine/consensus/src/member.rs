//! [`MemberInfo`]: the metadata that the membership stores for each node.

use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

/// The random ID of a data directory, also stored in its log and database.
pub type DirectoryId = [u8; 16];

/// The metadata of a member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberInfo {
    /// `host:port`; empty for a standalone node.
    pub address: String,
    /// The ID of its data directory. Another directory is another member, even under the same name.
    pub directory: Option<DirectoryId>,
    /// Members with the same label fail together. An empty label is its own domain.
    pub failure_domain: String,
    /// The `role` with which it was opened last.
    pub opened_as: Role,
    /// The role last requested, by that option or by a call. Automatic voter management promotes
    /// only members that requested `Voter`.
    pub wanted: Role,
    /// It joined as a learner and is promoted once it has caught up.
    pub joining: bool,
    /// It has joined, but would have been the second voter. It is promoted together with a third.
    pub awaits_vote: bool,
    /// The failed voter that this member temporarily replaces.
    pub substitute_for: Option<String>,
    /// The member is being removed, not just demoted.
    pub leaving: bool,
    /// The cluster's voter policy. It is repeated in every member because Raft's membership has no
    /// cluster-wide field.
    pub voter_policy: Option<VoterPolicy>,
    /// Opaque fields from newer versions.
    pub later: Vec<u8>,
}

impl MemberInfo {
    /// The metadata after a decision on the member's role, which ends any pending promotion.
    pub fn settled(self) -> MemberInfo {
        MemberInfo { joining: false, awaits_vote: false, substitute_for: None, ..self }
    }
}

/// A member as the membership lists it.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberEntry {
    pub node_id: String,
    pub role: Role,
    pub info: MemberInfo,
}
