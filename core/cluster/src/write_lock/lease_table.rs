//! [`LeaseTable`]: the leader's queue for the write lock of each database.
//!
//! Leases are not in the log. Safety does not depend on them: of two holders, one gets a conflict.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Lane;
use tokio::sync::watch;

use super::deferrals::Deferrals;
use crate::peers::network_paths::NetworkPaths;
use crate::proto::{
    AppendedCommits, DatabaseLease, LeaseId, LeaseStatus, LeasesRequest, LeasesResponse,
};
use crate::replica::Replica;
use quorumlite_consensus::MemberEntry;

/// A new leader grants nothing for this long, so that the holders of earlier leases can report them.
const GRACE_TIME: Duration = Duration::from_millis(100);
/// It waits up to this long for the report of a member that is running.
const MAX_GRACE_TIME: Duration = Duration::from_secs(1);
/// Commits of at most so many databases are passed on at a time, which limits the size of a response.
const MAX_APPENDED: usize = 16;
/// A database counts as contended for this long after a node has had to end its time slice.
const CONTENTION_TIME: Duration = Duration::from_secs(1);
/// How often a new leader looks whether it may grant leases.
const OPENING_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct LeaseTable {
    replica: Arc<Replica>,
    paths: Arc<NetworkPaths>,
    /// Identifies this run of the node in its own requests.
    pub(crate) instance: u64,
    state: Mutex<State>,
    changed: watch::Sender<()>,
    /// The databases for which this leader is running single writes.
    pub(crate) executing: Mutex<BTreeSet<String>>,
}

#[derive(Default)]
struct State {
    term: u64,
    /// The start of the grace time, until that ends.
    grace: Option<Instant>,
    /// The last leader has handed over, so a member that has not answered yet is probably running.
    is_handover: bool,
    /// This leader has applied the entries of earlier terms, which the next holder must have too.
    has_caught_up: bool,
    /// The databases whose holder has reported during the grace time, which ends it for them.
    reported: BTreeSet<String>,
    /// The highest index that a node has reported.
    index: u64,
    /// By instance.
    nodes: BTreeMap<u64, Node>,
    /// By database. The first lease of each is the one that is held.
    queues: BTreeMap<String, VecDeque<Queued>>,
    /// By database, the commits that have ended a lease and are not yet applied here. A grant includes them.
    appended: BTreeMap<String, AppendedCommits>,
    /// By database, the instance whose commits have last ended a lease, and when.
    last_holders: BTreeMap<String, (u64, Instant)>,
    deferrals: Deferrals,
}

struct Node {
    node_id: String,
    sequence: u64,
    expiry: Instant,
    /// The database of each lease, by its ID.
    leases: BTreeMap<u64, String>,
    /// Those of them that a commit has ended. The node lists each until it has the outcome of that commit.
    ended: BTreeSet<u64>,
}

struct Queued {
    instance: u64,
    id: u64,
    /// The node has been told that it holds the lease, by this leader or an earlier one.
    is_granted: bool,
    /// It gives way to a node that reports a grant: see `DatabaseLease.is_ending`.
    is_ending: bool,
    /// When this leader granted it, until the node reports that it has the lease.
    unconfirmed_since: Option<Instant>,
}

impl LeaseTable {
    pub(crate) fn new(replica: &Arc<Replica>, paths: &Arc<NetworkPaths>) -> LeaseTable {
        let instance = env::random::u64().unwrap_or(0);
        let (state, changed, executing) = Default::default();
        LeaseTable {
            replica: replica.clone(),
            paths: paths.clone(),
            instance,
            state,
            changed,
            executing,
        }
    }

