//! [`Pacing`]: when the next entry is made. That depends on what entries wait for.
//!
//! - **The network**: four are on their way at once.
//! - **The processor**: two. One is collected and written while the other is applied; more would only be smaller.
//! - **The disk**: one. A sync takes as long for all as for a few. Callers who are spread over two entries stay so, since
//!   each group asks again when it is answered, and each waits for the other's sync as well. So the next entry waits until
//!   those who were just answered are back, for half a sync at most (which is what PostgreSQL advises for its
//!   `commit_delay`). Where they do not come, it is tried ever more seldom.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// An entry takes one or two of these.
const SLOTS: u32 = 4;
/// Entries that take less do not wait for the network.
const LOW_LATENCY: Duration = Duration::from_millis(10);
/// A faster disk is not waited for: the runtime's timers have no finer steps.
const SLOW_SYNC: Duration = Duration::from_millis(1);
/// A sync that took seconds says nothing of the next one.
const MAX_LINGER: Duration = Duration::from_millis(10);
/// Others are let go first until so much time has passed: on a runtime that is busy one more would always have come.
const MAX_YIELD: Duration = Duration::from_micros(500);
/// After so many entries at the latest is tried again whether callers come back.
const MAX_SKIPPED: u32 = 256;

/// The entry that was answered last.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Completed {
    at: Instant,
    took: Duration,
    /// Whether another one was on its way when it began.
    was_behind: bool,
    /// How long the log's last sync had taken by then.
    sync: Duration,
    /// How many waited for it.
    pub(crate) callers: usize,
}

impl Completed {
    /// Whether two thirds of its time were syncs: its own, and that of the entry before it. One that took far less
    /// than a sync was committed by the followers, whose disks are faster.
    fn was_bound_by_disk(&self) -> bool {
        (SLOW_SYNC..=self.took * 2).contains(&self.sync)
            && self.sync * (1 + u32::from(self.was_behind)) * 3 >= self.took * 2
    }

    /// Until when its callers are waited for.
    pub(crate) fn linger_until(&self) -> Instant {
        self.at + (self.sync / 2).min(MAX_LINGER)
    }
}

/// See the module's documentation.
pub(crate) struct Pacing {
    slots: Arc<Semaphore>,
    last: Arc<Mutex<Option<Completed>>>,
    /// So many entries are made without waiting; and so many will be, should it be in vain again.
    skipped: u32,
    backoff: u32,
}

/// Leave to make an entry.
pub(crate) struct Slot(OwnedSemaphorePermit);

/// An entry on its way.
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

    /// Where the next entry is to wait for the one on its way and for its callers: how long that one may take.
    pub(crate) fn linger_timeout(&mut self) -> Option<Duration> {
        let last = self.last().filter(Completed::was_bound_by_disk)?;
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        Some(last.took * 2)
    }

    /// Says whether those who were waited for have come.
    pub(crate) fn waited(&mut self, returned: bool) {
        (self.skipped, self.backoff) = match returned {
            true => (0, 1),
            false => (self.backoff, MAX_SKIPPED.min(self.backoff * 2)),
        };
    }

    /// Whether no entry is on its way, while `slot` is kept for the next one.
    pub(crate) fn is_idle(&self, slot: &Slot) -> bool {
        self.slots.available_permits() >= others(slot) as usize
    }

    /// Waits until that is so.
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

/// Lets other tasks run for as long as that makes more of them wait, up to `enough`. Callers that were answered together ask
/// again together, and where they are many, the runtime comes back here before it has polled all.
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
    /// So many `callers` are about to be answered. `sync`: how long the log's last one has taken.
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
    fn how_many_entries_are_on_their_way_depends_on_what_they_wait_for() {
        let at_once = |mut pacing: Pacing| {
            let slots = std::iter::from_fn(|| pacing.slot().now_or_never()).collect::<Vec<_>>();
            if pacing.linger_timeout().is_some() { 1 } else { slots.len() }
        };
        // A disk of 2 ms: alone, behind the sync of another entry, and where applying takes as long.
        assert_eq!(at_once(after(2500, false, 2000)), 1);
        assert_eq!(at_once(after(4300, true, 2000)), 1);
        assert_eq!(at_once(after(4300, false, 2000)), 2);
        assert_eq!(at_once(after(350, true, 150)), 2);
        // This node's disk is the slowest.
        assert_eq!(at_once(after(2500, false, 200_000)), 2);
        // A disk that turns, and with it a member on another continent.
        assert_eq!(at_once(after(31_000, true, 15_000)), 1);
        assert_eq!(at_once(after(80_000, true, 15_000)), 4);
    }

    #[test]
    fn a_disk_that_has_stalled_once_holds_nobody_up_afterwards() {
        let last = after(4_100_000, false, 4_000_000).last().unwrap();
        assert!(last.linger_until() - last.at <= Duration::from_millis(10));
    }

    #[test]
    fn callers_who_do_not_come_back_are_waited_for_ever_more_seldom() {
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
