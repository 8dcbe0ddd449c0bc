//! [`Leadership`]: leader tracking, elections and leadership transfer.
//!
//! A node that is catching up must not campaign under an old membership, in which its name may
//! refer to the member that it replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use openraft::type_config::alias::{SerdeInstantOf, WatchReceiverOf};
use openraft::{Instant as _, ServerState};
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::{Database, Health};
use quorumlite_transport::{Client, Lane};
use tokio::sync::watch;

use crate::apply::fast_path::FastPath;
use crate::handle::{RaftHandle, not_leader};
use crate::instance::Raft;
use crate::member::{DirectoryId, MemberInfo};
use crate::network::addresses::Addresses;
use crate::network::service::RaftService;
use crate::read_leases::ReadLeases;
use crate::timing::Timing;
use crate::types::{Membership, Metrics, NodeId, TypeConfig, Vote};

/// The timeouts for stepping down: in total, and for each candidate.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(1);
const SUCCESSOR_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the target of a transfer may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a transfer waits for the read leases to be given up. The next leader waits for the
/// rest.
const RECALL_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a node that holds back from elections checks whether it still must.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Tracks the current leader, starts elections and transfers leadership.
pub struct Leadership {
    pub(crate) raft: RaftHandle,
    pub(crate) client: Client,
    pub(crate) addresses: Addresses,
    pub(crate) database: Database,
    pub(crate) service: Arc<RaftService>,
    pub(crate) read_leases: Arc<ReadLeases>,
    /// The members that should not lead, as of their last ping, and why.
    pub(crate) unfit: Mutex<BTreeMap<NodeId, &'static str>>,
    /// The members that would hand leadership on at once.
    pub(crate) avoiding: Mutex<BTreeSet<NodeId>>,
    /// The time of the last [`Leadership::resign`].
    pub(crate) resigned: watch::Sender<Option<Instant>>,
    /// The last term in which this node was found to lead before any follower had answered, and
    /// when that first was.
    pub(crate) elected: Mutex<Option<(u64, Instant)>>,
    /// Only on a dial-out replica: the leader and term that its member has reported.
    pub(crate) reported: Option<Mutex<Option<(String, u64)>>>,
}

impl Leadership {
    /// The ID of the current leader. Unlike Raft's own metrics, this excludes a leader that has
    /// been silent or without a quorum for too long.
    pub fn leader(&self) -> Option<String> {
        match &self.reported {
            Some(reported) => reported.lock().clone().map(|(id, _)| id),
            None => self.leader_address().map(|(id, _)| id),
        }
    }

    /// Whether this node is a dial-out replica.
    pub fn is_dial_out(&self) -> bool {
        self.reported.is_some()
    }

    /// Sets a dial-out replica's leader and term. Returns whether they have changed.
    pub fn report_leader(&self, leader: Option<(String, u64)>) -> bool {
        let Some(reported) = &self.reported else { return false };
        let has_changed = std::mem::replace(&mut *reported.lock(), leader.clone()) != leader;
        if has_changed {
            // This wakes each `LeaderWatch`.
            self.service.forget_leader();
        }
        has_changed
    }

    /// Whether this node believes that it leads.
    pub fn is_leader(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        // A leader that removed itself may never learn of its successor.
        metrics.state == ServerState::Leader
            && metrics.current_leader.as_ref() == Some(&self.raft.node_id)
    }

    /// Whether this node leads and a quorum has recently acknowledged it.
    pub fn is_leader_with_quorum(&self) -> bool {
        self.is_leader() && self.has_majority()
    }

    /// Whether this node is the only member and has applied every acknowledged write, so that local
    /// reads are linearizable. It applies the entries that add members before those can commit
    /// anything.
    pub fn is_single_node(&self) -> bool {
        self.raft.with_metrics(|metrics| {
            metrics.state == ServerState::Leader
                && is_only_member(&metrics.id, metrics.membership_config.membership())
                // Not Raft's applied index, which includes entries that are only queued.
                && self.database.applied_term() == Some(metrics.current_term)
        })
    }

