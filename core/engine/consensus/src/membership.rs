//! [`RaftMembership`]: reads and changes Raft's member list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::{BoxStream, unfold};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ServerState};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_system::Database;

use crate::codec;
use crate::handle::RaftHandle;
use crate::instance::Raft;
use crate::member::{MemberEntry, MemberInfo};
use crate::network::addresses::Addresses;
use crate::read_leases::ReadLeases;
use crate::types::{LogId, Membership, Metrics, NodeId, SharedInfo, TypeConfig, members, term_of};

/// A member may vote once it is this close to the end of the log, in entries.
const MAX_PROMOTION_LAG: u64 = 64;

/// A snapshot of the membership. A change based on it succeeds only if it is still current.
#[derive(Debug, Clone)]
pub struct CurrentMembership {
    at: Option<LogId>,
    membership: Membership,
    /// The feature version, which a new member must support.
    feature_version: u32,
    /// The last term that this node knew then.
    term: u64,
}

impl CurrentMembership {
    pub fn members(&self) -> Vec<MemberEntry> {
        members(&self.membership)
    }

    /// Whether nothing has changed between the two.
    pub(crate) fn is(&self, other: &CurrentMembership) -> bool {
        self.at == other.at
            && self.feature_version == other.feature_version
            && self.term == other.term
    }

    pub(crate) fn term(&self) -> u64 {
        self.term
    }

    pub fn find(&self, node_id: &str) -> Option<MemberEntry> {
        self.members().into_iter().find(|m| m.node_id == node_id)
    }

    /// Whether this is a joint configuration, which needs majorities of both the old and new
    /// voters.
    pub fn is_joint(&self) -> bool {
        is_joint(&self.membership)
    }

    /// How many members vote.
    pub fn voters(&self) -> usize {
        self.membership.voter_ids().count()
    }

    /// The policy for automatic voter management, if enabled.
    pub fn voter_policy(&self) -> Option<VoterPolicy> {
        voter_policy(&self.membership)
    }

    pub fn to_proto(&self) -> crate::proto::Membership {
        crate::codec::membership_to_proto(&self.membership)
    }
}

/// One part of an atomic membership change.
#[derive(Debug, Clone, PartialEq)]
pub enum MemberChange {
    /// Updates a member's metadata, or adds the node as a learner.
    Set(String, MemberInfo),
    /// Promotes a learner.
    Promote(String),
    /// Demotes a voter.
    Demote(String),
    /// Removes a member. Cannot be combined with other changes.
    Remove(String),
}

impl MemberChange {
    fn into_raft(self, now: &Membership) -> Vec<ChangeMembers<NodeId, SharedInfo>> {
        let one = |id: &str| BTreeSet::from([NodeId::from(id)]);
        match self {
            MemberChange::Set(id, info) => {
                vec![ChangeMembers::SetNodes(BTreeMap::from([(NodeId::from(id), info.into())]))]
            }
            MemberChange::Promote(id) => vec![ChangeMembers::AddVoterIds(one(&id))],
            MemberChange::Demote(id) => vec![ChangeMembers::RemoveVoters(one(&id))],
            MemberChange::Remove(id) => {
                let node = NodeId::from(id.as_str());
                if !now.voter_ids().any(|voter| voter == node) {
                    return vec![ChangeMembers::RemoveNodes(one(&id))];
                }
                // The flag tells a later leader to complete this as a removal, not a demotion.
                let info = now.get_node(&node).cloned().unwrap_or_default();
                let info = MemberInfo { leaving: true, ..MemberInfo::clone(&info) };
                let leaving = BTreeMap::from([(node, info.into())]);
                vec![ChangeMembers::SetNodes(leaving), ChangeMembers::RemoveVoters(one(&id))]
            }
        }
    }
}

/// Reads and changes Raft's membership, and the feature version that all members must support.
pub struct RaftMembership {
    pub(crate) raft: RaftHandle,
    pub(crate) addresses: Addresses,
    pub(crate) database: Database,
    pub(crate) read_leases: Arc<ReadLeases>,
    /// Serializes changes of the membership and of the feature version.
    pub(crate) change_lock: Arc<tokio::sync::Mutex<()>>,
}

impl RaftMembership {
    /// All members except this node.
    pub fn others(&self) -> impl Iterator<Item = MemberEntry> {
        self.members().into_iter().filter(|m| m.node_id != self.raft.node_id.as_str())
    }

    /// Whether there are any [others](RaftMembership::others). This copies nothing.
    pub fn has_others(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().any(|(id, _)| *id != self.raft.node_id)
    }

