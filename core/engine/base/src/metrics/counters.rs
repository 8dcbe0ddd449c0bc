//! [`Counters`]: the numbers of calls by outcome.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Histogram;
use crate::error::{ErrorKind, Result};

/// The calls of one open node, since it was opened.
#[derive(Default)]
pub struct Counters {
    pub(super) writes: AtomicU64,
    pub(super) write_errors: AtomicU64,
    pub(super) conflicts: AtomicU64,
    /// How long writes, commits and groups of queued writes took, whatever their outcome.
    pub write_latency: Histogram,
    pub(super) reads: AtomicU64,
    pub(super) read_errors: AtomicU64,
    pub(super) elections: AtomicU64,
    pub(super) wrong_passwords: AtomicU64,
    pub(super) limited_passwords: AtomicU64,
    /// The last term in which a leader was seen.
    last_term: AtomicU64,
}

fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Counters {
    /// Counts a finished write under its outcome.
    pub fn wrote<T>(&self, result: &Result<T>) {
        add(match result {
            Ok(_) => &self.writes,
            Err(e) if e.kind() == ErrorKind::Conflict => &self.conflicts,
            Err(_) => &self.write_errors,
        });
    }

    /// Counts a finished read or a newly opened stream.
    pub fn read<T>(&self, result: &Result<T>) {
        add(if result.is_ok() { &self.reads } else { &self.read_errors });
    }

    /// Counts a password that the HTTP server did not accept.
    pub fn wrong_password(&self, is_limited: bool) {
        add(&self.wrong_passwords);
        if is_limited {
            add(&self.limited_passwords);
        }
    }

    /// Records that `term` has a leader.
    pub fn elected(&self, term: u64) {
        if self.last_term.fetch_max(term, Ordering::Relaxed) < term {
            add(&self.elections);
        }
    }
}