    /// Replaces the leases of the sender, and waits briefly for their status to change.
    ///
    /// # Errors
    /// `LEADER_CHANGED`.
    pub(crate) async fn handle(&self, request: &LeasesRequest) -> Result<LeasesResponse> {
        let consensus = &self.replica.consensus;
        let term = consensus.leadership.leading_term()?;
        let timing = consensus.timing();
        let deadline = env::now() + timing.write_lease_renewal();
        let mut changed = self.changed.subscribe();
        {
            let mut state = self.state.lock();
            if state.term < term {
                let grace = consensus.membership.others().next().map(|_| env::now());
                let is_handover = consensus
                    .leadership
                    .since_contact()
                    .is_some_and(|silence| silence < timing.handover_time());
                *state = State { term, grace, is_handover, ..State::default() };
            }
            state.update(request, env::now() + timing.write_lease());
        }
        self.changed.send_replace(());
        loop {
            changed.mark_unchanged();
            // Their renewals arrive, but their commits may never do so.
            let faulty = self.paths.faulty_peers();
            let wake = {
                let mut state = self.state.lock();
                let expires = !InjectedBug::LeaseNeverExpires.is_active();
                if state.remove_nodes(|node| expires && node.expiry <= env::now()) {
                    self.changed.send_replace(());
                }
                if state.exclude(&faulty) {
                    self.changed.send_replace(());
                }
                for name in self.executing.lock().iter() {
                    state.promote(name, self.instance);
                }
                state.has_caught_up |= consensus.database().applied_term() >= Some(term);
                state.grace = state.grace.filter(|began| self.awaits_reports(&state, *began));
                let statuses: Vec<_> = request
                    .leases
                    .iter()
                    .map(|it| state.status(request.instance, it) as i32)
                    .collect();
                let is_latest = state
                    .nodes
                    .get(&request.instance)
                    .is_some_and(|it| it.sequence == request.sequence);
                let is_news =
                    !request.leases.iter().map(|lease| lease.status).eq(statuses.iter().copied());
                if is_news || !is_latest || statuses.is_empty() || env::now() >= deadline {
                    let waiting = LeaseStatus::Waiting as i32;
                    let inherited = (request.leases.iter().zip(&statuses))
                        .filter(|(lease, status)| lease.status == waiting && **status != waiting)
                        .filter_map(|(lease, _)| state.appended.get(&lease.database).cloned())
                        .collect();
                    let index = state.index.max(consensus.store().applied());
                    let limits = Some(self.replica.size_limits());
                    return Ok(LeasesResponse { index, statuses, inherited, limits });
                }
                let expiries = state.nodes.values().map(|node| node.expiry);
                let is_opening = state.grace.is_some() || !state.has_caught_up;
                expiries
                    .chain(is_opening.then(|| env::now() + OPENING_INTERVAL))
                    .fold(deadline, Instant::min)
            };
            let mut leader = consensus.leadership.watch_leader();
            tokio::select! {
                biased;
                _ = changed.changed() => {}
                _ = leader.changed(wake) => {}
            }
            if consensus.leadership.leading_term()? != term {
                return Err(crate::routing::leader::replaced());
            }
        }
    }

    /// Whether the grace time, which `began` then, continues.
    fn awaits_reports(&self, state: &State, began: Instant) -> bool {
        let consensus = &self.replica.consensus;
        let followers = consensus.leadership.followers();
        let is_running = |member: &MemberEntry| {
            let has_answered = followers
                .iter()
                .any(|it| it.node_id == member.node_id && it.since_contact.is_some());
            let address = consensus.membership.address_of(member);
            member.node_id == self.replica.node_id()
                || (has_answered || state.is_handover)
                    && self.replica.client.is_connected(&address, Lane::Control)
        };
        let is_missing = |member: &MemberEntry| {
            state.nodes.values().all(|node| node.node_id != member.node_id) && is_running(member)
        };
        env::since(began) < GRACE_TIME
            || env::since(began) < MAX_GRACE_TIME
                && consensus.membership.members().iter().any(is_missing)
    }

    /// Another node that has a lease from this leader.
    pub(crate) fn other_holder(&self) -> Option<String> {
        let term = self.replica.consensus.leadership.leading_term().ok()?;
        let state = self.state.lock();
        let held = state.queues.values().filter_map(VecDeque::front);
        let mut nodes = held
            .filter(|it| it.instance != self.instance)
            .filter_map(|it| state.nodes.get(&it.instance));
        nodes
            .find(|node| state.term == term && node.expiry > env::now())
            .map(|it| it.node_id.clone())
    }

    /// For how long `node_id` has kept asking for a lease that it was granted. A grant can include the
    /// previous holder's commits, so it is lost with other large packets.
    pub(crate) fn unconfirmed_for(&self, node_id: &str) -> Duration {
        let state = self.state.lock();
        let is_asking = |node: &Node| node.node_id == node_id && node.expiry > env::now();
        let held = state.queues.values().filter_map(VecDeque::front);
        let own = held.filter(|lease| state.nodes.get(&lease.instance).is_some_and(is_asking));
        own.filter_map(|lease| lease.unconfirmed_since).min().map_or(Duration::ZERO, env::since)
    }

    /// Passes a lease on, because its last commits are decided in `term`. Unless they are applied or refused,
    /// they must be `appended`, until [`LeaseTable::forget_appended`].
    pub(crate) fn end(&self, term: u64, lease: LeaseId, appended: Option<AppendedCommits>) {
        let mut state = self.state.lock();
        if state.term == term && (appended.is_none() || state.appended.len() < MAX_APPENDED) {
            let appended = appended.filter(|_| !InjectedBug::PassLeaseWithoutCommits.is_active());
            state
                .appended
                .extend(appended.and_then(|it| Some((it.changes.first()?.database.clone(), it))));
            state.end(lease);
            self.changed.send_replace(());
        }
    }

