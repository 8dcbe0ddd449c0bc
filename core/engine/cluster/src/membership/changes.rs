//! Promotion, demotion, removal and the voter policy.
//!
//! The caller first gets the member's directory ID from the leader, then requests the change for
//! that directory. A late or repeated request is therefore harmless, even if another node has taken
//! the name.

use std::time::Instant;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

use super::service::{MembershipService, has_voter_slot, unknown_member};
use crate::codec::{self, directory_to_proto, policy_from_proto, policy_to_proto};
use crate::proto::{self, Method};
use crate::routing::deadline::remaining_ms;
use quorumlite_consensus::{CurrentMembership, MemberChange, MemberEntry, MemberInfo};

impl MembershipService {
    /// Asks the leader to execute `method` (`Promote`, `Demote` or `RemoveMember`) for a member;
    /// returns the log index at which it was done.
    ///
    /// # Errors
    /// `Config`: `CONFIG_MEMBER` if there is no such member, `CONFIG_QUORUM` if too few voters
    /// would answer then, `CONFIG_QUORUM` if the cluster has as many as it keeps.
    pub async fn change_member(
        &self,
        method: Method,
        node_id: &str,
        force: bool,
        deadline: Instant,
    ) -> Result<u64> {
        let members = self.members_on_leader(deadline).await?;
        match members.iter().find(|m| m.node_id == node_id) {
            Some(member) => self.change_listed(method, member, force, deadline).await,
            None => Err(unknown_member(node_id, &members)),
        }
    }

    /// Asks the leader to remove this node, where it is a member.
    pub async fn leave(&self, force: bool, deadline: Instant) -> Result<()> {
        if self.replica.removed().is_some() {
            return Ok(());
        }
        self.replica.check_majority(deadline)?;
        let members = match self.members_on_leader(deadline).await {
            Err(_) if self.replica.removed().is_some() => return Ok(()),
            members => members?,
        };
        let mine = Some(self.consensus.directory_id());
        let is_me = |m: &&MemberEntry| {
            m.node_id == self.replica.node_id()
                && (m.info.directory.is_none() || m.info.directory == mine)
        };
        if let Some(me) = members.iter().find(is_me) {
            let left = self.change_listed(Method::RemoveMember, me, force, deadline).await;
            // The node may learn of its removal before the response arrives.
            if left.is_err() && self.replica.removed().is_some() {
                return Ok(());
            }
            self.replica.left_at(left?);
        }
        Ok(())
    }

    async fn change_listed(
        &self,
        method: Method,
        member: &MemberEntry,
        force: bool,
        deadline: Instant,
    ) -> Result<u64> {
        let request = proto::MemberRequest {
            node_id: member.node_id.clone(),
            timeout_ms: remaining_ms(deadline),
            directory: directory_to_proto(member.info.directory),
            force,
        };
        let local = || self.handle_change(method, &request);
        self.router.index_from_leader(deadline, method, codec::encode(&request), local).await
    }

    /// The members as the leader lists them.
    async fn members_on_leader(&self, deadline: Instant) -> Result<Vec<MemberEntry>> {
        let request = proto::BarrierRequest { timeout_ms: remaining_ms(deadline) };
        let body = codec::encode(&request);
        let local = || self.list_members();
        let listed = self.router.call_leader(deadline, Method::ListMembers, body, local).await?;
        codec::members_from_proto(listed)
    }

    /// All members, on this node, which must lead.
    pub(crate) async fn list_members(&self) -> Result<proto::Membership> {
        self.consensus.reads.read_index().await?;
        Ok(self.consensus.membership.current_membership().await?.to_proto())
    }

