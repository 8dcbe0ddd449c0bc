//! [`Lock`]: a held lock. [`LeaseState`]: the time until which the holder can rely on it.
//!
//! By its own clock, the holder treats the lock as lost before it expires in the log. A guarded
//! write does not depend on that clock.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite_base::boxed::Boxed;
use quorumlite_base::env;
use quorumlite_base::env::suspended_time;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::Condition;
use quorumlite_system::leases::lock_lost;
use quorumlite_vfs::condition_statement;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Waits until the holder of a lock needs it.
pub(crate) type Demand = Box<dyn Fn() -> Boxed<'static, ()> + Send + Sync>;

/// A lock from [`Node::lock`](crate::Node::lock). Dropping it releases it in the background.
pub struct Lock {
    pub(super) name: String,
    pub(super) token: u64,
    pub(crate) holder: i64,
    pub(super) state: Arc<LeaseState>,
}

impl Lock {
    /// The lock's name.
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
        condition_statement(&Condition {
            name: self.name.clone(),
            token: self.token,
            position: None,
        })
    }

    /// Whether the lock is certainly still held; a local check. It becomes permanently false when
    /// no renewal was confirmed for four fifths of the ttl on the monotonic clock. The last fifth
    /// allows for clock drift and for stopping work.
    pub fn is_held(&self) -> bool {
        self.state.left().is_some()
    }

    /// Makes each renewal wait for `demand`, so that an idle holder adds nothing to the log.
    ///
    /// Late renewals then count: [`Lock::is_held`] is false while one is overdue, and the lock is
    /// lost only if the log refuses one. So it also survives a long write or an outage.
    pub(crate) fn renewed_on(self, demand: Demand) -> Arc<Lock> {
        _ = self.state.demand.set(demand);
        Arc::new(self)
    }

    /// Waits until no renewal is overdue, or the lock [has ended](Lock::has_ended).
    pub(crate) async fn renewed(&self) {
        let renewal = self.state.renewals.notified();
        if !self.is_held() {
            self.state.ended.run_until_cancelled(renewal).await;
        }
    }

    /// Whether the lock will never be held again.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.ended.is_cancelled()
    }

    /// Waits until the lock is no longer [held](Lock::is_held): lost, released, or its node closed.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let state = self.state.clone();
        async move { state.ended.cancelled().await }
    }

    /// Releases the lock and waits until others can acquire it. If the cluster is unreachable, the
    /// lock expires. Idempotent; dropping the future does not stop the release.
    ///
    /// # Errors
    /// `Conflict` (`LOCK_LOST`), once, if the lock was already lost and may have had another
    /// holder.
    pub fn release(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let was_lost = self.state.request_release();
        let result = if was_lost { Err(lock_lost(&self.name, self.token)) } else { Ok(()) };
        let state = self.state.clone();
        async move {
            state.released.cancelled().await;
            result
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.state.request_release();
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lock = f.debug_struct("Lock");
        lock.field("name", &self.name).field("token", &self.token).finish_non_exhaustive()
    }
}

/// An instant whose elapsed time includes system suspend.
#[derive(Clone, Copy)]
pub(super) struct BootInstant(Instant, Duration);

impl BootInstant {
    pub(super) fn now() -> BootInstant {
        BootInstant(env::now(), suspended_time())
    }

    pub(super) fn elapsed(self) -> Duration {
        env::since(self.0) + suspended_time().saturating_sub(self.1)
    }
}

/// The state shared by a [`Lock`] and its renewal task.
pub(super) struct LeaseState {
    /// When the last confirmed request was sent. The lease in the log starts later.
    requested: Mutex<BootInstant>,
    valid_for: Duration,
    /// See [`Lock::renewed_on`].
    demand: OnceLock<Demand>,
    renewals: Notify,
    /// Cancelled when the lock is no longer held.
    pub(super) ended: CancellationToken,
    /// Cancelled when the holder releases or drops the lock.
    pub(super) release_requested: CancellationToken,
    /// Cancelled when the renewal task has ended.
    pub(super) released: CancellationToken,
}

impl LeaseState {
    pub(super) fn new(requested: BootInstant, ttl: Duration) -> LeaseState {
        LeaseState {
            requested: Mutex::new(requested),
            valid_for: ttl * 4 / 5,
            demand: OnceLock::new(),
            renewals: Notify::new(),
            ended: CancellationToken::new(),
            release_requested: CancellationToken::new(),
            released: CancellationToken::new(),
        }
    }

    /// How long the lock is certain to stay held.
    pub(super) fn left(&self) -> Option<Duration> {
        self.left_since(*self.requested.lock())
    }

    /// Waits until the holder needs a renewal.
    pub(super) async fn await_demand(&self) {
        if let Some(demand) = self.demand.get() {
            demand().await;
        }
    }

    /// How long to wait for a renewal, or `None` if the lock is lost.
    pub(super) fn renewal_timeout(&self) -> Option<Duration> {
        let left = self.left();
        (!self.ended.is_cancelled()).then(|| left.unwrap_or(self.valid_for))
    }

    fn left_since(&self, requested: BootInstant) -> Option<Duration> {
        let left = self.valid_for.checked_sub(requested.elapsed());
        if left.is_none() && self.demand.get().is_none() {
            self.ended.cancel();
        }
        left.filter(|_| !self.ended.is_cancelled())
    }

    /// Records a confirmed renewal, unless the lock is already lost.
    pub(super) fn renewed(&self, requested: BootInstant) {
        let mut last = self.requested.lock();
        if self.left_since(*last).is_some() || !self.ended.is_cancelled() {
            *last = requested;
        }
        drop(last);
        self.renewals.notify_waiters();
    }

    /// Returns whether the lock was already lost; true only on the first call.
    fn request_release(&self) -> bool {
        let requested = self.requested.lock();
        let was_lost =
            !self.release_requested.is_cancelled() && self.left_since(*requested).is_none();
        self.ended.cancel();
        self.release_requested.cancel();
        was_lost
    }
}
