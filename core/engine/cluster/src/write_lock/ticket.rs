//! [`Ticket`]: one writer's place in the queue for a write lock, and then the lock itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_pages::proto::{Commit, Grant};
use tokio::sync::Notify;

use super::lock::{Lock, Offer, STALL_TIME, Waiter};
use super::locks::Locks;
use super::pending::Outcome;

/// An early lock waits this long for the lease, besides round trips.
const EARLY_LEASE_WAIT: Duration = Duration::from_millis(250);
/// It waits this long for the commit of the previous holder.
const EARLY_COMMIT_WAIT: Duration = Duration::from_secs(1);

/// Dropping it gives up the place or the lock.
pub(crate) struct Ticket {
    locks: Arc<Locks>,
    /// The name of the database.
    pub(crate) name: String,
    number: u64,
}

/// How long a request for the lock waits.
#[derive(Clone, Copy)]
pub(super) struct Patience {
    pub(super) is_early: bool,
    /// For a holder on this node that has stalled.
    pub(super) local: Duration,
    /// For another node.
    pub(super) remote: Duration,
    pub(super) round_trip: Duration,
}

/// Where a request for the lock stands.
enum Position {
    Holds,
    /// It gives up then, unless the lock makes progress.
    WaitsUntil(Instant),
}

/// What the holder of a lock must wait for before it begins.
pub(super) struct Requirement {
    /// The log index that this node must have applied.
    pub(super) index: u64,
    /// Another node waits meanwhile.
    pub(super) is_recalled: bool,
}

/// What a holder needs to begin its transaction.
pub(crate) struct Granted {
    pub(crate) grant: Grant,
    /// The outcome of the last pending commit that has changed pages.
    pub(crate) predecessor: Option<Outcome>,
}

/// This node must first apply the log up to `index`.
pub(crate) struct Behind {
    pub(super) index: u64,
}

impl Ticket {
    /// Waits for the lock of `name`. A request that is repeated with the same `number` keeps its
    /// place.
    pub(super) async fn acquire(
        locks: &Arc<Locks>,
        name: &str,
        number: u64,
        thread: Option<ThreadId>,
        patience: Patience,
    ) -> Option<Ticket> {
        let granted = Arc::new(Notify::new());
        let start = env::now();
        let ticket = Ticket { locks: locks.clone(), name: name.to_owned(), number };
        let waiter = Waiter { is_early: patience.is_early, thread, granted: granted.clone() };
        locks.change(name, |lock| _ = lock.waiters.insert(number, waiter));
        loop {
            let limit = match locks.change(name, |lock| ticket.advance(lock, patience, start)) {
                Position::Holds => return Some(ticket),
                Position::WaitsUntil(limit) => limit,
            };
            if limit <= env::now() || locks.refusal.lock().is_some() {
                return None;
            }
            let next_check = limit.min(env::now() + STALL_TIME);
            _ = env::timeout_at(next_check, granted.notified()).await;
        }
    }

    /// Takes the lock of `name` if that needs no wait.
    pub(crate) fn try_acquire(
        locks: &Arc<Locks>,
        name: &str,
        is_early: bool,
        thread: Option<ThreadId>,
    ) -> Option<Ticket> {
        let number = locks.next_number();
        let ticket = Ticket { locks: locks.clone(), name: name.to_owned(), number };
        let is_held = locks.change(name, |lock| {
            lock.waiters.insert(number, Waiter { is_early, thread, granted: Arc::default() });
            locks.pass_on(lock);
            lock.waiters.remove(&number);
            lock.is_held_by(number)
        });
        is_held.then_some(ticket)
    }

    /// Offers the lock of `name` to the connection that has made or confirmed `version`, if that is
    /// still the last one. The ticket becomes the holder if the connection takes the offer. `ended` is
    /// notified when that is decided.
    pub(crate) fn offer(
        locks: &Arc<Locks>,
        name: &str,
        version: u64,
        ended: Arc<Notify>,
    ) -> Option<(Ticket, Grant)> {
        let number = locks.next_number();
        let ticket = Ticket { locks: locks.clone(), name: name.to_owned(), number };
        let grant = locks.change(name, |lock| {
            if !lock.is_idle() {
                return None;
            }
            let grant = ticket.grant_in(lock, locks.store.memory().applied()).ok()?.grant;
            let offer = Offer { ticket: number, ended };
            (grant.head?.version == version && locks.offer(lock, offer)).then_some(grant)
        })?;
        Some((ticket, Grant { early: number, ..grant }))
    }

