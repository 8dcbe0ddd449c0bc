//! Deadlines travel between nodes as the remaining time in milliseconds.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};

/// The maximum timeout of a request from another node.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

/// How long a write or a request for the write lock may wait.
#[derive(Debug, Clone, Copy)]
pub struct WaitLimits {
    pub deadline: Instant,
    /// SQLite's busy timeout: the limit on waiting for a transaction of this node. The wait for
    /// another node's ends with this or the deadline, whichever is later.
    pub busy_timeout: Option<Duration>,
    /// The deadline is renewed while this node is applying a write.
    pub long_running: bool,
}

impl From<Instant> for WaitLimits {
    fn from(deadline: Instant) -> WaitLimits {
        WaitLimits { deadline, busy_timeout: None, long_running: false }
    }
}

impl WaitLimits {
    /// The end of a wait for the write lock that began at `start`.
    pub(super) fn lock_deadline(&self, start: Instant) -> Instant {
        self.deadline.max(start + self.busy_timeout.unwrap_or_default())
    }
}

pub(crate) fn deadline(timeout_ms: u64) -> Instant {
    env::now() + Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)
}

/// Bounds the work for a request whose sender will not wait any longer.
pub(crate) async fn within<T>(timeout_ms: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
    env::timeout_at(deadline(timeout_ms), work).await.unwrap_or_else(|_| Err(deadline_exceeded()))
}

pub(crate) fn deadline_exceeded() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT_MAYBE_APPLIED",
        "timed out waiting for a majority of the voters; a write may still be applied",
    )
    .with_effect(Effect::Unknown)
}

/// What is left until `deadline`, in milliseconds.
pub(crate) fn remaining_ms(deadline: Instant) -> u64 {
    let left = deadline.saturating_duration_since(env::now());
    u64::try_from(left.as_millis()).unwrap_or(u64::MAX)
}