    /// Ends [`LeaseTable::end`]'s record of the commits of `database`, which are applied here or belong to an
    /// earlier term.
    pub(crate) fn forget_appended(&self, database: &str) {
        self.state.lock().appended.remove(database);
    }

    /// Ends the leases of a node that has closed a connection. If it is alive, it reports them again.
    pub(crate) fn disconnected(&self, node_id: &str) {
        if self.state.lock().remove_nodes(|node| node.node_id == node_id) {
            self.changed.send_replace(());
        }
    }
}

impl State {
    /// Replaces the leases of the sender, which then last until `expiry`.
    fn update(&mut self, request: &LeasesRequest, expiry: Instant) {
        let LeasesRequest { instance, sequence, .. } = *request;
        self.index = self.index.max(request.index);
        if self.nodes.get(&instance).is_some_and(|node| node.sequence > sequence) {
            return;
        }
        let admitted: Vec<_> =
            request.leases.iter().filter(|lease| self.admit(request, lease)).collect();
        let leases: BTreeMap<_, _> =
            admitted.iter().map(|it| (it.id, it.database.clone())).collect();
        let ended = self.nodes.get(&instance).into_iter().flat_map(|node| &node.ended);
        let ended = ended.copied().filter(|id| leases.contains_key(id)).collect();
        let node = Node { node_id: request.node_id.clone(), sequence, expiry, leases, ended };
        let before = self.nodes.insert(instance, node).map(|node| node.leases).unwrap_or_default();
        for (id, database) in &before {
            if !self.nodes[&instance].leases.contains_key(id) {
                self.dequeue(database, instance, *id);
            }
        }
        for lease in admitted {
            if self.has_ended(instance, lease.id) {
                continue;
            }
            let queue = self.queues.entry(lease.database.clone()).or_default();
            let is_free = queue
                .front()
                .is_none_or(|first| !first.is_granted || first.is_ending && !lease.is_ending);
            let is_granted = is_free && lease.status() != LeaseStatus::Waiting;
            // The grant of the last leader may have arrived after the first report to this one.
            if before.contains_key(&lease.id) {
                if !is_granted {
                    continue;
                }
                queue.retain(|queued| (queued.instance, queued.id) != (instance, lease.id));
            }
            if is_granted && !lease.is_ending && self.grace.is_some() {
                self.reported.insert(lease.database.clone());
            }
            queue.insert(
                if is_granted { 0 } else { queue.len() },
                Queued {
                    instance,
                    id: lease.id,
                    is_granted,
                    is_ending: lease.is_ending,
                    unconfirmed_since: None,
                },
            );
        }
    }

    /// Decides whether `lease`, which is one of `request`, has a place in the queue.
    fn admit(&mut self, request: &LeasesRequest, lease: &DatabaseLease) -> bool {
        if !request.is_slow {
            self.deferrals.record_use(&lease.database, env::now());
            return true;
        }
        let node = self.nodes.get(&request.instance);
        node.is_some_and(|node| node.leases.contains_key(&lease.id))
            || lease.status() != LeaseStatus::Waiting
            || self.deferrals.admit(&lease.database, env::now())
    }

    fn end(&mut self, LeaseId { instance, id }: LeaseId) {
        let Some(node) = self.nodes.get_mut(&instance) else { return };
        if let Some(database) = node.leases.get(&id).cloned()
            && node.ended.insert(id)
        {
            self.dequeue(&database, instance, id);
            self.last_holders.retain(|_, (_, at)| env::since(*at) < CONTENTION_TIME);
            self.last_holders.insert(database, (instance, env::now()));
        }
    }

    fn has_ended(&self, instance: u64, id: u64) -> bool {
        self.nodes.get(&instance).is_some_and(|node| node.ended.contains(&id))
    }

    /// Makes `instance` the next holder. The leader writes for all nodes, so it gets every second time slice.
    fn promote(&mut self, database: &str, instance: u64) {
        if let Some(queue) = self.queues.get_mut(database)
            && let Some(at @ 2..) = queue.iter().position(|it| it.instance == instance)
        {
            queue.make_contiguous()[1..=at].rotate_right(1);
        }
    }