    /// The leader's id and address, as far as this node knows.
    pub fn leader_address(&self) -> Option<(String, String)> {
        let metrics = self.raft.server_metrics();
        let (id, address) = {
            let metrics = metrics.borrow_watched();
            let id = metrics.current_leader.clone()?;
            let listed = &metrics.membership_config.membership().get_node(&id)?.address;
            let address = self.addresses.get(&id).unwrap_or_else(|| listed.clone());
            (id, address)
        };
        let is_alive = if id == self.raft.node_id {
            self.has_majority()
        } else if self.client.is_suspended() {
            false
        } else {
            self.since_leaders_majority().is_some_and(|age| age < self.raft.timing.leader_timeout())
        };
        is_alive.then(|| (id.as_str().to_owned(), address))
    }

    /// Whether a majority follows this node, which leads, or has just elected it.
    fn has_majority(&self) -> bool {
        self.since_own_majority() < self.raft.timing.leader_timeout()
    }

    /// How long ago a majority last followed a leader, as far as this node knows. `None` if it has
    /// heard from no leader, or has forgotten the last one.
    pub fn since_majority(&self) -> Option<Duration> {
        if self.is_leader() {
            Some(self.since_own_majority())
        } else {
            self.since_leaders_majority()
        }
    }

    fn since_own_majority(&self) -> Duration {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voter_sets = metrics.membership_config.membership().get_joint_config();
        let is_only_voter = |voters: &BTreeSet<NodeId>| voters.iter().eq([&self.raft.node_id]);
        if !voter_sets.is_empty() && voter_sets.iter().all(is_only_voter) {
            return Duration::ZERO;
        }
        if let Some(acknowledged) = metrics.last_quorum_acked {
            return acknowledged.elapsed();
        }
        // The voters may have stopped right after the election, and then never answer.
        let mut elected = self.elected.lock();
        elected.take_if(|(term, _)| *term != metrics.current_term);
        let (_, time) = elected.get_or_insert_with(|| (metrics.current_term, env::now()));
        env::since(*time)
    }

    /// A leader that is cut off together with this node keeps sending heartbeats.
    fn since_leaders_majority(&self) -> Option<Duration> {
        Some(self.since_contact()?.saturating_add(self.service.leader_quorum_age()))
    }

    /// The time since the last message from a leader.
    pub fn since_contact(&self) -> Option<Duration> {
        self.service.last_contact().map(env::since)
    }

    /// Subscribes to leader changes.
    pub fn watch_leader(&self) -> LeaderWatch {
        LeaderWatch::new(&self.raft, self.service.contacts())
    }

    /// Transfers leadership, if this node has it, to spare the others an election timeout. Returns
    /// when another node leads or all attempts have failed.
    pub async fn step_down(&self) {
        let unfit: Vec<_> = self.unfit.lock().keys().cloned().collect();
        let unwilling = [unfit.clone(), Vec::from_iter(self.avoiding.lock().clone())].concat();
        let has_successor = |skipped: &[NodeId]| {
            successor(&self.raft, &self.client, self.raft.timing, skipped).is_some()
        };
        let skipped = if has_successor(&unwilling) { unwilling } else { unfit };
        if has_successor(&skipped) {
            self.recall_read_leases().await;
        }
        step_down_avoiding(&self.raft, &self.client, self.raft.timing, skipped).await;
    }

    /// Makes the other voters elect one of themselves. Unlike a transfer, this works if none of
    /// them can get the end of this node's log.
    pub async fn resign(&self) {
        self.resigned.send_replace(Some(env::now()));
        // A transfer to itself stops the heartbeats, and ends this leader's lease on all voters.
        _ = self.raft.trigger().transfer_leader(self.raft.node_id.clone()).await;
    }

    /// Spares the next leader the wait for this one's read leases. Writes continue meanwhile.
    async fn recall_read_leases(&self) {
        if let Ok(term) = self.leading_term() {
            _ = env::timeout(RECALL_TIMEOUT, self.read_leases.recall(term)).await;
        }
    }

    /// Records why a member should not lead, if it should not, so that transfers avoid it.
    pub fn note_unfit(&self, node_id: &str, reason: Option<&'static str>) {
        let mut unfit = self.unfit.lock();
        match reason {
            Some(reason) => unfit.insert(node_id.into(), reason),
            None => unfit.remove(&node_id.into()),
        };
    }

    /// Records whether a member avoids leadership. A leader that steps down prefers any other.
    pub fn note_avoiding(&self, node_id: &str, avoids: bool) {
        let mut avoiding = self.avoiding.lock();
        if avoids {
            avoiding.insert(node_id.into());
        } else {
            avoiding.remove(&node_id.into());
        }
    }

