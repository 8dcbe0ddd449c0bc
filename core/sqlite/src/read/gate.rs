//! [`ReaderGate`]: blocks new reads, and waits for or interrupts running ones.
//!
//! The streams and snapshots of sessions are *protected*: a gate that only empties the WAL gives up
//! instead of interrupting them. It waits for recent ones, or overlapping short transactions would
//! make the WAL grow forever.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;

use crate::read::pool::{LongRead, Pool, Shared};
use crate::read::readers::Readers;

/// How long to wait for an interrupted read to stop.
const END_WAIT: Duration = Duration::from_secs(5);
/// No gate waits for a protected read that is older than this.
const LONG_PROTECTED_READ: Duration = Duration::from_secs(1);
/// After protected reads outlasted a gate, reads run for this multiple of the time it was closed.
const BACKOFF_FACTOR: u32 = 10;

/// Which reads a gate interrupts after waiting for them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Eviction {
    Never,
    /// All reads, provided that none is protected.
    UnlessProtected,
    Always,
}

impl Readers {
    /// Blocks new reads until the guard is dropped, and waits for running ones to finish.
    #[cfg(test)]
    pub(crate) fn gate(&self) -> ReaderGate {
        let mut pool = self.0.pool.lock();
        pool.gates += 1;
        self.0.changed.wait_while(&mut pool, |pool| pool.running > 0);
        drop(pool);
        ReaderGate(self.0.clone())
    }

    /// As [`Readers::gate`], waiting for `wait`, or up to [`LONG_PROTECTED_READ`] if protected reads
    /// prevent an eviction. Interrupted reads restart after the gate. Returns `None` if a read is
    /// still running.
    pub(crate) fn gate_within(&self, wait: Duration, eviction: Eviction) -> Option<ReaderGate> {
        let mut pool = self.0.pool.lock();
        let now = env::now();
        let interrupt = eviction != Eviction::Never;
        let protected_since =
            |pool: &Pool| pool.protected_since().filter(|_| eviction != Eviction::Always);
        if let Some(since) = protected_since(&pool)
            && (since + LONG_PROTECTED_READ <= now
                || pool.next_gate[eviction as usize].is_some_and(|at| now < at))
        {
            return None;
        }
        if !interrupt && pool.streams.iter().any(|held| is_long(held, now)) {
            // A stream lasts as long as its consumer wants, so waiting is pointless.
            return None;
        }
        let short = pool.streams.iter().filter_map(|held| held.short_until).max();
        let wait = match short {
            Some(until) if !interrupt => wait.min(until.saturating_duration_since(now)),
            _ => wait,
        };
        pool.gates += 1;
        // Dropping the guard reopens the gate on every return path.
        let gate = ReaderGate(self.0.clone());
        self.0.changed.wait_while_for(&mut pool, |pool| pool.running > 0, wait);
        if interrupt && let Some(since) = protected_since(&pool) {
            let left = LONG_PROTECTED_READ.saturating_sub(env::since(since));
            self.0.changed.wait_while_for(&mut pool, |pool| pool.protected_since().is_some(), left);
        }
        if pool.running > 0 && protected_since(&pool).is_some() {
            pool.next_gate[eviction as usize] = Some(env::now() + env::since(now) * BACKOFF_FACTOR);
        } else if pool.running > 0 && interrupt {
            self.0.interrupt.store(true, Ordering::Relaxed);
            let streams: Vec<_> = pool.streams.iter().map(|held| held.wake.clone()).collect();
            pool.unlocked(|| streams.iter().for_each(|wake| wake()));
            self.0.changed.wait_while_for(&mut pool, |pool| pool.running > 0, END_WAIT);
        }
        let drained = pool.running == 0;
        let surplus = pool.take_surplus(self.0.max_idle);
        drop(pool);
        drop(surplus);
        drained.then_some(gate)
    }

    /// Whether a gate is waiting for running reads. Release any snapshot kept for reuse before
    /// taking a new one, which blocks until the gate opens.
    pub fn wants_snapshots_released(&self) -> bool {
        self.0.pool.lock().gates > 0
    }

    pub(crate) fn has_protected_reads(&self) -> bool {
        self.0.pool.lock().protected_since().is_some()
    }

    /// Whether the WAL cannot be emptied until a long protected read ends.
    pub(crate) fn is_wal_pinned(&self) -> bool {
        let since = self.0.pool.lock().protected_since();
        since.is_some_and(|since| env::since(since) >= LONG_PROTECTED_READ)
    }

    /// Whether a gate would have to evict an open transaction or stream.
    pub fn has_long_reads(&self) -> bool {
        let now = env::now();
        self.0.pool.lock().streams.iter().any(|held| is_long(held, now))
    }

    /// Closes idle connections, which under a gate is all. Call this before replacing the file.
    pub(crate) fn close_idle(&self) {
        // Closing takes time; do it after the lock is released.
        let _idle = std::mem::take(&mut self.0.pool.lock().idle);
        self.0.temporary.disconnect();
    }

    /// Fails running and later reads with `Error::closed`, and waits up to 5 s for them to stop.
    pub fn close(&self) {
        let mut pool = self.0.pool.lock();
        pool.closed = true;
        let idle = std::mem::take(&mut pool.idle);
        drop(pool);
        drop(idle);
        self.0.closing.close();
        self.0.changed.notify_all();
        let mut pool = self.0.pool.lock();
        self.0.changed.wait_while_for(&mut pool, |pool| pool.running > 0, END_WAIT);
        if pool.running > 0 {
            tracing::warn!(reads = pool.running, "closing with reads still running");
        }
        let is_idle = pool.running == 0;
        drop(pool);
        self.0.temporary.close(is_idle);
    }
}

fn is_long(held: &LongRead, now: Instant) -> bool {
    held.short_until.is_none_or(|until| until < now)
}

/// Blocks all reads until dropped; see [`Readers::gate`].
#[must_use = "reads resume when the gate is dropped"]
pub(crate) struct ReaderGate(Arc<Shared>);

impl Drop for ReaderGate {
    fn drop(&mut self) {
        let mut pool = self.0.pool.lock();
        pool.gates -= 1;
        if pool.gates == 0 {
            self.0.interrupt.store(false, Ordering::Relaxed);
            drop(pool);
            self.0.changed.notify_all();
        }
    }
}
