//! [`InlineCache`]: the SQL texts whose last read was fast enough to run on the calling thread.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::FixedState;
use quorumlite_base::statement::Statement;

/// The maximum duration of a read that runs inline next time.
const INLINE_THRESHOLD: Duration = Duration::from_micros(200);

pub(crate) const LARGE_CACHES: usize = 2;

/// A direct-mapped cache of text hashes.
pub(crate) struct InlineCache {
    hashes: [AtomicU64; 512],
    /// A fixed seed keeps collisions, and so simulations, reproducible.
    hasher: FixedState,
}

impl InlineCache {
    pub(crate) fn new() -> InlineCache {
        InlineCache { hashes: [const { AtomicU64::new(0) }; _], hasher: FixedState::default() }
    }

    pub(crate) fn slot(&self, sql: &str) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(sql);
        (&self.hashes[hash as usize % self.hashes.len()], hash)
    }

    /// Records how long a read has taken.
    pub(crate) fn record(&self, statement: &Statement, time: Duration) {
        let (slot, hash) = self.slot(&statement.sql);
        slot.store(if time <= INLINE_THRESHOLD { hash } else { 0 }, Ordering::Relaxed);
    }
}
