//! [`MembershipService`], and the checks that all membership changes share.

use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;

use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::leader::Router;
use quorumlite_consensus::{Consensus, CurrentMembership, MemberEntry};

/// Requests membership changes and leadership transfers, and executes them on the leader.
pub struct MembershipService {
    pub(super) consensus: Arc<Consensus>,
    pub(super) peers: Arc<Peers>,
    pub(super) router: Arc<Router>,
    pub(super) replica: Arc<Replica>,
}

impl MembershipService {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        router: &Arc<Router>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            router: router.clone(),
            replica: replica.clone(),
        })
    }

    /// Whether a majority of the voters that are left without `node_id` answers now.
    ///
    /// # Errors
    /// `Config` (`CONFIG_QUORUM`).
    pub(super) async fn check_quorum_without(
        &self,
        node_id: &str,
        seen: &CurrentMembership,
    ) -> Result<()> {
        let left: Vec<_> = seen
            .members()
            .into_iter()
            .filter(|m| m.role == Role::Voter && m.node_id != node_id)
            .collect();
        if left.is_empty() {
            return Err(Error::new(
                ErrorCode::ConfigQuorum,
                "this is the last voter of the cluster and cannot be removed or become a \
                 learner: promote another member first. To give up the cluster, save its data with \
                 `quorumlite backup`, and then remove its directory",
            ));
        }
        let answers =
            futures_util::future::join_all(left.iter().map(|m| self.peers.is_reachable(m))).await;
        let silent: Vec<_> = left
            .iter()
            .zip(answers)
            .filter(|(_, answers)| !answers)
            .map(|(m, _)| m.node_id.as_str())
            .collect();
        if left.len() - silent.len() > left.len() / 2 {
            return Ok(());
        }
        Err(Error::new(
            ErrorCode::ConfigQuorum,
            format!(
                "without {node_id:?}, {} voters would remain, and {} of them ({}) are \
                 unreachable, so no majority could acknowledge a write. Start them first, or \
                 remove them if they are permanently lost; force overrides this check, and writes \
                 then wait for a majority",
                left.len(),
                silent.len(),
                silent.join(", ")
            ),
        ))
    }
}

/// Whether one more member may vote.
pub(crate) fn has_voter_slot(seen: &CurrentMembership) -> bool {
    seen.voter_policy().is_none_or(|policy| seen.voters() < policy.voters as usize)
}

pub(crate) fn unknown_member(node_id: &str, members: &[MemberEntry]) -> Error {
    let names: Vec<_> = members.iter().map(|m| m.node_id.as_str()).collect();
    Error::new(
        ErrorCode::ConfigMember,
        format!(
            "{node_id:?} is not a member of this cluster; its members are {}",
            names.join(", ")
        ),
    )
}

pub(crate) fn belongs_to(member: &MemberEntry) -> Error {
    Error::invalid(format!(
        "node_id {:?} belongs to the node at {}, which is running; give each node its own \
             node_id",
        member.node_id, member.info.address
    ))
}
