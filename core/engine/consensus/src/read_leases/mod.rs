//! [`ReadLeases`]: the read leases that a write must wait for before it is acknowledged.
//!
//! The holder of a read lease answers reads at `acknowledged` from its own replica (Moraru,
//! Andersen and Kaminsky, "Paxos Quorum Leases", SoCC 2014). That is correct because of three
//! rules:
//!
//! 1. The leader acknowledges a write only when every holder has applied it, or its lease has
//!    ended.
//! 2. The leader first registers a holder, then has a majority confirm its term, and then grants
//!    the lease with a log index. That index covers all writes that did not wait for this holder.
//! 3. A new leader acknowledges nothing until the leases of earlier terms have ended.
//!
//! For the third rule, every node keeps a **horizon**: the time by which all leases that it has
//! heard of will have expired. Appends carry it to the followers, so the majority that confirms a
//! grant knows it. Votes carry it to the next leader, whose majority overlaps that one. Leases
//! therefore need no log entry and no sync. A node that restarts has lost its horizon, and assumes
//! that a lease was granted just before.
//!
//! The clock here may stop during a suspension, because that only lengthens the waits.

mod holder_delays;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use self::holder_delays::HolderDelays;
use crate::timing::READ_LEASE_WAIT;

/// After a recall, no lease is granted for this long. A leadership transfer takes less.
const RECALL_TIME: Duration = Duration::from_secs(2);

/// A log entry that the node that proposed it has applied.
#[derive(Debug, Clone, Copy)]
pub struct Commit {
    /// A term in which this node has led, and not before that of the entry.
    pub term: u64,
    pub index: u64,
    /// The time from proposing to applying, if known.
    pub took: Option<Duration>,
}

/// This node's horizon and, while it leads, the leases that it has granted.
#[derive(Default)]
pub struct ReadLeases {
    state: Mutex<State>,
    /// Signals that a waiting write may be able to continue.
    progress: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    horizon: Option<Instant>,
    /// The leases of all terms before this one are known to have ended.
    ended_before: u64,
    /// The last term in which this node has led. The next three fields belong to it.
    term: u64,
    /// The horizon at the start of the term.
    inherited: Option<Instant>,
    /// By the lease's ID, which its holder chooses at random and never uses again.
    holders: BTreeMap<u64, Holder>,
    recalled: Option<Instant>,
    /// By node ID.
    delays: BTreeMap<String, HolderDelays>,
    /// The last [`Commit::took`].
    commit_time: Duration,
}

struct Holder {
    id: u64,
    node_id: String,
    expiry: Instant,
    applied: u64,
    /// The index of a write that has waited unusually long, and since when that is not yet
    /// recorded.
    overdue: Option<(u64, Instant)>,
}

impl ReadLeases {
    /// The time until the horizon, rounded up to milliseconds.
    pub(crate) fn horizon_ms(&self) -> u32 {
        let left = self.state.lock().horizon.map(|at| at.saturating_duration_since(env::now()));
        left.map_or(0, |left| left.as_micros().div_ceil(1000) as u32)
    }

    /// Records that a lease may be valid for `left` from now.
    pub fn extend_horizon(&self, left: Duration) {
        if !left.is_zero() {
            let mut state = self.state.lock();
            state.horizon = state.horizon.max(Some(env::now() + left.min(READ_LEASE_WAIT)));
        }
    }

    /// Whether this node led in `term`, and all leases up to that term have ended. The answer is
    /// final once this node has voted in a later term.
    pub(crate) fn have_ended(&self, term: u64) -> bool {
        let state = self.state.lock();
        state.term == term && state.blocked_until(u64::MAX, 0).is_none()
    }

    /// Records that the previous leader reports [`ReadLeases::have_ended`] to the candidate of
    /// `term`.
    pub(crate) fn note_ended_before(&self, term: u64) {
        self.update(|state| state.ended_before = state.ended_before.max(term));
    }

