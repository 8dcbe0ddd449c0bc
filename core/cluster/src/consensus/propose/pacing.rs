//! [`Pacing`]: decides when to propose the next entry, depending on the bottleneck.
//!
//! - **Network**: four entries are in flight.
//! - **CPU**: two. One is collected and written while the other is applied.
//! - **Disk**: one, because a sync costs the same for any number of callers. Callers split over two
//!   entries would stay split, each group waiting for both syncs. So the next entry lingers for the
//!   callers just answered, for at most half a sync (PostgreSQL's advice for `commit_delay`). If
//!   they do not return, lingering backs off exponentially.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// An entry takes one or two of these.
const SLOTS: u32 = 4;
/// Faster entries are not network-bound.
const LOW_LATENCY: Duration = Duration::from_millis(10);
/// Do not linger for faster syncs: this is the resolution of the runtime's timers.
const SLOW_SYNC: Duration = Duration::from_millis(1);
/// Caps lingering: one stalled sync does not predict the next.
const MAX_LINGER: Duration = Duration::from_millis(10);
/// Bounds the yielding, because on a busy runtime more callers always arrive.
const MAX_YIELD: Duration = Duration::from_micros(500);
/// The maximum number of entries between attempts to linger.
const MAX_SKIPPED: u32 = 256;

/// The entry that was answered last.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Completed {
    at: Instant,
    took: Duration,
    /// Whether another entry was in flight when it started.
    was_behind: bool,
    /// How long the log's last sync had taken by then.
    sync: Duration,
    /// The number of callers that waited for it.
    pub(crate) callers: usize,
}

impl Completed {
    /// Whether two thirds of its time were syncs: its own, and that of the entry before it. One that took far less
    /// than a sync was committed by the followers, whose disks are faster.
    fn was_bound_by_disk(&self) -> bool {
        (SLOW_SYNC..=self.took * 2).contains(&self.sync)
            && self.sync * (1 + u32::from(self.was_behind)) * 3 >= self.took * 2
    }

    /// The end of the wait for its callers.
    pub(crate) fn linger_until(&self) -> Instant {
        self.at + (self.sync / 2).min(MAX_LINGER)
    }
}

/// Limits the entries in flight.
pub(crate) struct Pacing {
    slots: Arc<Semaphore>,
    last: Arc<Mutex<Option<Completed>>>,
    /// The entries left to propose without lingering, and the next such count.
    skipped: u32,
    backoff: u32,
}

/// A permit to propose one entry.
pub(crate) struct Slot(OwnedSemaphorePermit);

/// An entry in flight.
pub(crate) struct InFlight {
    last: Arc<Mutex<Option<Completed>>>,
    begun: Instant,
    was_behind: bool,
    _slot: Slot,
}

impl Pacing {
    pub(crate) fn new() -> Pacing {
        let slots = Arc::new(Semaphore::new(SLOTS as usize));
        Pacing { slots, last: Arc::default(), skipped: 0, backoff: 1 }
    }

    /// Waits until another entry may be made. The semaphore is never closed.
    pub(crate) async fn slot(&self) -> Option<Slot> {
        let is_near =
            self.last().is_some_and(|last| last.took < LOW_LATENCY || last.was_bound_by_disk());
        self.slots.clone().acquire_many_owned(1 + u32::from(is_near)).await.ok().map(Slot)
    }

    pub(crate) fn last(&self) -> Option<Completed> {
        *self.last.lock()
    }

    /// If the next entry should linger, the time to wait for the one in flight.
    pub(crate) fn linger_timeout(&mut self) -> Option<Duration> {
        let last = self.last().filter(Completed::was_bound_by_disk)?;
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        Some(last.took * 2)
    }

    /// Records whether the expected callers returned.
    pub(crate) fn waited(&mut self, returned: bool) {
        (self.skipped, self.backoff) = match returned {
            true => (0, 1),
            false => (self.backoff, MAX_SKIPPED.min(self.backoff * 2)),
        };
    }

