//! [`Locks`]: the write lock of each database within this node, first come first served.
//!
//! The lock passes on as soon as a commit is queued. The next holder gets the **pending** commits with
//! the lock and builds on them, so that many commits share one sync.
//!
//! A transaction that will probably write takes an **early** lock before its first read. Such a guess
//! must not keep anybody waiting: it is given up if the holder stalls, and revoked for a real writer.

use bytes::Bytes;
use quorumlite_pages::proto::Condition;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::{Mutex, MutexGuard};
use quorumlite_pages::proto::{Change, Commit, Grant, State};
use quorumlite_pages::store::Store;
use quorumlite_system::Fence;
use tokio::sync::{Notify, watch};

use super::lock_delays::LockDelays;
use crate::proto::LeaseStatus;

/// A holder that keeps the lock for this long has stalled.
pub(crate) const STALL_TIME: Duration = Duration::from_millis(100);
/// An early lock waits this long for the lease, besides round trips.
const EARLY_LEASE_WAIT: Duration = Duration::from_millis(250);
/// It waits this long for the commit of the previous holder.
const EARLY_COMMIT_WAIT: Duration = Duration::from_secs(1);
/// While another node waits, transactions begin for this long after the lease was granted.
const TIME_SLICE: Duration = Duration::from_millis(20);
/// The lock does not pass on while more bytes are pending, since each holder gets a copy of them.
pub(crate) const MAX_PENDING_BYTES: usize = 256 << 10;

/// If so many slots for early locks are in use, the lock cannot be revoked.
const SLOT_ATTEMPTS: usize = 256;
/// How often [`Locks::usage`] tries to get the mutex, within [`STALL_TIME`].
const USAGE_ATTEMPTS: u32 = 1000;

/// The log index of a commit, once it is acknowledged or has failed.
pub(crate) type Outcome = watch::Sender<Option<Result<u64>>>;

pub(crate) struct Locks {
    store: Arc<Store>,
    pub(crate) needs_lease: bool,
    /// Only those that are in use, or were a moment ago.
    all: Mutex<BTreeMap<String, Lock>>,
    next_number: AtomicU64,
    /// Signals that the node needs another set of leases.
    pub(crate) leases_changed: Notify,
    /// Why this node is forbidden to have the leases for which it asks.
    pub(crate) refusal: Mutex<Option<Error>>,
    pub(crate) delays: Mutex<LockDelays>,
    is_closing: AtomicBool,
}

pub(crate) struct Lock {
    holder: Option<Holder>,
    /// By ticket.
    waiters: BTreeMap<u64, Waiter>,
    /// When the lock or the database last made progress, and the database's version then.
    pub(crate) moved: (Instant, u64),
    pub(crate) inherited: Option<Inherited>,
    /// This node's commits that it has not applied yet, oldest first.
    pub(crate) pending: VecDeque<Pending>,
    /// How many of them are on their way to the leader.
    pub(crate) in_flight: usize,
    /// The leader has committed or refused those, and only this node has yet to catch up.
    pub(crate) is_decided: bool,
    pub(crate) lease: Option<WriteLease>,
    /// The log index that must be applied before a holder begins.
    pub(crate) index: u64,
}

#[derive(Clone, Copy)]
struct Holder {
    ticket: u64,
    since: Instant,
    /// Its number in the shared memory, or 0 if it is not an early lock.
    early: u64,
    /// That of its connection, if that is in this process.
    thread: Option<ThreadId>,
}

struct Waiter {
    is_early: bool,
    thread: Option<ThreadId>,
    granted: Arc<Notify>,
}

pub(crate) struct Pending {
    pub(crate) change: Change,
    pub(crate) fence: Option<Fence>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) receipts: Bytes,
    pub(crate) skips_read_leases: bool,
    /// The leader may well refuse it, so no other commit may share its fate.
    pub(crate) is_conditional: bool,
    pub(crate) keeps_lock: bool,
    /// See `Commit.id`.
    pub(crate) id: u64,
    /// It has nothing for the log, and a read lease may [confirm](crate::commit::confirmation) it.
    pub(crate) may_use_read_lease: bool,
    /// Until then its caller waits.
    pub(crate) deadline: Instant,
    pub(crate) outcome: Outcome,
}

