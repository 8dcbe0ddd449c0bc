//! Deadlines travel between nodes as the remaining time in milliseconds.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};

/// The maximum timeout of a request from another node.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) fn deadline(timeout_ms: u64) -> Instant {
    env::now() + Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)
}

/// Bounds the work for a request whose sender will not wait any longer.
pub(crate) async fn within<T>(timeout_ms: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
    env::timeout_at(deadline(timeout_ms), work).await.unwrap_or_else(|_| Err(deadline_exceeded()))
}

pub(crate) fn deadline_exceeded() -> Error {
    Error::new(
        ErrorCode::TimeoutMaybeApplied,
        "timed out waiting for a majority of the voters; a write may still be applied",
    )
    .with_effect(Effect::Unknown)
}

/// What is left until `deadline`, in milliseconds.
pub(crate) fn remaining_ms(deadline: Instant) -> u64 {
    let left = deadline.saturating_duration_since(env::now());
    u64::try_from(left.as_millis()).unwrap_or(u64::MAX)
}
