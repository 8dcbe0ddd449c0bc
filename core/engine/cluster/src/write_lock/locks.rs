//! [`Locks`]: the write lock of each database within this node, first come first served.
//!
//! Every change to a lock goes through [`Locks::change`], which then passes the lock on if it can.
//! That is possible as soon as the holder's commit is queued. The next holder gets the pending
//! commits with the lock and builds on them, so that many commits share one sync.
//!
//! A transaction that will probably write takes an **early** lock before its first read. Such a
//! guess must not keep anybody waiting: it is given up if the holder stalls, and revoked for a real
//! writer. The holder and the node race to take its number out of the shared memory.
//!
//! A lock that nobody wants is **offered** to its last holder, which can then take it through the
//! shared memory alone. Any access to the lock ends the offer first, so the other code sees either a
//! free lock or an ordinary holder.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::ThreadId;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error};
use quorumlite_base::sync::{Mutex, MutexGuard};
use quorumlite_pages::store::Store;
use quorumlite_pages::{OFFER_TIME, OfferState};
use tokio::sync::Notify;

use super::lock::{Holder, Lock, Offer, STALL_TIME, TIME_SLICE, WriteLease};
use super::lock_delays::LockDelays;
use crate::proto::LeaseStatus;

/// If so many slots for early locks are in use, the lock cannot be revoked.
const SLOT_ATTEMPTS: usize = 256;
/// How often [`Locks::usage`] tries to get the mutex, within [`STALL_TIME`].
const USAGE_ATTEMPTS: u32 = 1000;

pub(crate) struct Locks {
    pub(super) store: Arc<Store>,
    /// Other nodes may write too.
    pub(crate) needs_lease: bool,
    /// Only those that are in use, or were a moment ago.
    all: Mutex<BTreeMap<String, Lock>>,
    next_number: AtomicU64,
    /// Signals that the node needs another set of leases.
    pub(super) leases_changed: Notify,
    /// Why this node is forbidden to have the leases for which it asks.
    pub(super) refusal: Mutex<Option<Error>>,
    pub(super) delays: Mutex<LockDelays>,
    is_closing: AtomicBool,
}

#[derive(Default)]
pub(super) struct Usage {
    /// How long the oldest holder has had its lock.
    pub(super) held_for: Option<Duration>,
    pub(super) waiters: u64,
}

impl Locks {
    pub(super) fn new(store: Arc<Store>, needs_lease: bool) -> Arc<Locks> {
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

    /// A number that is greater than all earlier ones.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Calls `change` on the lock of `name`, and then passes that on if possible.
    pub(crate) fn change<T>(&self, name: &str, change: impl FnOnce(&mut Lock) -> T) -> T {
        let mut all = self.all.lock();
        let lock = match all.get_mut(name) {
            Some(lock) => lock,
            None => all.entry(name.to_owned()).or_insert(Lock::new(self.store.state(name).version)),
        };
        self.end_offer(lock);
        let result = change(lock);
        self.pass_on(lock);
        if lock.is_idle() && lock.lease.is_none() {
            all.remove(name);
        }
        result
    }

    /// Whether a writer would probably get the lock of `name` without waiting.
    pub(crate) fn is_free(&self, name: &str) -> bool {
        self.all.lock().get(name).map_or(!self.needs_lease, |lock| {
            let has_lease = !self.needs_lease || lock.has_lease() && !lock.is_time_slice_over();
            has_lease && !lock.is_held() && lock.waiters.is_empty()
        })
    }

    pub(super) fn all(&self) -> MutexGuard<'_, BTreeMap<String, Lock>> {
        let mut all = self.all.lock();
        for lock in all.values_mut() {
            self.end_offer(lock);
        }
        all
    }

    /// Makes `offer`, if a writer could begin at once and nobody waits. Returns whether it did.
    pub(super) fn offer(&self, lock: &mut Lock, offer: Offer) -> bool {
        let is_offered = lock.is_idle()
            && lock.pending.changes().next().is_none()
            && (!self.needs_lease || lock.keeps_lease_for(2 * OFFER_TIME))
            && !self.is_closing.load(Ordering::Relaxed)
            && self.store.memory().lock_slot(offer.ticket).add_offer();
        lock.offer = is_offered.then_some(offer);
        is_offered
    }

    /// Makes the connection that has taken the offer of `lock` its holder, or else withdraws that.
    fn end_offer(&self, lock: &mut Lock) {
        let Some(Offer { ticket, ended }) = lock.offer.take() else { return };
        ended.notify_one();
        let early = match self.store.memory().lock_slot(ticket).end_offer() {
            None | Some(OfferState::Open) => return,
            Some(OfferState::Early) => ticket,
            Some(OfferState::Confirmed) => 0,
        };
        lock.record_progress();
        let since = lock.progressed;
        lock.holder = Some(Holder { ticket, since, early, thread: None, is_committing: false });
    }

    /// For how long `lock` is known to have had its holder. This changes no shared memory.
    fn held_for(&self, lock: &Lock) -> Option<Duration> {
        let Some(offer) = &lock.offer else { return Some(env::since(lock.holder?.since)) };
        let state = self.store.memory().lock_slot(offer.ticket).offer()?;
        (state != OfferState::Open).then_some(Duration::ZERO)
    }

