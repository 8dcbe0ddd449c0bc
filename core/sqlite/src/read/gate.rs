//! [`ReaderGate`]: blocks new reads, and waits for or interrupts running ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;

use crate::read::pool::{LongRead, Shared};
use crate::read::readers::Readers;

/// How long to wait for an interrupted read to stop.
const END_WAIT: Duration = Duration::from_secs(5);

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

    /// As [`Readers::gate`], waiting at most `wait`. With `interrupt`, running reads are then
    /// interrupted, and restart after the gate. Returns `None` if a read is still running.
    pub(crate) fn gate_within(&self, wait: Duration, interrupt: bool) -> Option<ReaderGate> {
        let mut pool = self.0.pool.lock();
        let now = env::now();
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
        if pool.running > 0 && interrupt {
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