/// The last commits of another node, on which the pending commits build. See [`super::inherited`].
pub(crate) struct Inherited {
    pub(crate) changes: Vec<Change>,
    /// That of the leader that has appended them.
    pub(crate) term: u64,
    pub(crate) outcome: Outcome,
}

pub(crate) struct WriteLease {
    pub(crate) id: u64,
    pub(crate) status: LeaseStatus,
    pub(crate) granted: Instant,
    pub(crate) expiry: Instant,
    /// The group in flight returns it to the leader, so no other transaction may begin.
    pub(crate) is_ending: bool,
}

/// How long a request for the lock waits.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    pub(crate) is_early: bool,
    /// For a holder on this node that has stalled.
    pub(crate) local: Duration,
    /// For another node.
    pub(crate) remote: Duration,
    pub(crate) round_trip: Duration,
}

/// A place in the queue, and then the lock. Dropping it gives up both.
pub(crate) struct Ticket {
    locks: Arc<Locks>,
    pub(crate) name: String,
    number: u64,
}

impl Locks {
    pub(crate) fn new(store: Arc<Store>, needs_lease: bool) -> Arc<Locks> {
        Arc::new(Locks {
            store,
            needs_lease,
            all: Mutex::default(),
            next_number: AtomicU64::new(1),
            leases_changed: Notify::new(),
            refusal: Mutex::default(),
            delays: Mutex::default(),
            is_closing: AtomicBool::new(false),
        })
    }

    /// Grants no more locks, and revokes the early ones. Returns whether another process still has one.
    pub(crate) fn close(&self) -> bool {
        self.is_closing.store(true, Ordering::Relaxed);
        let mut all = self.all.lock();
        let mut is_held = false;
        for lock in all.values_mut() {
            lock.holder.take_if(|holder| self.store.memory().take_early_lock(holder.early));
            is_held |= lock.holder.is_some_and(|holder| holder.thread.is_none());
        }
        is_held
    }

