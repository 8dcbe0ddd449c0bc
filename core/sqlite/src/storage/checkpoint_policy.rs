//! [`CheckpointPolicy`]: when to checkpoint, and in which mode.
//!
//! Idle readers must not make the WAL grow without bound. Reads and streams that block its
//! truncation are interrupted once it reaches 128 MiB. Sessions and holders of the write lock are
//! exempt, as in SQLite.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::blocking;

use crate::storage::checkpoint::GATE_WAIT;
use crate::storage::database::Database;

/// How often the WAL size is checked while the database is active.
pub const INTERVAL: Duration = Duration::from_millis(200);
/// The minimum interval. Many small checkpoints delay Raft log syncs less than a few large ones.
const SHORT_INTERVAL: Duration = Duration::from_millis(10);
/// The WAL growth that triggers a passive checkpoint.
const PASSIVE_BYTES: u64 = 4 * 1024 * 1024;
/// The WAL size that triggers a restart checkpoint under the reader gate.
const RESTART_BYTES: u64 = 12 * 1024 * 1024;
/// A restart truncates a larger file. An idle database truncates from [`PASSIVE_BYTES`].
const TRUNCATE_BYTES: u64 = 20 * 1024 * 1024;
/// The size of a frame: a page and its header.
const FRAME_BYTES: u64 = 4096 + 24;
/// The WAL size at which reads that block truncation are interrupted, unless they are protected.
const INTERRUPT_BYTES: u64 = 128 * 1024 * 1024;
/// The delay before an idle database retries a truncation that reads blocked.
const TRUNCATE_RETRY: Duration = Duration::from_secs(5);

/// The state carried between checks.
#[derive(Default)]
pub struct CheckpointPolicy {
    /// The WAL bytes in use at the last checkpoint.
    wal: u64,
    /// The WAL bytes in use at the last check, and its time.
    seen: Option<(u64, Instant)>,
    /// The applied index, and when it was first seen.
    applied: Option<(u64, Instant)>,
    /// When reads prevented the last truncation.
    prevented: Option<Instant>,
    /// The database is idle, and no checkpoint is due until the next write.
    pub is_idle: bool,
}

impl CheckpointPolicy {
    /// Whether nothing was written for [`INTERVAL`].
    fn check_idle(&mut self, applied: u64) -> bool {
        match self.applied {
            Some((same, since)) if same == applied => env::since(since) >= INTERVAL,
            _ => {
                self.applied = Some((applied, env::now()));
                false
            }
        }
    }

    /// Records the WAL size, and returns the time to grow by [`PASSIVE_BYTES`] at the current rate.
    fn pace(&mut self, wal: u64) -> Duration {
        let now = env::now();
        let Some((seen, at)) = self.seen.replace((wal, now)) else { return INTERVAL };
        // A smaller size means that the WAL restarted.
        let grown = wal.checked_sub(seen).unwrap_or(wal);
        if grown == 0 {
            return INTERVAL;
        }
        (now - at).mul_f64(PASSIVE_BYTES as f64 / grown as f64)
    }

    /// When the next checkpoint is due at that pace.
    fn due(&self, wal: u64, pace: Duration) -> Duration {
        let missing = (self.wal + PASSIVE_BYTES).saturating_sub(wal);
        pace.mul_f64(missing as f64 / PASSIVE_BYTES as f64).clamp(SHORT_INTERVAL, INTERVAL)
    }

    /// Runs a checkpoint if one is due, and returns the delay until the next check.
    pub async fn checkpoint(&mut self, database: &Database) -> Duration {
        // The applied index also stands still during a long write, when a gate could only fail.
        let quiet = self.check_idle(database.applied_index())
            && !database.monitor().upgrade().is_some_and(|monitor| monitor.is_busy());
        let was_idle = std::mem::take(&mut self.is_idle);
        let may_retry = self.prevented.is_none_or(|at| env::since(at) >= TRUNCATE_RETRY);
        if !may_retry && database.readers().is_wal_pinned() {
            // Even a passive checkpoint that can copy nothing may sort the whole WAL index.
            return INTERVAL;
        }
        let may_truncate = quiet && may_retry;
        let file = database.wal_bytes();
        let wal = if file < PASSIVE_BYTES {
            file
        } else {
            match database.wal_frames() {
                Ok(Some(frames)) => u64::from(frames) * FRAME_BYTES,
                // The WAL is being synced.
                Ok(None) => return SHORT_INTERVAL,
                // A checkpoint will hit the same error and stop this node.
                Err(_) => file,
            }
        };
        self.wal = self.wal.min(wal);
        let pace = self.pace(wal);
        let grown = wal >= self.wal + PASSIVE_BYTES;
        let is_eager =
            was_idle && database.shared.checkpoint_hints.when_idle.load(Ordering::Relaxed);
        let left = may_truncate && (file >= PASSIVE_BYTES || is_eager && file > 0);
        if !grown && !left {
            self.is_idle = quiet && self.prevented.is_none();
            return self.due(wal, pace);
        }
        let database = database.clone();
        let done = blocking::run(move || {
            if wal >= INTERRUPT_BYTES {
                database.checkpoint_interrupting(GATE_WAIT)
            } else if may_truncate || wal >= RESTART_BYTES && file > TRUNCATE_BYTES {
                database.checkpoint_truncate(GATE_WAIT)
            } else if wal >= RESTART_BYTES {
                database.checkpoint_restart(GATE_WAIT)
            } else {
                database.checkpoint().map(|_| true)
            }
        });
        match done.await {
            Ok(Ok(done)) => self.prevented = (!done).then(env::now),
            Ok(Err(e)) => tracing::warn!(error = %e, "a checkpoint failed"),
            Err(e) => tracing::error!(error = %e, "a checkpoint panicked"),
        }
        self.wal = wal;
        self.due(wal, pace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A policy that saw `wal` bytes 100 ms ago.
    fn seen(wal: u64) -> CheckpointPolicy {
        let at = Instant::now() - Duration::from_millis(100);
        CheckpointPolicy { wal, seen: Some((wal, at)), ..Default::default() }
    }

    #[test]
    fn faster_growth_shortens_the_interval() {
        let after = |grown: u64| {
            let mut last = seen(PASSIVE_BYTES);
            let pace = last.pace(PASSIVE_BYTES + grown);
            last.due(PASSIVE_BYTES + grown, pace)
        };
        assert_eq!(after(0), INTERVAL);
        assert_eq!(after(1), INTERVAL);
        // The first half took at least 100 ms, and so will the second.
        let half = after(PASSIVE_BYTES / 2);
        assert!(half >= Duration::from_millis(100) && half <= INTERVAL, "{half:?}");
        assert!(after(PASSIVE_BYTES * 9 / 10) < half);
        assert_eq!(after(PASSIVE_BYTES), SHORT_INTERVAL);
        assert_eq!(after(u64::MAX / 2), SHORT_INTERVAL);
    }

    #[test]
    fn growth_counts_from_zero_after_a_restart() {
        let mut last = seen(3 * PASSIVE_BYTES);
        last.wal = 0;
        let pace = last.pace(PASSIVE_BYTES);
        assert!(pace >= Duration::from_millis(100) && pace < Duration::from_secs(10), "{pace:?}");
    }

    #[test]
    fn a_short_pause_does_not_count_as_idle() {
        let mut last = CheckpointPolicy::default();
        assert!(!last.check_idle(7));
        assert!(!last.check_idle(7), "not for long enough");
        last.applied = Some((7, Instant::now() - INTERVAL));
        assert!(last.check_idle(7));
        assert!(!last.check_idle(8));
    }
}
