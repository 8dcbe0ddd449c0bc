//! [`Lock`]: a held lock. [`Tenure`]: the time until which the holder can rely on it.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::suspended_time;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::leases::{guard, lock_lost};
use tokio_util::sync::CancellationToken;

/// A lock that was taken by [`Node::lock`](crate::Node::lock). Dropping it releases it in the background.
pub struct Lock {
    pub(super) name: String,
    pub(super) token: u64,
    pub(super) tenure: Arc<Tenure>,
}

impl Lock {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The fencing token: the log index at which the lock was acquired. It exceeds that of every
    /// earlier holder, so an external system can reject requests that carry an older token.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// A statement that fails with `LOCK_LOST` once the lock is released or has another holder.
    /// Include it in a batch or transaction to make that write conditional on the lock.
    pub fn guard(&self) -> String {
        guard(&self.name, self.token)
    }

    /// Whether the lock is certainly still held; a local check. It becomes permanently false when
    /// no renewal was confirmed for four fifths of the ttl on the monotonic clock. The last fifth
    /// allows for clock drift and for stopping work.
    pub fn is_held(&self) -> bool {
        self.tenure.left().is_some()
    }

    /// Waits until it [is held](Lock::is_held) no longer: lost, released, or closed with its node.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let tenure = self.tenure.clone();
        async move { tenure.over.cancelled().await }
    }

    /// Releases the lock and waits until others can acquire it. If the cluster is unreachable, the
    /// lock expires. Idempotent; dropping the future does not stop the release.
    ///
    /// # Errors
    /// `Conflict` (`LOCK_LOST`): it had been lost before, so that somebody else may have had it meanwhile. Said once.
    pub fn release(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let was_lost = self.tenure.give_up();
        let result = if was_lost { Err(lock_lost(&self.name, self.token)) } else { Ok(()) };
        let tenure = self.tenure.clone();
        async move {
            tenure.released.cancelled().await;
            result
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.tenure.give_up();
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lock = f.debug_struct("Lock");
        lock.field("name", &self.name).field("token", &self.token).finish_non_exhaustive()
    }
}

/// A point in time from which on also that counts for which the machine sleeps.
#[derive(Clone, Copy)]
pub(super) struct Moment(Instant, Duration);

impl Moment {
    pub(super) fn now() -> Moment {
        Moment(env::now(), suspended_time())
    }

    pub(super) fn elapsed(self) -> Duration {
        env::since(self.0) + suspended_time().saturating_sub(self.1)
    }
}

/// What a [`Lock`] shares with the task that keeps it.
pub(super) struct Tenure {
    /// When the last request was made that the log has confirmed: its time there began later.
    asked: Mutex<Moment>,
    certain: Duration,
    /// It is not held any more.
    pub(super) over: CancellationToken,
    /// Its holder is done with it.
    pub(super) given_up: CancellationToken,
    /// Its task has ended.
    pub(super) released: CancellationToken,
}

impl Tenure {
    pub(super) fn new(asked: Moment, ttl: Duration) -> Tenure {
        let (over, given_up, released) = Default::default();
        Tenure { asked: Mutex::new(asked), certain: ttl * 4 / 5, over, given_up, released }
    }

    /// For how long it is held for certain; none from the first time on that it is not.
    pub(super) fn left(&self) -> Option<Duration> {
        self.left_since(*self.asked.lock())
    }

    fn left_since(&self, asked: Moment) -> Option<Duration> {
        let left = self.certain.checked_sub(asked.elapsed());
        if left.is_none() {
            self.over.cancel();
        }
        left.filter(|_| !self.over.is_cancelled())
    }

    /// A renewal that was asked for then is confirmed. One that comes too late changes nothing.
    pub(super) fn renewed(&self, asked: Moment) {
        let mut last = self.asked.lock();
        if self.left_since(*last).is_some() {
            *last = asked;
        }
    }

    /// Says whether it had been lost, to the first who gives it up.
    fn give_up(&self) -> bool {
        let asked = self.asked.lock();
        let was_lost = !self.given_up.is_cancelled() && self.left_since(*asked).is_none();
        self.over.cancel();
        self.given_up.cancel();
        was_lost
    }
}