    /// A number that is greater than all earlier ones.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Waits for the lock of `name`. A request that is repeated with the same `number` keeps its place.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        name: &str,
        (number, thread): (u64, Option<ThreadId>),
        patience: Patience,
    ) -> Option<Ticket> {
        let granted = Arc::new(Notify::new());
        let start = env::now();
        let ticket = Ticket { locks: self.clone(), name: name.to_owned(), number };
        let waiter = Waiter { is_early: patience.is_early, thread, granted: granted.clone() };
        self.change(name, |lock| _ = lock.waiters.insert(number, waiter));
        loop {
            let limit = self.change(name, |lock| {
                if !patience.is_early && !lock.is_held_by(number) {
                    self.revoke_early(lock);
                    self.pass_on(lock);
                }
                (!lock.is_held_by(number)).then(|| {
                    // An early lock can be granted and revoked before this task runs again.
                    if !lock.waiters.contains_key(&number) {
                        return start;
                    }
                    let version = self.store.state(name).version;
                    // Without the lease, a new version is no sign that the holder makes progress.
                    let counts = !self.needs_lease || lock.holder.is_none() || lock.has_lease();
                    if version != lock.moved.1 && counts {
                        lock.moved = (env::now(), version);
                    }
                    patience.limit(lock, start)
                })
            });
            match limit {
                None => return Some(ticket),
                Some(limit) if limit <= env::now() || self.refusal.lock().is_some() => return None,
                Some(limit) => {
                    _ = env::timeout_at(limit.min(env::now() + STALL_TIME), granted.notified())
                        .await
                }
            }
        }
    }

    /// Takes the lock of `name` if that needs no wait.
    pub(crate) fn try_acquire(
        self: &Arc<Self>,
        name: &str,
        is_early: bool,
        thread: Option<ThreadId>,
    ) -> Option<Ticket> {
        let number = self.next_number();
        let ticket = Ticket { locks: self.clone(), name: name.to_owned(), number };
        let is_held = self.change(name, |lock| {
            lock.waiters.insert(number, Waiter { is_early, thread, granted: Arc::default() });
            self.pass_on(lock);
            lock.waiters.remove(&number);
            lock.is_held_by(number)
        });
        is_held.then_some(ticket)
    }

    /// Takes the lock of `name` from the connection on `thread`.
    pub(crate) fn revoke(&self, name: &str, thread: ThreadId) {
        self.change(name, |lock| {
            if let Some(holder) = lock.holder.take_if(|holder| holder.thread == Some(thread)) {
                self.store.memory().take_early_lock(holder.early);
            }
        });
    }

    /// Calls `change` on the lock of `name`, and then passes that on if possible.
    pub(crate) fn change<T>(&self, name: &str, change: impl FnOnce(&mut Lock) -> T) -> T {
        let mut all = self.all.lock();
        let lock = match all.get_mut(name) {
            Some(lock) => lock,
            None => all.entry(name.to_owned()).or_insert(Lock {
                holder: None,
                waiters: BTreeMap::new(),
                moved: (env::now(), self.store.state(name).version),
                inherited: None,
                pending: VecDeque::new(),
                in_flight: 0,
                is_decided: false,
                lease: None,
                index: 0,
            }),
        };
        let result = change(lock);
        self.pass_on(lock);
        if lock.is_idle() && lock.lease.is_none() {
            all.remove(name);
        }
        result
    }

    /// How long the oldest holder has had its lock, and the number of waiters.
    ///
    /// On a disk that hangs, a thread can block in a write to the shared memory while it has the mutex. The
    /// status must still be available then.
    pub(crate) fn usage(&self) -> (Option<Duration>, u64) {
        let attempt = |_| {
            let all = self.all.try_lock();
            all.is_none().then(|| env::block_for(STALL_TIME / USAGE_ATTEMPTS));
            all
        };
        let Some(all) = (0..USAGE_ATTEMPTS).find_map(attempt) else { return (None, 0) };
        let held = all.values().filter_map(|lock| Some(env::since(lock.holder?.since))).max();
        (held, all.values().map(|lock| lock.waiters.len() as u64).sum())
    }

    pub(crate) fn all(&self) -> MutexGuard<'_, BTreeMap<String, Lock>> {
        self.all.lock()
    }

    /// Grants a free lock to the first waiter, or else gives up or requests the lease.
    pub(crate) fn pass_on(&self, lock: &mut Lock) {
        if lock.holder.is_some() {
            return;
        }
        if lock.is_time_slice_over() {
            if lock.pending.len() > if lock.is_decided { lock.in_flight } else { 0 } {
                return;
            }
            lock.lease = None;
            self.leases_changed.notify_one();
        }
        if lock.waiters.is_empty() || self.is_closing.load(Ordering::Relaxed) {
            return;
        }
        let forgets = InjectedBug::RetryLockAtOnce.is_active();
        let delays = if forgets { LockDelays::default() } else { *self.delays.lock() };
        if self.needs_lease
            && lock.lease.is_none()
            && lock.pending.is_empty()
            && self.store.memory().applied() >= delays.missed_index
            && delays.pause(env::now()).is_zero()
        {
            let id = self.next_number();
            let now = env::now();
            lock.lease = Some(WriteLease {
                id,
                status: LeaseStatus::Waiting,
                granted: now,
                expiry: now,
                is_ending: false,
            });
            lock.moved.0 = now;
            self.leases_changed.notify_one();
        }
        if (!self.needs_lease || lock.has_lease())
            && !lock.is_blocked(&delays)
            && let Some((number, waiter)) = lock.waiters.pop_first()
        {
            lock.moved.0 = env::now();
            let numbers = std::iter::repeat_with(|| self.next_number());
            let mut numbers = numbers.take(if waiter.is_early { SLOT_ATTEMPTS } else { 0 });
            let early = numbers.find(|it| self.store.memory().add_early_lock(*it)).unwrap_or(0);
            lock.holder =
                Some(Holder { ticket: number, since: lock.moved.0, early, thread: waiter.thread });
            waiter.granted.notify_one();
        }
    }

    /// How much longer the lock may pass between this node's waiters, if another node waits and it will pass
    /// on now. The pending commits are worth keeping back for that long.
    pub(crate) fn rest_of_time_slice(&self, lock: &Lock) -> Option<Duration> {
        let continues = lock.is_recalled()
            && !lock.is_time_slice_over()
            && !lock.is_blocked(&self.delays.lock());
        Some(
            TIME_SLICE
                .saturating_sub(env::since(lock.lease.as_ref().filter(|_| continues)?.granted)),
        )
    }

    /// Takes an early lock from a holder that has stalled without confirming it.
    pub(crate) fn revoke_early(&self, lock: &mut Lock) {
        lock.holder.take_if(|holder| {
            env::since(holder.since) >= STALL_TIME
                && !InjectedBug::KeepEarlyLock.is_active()
                && self.store.memory().take_early_lock(holder.early)
        });
    }
}

