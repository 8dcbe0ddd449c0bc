//! [`Queue`]: who may read now. First come, first served.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorumlite_base::env;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Hands out places, of which there are only so many.
#[derive(Clone)]
pub struct Queue {
    // Its waiters stand in line, and nobody overtakes them.
    places: Arc<Semaphore>,
    /// How many stand there.
    waiting: Arc<AtomicU64>,
}

/// A place, until it is dropped.
#[derive(Debug)]
pub struct Place {
    _permit: OwnedSemaphorePermit,
}

impl Queue {
    pub(crate) fn new(places: usize) -> Queue {
        Queue { places: Arc::new(Semaphore::new(places)), waiting: Arc::default() }
    }

    /// A place, if one is free and nobody waits for it.
    pub fn try_place(&self) -> Option<Place> {
        let permit = self.places.clone().try_acquire_owned().ok()?;
        Some(Place { _permit: permit })
    }

    /// Whether a place is free, and nobody waits for it.
    pub(crate) fn has_room(&self) -> bool {
        self.places.available_permits() > 0
    }

    /// Waits for a place in the order of these calls. None: the deadline has passed.
    pub async fn place(&self, deadline: Instant) -> Option<Place> {
        if let Some(place) = self.try_place() {
            return Some(place);
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        let permit = env::timeout_at(deadline, self.places.clone().acquire_owned()).await;
        Some(Place { _permit: permit.ok()?.ok()? })
    }

    /// How many have one of the `places` that there are, and how many wait.
    pub(crate) fn load(&self, places: usize) -> (u64, u64) {
        let taken = places.saturating_sub(self.places.available_permits());
        (taken as u64, self.waiting.load(Ordering::Relaxed))
    }

    /// As [`Queue::place`], on a thread that waits.
    #[cfg(test)]
    pub(crate) fn wait(&self) -> Option<Place> {
        let permit = env::park_until(self.places.clone().acquire_owned(), None, || false).ok()?;
        Some(Place { _permit: permit.ok()? })
    }
}

/// Somebody who waits, also if he gives up.
struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