    /// Makes writes wait for the lease `id` from now on, before it is granted or renewed. Returns
    /// false if the request is refused. This node must lead in `term`.
    pub fn register(&self, term: u64, id: u64, node_id: &str, applied: u64) -> bool {
        self.report(id, applied);
        let mut state = self.state.lock();
        let now = env::now();
        state.enter(term);
        if state.recalled.is_some_and(|at| now < at + RECALL_TIME)
            || state.delays.get(node_id).is_some_and(|delays| delays.is_refused(now))
        {
            return false;
        }
        let expiry = now + READ_LEASE_WAIT;
        state.horizon = Some(expiry);
        state.remove_expired(now);
        let new = || Holder { id, node_id: node_id.to_owned(), expiry, applied, overdue: None };
        state.holders.entry(id).or_insert_with(new).expiry = expiry;
        true
    }

    /// Records that the holder of lease `id` has applied the log up to `applied`.
    pub fn report(&self, id: u64, applied: u64) {
        self.update(|State { holders, delays, .. }| {
            let Some(holder) = holders.get_mut(&id) else { return };
            let has_advanced = applied > holder.applied;
            holder.applied = holder.applied.max(applied);
            let member = &holder.node_id;
            let now = env::now();
            let Some((index, since)) = holder.overdue else {
                if has_advanced && let Some(delays) = delays.get_mut(member) {
                    delays.record_punctual();
                }
                return;
            };
            holder.overdue = (holder.applied < index).then_some((index, now));
            if let Some(pause) = delays.entry(member.clone()).or_default().record(since, now) {
                tracing::warn!(
                    member,
                    seconds = pause.as_secs(),
                    "a member delays writes, and gets no read lease for a while: if it is far \
                     from the others, open it with read_leases=false"
                );
            }
        });
    }

    /// Records that the holder has cleared the lease `id`.
    pub fn release(&self, id: u64) {
        self.update(|state| _ = state.holders.remove(&id));
    }

    /// Refuses renewals for a while, so that the holders give up their leases, and waits until no
    /// lease is valid. This node must lead in `term`.
    pub(crate) async fn recall(&self, term: u64) {
        let mut progress = self.progress.subscribe();
        self.update(|state| {
            state.enter(term);
            state.recalled = Some(env::now());
        });
        let blocked_until = || self.state.lock().blocked_until(u64::MAX, 0);
        while let Some(until) = blocked_until() {
            _ = env::timeout_at(until, progress.changed()).await;
        }
    }

    /// Whether `commit` may be acknowledged now. The lease `exempt` (or 0) is that of the writing
    /// node, which makes its own reads include the write.
    pub fn may_acknowledge(&self, commit: Commit, exempt: u64) -> bool {
        let mut state = self.state.lock();
        state.enter(commit.term);
        state.commit_time = commit.took.unwrap_or(state.commit_time);
        state.blocked_until(commit.index, exempt).is_none()
    }

    /// Waits until [`ReadLeases::may_acknowledge`], but at most [`READ_LEASE_WAIT`]. Any lease that
    /// is valid after that was granted with an index that covers the write.
    pub async fn wait(&self, commit: Commit, exempt: u64) {
        if !self.may_acknowledge(commit, exempt) {
            // Boxed, because every write creates this future.
            _ = boxed(env::timeout(READ_LEASE_WAIT, self.wait_for_holders(commit, exempt))).await;
        }
    }

    async fn wait_for_holders(&self, Commit { index, .. }: Commit, exempt: u64) {
        let mut progress = self.progress.subscribe();
        let due = env::now() + HolderDelays::allowance(self.state.lock().commit_time);
        loop {
            let wake = {
                let mut state = self.state.lock();
                let now = env::now();
                let Some(until) = state.blocked_until(index, exempt) else { return };
                let holders = state.holders.values_mut();
                for holder in holders.filter(|holder| now >= due && holder.blocks(index, exempt)) {
                    holder.overdue.get_or_insert((index, now));
                }
                if now >= due { until } else { until.min(due) }
            };
            _ = env::timeout_at(wake, progress.changed()).await;
        }
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.progress.send_replace(());
    }
}