    /// Executes a change on this node, which must lead: see [`MembershipService::change_member`].
    pub async fn handle_change(
        &self,
        method: Method,
        request: &proto::MemberRequest,
    ) -> Result<u64> {
        // Confirm leadership even for a no-op.
        let index = self.consensus.log_barrier().await?;
        let id = &request.node_id;
        let mut stored = false;
        loop {
            let seen = self.consensus.membership.current_membership().await?;
            let is_target =
                |m: &MemberEntry| directory_to_proto(m.info.directory) == request.directory;
            let Some(member) = seen.find(id).filter(is_target) else {
                return match method {
                    // This request, or another one, has done it before.
                    Method::RemoveMember => Ok(index),
                    _ => Err(unknown_member(id, &seen.members())),
                };
            };
            let votes = member.role == Role::Voter;
            let update = |wanted| {
                MemberChange::Set(
                    id.clone(),
                    MemberInfo { wanted, ..member.info.clone().settled() },
                )
            };
            let changes = match method {
                Method::Promote if votes && member.info.wanted == Role::Voter => return Ok(index),
                Method::Promote if votes => vec![update(Role::Voter)],
                Method::Promote if !stored => {
                    check_voter_slot(&seen)?;
                    if !self.peers.is_reachable(&member).await {
                        return Err(unreachable_learner(id));
                    }
                    self.consensus.membership.wait_until_stored(&seen, id, index).await?;
                    self.consensus.leadership.check_leader()?;
                    stored = true;
                    continue;
                }
                Method::Promote => {
                    check_voter_slot(&seen)?;
                    vec![update(Role::Voter), MemberChange::Promote(id.clone())]
                }
                Method::Demote if votes => {
                    vec![update(Role::Learner), MemberChange::Demote(id.clone())]
                }
                Method::Demote if member.info.wanted == Role::Learner => return Ok(index),
                Method::Demote => vec![update(Role::Learner)],
                _ => vec![MemberChange::Remove(id.clone())],
            };
            if votes && method != Method::Promote {
                if !request.force {
                    self.check_quorum_without(id, &seen).await?;
                }
                if id == self.replica.node_id() && seen.voters() > 1 {
                    // Let the next leader make the change, which avoids an election timeout.
                    self.consensus.leadership.step_down().await;
                    self.consensus.leadership.check_leader()?;
                }
            }
            if let Some(at) = self.consensus.membership.change_members(&seen, changes).await? {
                return Ok(at);
            }
        }
    }

    /// Sets log time back to the leader's clock, and returns the log index of that.
    pub async fn reset_clock(&self, deadline: Instant) -> Result<u64> {
        let request = codec::encode(&proto::BarrierRequest { timeout_ms: remaining_ms(deadline) });
        let local = || self.consensus.reset_clock();
        self.router.index_from_leader(deadline, Method::ResetClock, request, local).await
    }

    /// Sets the voter policy through the leader.
    pub async fn keep_voters(&self, policy: Option<VoterPolicy>, deadline: Instant) -> Result<u64> {
        let request = proto::KeepVotersRequest {
            policy: policy.as_ref().map(policy_to_proto),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.handle_keep_voters(&request);
        self.router
            .index_from_leader(deadline, Method::KeepVoters, codec::encode(&request), local)
            .await
    }

    pub(crate) async fn handle_keep_voters(
        &self,
        request: &proto::KeepVotersRequest,
    ) -> Result<u64> {
        let voter_policy = request.policy.as_ref().map(policy_from_proto);
        if let Some(policy) = &voter_policy {
            policy.validate()?;
        }
        let index = self.consensus.log_barrier().await?;
        loop {
            let seen = self.consensus.membership.current_membership().await?;
            if seen.voter_policy() == voter_policy {
                return Ok(index);
            }
            let update = |m: MemberEntry| {
                MemberChange::Set(m.node_id, MemberInfo { voter_policy, ..m.info })
            };
            let changes = seen.members().into_iter().map(update).collect();
            if let Some(at) = self.consensus.membership.change_members(&seen, changes).await? {
                return Ok(at);
            }
        }
    }
}

fn check_voter_slot(seen: &CurrentMembership) -> Result<()> {
    if has_voter_slot(seen) {
        return Ok(());
    }
    Err(Error::new(
        ErrorCode::ConfigQuorum,
        format!(
            "the cluster already has its target of {} voters: demote another one first, or raise \
             the target (keep_voters)",
            seen.voters()
        ),
    ))
}

fn unreachable_learner(node_id: &str) -> Error {
    Error::new(
        ErrorCode::ConfigQuorum,
        format!(
            "{node_id:?} is unreachable, and as a voter it would count towards the majority that \
             every write needs: start it first"
        ),
    )
}