    /// Ends the lease of `leader`, whose process has exited, so that this node grants votes at
    /// once. Returns its vote, or `None` if it no longer leads.
    pub async fn end_lease(&self, leader: &str) -> Option<Vote> {
        let vote = self.vote().await?;
        if !vote.committed || vote.leader_id.voted_for.as_str() != leader {
            return None;
        }
        // A transfer from the leader to itself ends the lease without starting an election.
        let to = vote.leader_id.voted_for.clone();
        let release = TransferLeaderRequest::new(vote.clone(), to, None);
        self.raft.handle_transfer_leader(release).await.ok()?.ok()?;
        self.service.forget_leader();
        Some(vote)
    }

    /// Starts an election with a pre-vote. Returns false if a leader was elected after `ended`.
    pub async fn campaign(&self, ended: &Vote) -> bool {
        match self.vote().await {
            _ if self.database.health().get().is_paused() => false,
            Some(vote)
                if (vote == *ended || !vote.committed) && !self.is_replaying_predecessor() =>
            {
                self.raft.trigger().elect(true).await.is_ok()
            }
            _ => false,
        }
    }

    /// Whether this node's log still lists the earlier member of the same name that it replaced.
    pub fn is_replaying_predecessor(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let listed = metrics.membership_config.membership().get_node(&self.raft.node_id);
        listed.is_some_and(|listed| is_predecessor(listed, self.raft.directory_id))
    }

    async fn vote(&self) -> Option<Vote> {
        self.raft.with_raft_state(|state| state.vote_ref().clone()).await.ok()
    }

    /// The term of the last known leader.
    pub fn term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    /// # Errors
    /// `Unavailable` (`LEADER_CHANGED`) if another node leads, or none.
    pub fn check_leader(&self) -> Result<()> {
        if self.is_leader() {
            return Ok(());
        }
        let last = self.raft.server_metrics().borrow_watched().current_leader.clone();
        Err(not_leader(last.filter(|id| *id != self.raft.node_id)))
    }

    /// The term in which this node leads. Fails as [`Leadership::check_leader`].
    pub fn leading_term(&self) -> Result<u64> {
        self.raft.leading_term()
    }

    /// Transfers leadership to the voter `to`. Leader only.
    ///
    /// # Errors
    /// `Config` (`CONFIG_QUORUM`) if `to` does not catch up soon, because the transfer would
    /// block writes.
    pub async fn transfer_leadership(&self, to: &str) -> Result<()> {
        self.check_leader()?;
        let id = NodeId::from(to);
        if id == self.raft.node_id {
            // Raft would wait for itself to take over, and take no writes meanwhile.
            return Ok(());
        }
        if let Some(reason) = self.unfit.lock().get(&id) {
            let message = format!("{to:?} cannot become the leader {reason}");
            return Err(Error::new(ErrorCode::ConfigQuorum, message));
        }
        let end = self.raft.metrics().borrow_watched().last_log_index;
        let stored = |m: &Metrics| {
            let at = m.replication.as_ref().and_then(|all| all.get(&id).cloned().flatten());
            at.map(|at| at.index)
        };
        let has_all = |m: &Metrics| m.replication.is_none() || stored(m) >= end;
        if self
            .raft
            .wait(Some(CATCH_UP_TIMEOUT))
            .metrics(has_all, "the next leader has the log")
            .await
            .is_err()
        {
            if let Some(e) = self.raft.failure.get() {
                return Err(e);
            }
            let missing = end
                .unwrap_or(0)
                .saturating_sub(stored(&self.raft.metrics().borrow_watched()).unwrap_or(0));
            return Err(Error::new(
                ErrorCode::ConfigQuorum,
                format!(
                    "{to:?} cannot become the leader now: it is about {missing} log entries \
                     behind. Wait until it has caught up, or choose another voter"
                ),
            ));
        }
        self.recall_read_leases().await;
        self.raft.trigger().transfer_leader(id).await.map_err(|e| self.raft.stopped(&e))
    }

