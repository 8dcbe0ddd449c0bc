//! [`Counters`]: how many calls there were, and how they ended.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{ErrorKind, Result};

/// The calls of one open node, since it was opened.
#[derive(Default)]
pub struct Counters {
    pub(super) writes: AtomicU64,
    pub(super) write_errors: AtomicU64,
    pub(super) conflicts: AtomicU64,
    pub(super) reads: AtomicU64,
    pub(super) read_errors: AtomicU64,
    pub(super) elections: AtomicU64,
    /// The last term in which somebody was seen to lead.
    last_term: AtomicU64,
}

fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Counters {
    /// A write has ended: each counts once, as what became of it.
    pub fn wrote<T>(&self, result: &Result<T>) {
        add(match result {
            Ok(_) => &self.writes,
            Err(e) if e.kind() == ErrorKind::Conflict => &self.conflicts,
            Err(_) => &self.write_errors,
        });
    }

    /// A read has ended, or a stream of rows has begun.
    pub fn read<T>(&self, result: &Result<T>) {
        add(if result.is_ok() { &self.reads } else { &self.read_errors });
    }

    /// This node has seen somebody lead in `term`.
    pub fn elected(&self, term: u64) {
        if self.last_term.fetch_max(term, Ordering::Relaxed) < term {
            add(&self.elections);
        }
    }
}
