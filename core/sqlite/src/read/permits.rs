//! [`PermitQueue`]: who may read now. First come, first served.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorumlite_base::env;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Hands out places, of which there are only so many.
#[derive(Clone)]
pub struct PermitQueue {
    // Its waiters stand in line, and nobody overtakes them.
    permits: Arc<Semaphore>,
    /// How many stand there.
    waiting: Arc<AtomicU64>,
    pub(crate) limit: usize,
}

/// A place, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    _permit: OwnedSemaphorePermit,
}

impl PermitQueue {
    pub(crate) fn new(permits: usize) -> PermitQueue {
        PermitQueue {
            permits: Arc::new(Semaphore::new(permits)),
            waiting: Arc::default(),
            limit: permits,
        }
    }

    /// A place, if one is free and nobody waits for it.
    pub fn try_permit(&self) -> Option<Permit> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(Permit { _permit: permit })
    }

    /// Whether a place is free, and nobody waits for it.
    pub(crate) fn has_capacity(&self) -> bool {
        self.permits.available_permits() > 0
    }

    /// Waits for a place in the order of these calls. None: the deadline has passed.
    pub async fn permit(&self, deadline: Instant) -> Option<Permit> {
        if let Some(permit) = self.try_permit() {
            return Some(permit);
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        let permit = env::timeout_at(deadline, self.permits.clone().acquire_owned()).await;
        Some(Permit { _permit: permit.ok()?.ok()? })
    }

    /// How many have one of the `permits` that there are, and how many wait.
    pub(crate) fn load(&self) -> (u64, u64) {
        let taken = self.limit.saturating_sub(self.permits.available_permits());
        (taken as u64, self.waiting.load(Ordering::Relaxed))
    }

    /// As [`PermitQueue::permit`], on a thread that waits.
    #[cfg(test)]
    pub(crate) fn wait(&self) -> Option<Permit> {
        let permit = env::park_until(self.permits.clone().acquire_owned(), None, || false).ok()?;
        Some(Permit { _permit: permit.ok()? })
    }
}

/// Somebody who waits, also if he gives up.
struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