    /// The addresses of the other members: now, and after each possible change until Raft stops.
    pub fn watch_other_addresses(&self) -> BoxStream<'static, Vec<String>> {
        let state = (self.raft.server_changes(), self.raft.node_id.clone(), true);
        Box::pin(unfold(state, |(mut metrics, me, is_first)| async move {
            if !is_first {
                metrics.changed().await.ok()?;
            }
            let mut others = members(metrics.borrow_and_update().membership_config.membership());
            others.retain(|m| m.node_id != me.as_str());
            let addresses: Vec<String> = others.into_iter().map(|m| m.info.address).collect();
            Some((addresses, (metrics, me, false)))
        }))
    }

    /// The IDs of the voters, in ascending order.
    pub fn voter_ids(&self) -> Vec<String> {
        self.members().into_iter().filter(|m| m.role == Role::Voter).map(|m| m.node_id).collect()
    }

    /// The sets of voters whose majorities writes may need. There are several until a change of the
    /// voters is committed.
    pub fn voter_sets(&self) -> Vec<Vec<String>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let both = [&metrics.membership_config, &metrics.committed_membership_config];
        let sets = both.into_iter().flat_map(|stored| stored.membership().get_joint_config());
        sets.map(|set| set.iter().map(|id| id.as_str().to_owned()).collect()).collect()
    }

    /// All members.
    pub fn members(&self) -> Vec<MemberEntry> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        members(metrics.membership_config.membership())
    }

    /// The policy for automatic voter management, if enabled.
    pub fn voter_policy(&self) -> Option<VoterPolicy> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        voter_policy(metrics.membership_config.membership())
    }

    /// A member's latest address, which may be newer than the one in the membership.
    pub fn address_of(&self, member: &MemberEntry) -> String {
        let address = self.addresses.get(&NodeId::from(member.node_id.as_str()));
        address.unwrap_or_else(|| member.info.address.clone())
    }

    /// Discards an announced address that is unreachable.
    pub fn forget_address(&self, node_id: &str, address: &str) {
        self.addresses.forget(&NodeId::from(node_id), address);
    }

    /// Records a ping or its response from a member, so that Raft dials it again.
    pub fn record_contact(&self, node_id: &str) {
        self.addresses.absences.record_contact(node_id);
    }

    /// The membership that a change can be based on.
    pub async fn current_membership(&self) -> Result<CurrentMembership> {
        let feature_version = self.feature_version();
        let current = self.raft.with_raft_state(move |state| {
            let effective = state.membership_state.effective();
            CurrentMembership {
                at: *effective.log_id(),
                membership: effective.membership().clone(),
                feature_version,
                term: state.vote_ref().leader_id.term,
            }
        });
        current.await.map_err(|e| self.raft.stopped(&e))
    }

    /// Changes the membership and returns the log index. Leader only. Returns `None` if `seen` is
    /// outdated; the caller must then decide again.
    pub async fn change_members(
        &self,
        seen: &CurrentMembership,
        changes: Vec<MemberChange>,
    ) -> Result<Option<u64>> {
        let _one = self.change_lock.lock().await;
        if seen.feature_version != self.feature_version() {
            return Ok(None);
        }
        if is_joint(&seen.membership) {
            complete_change(&self.raft).await.map_err(|e| self.raft.write_error(e))?;
            return Ok(None);
        }
        let removed =
            changes.iter().filter(|change| matches!(change, MemberChange::Remove(_))).count();
        let retain = removed == 0;
        if !retain && seen.membership.nodes().count() <= removed + 1 {
            // A lone member does not wait for read leases after a restart.
            self.read_leases.recall(self.raft.leading_term()?).await;
        }
        let changes = changes.into_iter().flat_map(|change| change.into_raft(&seen.membership));
        let changes = ChangeMembers::Batch(changes.collect());
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: seen.at };
        match self.raft.change_membership_if(changes, retain, [unchanged]).await {
            Ok(response) => Ok(Some(response.log_id.index)),
            Err(RaftError::APIError(ClientWriteError::PreconditionFailed(_))) => Ok(None),
            Err(e) => Err(self.raft.write_error(e)),
        }
    }

    /// Waits until a member of `seen` has synced the log up to `index` and has nearly caught up.
    /// Also returns if it is removed or this node loses leadership.
    ///
    /// A voter that is empty after a power cut would wait for readmission by a leader that may need
    /// its vote.
    pub async fn wait_until_stored(
        &self,
        seen: &CurrentMembership,
        node_id: &str,
        index: u64,
    ) -> Result<()> {
        let id = NodeId::from(node_id);
        if id == self.raft.node_id {
            return Ok(());
        }
        let stored = |m: &Metrics| {
            let Some(replication) = &m.replication else { return true };
            if *m.membership_config.log_id() < seen.at {
                return false;
            }
            if m.membership_config.membership().get_node(&id).is_none() {
                return true;
            }
            let end = m.last_log_index.unwrap_or(0);
            replication.get(&id).is_some_and(|at| {
                at.as_ref()
                    .is_some_and(|at| at.index >= index && end <= at.index + MAX_PROMOTION_LAG)
            })
        };
        let waited = self.raft.wait(None).metrics(stored, "the member has the log").await;
        waited.map(drop).map_err(|e| self.raft.stopped(&e))
    }

    /// The term and index of the last membership that is known to be committed, and whether the
    /// member `node_id` with the data directory `directory` is in it.
    pub fn is_committed_member(
        &self,
        node_id: &str,
        directory: &[u8],
    ) -> (Option<(u64, u64)>, bool) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = &metrics.committed_membership_config;
        let member = committed.membership().get_node(&NodeId::from(node_id));
        let listed = member.is_some_and(|m| m.directory.is_none_or(|id| id == directory));
        (committed.log_id().as_ref().map(|at| (term_of(at), at.index)), listed)
    }

    /// The term and index of the latest membership in the log, if it includes this node.
    pub fn listed_here_at(&self) -> Option<(u64, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = &metrics.membership_config;
        last.membership().get_node(&self.raft.node_id)?;
        last.log_id().as_ref().map(|at| (term_of(at), at.index))
    }

    /// Enters a joint configuration, and prevents its completion while the guard lives.
    #[cfg(any(test, feature = "testing"))]
    pub async fn begin_change(&self, change: MemberChange) -> tokio::sync::OwnedMutexGuard<()> {
        let changing = self.change_lock.clone().lock_owned().await;
        let seen = self.current_membership().await.expect("Raft runs").membership;
        let before: BTreeSet<_> = seen.voter_ids().collect();
        let mut after = before.clone();
        for step in change.into_raft(&seen) {
            match step {
                ChangeMembers::RemoveVoters(ids) => after.retain(|id| !ids.contains(id)),
                step => _ = self.raft.change_membership(step, true).await.expect("this node leads"),
            }
        }
        let seen = self.current_membership().await.expect("Raft runs").membership;
        let nodes: BTreeMap<_, _> =
            seen.nodes().map(|(id, info)| (id.clone(), info.clone())).collect();
        // Raft itself uses a joint configuration only if several voters change together.
        let joint = Membership::new(vec![before, after], nodes).expect("a valid membership");
        let blank = crate::types::Payload::Blank;
        self.raft.append_membership(joint, blank, []).await.expect("this node leads");
        changing
    }

    /// The feature version at the commit index; 0 if the database has applied nothing.
    pub fn feature_version(&self) -> u32 {
        self.database.feature_version().load(Ordering::Acquire)
    }

    /// Raises the feature version to one that all members of `seen` support. Leader only. Returns
    /// the log index, or `None` if the membership or term has changed.
    ///
    /// The change continues if this future is dropped, and blocks membership changes until it ends.
    pub async fn raise_feature_version(
        &self,
        seen: &CurrentMembership,
        feature_version: u32,
    ) -> Result<Option<u64>> {
        let one = self.change_lock.clone().lock_owned().await;
        if !self.current_membership().await?.is(seen) {
            return Ok(None);
        }
        let raft = self.raft.clone();
        let leader = crate::types::log_id(seen.term(), 0).leader_id;
        let entry = codec::feature_version_to_entry(feature_version);
        let raised = env::spawn(async move {
            let _one = one;
            let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
            let entry = raft.write(entry).with_leader(leader);
            entry.responder(responder).await.ok()?;
            result.await.ok()
        });
        match raised.await.ok().flatten() {
            Some(Ok(response)) => Ok(Some(response.log_id.index)),
            Some(Err(e)) => Err(self.raft.write_error(RaftError::APIError(e))),
            None => Err(self.raft.stopped(&"the feature version was not raised")),
        }
    }
}