impl State {
    /// Starts `term`, unless it or a later one has started. The votes are in the horizon by then,
    /// and so are this node's own earlier grants.
    fn enter(&mut self, term: u64) {
        if term > self.term {
            self.term = term;
            self.inherited = self.horizon;
            self.recalled = None;
            self.holders.clear();
        }
    }

    /// Forgets the expired leases, but not their delays. A holder whose threads were blocked has
    /// had no chance to report, and would delay writes again with each new lease.
    fn remove_expired(&mut self, now: Instant) {
        self.holders.retain(|_, holder| {
            let is_valid = holder.expiry > now;
            if !is_valid && let Some((_, since)) = holder.overdue {
                let delays = self.delays.entry(holder.node_id.clone()).or_default();
                delays.record(since.min(holder.expiry), holder.expiry);
            }
            is_valid
        });
    }

    /// The next expiry of a lease under which a read could miss `index`, or `None` if there is no
    /// such lease.
    fn blocked_until(&self, index: u64, exempt: u64) -> Option<Instant> {
        let inherited = self.inherited.filter(|_| {
            self.ended_before < self.term && !InjectedBug::IgnoreEarlierReadLeases.is_active()
        });
        let behind = self.holders.values().filter(|holder| holder.blocks(index, exempt));
        let expiries = behind.map(|holder| holder.expiry).chain(inherited);
        expiries.filter(|expiry| *expiry > env::now()).min()
    }
}

impl Holder {
    fn blocks(&self, index: u64, exempt: u64) -> bool {
        self.applied < index && self.id != exempt
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn commit(term: u64, index: u64) -> Commit {
        Commit { term, index, took: None }
    }

    /// Keeps the leases from expiring on a slow machine.
    fn prolong(leases: &ReadLeases) {
        let mut state = leases.state.lock();
        let later = env::now() + Duration::from_secs(3600);
        state.horizon = Some(later);
        for holder in state.holders.values_mut() {
            holder.expiry = later;
        }
    }

    #[test]
    fn a_write_waits_for_every_holder_but_its_own_node() {
        let leases = ReadLeases::default();
        assert!(leases.register(1, 11, "a", 4) && leases.register(1, 22, "b", 4));
        prolong(&leases);
        assert!(leases.may_acknowledge(commit(1, 4), 0));
        leases.report(11, 5);
        leases.report(11, 3);
        assert!(!leases.may_acknowledge(commit(1, 5), 0));
        assert!(leases.may_acknowledge(commit(1, 5), 22));
        leases.release(22);
        assert!(leases.may_acknowledge(commit(1, 5), 0));
    }

    #[test]
    fn a_holder_that_delays_a_write_until_its_lease_expires_is_refused_the_next() {
        let leases = ReadLeases::default();
        assert!(leases.register(1, 11, "a", 4));
        let mut state = leases.state.lock();
        let holder = state.holders.get_mut(&11).unwrap();
        let expiry = holder.expiry;
        holder.overdue = Some((5, expiry - READ_LEASE_WAIT));
        state.remove_expired(expiry);
        assert!(state.holders.is_empty());
        assert!(state.delays["a"].is_refused(expiry));
    }

    #[test]
    fn a_new_term_waits_until_the_previous_leader_reports_that_its_leases_have_ended() {
        let leases = ReadLeases::default();
        prolong(&leases);
        leases.note_ended_before(2);
        assert!(!leases.may_acknowledge(commit(3, 1), 0), "the leader of term 2 may have granted");
        assert!(!leases.have_ended(3));
        leases.note_ended_before(3);
        assert!(leases.may_acknowledge(commit(3, 1), 0));
        assert!(leases.have_ended(3) && !leases.have_ended(4));
    }

    #[tokio::test]
    async fn a_recall_refuses_renewals_and_waits_for_releases() {
        let leases = ReadLeases::default();
        assert!(leases.register(1, 11, "a", 4));
        prolong(&leases);
        let mut recall = std::pin::pin!(leases.recall(1));
        assert!(recall.as_mut().now_or_never().is_none());
        assert!(!leases.register(1, 11, "a", 9) && !leases.have_ended(1));
        leases.release(11);
        recall.await;
        assert!(leases.have_ended(1));
    }
}
