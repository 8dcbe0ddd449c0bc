//! [`Limits`]: the time and the memory that one call may take.

use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;

use crate::admission::Deadline;

/// The default limit on the memory of a result, in bytes.
pub const MAX_RESULT_BYTES: usize = 64 << 20;
/// A query on the thread of an event loop is abandoned after this time.
pub const INLINE_TIMEOUT: Duration = Duration::from_micros(500);
/// The limit on a value there, in bytes. Larger ones can make a single instruction slow.
pub const MAX_INLINE_BYTES: usize = 16 << 10;

/// The bounds of one call.
#[derive(Clone)]
pub struct Limits {
    pub deadline: Instant,
    /// How long to wait for the write lock, unless the session has set `PRAGMA busy_timeout`.
    pub lock_deadline: Instant,
    /// Replaces both of those if the call has waited for a turn, and extends `deadline` likewise.
    pub turn_deadline: Option<Deadline>,
    pub cancel: Cancel,
    /// The limit on the memory of the result, in bytes.
    pub max_bytes: usize,
    /// Replaces text that is not UTF-8, instead of failing.
    pub is_lossy: bool,
}

impl Limits {
    pub fn new(deadline: Instant, cancel: &Cancel) -> Limits {
        Limits {
            deadline,
            lock_deadline: deadline,
            turn_deadline: None,
            cancel: cancel.clone(),
            max_bytes: MAX_RESULT_BYTES,
            is_lossy: false,
        }
    }

    /// For a statement of our own that must not be interrupted.
    pub fn none() -> Limits {
        Limits::new(env::now() + env::FOREVER, &Cancel::new())
    }
}