    /// Whether no entry is in flight. The caller holds `slot` for the next one.
    pub(crate) fn is_idle(&self, slot: &Slot) -> bool {
        self.slots.available_permits() >= others(slot) as usize
    }

    /// Waits until no entry is in flight.
    pub(crate) fn wait_idle(&self, slot: &Slot) -> impl Future<Output = ()> + use<> {
        let all = self.slots.clone().acquire_many_owned(others(slot));
        async move { drop(all.await) }
    }

    /// An entry was made.
    pub(crate) fn begin(&self, slot: Slot) -> InFlight {
        let was_behind = !self.is_idle(&slot);
        InFlight { last: self.last.clone(), begun: env::now(), was_behind, _slot: slot }
    }
}

/// Yields while the queue keeps growing, up to `enough`. Callers answered together resubmit
/// together, but the runtime may poll this task before all of them.
pub(crate) async fn yield_while_growing(enough: usize, waiting: impl Fn() -> usize) {
    let begun = env::now();
    while let before = waiting()
        && before < enough
    {
        tokio::task::yield_now().await;
        if waiting() == before || env::since(begun) >= MAX_YIELD {
            break;
        }
    }
}

fn others(slot: &Slot) -> u32 {
    SLOTS - slot.0.num_permits() as u32
}

impl InFlight {
    /// Records the entry's completion. `sync` is the duration of the log's last sync.
    pub(crate) fn end(self, callers: usize, sync: Duration) {
        let (at, was_behind) = (env::now(), self.was_behind);
        *self.last.lock() =
            Some(Completed { at, took: at - self.begun, was_behind, sync, callers });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Times are in microseconds.
    fn after(took: u64, was_behind: bool, sync: u64) -> Pacing {
        let (took, sync) = (Duration::from_micros(took), Duration::from_micros(sync));
        let pacing = Pacing::new();
        *pacing.last.lock() =
            Some(Completed { at: env::now(), took, was_behind, sync, callers: 9 });
        pacing
    }

    #[test]
    fn the_number_of_entries_in_flight_depends_on_the_bottleneck() {
        let max_in_flight = |mut pacing: Pacing| {
            let slots = std::iter::from_fn(|| pacing.slot().now_or_never()).collect::<Vec<_>>();
            if pacing.linger_timeout().is_some() { 1 } else { slots.len() }
        };
        // A disk of 2 ms: alone, behind the sync of another entry, and where applying takes as long.
        assert_eq!(max_in_flight(after(2500, false, 2000)), 1);
        assert_eq!(max_in_flight(after(4300, true, 2000)), 1);
        assert_eq!(max_in_flight(after(4300, false, 2000)), 2);
        assert_eq!(max_in_flight(after(350, true, 150)), 2);
        // This node's disk is the slowest.
        assert_eq!(max_in_flight(after(2500, false, 200_000)), 2);
        // A rotating disk, first alone and then with a distant member.
        assert_eq!(max_in_flight(after(31_000, true, 15_000)), 1);
        assert_eq!(max_in_flight(after(80_000, true, 15_000)), 4);
    }

    #[test]
    fn one_disk_stall_does_not_delay_later_entries() {
        let last = after(4_100_000, false, 4_000_000).last().unwrap();
        assert!(last.linger_until() - last.at <= Duration::from_millis(10));
    }

    #[test]
    fn lingering_backs_off_when_callers_do_not_return() {
        let mut pacing = after(2500, false, 2000);
        let mut waits = |entries: usize, returned| {
            let wait =
                |_: &usize| pacing.linger_timeout().map(|_| pacing.waited(returned)).is_some();
            (0..entries).filter(wait).collect::<Vec<_>>()
        };
        assert_eq!(waits(40, false), [0, 2, 5, 10, 19, 36]);
        assert!((40..46).contains(&waits(10_000, false).len()));
        assert!(waits(1000, true).len() >= 1000 - MAX_SKIPPED as usize);
    }
}