    /// Whether this has the lock. Its offer ends, like any other.
    pub(crate) fn is_holder(&self) -> bool {
        self.locks.change(&self.name, |lock| lock.is_held_by(self.number))
    }

    /// Takes one step for a request that began at `start`.
    fn advance(&self, lock: &mut Lock, patience: Patience, start: Instant) -> Position {
        if !patience.is_early && !lock.is_held_by(self.number) {
            self.locks.revoke_early(lock);
            self.locks.pass_on(lock);
        }
        if lock.is_held_by(self.number) {
            return Position::Holds;
        }
        // An early lock can be granted and revoked before this task runs again.
        if !lock.waiters.contains_key(&self.number) {
            return Position::WaitsUntil(start);
        }
        let version = self.locks.store.state(&self.name).version;
        // Without the lease, a new version is no sign that the holder makes progress.
        let shows_progress = !self.locks.needs_lease || !lock.is_held() || lock.has_lease();
        if version != lock.seen_version && shows_progress {
            lock.record_progress();
            lock.seen_version = version;
        }
        if lock.holder.is_some_and(|holder| holder.is_committing) {
            lock.record_progress();
        }
        Position::WaitsUntil(patience.limit(lock, start))
    }

    /// Whether this has the lock. If so, it cannot be revoked any more.
    pub(crate) fn confirm(&self) -> bool {
        self.locks.change(&self.name, |lock| self.confirm_in(lock))
    }

    /// Says that the holder's commit waits for its files. The other writers on this node then wait
    /// beyond their busy timeouts, as they do for a commit that is in flight.
    pub(crate) fn begin_commit(&self) {
        self.locks.change(&self.name, |lock| {
            if self.confirm_in(lock)
                && let Some(holder) = &mut lock.holder
            {
                holder.is_committing = true;
            }
        });
    }

    /// As [`Ticket::confirm`], within [`Locks::change`].
    pub(crate) fn confirm_in(&self, lock: &Lock) -> bool {
        self.locks.store.memory().lock_slot(self.early_number(lock)).take_early_lock();
        lock.is_held_by(self.number)
    }

    /// The number of this ticket's early lock, or 0.
    fn early_number(&self, lock: &Lock) -> u64 {
        lock.holder.filter(|holder| holder.ticket == self.number).map_or(0, |holder| holder.early)
    }

    /// Whether a writer on any node waits for the lock.
    pub(crate) fn is_wanted(&self) -> bool {
        self.locks.change(&self.name, |lock| {
            lock.waiters.values().any(|waiter| !waiter.is_early) || lock.is_recalled()
        })
    }

    /// Returns `None` if the lock has been revoked.
    pub(super) fn requirement(&self) -> Option<Requirement> {
        self.locks.change(&self.name, |lock| {
            let requirement =
                Requirement { index: lock.required_index(), is_recalled: lock.is_recalled() };
            lock.is_held_by(self.number).then_some(requirement)
        })
    }

    /// Gives up the lock together with the lease.
    pub(super) fn give_way(self) {
        self.locks.change(&self.name, |lock| {
            if lock.is_held_by(self.number) && !lock.pending.has_own() {
                self.locks.give_up_lease(lock);
            }
        });
    }

    /// Describes the lock for its holder, on a node that has `applied` the log up to that index.
    pub(crate) fn grant(&self, applied: u64) -> Result<Granted, Behind> {
        self.locks.change(&self.name, |lock| self.grant_in(lock, applied))
    }

    /// As [`Ticket::grant`], within [`Locks::change`].
    fn grant_in(&self, lock: &Lock, applied: u64) -> Result<Granted, Behind> {
        let store = &self.locks.store;
        if lock.required_index() > applied {
            return Err(Behind { index: lock.required_index() });
        }
        let pending = &lock.pending;
        let head = pending.head().unwrap_or_else(|| store.state(&self.name));
        let changes = pending.changes().filter(|change| change.state.is_some());
        let own = pending.own().filter(|commit| commit.change.state.is_some());
        let predecessor = match own.clone().next_back() {
            Some(last) => Some(last.outcome.clone()),
            None => pending.inherited.as_ref().map(|inherited| inherited.outcome.clone()),
        };
        let local_commits = own.map(|commit| Commit {
            receipts: commit.receipts.clone(),
            fence: commit.fence,
            ..Commit::default()
        });
        let grant = Grant {
            head: Some(head),
            pending: changes.cloned().collect(),
            early: self.early_number(lock),
            local_commits: local_commits.collect(),
            failed_commits: store.memory().failed_commits.load(Ordering::SeqCst),
            queued_commits: store.memory().recent_commits.count(),
        };
        Ok(Granted { grant, predecessor })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.locks.change(&self.name, |lock| {
            lock.waiters.remove(&self.number);
            if self.confirm_in(lock) {
                lock.holder = None;
                lock.record_progress();
            }
        });
    }
}

