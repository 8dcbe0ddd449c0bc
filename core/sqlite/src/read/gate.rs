//! [`ReaderGate`]: blocks new reads, and waits for or interrupts running ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;

use crate::read::pool::{LongRead, Shared};
use crate::read::readers::Readers;

/// How long a read that must end may take to notice.
const END_WAIT: Duration = Duration::from_secs(5);

impl Readers {
    /// Holds new reads back and returns when no read is running. They wait, up to their deadlines,
    /// while the guard lives.
    #[cfg(test)]
    pub(crate) fn gate(&self) -> ReaderGate {
        let mut pool = self.0.pool.lock();
        pool.gates += 1;
        self.0.changed.wait_while(&mut pool, |pool| pool.running > 0);
        drop(pool);
        ReaderGate(self.0.clone())
    }

    /// As [`Readers::gate`], for at most `wait`: after that the running reads are interrupted (they
    /// begin again when the gate is gone), or, without `interrupt`, this gives up. `None`: some read
    /// still runs, and reads go on as if nothing had been.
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
        // From here on dropping the guard undoes what was done, on every way out.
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

    /// Whether a transaction or a stream is open that a gate would have to end.
    pub fn is_held(&self) -> bool {
        let now = env::now();
        self.0.pool.lock().streams.iter().any(|held| is_long(held, now))
    }

    /// Closes the connections that nobody uses: all of them, under a gate. Call this before the
    /// file is replaced.
    pub(crate) fn close_idle(&self) {
        // Closing takes time; do it after the lock is released.
        let _idle = std::mem::take(&mut self.0.pool.lock().idle);
        self.0.temporary.disconnect();
    }

    /// Refuses all later calls with `Error::closed`, ends the reads that are running with the
    /// same, and waits a while until they have.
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
            tracing::warn!(reads = pool.running, "closing does not wait for reads any longer");
        }
        let is_quiet = pool.running == 0;
        drop(pool);
        self.0.temporary.close(is_quiet);
    }
}

fn is_long(held: &LongRead, now: Instant) -> bool {
    held.short_until.is_none_or(|until| until < now)
}

/// While it exists no read runs; see [`Readers::gate`].
#[must_use = "reads go on when the gate is dropped"]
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
