//! [`PermitQueue`]: a first-come, first-served semaphore that counts its waiters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorumlite_base::env;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Clone)]
pub(crate) struct PermitQueue {
    permits: Arc<Semaphore>,
    waiting: Arc<AtomicU64>,
    pub(crate) limit: usize,
}

/// Released when dropped.
#[derive(Debug)]
pub struct Permit {
    permit: OwnedSemaphorePermit,
}

impl PermitQueue {
    pub(crate) fn new(permits: usize) -> PermitQueue {
        PermitQueue {
            permits: Arc::new(Semaphore::new(permits)),
            waiting: Arc::default(),
            limit: permits,
        }
    }

    /// Takes a permit if one is free and there are no waiters.
    pub(crate) fn try_permit(&self) -> Option<Permit> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(Permit { permit })
    }

    pub(crate) fn has_issued(&self, permit: &Permit) -> bool {
        Arc::ptr_eq(permit.permit.semaphore(), &self.permits)
    }

    /// Whether [`PermitQueue::try_permit`] would succeed.
    pub(crate) fn has_capacity(&self) -> bool {
        self.permits.available_permits() > 0
    }

    /// Waits for a permit. `None` once `deadline` has passed.
    pub(crate) async fn permit(&self, deadline: Instant) -> Option<Permit> {
        if let Some(permit) = self.try_permit() {
            return Some(permit);
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        let permit = env::timeout_at(deadline, self.permits.clone().acquire_owned()).await;
        Some(Permit { permit: permit.ok()?.ok()? })
    }

    /// The numbers of holders and of waiters.
    pub(crate) fn load(&self) -> (u64, u64) {
        let taken = self.limit.saturating_sub(self.permits.available_permits());
        (taken as u64, self.waiting.load(Ordering::Relaxed))
    }

    /// As [`PermitQueue::permit`], but blocking.
    #[cfg(test)]
    pub(crate) fn wait(&self) -> Option<Permit> {
        let permit = env::park_until(self.permits.clone().acquire_owned(), None, || false).ok()?;
        Some(Permit { permit: permit.ok()? })
    }
}

/// Decrements the count of waiters, also on cancellation.
struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
