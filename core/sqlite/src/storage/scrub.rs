//! The background content hash of a scrub, and the time of the last scrub.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::files;

use crate::storage::content_hash::content_hash_from;
use crate::storage::database::Database;

/// Holds the time of the last scrub in Unix seconds. It is not synced: losing it only delays one.
const TIME_FILE: &str = "scrubbed";
/// The pause after each 50 ms of hashing during which entries were applied.
const PAUSE: Duration = Duration::from_millis(50);
/// How far the WAL may grow during a hash, in bytes. Larger databases allow their own size.
const MAX_WAL_BYTES: u64 = 1 << 30;

impl Database {
    /// As [`Database::cancellable_content_hash`], but yields to writes, and checkpoints do not
    /// interrupt it. Calls `begun` once the snapshot is taken.
    ///
    /// # Errors
    /// Read errors; cancellation if the WAL grows too large or the replica pauses.
    pub fn content_hash_from(&self, begun: impl FnOnce()) -> Result<(String, u64)> {
        let (database, seen) = (self.clone(), AtomicU64::new(self.applied_index()));
        let cancel = Cancel::with_check(move || database.pace_hash(&seen));
        let readers = self.readers();
        readers.with_connection(env::now() + env::FOREVER, &cancel, |conn| {
            let read = readers.0.add_stream(Arc::new(|| {}));
            readers.0.protect(read);
            let hash = content_hash_from(conn, begun);
            readers.0.remove_stream(read);
            hash
        })
    }

    /// Pauses if the applied index has moved from `seen`. Returns whether the hash may continue.
    fn pace_hash(&self, seen: &AtomicU64) -> bool {
        let applied = self.applied_index();
        if seen.swap(applied, Ordering::Relaxed) == applied {
            return !self.health().get().is_paused();
        }
        let limit = MAX_WAL_BYTES.max(files::len(&self.shared.files.main).unwrap_or(0));
        let limit = limit.min(self.free_bytes().unwrap_or(u64::MAX));
        if self.wal_bytes() < limit / 4 {
            env::block_for(PAUSE);
        }
        self.wal_bytes() < limit
    }

    /// The time since [`Database::record_scrub`], or since the first call of this method. Blocks.
    pub fn since_scrub(&self) -> Duration {
        let bytes = files::read(&self.shared.files.folder.join(TIME_FILE)).unwrap_or_default();
        let Ok(last) = String::from_utf8_lossy(&bytes).parse::<u64>() else {
            self.record_scrub();
            return Duration::ZERO;
        };
        // A clock that was far ahead must not suspend scrubs.
        Duration::from_secs(unix_seconds().abs_diff(last))
    }

    /// Stores the current time as that of the last scrub. Blocks.
    pub fn record_scrub(&self) {
        let file = files::File::create(&self.shared.files.folder.join(TIME_FILE));
        if let Err(error) = file.and_then(|mut file| write!(file, "{}", unix_seconds())) {
            tracing::debug!(%error, "cannot store the time of a scrub");
        }
    }
}

fn unix_seconds() -> u64 {
    env::wall_clock().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}
