//! Conversions of votes, log IDs and memberships.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorumlite_base::error::Result;
use quorumlite_system::{Applied, Position};

use super::member::{policy_from_proto, policy_to_proto};
use super::message::{decode, malformed, present};
use crate::member::{MemberEntry, MemberInfo};
use crate::proto;
use crate::types::{
    self, LogId, Membership, NodeId, SnapshotMeta, StoredMembership, Vote, members,
};

pub(crate) fn vote_to_proto(vote: &Vote) -> proto::Vote {
    proto::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for.as_str().to_owned(),
        committed: vote.committed,
    }
}

pub(crate) fn vote_from_proto(vote: Option<proto::Vote>) -> Result<Vote> {
    let vote = present(vote, "a vote")?;
    let leader_id =
        types::LeaderId { term: vote.term, voted_for: NodeId::from(vote.node_id.as_str()) };
    Ok(Vote { leader_id, committed: vote.committed })
}

pub(crate) fn log_id_to_proto(id: &LogId) -> proto::LogId {
    proto::LogId { term: types::term_of(id), index: id.index }
}

pub(crate) fn log_id_from_proto(id: &proto::LogId) -> LogId {
    types::log_id(id.term, id.index)
}

pub(crate) fn membership_to_proto(membership: &Membership) -> proto::Membership {
    proto::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|set| proto::VoterSet {
                node_ids: set.iter().map(|id| id.as_str().to_owned()).collect(),
            })
            .collect(),
        nodes: membership.nodes().map(|(id, info)| info.to_proto(id.as_str())).collect(),
        voter_policy: membership
            .nodes()
            .find_map(|(_, info)| info.voter_policy.as_ref().map(policy_to_proto)),
    }
}

pub(crate) fn membership_from_proto(membership: proto::Membership) -> Result<Membership> {
    let configs: Vec<BTreeSet<NodeId>> = membership
        .configs
        .into_iter()
        .map(|set| set.node_ids.into_iter().map(NodeId::from).collect())
        .collect();
    let voter_policy = membership.voter_policy.as_ref().map(policy_from_proto);
    let nodes = membership
        .nodes
        .into_iter()
        .map(|node| {
            let id = NodeId::from(node.node_id.as_str());
            Ok((id, MemberInfo::from_proto(node, voter_policy)?.into()))
        })
        .collect::<Result<BTreeMap<_, _>>>()?;
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|e| malformed("a membership").with_source(e))
}

/// The members that a leader has listed.
pub fn members_from_proto(membership: proto::Membership) -> Result<Vec<MemberEntry>> {
    Ok(members(&membership_from_proto(membership)?))
}

/// The membership as the state machine keeps it.
pub(crate) fn stored_membership(
    stored: Option<(Option<LogId>, Bytes)>,
) -> Result<StoredMembership> {
    match stored {
        None => Ok(StoredMembership::default()),
        Some((log_id, bytes)) => {
            let membership = membership_from_proto(decode(bytes, "the stored membership")?)?;
            Ok(StoredMembership::new(log_id, membership))
        }
    }
}

pub(crate) fn applied_log_id(position: Option<Position>) -> Option<LogId> {
    position.map(|p| types::log_id(p.term, p.index))
}

fn membership(stored: Option<(Option<Position>, bytes::Bytes)>) -> Result<StoredMembership> {
    stored_membership(stored.map(|(position, bytes)| (applied_log_id(position), bytes)))
}

/// How openraft describes the state `applied`.
pub(crate) fn snapshot_meta(applied: &Applied) -> Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: applied_log_id(applied.position),
        last_membership: membership(applied.membership.clone())?,
    })
}