    /// The replication state of each member; empty unless this node leads.
    pub fn followers(&self) -> Vec<Follower> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (Some(logs), Some(answers)) = (&metrics.replication, &metrics.heartbeat) else {
            return Vec::new();
        };
        let end = metrics.last_log_index.unwrap_or(0);
        let follower = |(id, answered): (&NodeId, &Option<_>)| {
            let stored = logs.get(id).cloned().flatten().map(|at| at.index);
            Follower {
                node_id: id.as_str().to_owned(),
                since_contact: answered
                    .as_ref()
                    .map(|at: &SerdeInstantOf<TypeConfig>| at.elapsed()),
                lag: stored.map(|stored| end.saturating_sub(stored)),
            }
        };
        answers.iter().map(follower).collect()
    }

    /// How many entries of this leader's log each member lacks; empty if this node does not lead.
    pub fn lags(&self) -> BTreeMap<String, u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        let matched = metrics.replication.iter().flatten();
        let lag = matched.map(|(id, at)| {
            let has = at.as_ref().map_or(0, |at| at.index);
            (id.as_str().to_owned(), last.saturating_sub(has))
        });
        lag.collect()
    }

    /// The current leader and its term.
    pub fn leader_in_term(&self) -> Option<(String, u64)> {
        if let Some(reported) = &self.reported {
            return reported.lock().clone();
        }
        let leader = self.leader()?;
        let server = self.raft.server_metrics();
        let term = server.borrow_watched().vote.leader_id.term;
        Some((leader, term))
    }

    /// Makes the only voter the leader, without waiting for the election timeout.
    pub async fn elect(&self) -> Result<()> {
        // Raft may have begun by itself, and another election would sync another vote.
        let state = self.raft.with_raft_state(|state| state.server_state).await;
        if state.is_ok_and(|state| state == ServerState::Candidate) {
            return Ok(());
        }
        self.raft.trigger().elect(false).await.map_err(|e| self.raft.stopped(&e))
    }

    /// Whether this node leads, or a leader has sent it something since it was opened.
    pub fn has_contact(&self) -> bool {
        self.service.last_contact().is_some()
            || self.raft.metrics().borrow_watched().last_quorum_acked.is_some()
    }
}

/// The leader's view of a follower.
#[derive(Debug, Clone)]
pub struct Follower {
    pub node_id: String,
    /// The time since its last response to this leader, if any.
    pub since_contact: Option<Duration>,
    /// Entries of the log that it lacks; none if this leader does not know.
    pub lag: Option<u64>,
}

/// See [`Leadership::step_down`].
pub(crate) async fn step_down(raft: &Raft, client: &Client, timing: Timing) {
    step_down_avoiding(raft, client, timing, Vec::new()).await;
}

async fn step_down_avoiding(raft: &Raft, client: &Client, timing: Timing, mut asked: Vec<NodeId>) {
    let until = env::now() + STEP_DOWN_TIMEOUT;
    let mut server = raft.server_metrics();
    while env::now() < until
        && let Some(next) = successor(raft, client, timing, &asked)
    {
        if raft.trigger().transfer_leader(next.clone()).await.is_err() {
            return;
        }
        let me = raft.server_metrics().borrow_watched().id.clone();
        let mut log = raft.metrics();
        let end = log.borrow_watched().last_log_index;
        let taken_over = async {
            while server.borrow_watched().current_leader.as_ref().is_none_or(|id| *id == me) {
                if server.changed().await.is_err() {
                    return;
                }
            }
        };
        if env::timeout(SUCCESSOR_TIMEOUT, taken_over).await.is_ok() {
            // Stay until the new leader's first entry arrives. If a third node is down, the leader
            // needs this node to commit that entry and so make acknowledged writes visible.
            let begun = async {
                while log.borrow_watched().last_log_index <= end && log.changed().await.is_ok() {}
            };
            _ = env::timeout(SUCCESSOR_TIMEOUT, begun).await;
            return;
        }
        asked.push(next);
    }
}

/// Whether `listed` is an earlier member with this node's name but another directory.
fn is_predecessor(listed: &MemberInfo, directory: DirectoryId) -> bool {
    listed.directory.is_some_and(|other| other != directory)
        && !InjectedBug::RejoinedNodeCampaigns.is_active()
}