    fn status(&mut self, instance: u64, lease: &DatabaseLease) -> LeaseStatus {
        if self.has_ended(instance, lease.id) {
            return LeaseStatus::Recalled;
        }
        let is_open =
            self.has_caught_up && (self.grace.is_none() || self.reported.contains(&lease.database));
        let Some(queue) = self.queues.get_mut(&lease.database) else { return LeaseStatus::Waiting };
        // The last holder asks again only when its commits are acknowledged. A recall at that time would split
        // this time slice into two groups, and cost two more round trips.
        let last_holder = self.last_holders.get(&lease.database);
        let is_contended = queue.len() > 1
            || last_holder
                .is_some_and(|(other, at)| *other != instance && env::since(*at) < CONTENTION_TIME);
        match queue.front_mut() {
            Some(first)
                if (first.instance, first.id) == (instance, lease.id)
                    && (first.is_granted || is_open) =>
            {
                if lease.status() != LeaseStatus::Waiting {
                    first.unconfirmed_since = None;
                } else if !first.is_granted {
                    first.unconfirmed_since = Some(env::now());
                }
                first.is_granted = true;
                if is_contended { LeaseStatus::Recalled } else { LeaseStatus::Held }
            }
            _ => LeaseStatus::Waiting,
        }
    }

    /// Returns whether any node `is_gone`.
    fn remove_nodes(&mut self, is_gone: impl Fn(&Node) -> bool) -> bool {
        let gone: Vec<_> =
            self.nodes.iter().filter(|(_, node)| is_gone(node)).map(|(id, _)| *id).collect();
        for instance in &gone {
            self.revoke_leases(*instance);
            self.nodes.remove(instance);
        }
        !gone.is_empty()
    }

    /// Removes the nodes with these IDs from all queues. Returns whether they were in any.
    fn exclude(&mut self, node_ids: &BTreeSet<String>) -> bool {
        let is_queued = |node: &Node| node_ids.contains(&node.node_id) && !node.leases.is_empty();
        let queued: Vec<_> =
            self.nodes.iter().filter(|(_, node)| is_queued(node)).map(|(id, _)| *id).collect();
        for instance in &queued {
            self.revoke_leases(*instance);
        }
        !queued.is_empty()
    }

    fn revoke_leases(&mut self, instance: u64) {
        let Some(node) = self.nodes.get_mut(&instance) else { return };
        for (id, database) in std::mem::take(&mut node.leases) {
            self.dequeue(&database, instance, id);
        }
    }

    fn dequeue(&mut self, database: &str, instance: u64, id: u64) {
        if let Some(queue) = self.queues.get_mut(database) {
            queue.retain(|queued| (queued.instance, queued.id) != (instance, id));
            if queue.is_empty() {
                self.queues.remove(database);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: u64 = 9;

    /// Makes `instance` give up its earlier lease, and ask for the lease `id`.
    fn ask(state: &mut State, instance: u64, id: u64) {
        let lease = DatabaseLease { database: "main".to_owned(), id, ..DatabaseLease::default() };
        let leases = vec![lease];
        state.update(
            &LeasesRequest { instance, sequence: id, leases, ..LeasesRequest::default() },
            env::now() + env::FOREVER,
        );
    }

    /// Makes `instance` report that it holds the lease 1, and returns the queue.
    fn report(state: &mut State, instance: u64, is_ending: bool) -> Vec<u64> {
        let status = LeaseStatus::Recalled as i32;
        let leases = vec![DatabaseLease { database: "main".to_owned(), id: 1, status, is_ending }];
        state.update(
            &LeasesRequest { instance, sequence: 2, leases, ..LeasesRequest::default() },
            env::now() + env::FOREVER,
        );
        state.queues["main"].iter().map(|it| it.instance).collect()
    }

    #[test]
    fn a_lease_that_a_commit_has_ended_does_not_return_with_its_next_renewal() {
        let mut state = State::default();
        ask(&mut state, 1, 1);
        ask(&mut state, 2, 1);
        state.end(LeaseId { instance: 1, id: 1 });
        assert_eq!(report(&mut state, 1, true), [2]);
    }

    #[test]
    fn a_new_leader_prefers_the_next_holder_to_one_whose_lease_is_ending() {
        let mut state = State { grace: Some(Instant::now()), ..State::default() };
        assert_eq!(report(&mut state, 1, true), [1]);
        assert!(state.reported.is_empty());
        ask(&mut state, 3, 1);
        assert_eq!(report(&mut state, 2, false), [2, 1, 3]);
        assert_eq!(report(&mut state, 1, true), [2, 1, 3]);
    }

    #[test]
    fn the_leader_gets_every_second_time_slice_and_the_others_keep_their_order() {
        let mut state = State::default();
        let mut holders = Vec::new();
        for instance in [1, 2, 3, LEADER] {
            ask(&mut state, instance, 1);
        }
        for id in 2..10 {
            state.promote("main", LEADER);
            let holder = state.queues["main"][0].instance;
            holders.push(holder);
            ask(&mut state, holder, id);
        }
        assert_eq!(holders, [1, LEADER, 2, LEADER, 3, LEADER, 1, LEADER]);
    }
}
