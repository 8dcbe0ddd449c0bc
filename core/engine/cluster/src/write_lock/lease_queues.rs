//! [`LeaseQueues`]: which nodes hold or wait for the lease of each database, in one leader's term.
//!
//! A node is identified by its **instance**, a random number for one run. Each of its requests
//! lists all of its leases, so a lease that a request omits is released.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use quorumlite_base::env;

use super::deferrals::Deferrals;
use crate::proto::{AppendedCommits, DatabaseLease, LeaseId, LeaseStatus, LeasesRequest};

/// A database counts as contended for this long after a node has had to end its time slice.
const CONTENTION_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct LeaseQueues {
    pub(super) term: u64,
    /// `None` once the grace time has ended.
    pub(super) grace: Option<Grace>,
    /// This leader has applied the entries of earlier terms, which the next holder must have too.
    pub(super) has_caught_up: bool,
    /// The highest log index that a node has reported.
    pub(super) reported_index: u64,
    /// By database, the commits that have ended a lease and are not yet applied here. A grant
    /// includes them.
    pub(super) appended: BTreeMap<String, AppendedCommits>,
    /// The databases whose holder has reported during the grace time, which ends it for them.
    reported: BTreeSet<String>,
    /// By instance.
    nodes: BTreeMap<u64, Node>,
    /// By database. The first lease of each is the one that is held.
    queues: BTreeMap<String, VecDeque<Queued>>,
    /// By database.
    last_holders: BTreeMap<String, LastHolder>,
    deferrals: Deferrals,
}

/// The time in which a new leader waits for the holders of earlier leases to report them.
#[derive(Clone, Copy)]
pub(super) struct Grace {
    pub(super) began: Instant,
    /// The last leader has handed over, so a member that has not answered yet is probably running.
    pub(super) is_handover: bool,
}

struct Node {
    node_id: String,
    /// The sequence number of its latest request.
    sequence: u64,
    expiry: Instant,
    /// The database of each lease, by its ID.
    leases: BTreeMap<u64, String>,
    /// The IDs of the leases that a commit has ended. The node lists each until it has the outcome
    /// of that commit.
    ended: BTreeSet<u64>,
}

struct Queued {
    lease: LeaseId,
    /// The node has been told that it holds the lease, by this leader or an earlier one.
    is_granted: bool,
    /// It gives way to a node that reports a grant: see `DatabaseLease.is_ending`.
    is_ending: bool,
    /// When this leader granted it, until the node reports that it has the lease.
    unconfirmed_since: Option<Instant>,
}

/// The node whose commits have last ended a lease.
struct LastHolder {
    instance: u64,
    ended_at: Instant,
}

impl LeaseQueues {
    pub(super) fn new(term: u64, grace: Option<Grace>) -> LeaseQueues {
        LeaseQueues { term, grace, ..LeaseQueues::default() }
    }