/// Tells `fast_path` whether this node is alone, and enables elections only while the membership
/// refers to this `directory` and the node is not suspended. See also
/// [`Timing::paused_election_delay`] and [`Timing::resigned_election_delay`].
///
/// Raft identifies members by name. A node that replaced a member replays old memberships, in which
/// its name may be the only voter, and would elect itself. Elections start disabled, so there is no
/// race with this task.
pub(crate) async fn follow_membership(
    raft: RaftHandle,
    fast_path: FastPath,
    health: Health,
    contact: watch::Receiver<Option<Instant>>,
    mut suspended: watch::Receiver<bool>,
    mut resigned: watch::Receiver<Option<Instant>>,
) {
    let mut metrics = raft.server_changes();
    let mut condition = health.watch();
    let started = env::now();
    loop {
        let (alone, is_this_node) = {
            let now = metrics.borrow_and_update();
            let membership = now.membership_config.membership();
            // An unlisted node may still have to commit its own removal.
            let committed = || now.committed_membership_config.membership().get_node(&now.id);
            let listed = membership.get_node(&now.id).or_else(committed);
            (
                is_single_node_leader(&now),
                listed.is_some_and(|listed| !is_predecessor(listed, raft.directory_id)),
            )
        };
        fast_path.set_single_node(alone);
        let is_paused = condition.borrow_and_update().is_paused();
        let is_leaderless =
            env::since(contact.borrow().unwrap_or(started)) >= raft.timing.paused_election_delay();
        let has_resigned = resigned
            .borrow_and_update()
            .is_some_and(|at| env::since(at) < raft.timing.resigned_election_delay());
        let may_campaign = is_this_node && !*suspended.borrow_and_update() && !has_resigned;
        raft.runtime_config().elect(may_campaign && (!is_paused || is_leaderless));
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            _ = condition.changed() => {}
            Ok(()) = suspended.changed() => {}
            Ok(()) = resigned.changed() => {}
            () = env::sleep(RECHECK_INTERVAL), if is_paused || has_resigned => {}
        }
    }
}

/// Whether this node leads, and there is no other member.
pub(crate) fn is_single_node_leader(now: &RaftServerMetrics<TypeConfig>) -> bool {
    now.state == ServerState::Leader && is_only_member(&now.id, now.membership_config.membership())
}

/// Counting members is not enough: a leader that removes itself leads until that is committed, and
/// the remaining member may have elected itself by then.
fn is_only_member(id: &NodeId, membership: &Membership) -> bool {
    if InjectedBug::RemovedLeaderReadsAlone.is_active() {
        return membership.nodes().count() == 1;
    }
    membership.nodes().map(|(member, _)| member).eq([id])
}

/// The most up-to-date reachable voter that is not in `asked`.
fn successor(raft: &Raft, client: &Client, timing: Timing, asked: &[NodeId]) -> Option<NodeId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let logs = metrics.replication.as_ref()?;
    let answers = metrics.heartbeat.as_ref()?;
    let membership = metrics.membership_config.membership();
    let reached = |id: &NodeId| {
        let answered = answers.get(id).and_then(Option::as_ref);
        answered.is_some_and(|at| at.elapsed() < timing.successor_timeout())
            && membership
                .get_node(id)
                .is_some_and(|m| client.is_connected(&m.address, Lane::Control))
    };
    let others = membership.voter_ids().filter(|id| *id != metrics.id && !asked.contains(id));
    others.filter(reached).max_by_key(|id| logs.get(id).cloned().flatten())
}

/// A subscription to leader changes.
pub struct LeaderWatch {
    metrics: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    contacts: watch::Receiver<Option<Instant>>,
}

/// Keeps callers from spinning after Raft has stopped.
const STOPPED_DELAY: Duration = Duration::from_millis(20);

impl LeaderWatch {
    fn new(raft: &Raft, contacts: watch::Receiver<Option<Instant>>) -> LeaderWatch {
        let mut watch = LeaderWatch { metrics: raft.server_changes(), contacts };
        // A cloned receiver would report old values as changes.
        drop(watch.metrics.borrow_and_update());
        watch.contacts.mark_unchanged();
        watch
    }

    /// Waits for a new role, vote or membership, ignoring heartbeats. False if Raft has stopped.
    pub async fn state_changed(&mut self) -> bool {
        self.metrics.changed().await.is_ok()
    }

    /// Waits for the next change, at most until `deadline`. False: the deadline has passed or Raft
    /// has stopped.
    pub async fn changed(&mut self, deadline: Instant) -> bool {
        let changed = async {
            tokio::select! {
                changed = self.metrics.changed() => changed.is_ok(),
                changed = self.contacts.changed() => changed.is_ok(),
            }
        };
        match env::timeout_at(deadline, changed).await {
            Ok(true) => true,
            Ok(false) => {
                // Keep the caller from spinning.
                env::sleep_until(deadline.min(env::now() + STOPPED_DELAY)).await;
                false
            }
            Err(_) => false,
        }
    }
}