    /// Grants a free lock to the first waiter, or else gives up or requests the lease.
    pub(super) fn pass_on(&self, lock: &mut Lock) {
        if lock.is_held() {
            return;
        }
        if lock.is_time_slice_over() {
            if lock.pending.has_undecided() {
                return;
            }
            self.give_up_lease(lock);
        }
        if lock.waiters.is_empty() || self.is_closing.load(Ordering::Relaxed) {
            return;
        }
        let forgets_delays = InjectedBug::RetryLockAtOnce.is_active();
        let delays = if forgets_delays { LockDelays::default() } else { *self.delays.lock() };
        if self.needs_lease && self.may_request_lease(lock, &delays) {
            self.request_lease(lock);
        }
        let may_write = !self.needs_lease || lock.has_lease();
        if may_write && !lock.is_blocked(&delays) {
            self.grant_to_first_waiter(lock);
        }
    }

    /// A node that has delayed others asks again only when it has caught up, and has paused.
    fn may_request_lease(&self, lock: &Lock, delays: &LockDelays) -> bool {
        lock.lease.is_none()
            && !lock.pending.has_own()
            && self.store.memory().applied() >= delays.missed_index
            && delays.pause(env::now()).is_zero()
    }

    fn request_lease(&self, lock: &mut Lock) {
        let now = env::now();
        lock.lease = Some(WriteLease {
            id: self.next_number(),
            status: LeaseStatus::Waiting,
            granted: now,
            expiry: now,
            is_ending: false,
        });
        lock.progressed = now;
        self.leases_changed.notify_one();
    }

    pub(super) fn give_up_lease(&self, lock: &mut Lock) {
        lock.lease = None;
        self.leases_changed.notify_one();
    }

    fn grant_to_first_waiter(&self, lock: &mut Lock) {
        let Some((ticket, waiter)) = lock.waiters.pop_first() else { return };
        lock.record_progress();
        let early = if waiter.is_early { self.add_early_lock() } else { 0 };
        lock.holder = Some(Holder {
            ticket,
            since: lock.progressed,
            early,
            thread: waiter.thread,
            is_committing: false,
        });
        waiter.granted.notify_one();
    }

    /// Returns the number of a new early lock in the shared memory, or 0 if no slot is free.
    fn add_early_lock(&self) -> u64 {
        for _ in 0..SLOT_ATTEMPTS {
            let number = self.next_number();
            if self.store.memory().lock_slot(number).add_early_lock() {
                return number;
            }
        }
        0
    }

    /// How much longer the lock may pass between this node's waiters, if another node waits and it
    /// will pass on now. The pending commits are worth keeping back for that long.
    pub(crate) fn rest_of_time_slice(&self, lock: &Lock) -> Option<Duration> {
        if !lock.is_recalled() || lock.is_time_slice_over() || lock.is_blocked(&self.delays.lock())
        {
            return None;
        }
        let lease = lock.lease.as_ref()?;
        Some(TIME_SLICE.saturating_sub(env::since(lease.granted)))
    }

    /// Records that other nodes have waited for `delay` while this one applied a commit.
    pub(crate) fn record_delay(&self, delay: Duration) {
        self.delays.lock().record(Duration::ZERO, delay, env::now());
    }

    /// Keeps this node from asking for a lease until it has applied the log up to `index`.
    pub(crate) fn record_missed(&self, index: u64) {
        self.delays.lock().missed_index = index;
    }

    /// Takes an early lock from a holder that has stalled without confirming it.
    pub(super) fn revoke_early(&self, lock: &mut Lock) {
        lock.holder.take_if(|holder| {
            env::since(holder.since) >= STALL_TIME
                && !InjectedBug::KeepEarlyLock.is_active()
                && self.store.memory().lock_slot(holder.early).take_early_lock()
        });
    }

    /// Takes the lock of `name` from the connection on `thread`, whose commit would then conflict.
    pub(crate) fn revoke(&self, name: &str, thread: ThreadId) {
        self.change(name, |lock| {
            if let Some(holder) = lock.holder.take_if(|holder| holder.thread == Some(thread)) {
                self.store.memory().lock_slot(holder.early).take_early_lock();
            }
        });
    }

    /// Grants no more locks, and revokes the early ones. Returns whether another process still has
    /// one.
    pub(crate) fn close(&self) -> bool {
        self.is_closing.store(true, Ordering::Relaxed);
        let mut is_held_elsewhere = false;
        for lock in self.all().values_mut() {
            lock.holder
                .take_if(|holder| self.store.memory().lock_slot(holder.early).take_early_lock());
            is_held_elsewhere |= lock.holder.is_some_and(|holder| holder.thread.is_none());
        }
        is_held_elsewhere
    }

    /// Tells the callers of all pending commits that the node has closed without their outcome.
    pub(crate) fn abandon_commits(&self) {
        let unknown = Error::closed().with_effect(Effect::Unknown);
        for commit in self.all.lock().values().flat_map(|lock| lock.pending.own()) {
            commit.outcome.set(Err(unknown.clone()));
        }
    }

    /// On a disk that hangs, a thread can block in a write to the shared memory while it has the
    /// mutex. The status must still be available then, so this gives up and reports no usage.
    pub(super) fn usage(&self) -> Usage {
        for _ in 0..USAGE_ATTEMPTS {
            if let Some(all) = self.all.try_lock() {
                return Usage {
                    held_for: all.values().filter_map(|lock| self.held_for(lock)).max(),
                    waiters: all.values().map(|lock| lock.waiters.len() as u64).sum(),
                };
            }
            env::block_for(STALL_TIME / USAGE_ATTEMPTS);
        }
        Usage::default()
    }
}