impl Lock {
    fn is_held_by(&self, number: u64) -> bool {
        self.holder.is_some_and(|holder| holder.ticket == number)
    }

    pub(crate) fn is_held(&self) -> bool {
        self.holder.is_some()
    }

    fn has_lease(&self) -> bool {
        let is_valid =
            |lease: &WriteLease| lease.status != LeaseStatus::Waiting && env::now() < lease.expiry;
        self.lease.as_ref().is_some_and(is_valid)
    }

    /// Whether another node waits for the lease.
    pub(crate) fn is_recalled(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.status == LeaseStatus::Recalled)
    }

    /// Whether the lease must go to another node before the next transaction begins.
    fn is_time_slice_over(&self) -> bool {
        let is_used =
            |lease: &WriteLease| self.waiters.is_empty() || env::since(lease.granted) >= TIME_SLICE;
        self.lease
            .as_ref()
            .is_some_and(|lease| lease.is_ending || self.is_recalled() && is_used(lease))
    }

    /// Whether the next holder must wait for the outcome of the pending commits.
    fn is_blocked(&self, delays: &LockDelays) -> bool {
        let size = |commit: &Pending| commit.change.delta.len() + commit.receipts.len();
        let bytes = self.pending.iter().map(size).sum::<usize>();
        // A second group leaves only when the first is applied here, for which other nodes would wait.
        let is_slow = self.is_recalled() && delays.is_recent(env::now());
        bytes > MAX_PENDING_BYTES || self.pending.iter().any(|it| it.keeps_lock || is_slow)
    }

    /// Returns the ID of the lease if the group in flight is the last of this node's turn. `has_committed`
    /// says that a holder will add no commit, unless it has asked to keep the lock.
    pub(crate) fn end_lease(&mut self, has_committed: bool) -> Option<u64> {
        let is_last = (has_committed || self.holder.is_none())
            && self.in_flight == self.pending.len()
            && !self.pending.iter().any(|it| it.keeps_lock)
            && self.is_time_slice_over();
        let lease = self.lease.as_mut().filter(|_| is_last)?;
        lease.is_ending = true;
        Some(lease.id)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.holder.is_none() && self.waiters.is_empty() && self.pending.is_empty()
    }

    /// The state after the pending commits, if there are any.
    pub(crate) fn head(&self) -> Option<State> {
        self.changes().rev().filter(|change| !change.is_chunk).find_map(|change| change.state)
    }

    /// The inherited and the pending commits, oldest first.
    fn changes(&self) -> impl DoubleEndedIterator<Item = &Change> {
        let inherited = self.inherited.iter().flat_map(|it| &it.changes);
        inherited.chain(self.pending.iter().map(|it| &it.change))
    }

    /// Fails the pending commits that are not in flight.
    pub(crate) fn fail_pending(&mut self, error: &Error) {
        for later in self.pending.drain(self.in_flight..) {
            later.outcome.send_replace(Some(Err(error.clone())));
        }
    }
}

impl Patience {
    /// When a request that began at `start` gives up, unless the lock makes progress.
    fn limit(&self, lock: &Lock, start: Instant) -> Instant {
        let lease_wait = EARLY_LEASE_WAIT + 4 * self.round_trip;
        match (lock.holder, self.is_early) {
            (Some(_), _) => (lock.moved.0 + STALL_TIME).max(start + self.local),
            (None, true) if lock.pending.is_empty() => {
                (lock.moved.0 + lease_wait).min(start + self.remote)
            }
            (None, true) => lock.moved.0 + EARLY_COMMIT_WAIT,
            // A lease that arrives while a busy handler sleeps by itself would pass on unused.
            (None, false) if self.local.max(self.remote).is_zero() => start + lease_wait,
            (None, false) => start + self.local.max(self.remote),
        }
    }
}

