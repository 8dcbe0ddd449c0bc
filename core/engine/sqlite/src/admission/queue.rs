//! [`Queue`]: a semaphore whose waiters can tell whether it moves.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A queue that moves well may still pause for this long.
const USUAL_PAUSE: Duration = Duration::from_millis(100);

/// First come, first served.
pub(crate) struct Queue {
    permits: Arc<Semaphore>,
    moved: Mutex<Instant>,
    waiters: AtomicUsize,
    /// How many holders of a permit wait in a later queue. This one is stuck only if that is.
    held_up: AtomicUsize,
}

/// How long a call waits in a queue.
#[derive(Clone, Copy)]
pub enum Patience {
    Until(Instant),
    /// Until the queue has not moved for `timeout`, counted from `since` at the earliest.
    WhileMoving {
        since: Instant,
        timeout: Duration,
    },
}

/// When a waiter gives up. It becomes later whenever the queue moves.
#[derive(Clone)]
pub struct Deadline {
    queue: Arc<Queue>,
    patience: Patience,
}

/// Dropping it admits the next waiter.
pub struct Permit {
    queue: Arc<Queue>,
    permits: OwnedSemaphorePermit,
}

/// Adds one to a counter while it lives.
struct Count<'a>(&'a AtomicUsize);

impl Queue {
    pub(crate) fn new(permits: usize) -> Queue {
        Queue {
            permits: Arc::new(Semaphore::new(permits)),
            moved: Mutex::new(env::now()),
            waiters: AtomicUsize::new(0),
            held_up: AtomicUsize::new(0),
        }
    }

    pub(super) fn waiters(&self) -> usize {
        self.waiters.load(Relaxed)
    }

    /// Waits for `count` permits. Each admission counts as a move.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        count: usize,
        patience: Patience,
    ) -> Option<Permit> {
        self.acquire(count, patience).await.inspect(Permit::record_move)
    }

    /// As [`Queue::admit`], for a queue that moves only when its user [says so](Permit::record_move).
    pub(super) async fn acquire(
        self: &Arc<Self>,
        count: usize,
        patience: Patience,
    ) -> Option<Permit> {
        let permit = |permits| Permit { queue: self.clone(), permits };
        if let Ok(permits) = self.permits.clone().try_acquire_many_owned(count as u32) {
            return Some(permit(permits));
        }
        let patience = patience.allowing_pauses();
        let _waiter = Count::new(&self.waiters);
        let mut acquire = pin!(self.permits.clone().acquire_many_owned(count as u32));
        loop {
            match env::timeout_at(self.deadline(patience), &mut acquire).await {
                Ok(permits) => return permits.ok().map(permit),
                Err(_) if env::now() < self.deadline(patience) => {}
                Err(_) => return None,
            }
        }
    }

    fn deadline(&self, patience: Patience) -> Instant {
        match patience {
            Patience::Until(deadline) => deadline,
            Patience::WhileMoving { timeout, .. } if self.held_up.load(Relaxed) > 0 => {
                env::now() + timeout
            }
            Patience::WhileMoving { since, timeout } => since.max(*self.moved.lock()) + timeout,
        }
    }
}

impl Patience {
    /// For a call that begins to wait now.
    pub fn while_moving(timeout: Duration) -> Patience {
        Patience::WhileMoving { since: env::now(), timeout }
    }

    fn allowing_pauses(self) -> Patience {
        match self {
            Patience::Until(_) => self,
            Patience::WhileMoving { since, timeout } => {
                Patience::WhileMoving { since, timeout: timeout.max(USUAL_PAUSE) }
            }
        }
    }
}

impl Deadline {
    pub(crate) fn at(&self) -> Instant {
        self.queue.deadline(self.patience)
    }
}

impl Permit {
    pub(super) fn record_move(&self) {
        *self.queue.moved.lock() = env::now();
    }

    pub(super) fn deadline(&self, patience: Patience) -> Deadline {
        Deadline { queue: self.queue.clone(), patience }
    }

    /// Moves `count` of its permits, which it must have, to a new one.
    pub(super) fn split(&mut self, count: usize) -> Option<Permit> {
        Some(Permit { queue: self.queue.clone(), permits: self.permits.split(count)? })
    }

    /// Awaits the `admission` to a later queue. Those who wait for this permit are patient meanwhile.
    pub(super) async fn while_waiting<T, E>(
        &self,
        admission: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut admission = pin!(admission);
        if let Some(admitted) = admission.as_mut().now_or_never() {
            return admitted;
        }
        let _held_up = Count::new(&self.queue.held_up);
        admission.await.inspect(|_| self.record_move())
    }
}

impl Count<'_> {
    fn new(counter: &AtomicUsize) -> Count<'_> {
        counter.fetch_add(1, Relaxed);
        Count(counter)
    }
}

impl Drop for Count<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
