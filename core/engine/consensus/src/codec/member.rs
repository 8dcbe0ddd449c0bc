//! Conversions of member metadata.

use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

use super::message::malformed;
use crate::member::{DirectoryId, MemberInfo};
use crate::proto;

fn role_number(role: Role) -> u32 {
    match role {
        Role::Voter => 1,
        Role::Learner => 2,
    }
}

impl MemberInfo {
    pub(super) fn to_proto(&self, node_id: &str) -> proto::MemberNode {
        proto::MemberNode {
            node_id: node_id.to_owned(),
            address: self.address.clone(),
            directory: directory_to_proto(self.directory),
            failure_domain: self.failure_domain.clone(),
            opened_as: role_number(self.opened_as),
            wanted: role_number(self.wanted),
            substitute_for: self.substitute_for.clone().unwrap_or_default(),
            leaving: self.leaving,
            joining: self.joining,
            awaits_vote: self.awaits_vote,
            later: self.later.clone(),
        }
    }

    pub(super) fn from_proto(
        node: proto::MemberNode,
        voter_policy: Option<VoterPolicy>,
    ) -> Result<MemberInfo> {
        let stored_role = |number| match number {
            1 => Ok(Role::Voter),
            2 => Ok(Role::Learner),
            _ => Err(malformed("a member's role")),
        };
        Ok(MemberInfo {
            address: node.address,
            directory: directory_from_proto(&node.directory)?,
            failure_domain: node.failure_domain,
            opened_as: stored_role(node.opened_as)?,
            wanted: stored_role(node.wanted)?,
            substitute_for: Some(node.substitute_for).filter(|id| !id.is_empty()),
            leaving: node.leaving,
            joining: node.joining,
            awaits_vote: node.awaits_vote,
            voter_policy,
            later: node.later,
        })
    }
}

/// The bytes of a directory's id; none if it is not known.
pub fn directory_to_proto(directory: Option<DirectoryId>) -> Vec<u8> {
    directory.map(Vec::from).unwrap_or_default()
}

/// The inverse of [`directory_to_proto`].
pub fn directory_from_proto(bytes: &[u8]) -> Result<Option<DirectoryId>> {
    match bytes {
        [] => Ok(None),
        bytes => bytes.try_into().map(Some).map_err(|_| malformed("a directory's id")),
    }
}

pub fn policy_to_proto(policy: &VoterPolicy) -> proto::VoterPolicy {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    proto::VoterPolicy {
        voters: policy.voters,
        replace_after_ms: ms(policy.replace_after),
        remove_after_ms: policy.remove_after.map(ms),
    }
}

pub fn policy_from_proto(policy: &proto::VoterPolicy) -> VoterPolicy {
    VoterPolicy {
        voters: policy.voters,
        replace_after: Duration::from_millis(policy.replace_after_ms),
        remove_after: policy.remove_after_ms.map(Duration::from_millis),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn member_metadata_round_trips() {
        let info = MemberInfo {
            address: "a:1".to_owned(),
            directory: Some([7; 16]),
            failure_domain: "rack 1".to_owned(),
            opened_as: Role::Voter,
            wanted: Role::Learner,
            substitute_for: Some("n9".to_owned()),
            leaving: true,
            joining: true,
            awaits_vote: true,
            voter_policy: Some(VoterPolicy::new(5).remove_after(Duration::from_secs(60))),
            later: b"unknown here".to_vec(),
        };
        let nodes = std::collections::BTreeMap::from([("n1".into(), info.into())]);
        let voters = vec![nodes.keys().cloned().collect()];
        let membership = crate::types::Membership::new(voters, nodes).unwrap();
        let message = codec::membership_to_proto(&membership);
        assert_eq!(codec::membership_from_proto(message).unwrap(), membership);
    }
}