/// The delay before a rejected change is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// On the leader, completes joint configurations whose initiator has failed or was cancelled. Until
/// then every commit needs both majorities (Raft, section 6).
pub(crate) async fn complete_changes(raft: Raft, changing: Arc<tokio::sync::Mutex<()>>) {
    let mut metrics = raft.server_changes();
    loop {
        let is_mine = {
            let now = metrics.borrow_and_update();
            now.state == ServerState::Leader && is_joint(now.membership_config.membership())
        };
        if !is_mine {
            match metrics.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        let _one = changing.lock().await;
        match complete_change(&raft).await {
            Ok(()) => {}
            Err(RaftError::Fatal(_)) => return,
            Err(e) => {
                tracing::debug!(error = %e, "a membership change is not complete yet");
                env::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn complete_change(
    raft: &Raft,
) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
    let (joint, removal) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        (is_joint(membership), membership.nodes().any(|(_, info)| info.leaving))
    };
    if joint {
        let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
        raft.change_membership(no_change, !removal).await?;
    }
    Ok(())
}

fn is_joint(membership: &Membership) -> bool {
    membership.get_joint_config().len() > 1
}

fn voter_policy(membership: &Membership) -> Option<VoterPolicy> {
    membership.nodes().find_map(|(_, info)| info.voter_policy)
}
