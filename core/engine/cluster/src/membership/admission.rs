//! The leader's side of a join.
//!
//! A request may be late, duplicated, or from a process that has exited. So it changes a member
//! with another directory only if it names that directory, and a node is admitted only while it
//! responds.

use std::time::{Duration, Instant};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;
use quorumlite_transport::Local;

use super::feature_versions::no_feature_version_yet;
use super::service::{MembershipService, belongs_to, has_voter_slot};
use crate::codec::{self, directory_from_proto, directory_to_proto};
use crate::proto::{self, Method};
use quorumlite_consensus::{CurrentMembership, MemberChange, MemberEntry, MemberInfo};

/// The timeout for reaching a joining node, including connection setup.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

impl MembershipService {
    /// Executes a join on this node, which must lead: see [`proto::JoinRequest`]. Others may join
    /// and leave while this one catches up.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if the name belongs to another node that is alive, `Conflict`
    /// (`MEMBER_REPLACED`) if it belongs to another directory by now, `Forbidden`
    /// (`FORBIDDEN_REMOVED`) where the node was removed, `Corruption` if its data is not that of
    /// the cluster.
    pub(crate) async fn handle_join(
        &self,
        request: &proto::JoinRequest,
    ) -> Result<proto::MemberResponse> {
        // Confirm leadership even for a no-op.
        let mut index = self.consensus.log_barrier().await?;
        // A node can be elected before the answer to its own join arrives. It learns the feature
        // version only afterwards.
        let is_own = request.instance == self.replica.identity.instance();
        if self.replica.identity.feature_version() == 0 && !is_own {
            return Err(no_feature_version_yet());
        }
        // Refuse now: a voter that joined and then failed to open would count towards the quorum.
        if request.import_hash.is_some()
            && request.import_hash != self.consensus.system_database().imported_hash()
        {
            return Err(crate::import_file::differs("the joining node's SQLite file"));
        }
        self.replica.identity.note_member_at(&request.address);
        if request.prepare {
            return self.remove_predecessor(request, index).await;
        }
        let id = &request.node_id;
        let membership = &self.consensus.membership;
        let mut was_member = false;
        let mut has_stored_log = false;
        let mut has_tried_promotion = false;
        // Each round makes at most one change, and only if the membership is still as it was seen.
        // The first rounds list the node with its current address, and the later ones set its role.
        loop {
            let seen = membership.current_membership().await?;
            let present = seen.find(id);
            if present.is_none() && (was_member || request.only_members) {
                return Err(removed(id));
            }
            let info = match &present {
                Some(member) => updated(member, request)?,
                None => {
                    self.check_history(request, index)?;
                    self.new_member(request, &seen)?
                }
            };
            let is_new = present.is_none();
            let Some(member) = present.filter(|member| member.info == info) else {
                self.refuse_if_elsewhere(request, &seen).await?;
                // A member that only moves replaces nobody, because members may swap addresses.
                if is_new
                    && let Some(lost) = self.lost_at(&info.address, Role::Learner, &seen).await
                {
                    membership.change_members(&seen, vec![MemberChange::Remove(lost)]).await?;
                    continue;
                }
                let change = MemberChange::Set(id.clone(), info);
                if let Some(at) = membership.change_members(&seen, vec![change]).await? {
                    index = at;
                    was_member = true;
                }
                continue;
            };
            was_member = true;
            let joined = |awaits_vote| {
                let info = MemberInfo { joining: false, awaits_vote, ..info.clone() };
                MemberChange::Set(id.clone(), info)
            };
            let lost_voter = if info.joining {
                self.lost_at(&info.address, Role::Voter, &seen).await
            } else {
                None
            };
            let changes = match (info.wanted, member.role) {
                // The cluster already has its target number of voters.
                _ if info.joining && !has_voter_slot(&seen) && lost_voter.is_none() => {
                    vec![joined(false)]
                }
                (Role::Voter, Role::Learner) if info.joining => {
                    if !has_stored_log {
                        membership.wait_until_stored(&seen, id, index).await?;
                        has_stored_log = true;
                        // Leadership may have changed during the wait.
                        self.consensus.leadership.check_leader()?;
                        continue;
                    }
                    match lost_voter {
                        // Only now is its successor ready to vote.
                        Some(lost) => vec![MemberChange::Remove(lost)],
                        None if seen.voters() == 1 && !request.has_peers => vec![joined(true)],
                        None => vec![joined(false), MemberChange::Promote(id.clone())],
                    }
                }
                (Role::Voter, Role::Learner) if info.awaits_vote && !has_tried_promotion => {
                    self.promote_waiting().await?;
                    has_tried_promotion = true;
                    continue;
                }
                (Role::Learner, Role::Voter) => {
                    self.check_quorum_without(id, &seen).await?;
                    vec![MemberChange::Demote(id.clone())]
                }
                // Complete an earlier request's change first: after a join, the caller relies on
                // the new quorum.
                _ if seen.is_joint() => Vec::new(),
                _ => break,
            };
            if let Some(at) = membership.change_members(&seen, changes).await? {
                index = at;
            }
        }
        if has_tried_promotion {
            // The promotion may have been made by another request, or by the voter manager.
            index = self.consensus.log_barrier().await?;
        }
        Ok(proto::MemberResponse { index, ..Default::default() })
    }

    /// A member with `role` at `address` that no longer responds. A node loses a generated ID with
    /// its directory. The old ID would count towards the quorum or hold back upgrades forever.
    async fn lost_at(&self, address: &str, role: Role, seen: &CurrentMembership) -> Option<String> {
        for member in seen.members().into_iter().filter(|member| member.role == role) {
            if member.info.address == address && !self.peers.is_reachable(&member).await {
                return Some(member.node_id);
            }
        }
        None
    }

