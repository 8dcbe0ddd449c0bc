//! [`CheckpointPolicy`]: when to checkpoint, and in which mode.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::blocking;

use crate::storage::database::Database;

/// How often sizes are looked at while something is applied, and until nothing is left to do...
pub const INTERVAL: Duration = Duration::from_millis(200);
/// ...and how often at most, while a checkpoint is due soon: many small ones hold the syncs of the
/// log up for less than a few large ones.
const SHORT_INTERVAL: Duration = Duration::from_millis(10);
/// When a write-ahead log of SQLite has grown by this, it is checkpointed without disturbing
/// anybody...
const PASSIVE_BYTES: u64 = 4 * 1024 * 1024;
/// ...and once it is filled this far under the reader gate, so that it is filled from its beginning
/// again.
const RESTART_BYTES: u64 = 12 * 1024 * 1024;
/// A file longer than this is truncated then, and one beyond [`PASSIVE_BYTES`] once the writes have
/// stopped.
const KEPT_BYTES: u64 = 20 * 1024 * 1024;
/// What one frame takes: a page and its header.
const FRAME_BYTES: u64 = 4096 + 24;
/// Where reads keep it from being truncated until it is this large, they are interrupted.
const INTERRUPT_BYTES: u64 = 128 * 1024 * 1024;
/// How long after a truncation that reads prevented the next one is tried while nothing is written.
const TRUNCATE_AGAIN: Duration = Duration::from_secs(5);

/// How long the reader gate waits for the reads that are running.
const GATE_WAIT: Duration = Duration::from_millis(100);

/// What was found when a checkpoint was last considered.
#[derive(Default)]
pub struct CheckpointPolicy {
    /// How far the write-ahead log was filled then, in bytes.
    wal: u64,
    /// How far it was filled a moment ago, and when that was.
    seen: Option<(u64, Instant)>,
    /// The applied index, and since when it is that.
    applied: Option<(u64, Instant)>,
    /// When reads prevented the last truncation.
    prevented: Option<Instant>,
    /// Nothing was written for a while, and no checkpoint is due before something is.
    pub nothing_left: bool,
}

impl CheckpointPolicy {
    /// Whether nothing was written for a while.
    fn at_rest(&mut self, applied: u64) -> bool {
        match self.applied {
            Some((same, since)) if same == applied => env::since(since) >= INTERVAL,
            _ => {
                self.applied = Some((applied, env::now()));
                false
            }
        }
    }

    /// Notes that the log is filled up to `wal` now, and returns how long it takes to grow by one
    /// checkpoint's worth, if it goes on as it does.
    fn pace(&mut self, wal: u64) -> Duration {
        let now = env::now();
        let Some((seen, at)) = self.seen.replace((wal, now)) else { return INTERVAL };
        // Less than before: it is filled from its beginning again.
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

    /// Makes a checkpoint where one is due, and returns when to look again.
    pub async fn checkpoint(&mut self, database: &Database) -> Duration {
        let quiet = self.at_rest(database.applied_index());
        self.nothing_left = false;
        let at_rest = quiet && self.prevented.is_none_or(|at| env::since(at) >= TRUNCATE_AGAIN);
        let file = database.wal_bytes();
        let wal = if file < PASSIVE_BYTES {
            file
        } else {
            match database.wal_frames() {
                Ok(Some(frames)) => u64::from(frames) * FRAME_BYTES,
                // The log is being synced at this moment.
                Ok(None) => return SHORT_INTERVAL,
                // A checkpoint meets the same, and then stops this node.
                Err(_) => file,
            }
        };
        self.wal = self.wal.min(wal);
        let pace = self.pace(wal);
        let grown = wal >= self.wal + PASSIVE_BYTES;
        let left = at_rest && file >= PASSIVE_BYTES;
        if !grown && !left {
            self.nothing_left = quiet && self.prevented.is_none();
            return self.due(wal, pace);
        }
        let database = database.clone();
        let done = blocking::run(move || {
            if wal >= INTERRUPT_BYTES {
                database.checkpoint_interrupting(GATE_WAIT)
            } else if at_rest || wal >= RESTART_BYTES && file > KEPT_BYTES {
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

    /// A log that was filled up to `wal` a tenth of a second ago.
    fn seen(wal: u64) -> CheckpointPolicy {
        let at = Instant::now() - Duration::from_millis(100);
        CheckpointPolicy { wal, seen: Some((wal, at)), ..Default::default() }
    }

    #[test]
    fn the_faster_the_log_grows_the_sooner_it_is_looked_at() {
        let after = |grown: u64| {
            let mut last = seen(PASSIVE_BYTES);
            let pace = last.pace(PASSIVE_BYTES + grown);
            last.due(PASSIVE_BYTES + grown, pace)
        };
        assert_eq!(after(0), INTERVAL);
        assert_eq!(after(1), INTERVAL);
        // Half of it took the tenth of a second, or somewhat more by now; so will the rest.
        let half = after(PASSIVE_BYTES / 2);
        assert!(half >= Duration::from_millis(100) && half <= INTERVAL, "{half:?}");
        assert!(after(PASSIVE_BYTES * 9 / 10) < half);
        assert_eq!(after(PASSIVE_BYTES), SHORT_INTERVAL);
        assert_eq!(after(u64::MAX / 2), SHORT_INTERVAL);
    }

    #[test]
    fn a_log_that_is_filled_from_its_beginning_again_grows_by_what_it_holds() {
        let mut last = seen(3 * PASSIVE_BYTES);
        last.wal = 0;
        let pace = last.pace(PASSIVE_BYTES);
        assert!(pace >= Duration::from_millis(100) && pace < Duration::from_secs(10), "{pace:?}");
    }

    #[test]
    fn a_short_pause_does_not_count_as_idle() {
        let mut last = CheckpointPolicy::default();
        assert!(!last.at_rest(7));
        assert!(!last.at_rest(7), "not for long enough");
        last.applied = Some((7, Instant::now() - INTERVAL));
        assert!(last.at_rest(7));
        assert!(!last.at_rest(8));
    }
}
