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
const PLACES: u32 = 4;
/// Entries that take less do not wait for the network.
const NEAR: Duration = Duration::from_millis(10);
/// A faster disk is not waited for: the runtime's timers have no finer steps.
const SLOW: Duration = Duration::from_millis(1);
/// A sync that took seconds says nothing of the next one.
const LONGEST_WAIT: Duration = Duration::from_millis(10);
/// Others are let go first until so much time has passed: on a runtime that is busy one more would always have come.
const GATHER: Duration = Duration::from_micros(500);
/// After so many entries at the latest is tried again whether callers come back.
const MOST_SKIPPED: u32 = 256;

/// The entry that was answered last.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answered {
    at: Instant,
    took: Duration,
    /// Whether another one was on its way when it began.
    was_behind: bool,
    /// How long the log's last sync had taken by then.
    sync: Duration,
    /// How many waited for it.
    pub(super) callers: usize,
}

impl Answered {
    /// Whether two thirds of its time were syncs: its own, and that of the entry before it. One that took far less
    /// than a sync was committed by the followers, whose disks are faster.
    fn was_bound_by_disk(&self) -> bool {
        (SLOW..=self.took * 2).contains(&self.sync)
            && self.sync * (1 + u32::from(self.was_behind)) * 3 >= self.took * 2
    }

    /// Until when its callers are waited for.
    pub(super) fn back_until(&self) -> Instant {
        self.at + (self.sync / 2).min(LONGEST_WAIT)
    }
}

/// See the module's documentation.
pub(super) struct Pacing {
    places: Arc<Semaphore>,
    last: Arc<Mutex<Option<Answered>>>,
    /// So many entries are made without waiting; and so many will be, should it be in vain again.
    skipped: u32,
    backoff: u32,
}

/// Leave to make an entry.
pub(super) struct Place(OwnedSemaphorePermit);

/// An entry on its way.
pub(super) struct Flight {
    last: Arc<Mutex<Option<Answered>>>,
    begun: Instant,
    was_behind: bool,
    _place: Place,
}

impl Pacing {
    pub(super) fn new() -> Pacing {
        let places = Arc::new(Semaphore::new(PLACES as usize));
        Pacing { places, last: Arc::default(), skipped: 0, backoff: 1 }
    }

    /// Waits until another entry may be made. The semaphore is never closed.
    pub(super) async fn place(&self) -> Option<Place> {
        let is_near = self.last().is_some_and(|last| last.took < NEAR || last.was_bound_by_disk());
        self.places.clone().acquire_many_owned(1 + u32::from(is_near)).await.ok().map(Place)
    }

    pub(super) fn last(&self) -> Option<Answered> {
        *self.last.lock()
    }

    /// Where the next entry is to wait for the one on its way and for its callers: how long that one may take.
    pub(super) fn patience(&mut self) -> Option<Duration> {
        let last = self.last().filter(Answered::was_bound_by_disk)?;
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        Some(last.took * 2)
    }

    /// Says whether those who were waited for have come.
    pub(super) fn waited(&mut self, have_come: bool) {
        (self.skipped, self.backoff) = match have_come {
            true => (0, 1),
            false => (self.backoff, MOST_SKIPPED.min(self.backoff * 2)),
        };
    }

    /// Whether no entry is on its way, while `place` is kept for the next one.
    pub(super) fn is_alone(&self, place: &Place) -> bool {
        self.places.available_permits() >= others(place) as usize
    }

    /// Waits until that is so.
    pub(super) fn alone(&self, place: &Place) -> impl Future<Output = ()> + use<> {
        let all = self.places.clone().acquire_many_owned(others(place));
        async move { drop(all.await) }
    }

    /// An entry was made.
    pub(super) fn begin(&self, place: Place) -> Flight {
        let was_behind = !self.is_alone(&place);
        Flight { last: self.last.clone(), begun: env::now(), was_behind, _place: place }
    }
}

/// Lets other tasks run for as long as that makes more of them wait, up to `enough`. Callers that were answered together ask
/// again together, and where they are many, the runtime comes back here before it has polled all.
pub(super) async fn let_come(enough: usize, waiting: impl Fn() -> usize) {
    let begun = env::now();
    while let before = waiting()
        && before < enough
    {
        tokio::task::yield_now().await;
        if waiting() == before || env::since(begun) >= GATHER {
            break;
        }
    }
}

fn others(place: &Place) -> u32 {
    PLACES - place.0.num_permits() as u32
}

impl Flight {
    /// So many `callers` are about to be answered. `sync`: how long the log's last one has taken.
    pub(super) fn end(self, callers: usize, sync: Duration) {
        let (at, was_behind) = (env::now(), self.was_behind);
        *self.last.lock() = Some(Answered { at, took: at - self.begun, was_behind, sync, callers });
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
        *pacing.last.lock() = Some(Answered { at: env::now(), took, was_behind, sync, callers: 9 });
        pacing
    }

    #[test]
    fn how_many_entries_are_on_their_way_depends_on_what_they_wait_for() {
        let at_once = |mut pacing: Pacing| {
            let places = std::iter::from_fn(|| pacing.place().now_or_never()).collect::<Vec<_>>();
            if pacing.patience().is_some() { 1 } else { places.len() }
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
        assert!(last.back_until() - last.at <= Duration::from_millis(10));
    }

    #[test]
    fn callers_who_do_not_come_back_are_waited_for_ever_more_seldom() {
        let mut pacing = after(2500, false, 2000);
        let mut waits = |entries: usize, have_come| {
            let wait = |_: &usize| pacing.patience().map(|_| pacing.waited(have_come)).is_some();
            (0..entries).filter(wait).collect::<Vec<_>>()
        };
        assert_eq!(waits(40, false), [0, 2, 5, 10, 19, 36]);
        assert!((40..46).contains(&waits(10_000, false).len()));
        assert!(waits(1000, true).len() >= 1000 - MOST_SKIPPED as usize);
    }
}