    /// Removes the earlier member that the request names, and returns the current owner of the
    /// name.
    async fn remove_predecessor(
        &self,
        request: &proto::JoinRequest,
        mut index: u64,
    ) -> Result<proto::MemberResponse> {
        loop {
            let seen = self.consensus.membership.current_membership().await?;
            let listed = seen.find(&request.node_id);
            let directory = |member: &MemberEntry| directory_to_proto(member.info.directory);
            let is_replaced = |member: &MemberEntry| {
                let directory = directory(member);
                request.replaces.as_ref() == Some(&directory) && directory != request.directory
                    || InjectedBug::LatePrepare.is_active()
            };
            if listed.as_ref().is_some_and(|member| directory(member) != request.directory) {
                self.refuse_if_elsewhere(request, &seen).await?;
            }
            if !listed.as_ref().is_some_and(is_replaced) {
                let listed = listed.map(|member| proto::ListedMember {
                    directory: directory(&member),
                    votes: member.role == Role::Voter,
                });
                let avoided = Vec::from_iter(self.replica.identity.avoided());
                return Ok(proto::MemberResponse { index, listed, avoided });
            }
            let change = MemberChange::Remove(request.node_id.clone());
            if let Some(at) = self.consensus.membership.change_members(&seen, vec![change]).await? {
                index = at;
            }
        }
    }

    /// Verifies that the requester responds at its address and that no other instance responds at
    /// the listed one. Two directories with one name would keep evicting each other.
    async fn refuse_if_elsewhere(
        &self,
        request: &proto::JoinRequest,
        seen: &CurrentMembership,
    ) -> Result<()> {
        let me =
            (request.node_id == self.replica.node_id()).then(|| self.replica.identity.instance());
        if let Some(member) = seen.find(&request.node_id) {
            let instance = match &me {
                Some(mine) => Some(mine.clone()),
                None if member.info.address == request.address => None,
                None => {
                    let pong = self.peers.ping(&member.info.address, &member.node_id).await;
                    pong.map(|pong| pong.instance)
                }
            };
            if instance.is_some_and(|instance| instance != request.instance) {
                return Err(belongs_to(&member));
            }
        }
        if me.is_some() {
            return Ok(());
        }
        match self.peers.try_ping(&request.address, &request.node_id, CONNECT_TIMEOUT).await {
            Ok(pong) if pong.instance == request.instance => return Ok(()),
            // The error names the node that must be upgraded.
            Err(e) if e.code() == ErrorCode::ForbiddenVersion => return Err(e),
            _ => {}
        }
        Err(Error::new(
            ErrorCode::PeerUnreachable,
            format!(
                "the leader, {:?}, cannot reach {:?} at {}: check its advertise address and any \
                 firewall",
                self.replica.node_id(),
                request.node_id,
                request.address
            ),
        ))
    }

    /// Checks that a returning node has applied only entries that the cluster has.
    fn check_history(&self, request: &proto::JoinRequest, committed: u64) -> Result<()> {
        match request.applied {
            Some(end) if !self.consensus.has_committed(end.term, end.index, committed) => {
                Err(Error::new(
                    ErrorCode::CorruptionHistory,
                    format!(
                        "{:?} has applied entry {} of term {}, which the cluster does not have: \
                         its data differs. Move its directory away and let it join again",
                        request.node_id, end.index, end.term
                    ),
                ))
            }
            _ => Ok(()),
        }
    }

    fn new_member(
        &self,
        request: &proto::JoinRequest,
        seen: &CurrentMembership,
    ) -> Result<MemberInfo> {
        let role = role(request);
        Ok(MemberInfo {
            address: request.address.clone(),
            directory: directory_from_proto(&request.directory)?,
            failure_domain: request.failure_domain.clone(),
            opened_as: role,
            wanted: role,
            joining: role == Role::Voter,
            voter_policy: seen.voter_policy(),
            ..MemberInfo::default()
        })
    }

    /// Asks the leader to execute a join; returns the index at which it took effect.
    pub async fn join_on_leader(
        &self,
        request: proto::JoinRequest,
        deadline: Instant,
    ) -> Result<proto::MemberResponse> {
        let local = || self.handle_join(&request);
        self.router.call_leader(deadline, Method::Join, codec::encode(&request), local).await
    }
}

/// A member's metadata after it reopens. A role set by a call persists until the `role` option
/// changes.
fn updated(member: &MemberEntry, request: &proto::JoinRequest) -> Result<MemberInfo> {
    let directory = directory_from_proto(&request.directory)?;
    if member.info.directory.is_some_and(|id| directory != Some(id)) {
        return Err(Error::new(
            ErrorCode::MemberReplaced,
            format!(
                "node_id {:?} now belongs to a member with a different data directory",
                member.node_id
            ),
        ));
    }
    let role = role(request);
    let (wanted, joining, awaits_vote) = if role == member.info.opened_as {
        (member.info.wanted, member.info.joining, member.info.awaits_vote)
    } else {
        (role, role == Role::Voter && member.role == Role::Learner, false)
    };
    Ok(MemberInfo {
        address: request.address.clone(),
        directory,
        failure_domain: request.failure_domain.clone(),
        opened_as: role,
        wanted,
        joining,
        awaits_vote,
        ..member.info.clone()
    })
}

fn role(request: &proto::JoinRequest) -> Role {
    if request.learner { Role::Learner } else { Role::Voter }
}

fn removed(node_id: &str) -> Error {
    Error::new(
        ErrorCode::ForbiddenRemoved,
        format!(
            "{node_id:?} was removed from the cluster: open it with join=[the address of a member] \
             to let it join again"
        ),
    )
}