impl Ticket {
    /// Whether this has the lock. If so, it cannot be revoked any more.
    pub(crate) fn confirm(&self) -> bool {
        self.locks.change(&self.name, |lock| self.confirm_in(lock))
    }

    /// Whether a writer on any node waits for the lock.
    pub(crate) fn is_wanted(&self) -> bool {
        self.locks.change(&self.name, |lock| {
            lock.waiters.values().any(|waiter| !waiter.is_early) || lock.is_recalled()
        })
    }

    /// The log index that must be applied before the holder begins, and whether another node waits.
    /// `None` if the lock has been revoked.
    pub(crate) fn requirement(&self) -> Option<(u64, bool)> {
        self.locks.change(&self.name, |lock| {
            lock.is_held_by(self.number).then(|| (lock.index, lock.is_recalled()))
        })
    }

    /// Gives up the lock together with the lease.
    pub(crate) fn give_way(self) {
        self.locks.change(&self.name, |lock| {
            if lock.is_held_by(self.number) && lock.pending.is_empty() {
                lock.lease = None;
                self.locks.leases_changed.notify_one();
            }
        });
    }

    pub(crate) fn confirm_in(&self, lock: &Lock) -> bool {
        self.locks.store.memory().take_early_lock(self.early(lock));
        lock.is_held_by(self.number)
    }

    fn early(&self, lock: &Lock) -> u64 {
        lock.holder.filter(|holder| holder.ticket == self.number).map_or(0, |holder| holder.early)
    }

    /// Describes the lock for its holder, with the outcome of the last pending commit. Returns the log
    /// index instead if this node, which has `applied` up to some index, must first reach that.
    pub(crate) fn grant(&self, applied: u64) -> Result<(Grant, Option<Outcome>), u64> {
        self.locks.change(&self.name, |lock| {
            if lock.index > applied {
                return Err(lock.index);
            }
            let head = lock.head().unwrap_or_else(|| self.locks.store.state(&self.name));
            let pending = lock.changes().filter(|change| change.state.is_some()).cloned().collect();
            let inherited = lock.inherited.as_ref().map(|it| &it.outcome);
            let with_pages = lock.pending.iter().filter(|commit| commit.change.state.is_some());
            let last = with_pages.clone().next_back();
            let outcome = last.map(|commit| &commit.outcome).or(inherited).cloned();
            let local_commits = with_pages.map(|commit| Commit {
                receipts: commit.receipts.clone(),
                fence: commit.fence,
                ..Commit::default()
            });
            let grant = Grant {
                head: Some(head),
                pending,
                early: self.early(lock),
                local_commits: local_commits.collect(),
                failed_commits: self.locks.store.memory().failed_commits.load(Ordering::SeqCst),
                queued_commits: self.locks.store.memory().recent_commits.count(),
            };
            Ok((grant, outcome))
        })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.locks.change(&self.name, |lock| {
            lock.waiters.remove(&self.number);
            if self.confirm_in(lock) {
                lock.holder = None;
                lock.moved.0 = env::now();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorumlite_pages::Places;

    use super::*;

    #[tokio::test]
    async fn a_request_ends_if_its_early_lock_is_revoked_before_it_wakes() {
        let dir = tempfile::tempdir().unwrap();
        let places = Places::load(dir.path()).unwrap();
        let store =
            Store::open(places, Vec::new(), Default::default(), Box::new(|_| Ok(Vec::new())));
        let locks = Locks::new(store.unwrap().into(), false);
        let minute = Duration::from_secs(60);
        let patience =
            Patience { is_early: true, local: minute, remote: minute, round_trip: Duration::ZERO };

        let first = locks.try_acquire("main", false, None).unwrap();
        let mut early = Box::pin(locks.acquire("main", (locks.next_number(), None), patience));
        assert!(early.as_mut().now_or_never().is_none());
        drop(first);
        std::thread::sleep(STALL_TIME);
        locks.change("main", |lock| locks.revoke_early(lock));
        assert!(early.now_or_never().expect("it still waits").is_none());
    }
}