    /// Replaces the leases of the sender of `request`, unless a later request has overtaken it.
    /// They then last until `expiry`.
    pub(super) fn update(&mut self, request: &LeasesRequest, expiry: Instant) {
        let LeasesRequest { instance, sequence, .. } = *request;
        if self.nodes.get(&instance).is_some_and(|node| node.sequence > sequence) {
            return;
        }
        let admitted: Vec<_> =
            request.leases.iter().filter(|lease| self.admit(request, lease)).collect();
        let leases: BTreeMap<_, _> =
            admitted.iter().map(|lease| (lease.id, lease.database.clone())).collect();
        let ended = self.nodes.get(&instance).into_iter().flat_map(|node| &node.ended);
        let node = Node {
            node_id: request.node_id.clone(),
            sequence,
            expiry,
            ended: ended.copied().filter(|id| leases.contains_key(id)).collect(),
            leases,
        };
        let before = self.nodes.insert(instance, node).map(|node| node.leases).unwrap_or_default();
        for (&id, database) in &before {
            if !self.nodes[&instance].leases.contains_key(&id) {
                self.dequeue(database, LeaseId { instance, id });
            }
        }
        for lease in admitted {
            if !self.has_ended(instance, lease.id) {
                self.enqueue(instance, lease, before.contains_key(&lease.id));
            }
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

    /// Puts `lease` at the front if its node reports a grant that competes with no other. Otherwise
    /// it goes to the back, unless it `is_queued` already.
    fn enqueue(&mut self, instance: u64, lease: &DatabaseLease, is_queued: bool) {
        let id = LeaseId { instance, id: lease.id };
        let queue = self.queues.entry(lease.database.clone()).or_default();
        let gives_way = |first: &Queued| !first.is_granted || (first.is_ending && !lease.is_ending);
        let is_free = queue.front().is_none_or(gives_way);
        let is_granted = is_free && lease.status() != LeaseStatus::Waiting;
        let queued =
            Queued { lease: id, is_granted, is_ending: lease.is_ending, unconfirmed_since: None };
        if !is_granted {
            if !is_queued {
                queue.push_back(queued);
            }
            return;
        }
        // The grant of the last leader may have arrived after the first report to this one.
        if is_queued {
            queue.retain(|other| other.lease != id);
        }
        queue.push_front(queued);
        if !lease.is_ending && self.grace.is_some() {
            self.reported.insert(lease.database.clone());
        }
    }

    fn dequeue(&mut self, database: &str, lease: LeaseId) {
        if let Some(queue) = self.queues.get_mut(database) {
            queue.retain(|queued| queued.lease != lease);
            if queue.is_empty() {
                self.queues.remove(database);
            }
        }
    }

    /// Returns the status of `lease`, and grants it if it is next.
    pub(super) fn status(&mut self, instance: u64, lease: &DatabaseLease) -> LeaseStatus {
        if self.has_ended(instance, lease.id) {
            return LeaseStatus::Recalled;
        }
        let may_grant =
            self.has_caught_up && (self.grace.is_none() || self.reported.contains(&lease.database));
        let Some(queue) = self.queues.get_mut(&lease.database) else { return LeaseStatus::Waiting };
        // The last holder asks again only when its commits are acknowledged. A recall at that time
        // would split this time slice into two groups, and cost two more round trips.
        let will_return = |last: &LastHolder| last.instance != instance && last.is_recent();
        let is_contended =
            queue.len() > 1 || self.last_holders.get(&lease.database).is_some_and(will_return);

        let Some(first) = queue.front_mut() else { return LeaseStatus::Waiting };
        let is_first = first.lease == LeaseId { instance, id: lease.id };
        if !is_first || !(first.is_granted || may_grant) {
            return LeaseStatus::Waiting;
        }
        if lease.status() != LeaseStatus::Waiting {
            first.unconfirmed_since = None;
        } else if !first.is_granted {
            first.unconfirmed_since = Some(env::now());
        }
        first.is_granted = true;
        if is_contended { LeaseStatus::Recalled } else { LeaseStatus::Held }
    }

    /// Ends a lease on behalf of its last commits, although its node still lists it.
    pub(super) fn end(&mut self, lease: LeaseId) {
        let Some(node) = self.nodes.get_mut(&lease.instance) else { return };
        if let Some(database) = node.leases.get(&lease.id).cloned()
            && node.ended.insert(lease.id)
        {
            self.dequeue(&database, lease);
            self.last_holders.retain(|_, last| last.is_recent());
            let last = LastHolder { instance: lease.instance, ended_at: env::now() };
            self.last_holders.insert(database, last);
        }
    }

    fn has_ended(&self, instance: u64, id: u64) -> bool {
        self.nodes.get(&instance).is_some_and(|node| node.ended.contains(&id))
    }

    /// Makes `instance` the next holder, if it waits.
    pub(super) fn promote(&mut self, database: &str, instance: u64) {
        if let Some(queue) = self.queues.get_mut(database)
            && let Some(place) = queue.iter().position(|queued| queued.lease.instance == instance)
            && place > 1
        {
            queue.make_contiguous()[1..=place].rotate_right(1);
        }
    }

    /// Removes the nodes that have not renewed their leases. Returns whether there were any.
    pub(super) fn remove_expired(&mut self) -> bool {
        self.remove_nodes(Node::has_expired)
    }

    /// Returns whether the node was known.
    pub(super) fn remove_node(&mut self, node_id: &str) -> bool {
        self.remove_nodes(|node| node.node_id == node_id)
    }

    fn remove_nodes(&mut self, is_gone: impl Fn(&Node) -> bool) -> bool {
        let gone = self.instances(is_gone);
        for instance in &gone {
            self.revoke_leases(*instance);
            self.nodes.remove(instance);
        }
        !gone.is_empty()
    }

    /// Removes the nodes with these IDs from all queues. Returns whether they were in any.
    pub(super) fn exclude(&mut self, node_ids: &BTreeSet<String>) -> bool {
        let queued =
            self.instances(|node| node_ids.contains(&node.node_id) && !node.leases.is_empty());
        for instance in &queued {
            self.revoke_leases(*instance);
        }
        !queued.is_empty()
    }

    fn revoke_leases(&mut self, instance: u64) {
        let Some(node) = self.nodes.get_mut(&instance) else { return };
        for (id, database) in std::mem::take(&mut node.leases) {
            self.dequeue(&database, LeaseId { instance, id });
        }
    }

    fn instances(&self, is_wanted: impl Fn(&Node) -> bool) -> Vec<u64> {
        let wanted = self.nodes.iter().filter(|(_, node)| is_wanted(node));
        wanted.map(|(instance, _)| *instance).collect()
    }

    /// Whether `request` is the latest of its sender.
    pub(super) fn is_latest(&self, request: &LeasesRequest) -> bool {
        self.nodes.get(&request.instance).is_some_and(|node| node.sequence == request.sequence)
    }

    pub(super) fn has_reported(&self, node_id: &str) -> bool {
        self.nodes.values().any(|node| node.node_id == node_id)
    }

    /// When the leases of each node expire.
    pub(super) fn expiries(&self) -> impl Iterator<Item = Instant> {
        self.nodes.values().map(|node| node.expiry)
    }

    /// The ID of a node that holds some lease, and is not `instance`.
    pub(super) fn holder_other_than(&self, instance: u64) -> Option<String> {
        let (_, node) = self.holders().find(|(held, _)| held.lease.instance != instance)?;
        Some(node.node_id.clone())
    }

    /// The time of the oldest grant to `node_id` that it has not confirmed.
    pub(super) fn unconfirmed_since(&self, node_id: &str) -> Option<Instant> {
        let own = self.holders().filter(|(_, node)| node.node_id == node_id);
        own.filter_map(|(held, _)| held.unconfirmed_since).min()
    }

    /// The first lease of each queue with its node, unless that has expired.
    fn holders(&self) -> impl Iterator<Item = (&Queued, &Node)> {
        self.queues.values().filter_map(|queue| {
            let first = queue.front()?;
            let node = self.nodes.get(&first.lease.instance)?;
            (!node.has_expired()).then_some((first, node))
        })
    }
}

impl Node {
    fn has_expired(&self) -> bool {
        self.expiry <= env::now()
    }
}

impl LastHolder {
    fn is_recent(&self) -> bool {
        env::since(self.ended_at) < CONTENTION_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: u64 = 9;

    /// Makes `instance` give up its earlier lease, and ask for the lease `id`.
    fn ask(state: &mut LeaseQueues, instance: u64, id: u64) {
        let lease = DatabaseLease { database: "main".to_owned(), id, ..DatabaseLease::default() };
        let leases = vec![lease];
        let request = LeasesRequest { instance, sequence: id, leases, ..LeasesRequest::default() };
        state.update(&request, env::now() + env::FOREVER);
    }

    /// Makes `instance` report that it holds the lease 1, and returns the queue.
    fn report(state: &mut LeaseQueues, instance: u64, is_ending: bool) -> Vec<u64> {
        let status = LeaseStatus::Recalled as i32;
        let leases = vec![DatabaseLease { database: "main".to_owned(), id: 1, status, is_ending }];
        let request = LeasesRequest { instance, sequence: 2, leases, ..LeasesRequest::default() };
        state.update(&request, env::now() + env::FOREVER);
        state.queues["main"].iter().map(|queued| queued.lease.instance).collect()
    }

    #[test]
    fn a_lease_that_a_commit_has_ended_does_not_return_with_its_next_renewal() {
        let mut state = LeaseQueues::default();
        ask(&mut state, 1, 1);
        ask(&mut state, 2, 1);
        state.end(LeaseId { instance: 1, id: 1 });
        assert_eq!(report(&mut state, 1, true), [2]);
    }

    #[test]
    fn a_new_leader_prefers_the_next_holder_to_one_whose_lease_is_ending() {
        let grace = Grace { began: Instant::now(), is_handover: false };
        let mut state = LeaseQueues::new(0, Some(grace));
        assert_eq!(report(&mut state, 1, true), [1]);
        assert!(state.reported.is_empty());
        ask(&mut state, 3, 1);
        assert_eq!(report(&mut state, 2, false), [2, 1, 3]);
        assert_eq!(report(&mut state, 1, true), [2, 1, 3]);
    }

    #[test]
    fn the_leader_gets_every_second_time_slice_and_the_others_keep_their_order() {
        let mut state = LeaseQueues::default();
        let mut holders = Vec::new();
        for instance in [1, 2, 3, LEADER] {
            ask(&mut state, instance, 1);
        }
        for id in 2..10 {
            state.promote("main", LEADER);
            let holder = state.queues["main"][0].lease.instance;
            holders.push(holder);
            ask(&mut state, holder, id);
        }
        assert_eq!(holders, [1, LEADER, 2, LEADER, 3, LEADER, 1, LEADER]);
    }
}