impl Patience {
    /// When a request that began at `start` gives up, unless the lock makes progress.
    fn limit(&self, lock: &Lock, start: Instant) -> Instant {
        if lock.is_held() {
            let stalled = (lock.progressed + STALL_TIME).max(start + self.local);
            // A holder that needs a page of a pending commit waits for that, which is no stall.
            return match lock.pending.head() {
                None => stalled,
                Some(_) if self.is_early => stalled.max(lock.progressed + EARLY_COMMIT_WAIT),
                Some(_) => stalled.max(start + self.remote),
            };
        }
        // The request waits for the lease, or for the outcome of a pending commit.
        let lease_wait = EARLY_LEASE_WAIT + 4 * self.round_trip;
        if self.is_early && lock.pending.has_own() {
            return lock.progressed + EARLY_COMMIT_WAIT;
        }
        if self.is_early {
            return (lock.progressed + lease_wait).min(start + self.remote);
        }
        let wait = self.local.max(self.remote);
        // A lease that arrives while a busy handler sleeps by itself would pass on unused.
        if wait.is_zero() { start + lease_wait } else { start + wait }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorumlite_pages::store::Store;
    use quorumlite_pages::{OfferState, Places};

    use super::*;

    fn locks_in(dir: &tempfile::TempDir, needs_lease: bool) -> Arc<Locks> {
        let places = Places::load(dir.path()).unwrap();
        let store =
            Store::open(places, Vec::new(), Default::default(), Box::new(|_| Ok(Vec::new())));
        Locks::new(store.unwrap().into(), needs_lease)
    }

    #[test]
    fn an_offer_keeps_others_out_only_while_it_is_taken() {
        let dir = tempfile::tempdir().unwrap();
        let locks = locks_in(&dir, false);
        let memory = locks.store.memory();
        for state in [OfferState::Open, OfferState::Early, OfferState::Confirmed] {
            let is_taken = state != OfferState::Open;
            let ended = Arc::<Notify>::default();
            let (ticket, grant) = Ticket::offer(&locks, "main", 0, ended.clone()).unwrap();
            let slot = memory.lock_slot(grant.early);
            assert!(slot.change_offer(OfferState::Open, state));
            assert_eq!(locks.usage().held_for.is_some(), is_taken);

            assert!(ended.notified().now_or_never().is_none());
            let other = Ticket::try_acquire(&locks, "main", false, None);
            assert!(ended.notified().now_or_never().is_some());
            assert_eq!((ticket.is_holder(), other.is_some()), (is_taken, !is_taken));
            assert_eq!(slot.offer(), None);
            assert_eq!(slot.take_early_lock(), state == OfferState::Early);
            assert!(Ticket::offer(&locks, "main", 0, ended).is_none());
        }
        assert!(locks.all().is_empty());
    }

    #[test]
    fn an_offer_needs_the_last_version_and_the_lease() {
        for (version, needs_lease) in [(7, false), (0, true)] {
            let dir = tempfile::tempdir().unwrap();
            assert!(
                Ticket::offer(&locks_in(&dir, needs_lease), "main", version, Arc::default())
                    .is_none()
            );
        }
    }

    #[tokio::test]
    async fn a_request_ends_if_its_early_lock_is_revoked_before_it_wakes() {
        let dir = tempfile::tempdir().unwrap();
        let locks = locks_in(&dir, false);
        let minute = Duration::from_secs(60);
        let patience =
            Patience { is_early: true, local: minute, remote: minute, round_trip: Duration::ZERO };

        let first = Ticket::try_acquire(&locks, "main", false, None).unwrap();
        let number = locks.next_number();
        let mut early = Box::pin(Ticket::acquire(&locks, "main", number, None, patience));
        assert!(early.as_mut().now_or_never().is_none());
        drop(first);
        std::thread::sleep(STALL_TIME);
        locks.change("main", |lock| locks.revoke_early(lock));
        assert!(early.now_or_never().expect("it still waits").is_none());
    }
}
