//! Deals with a WAL that readers keep from being rewound: pauses the writers, and reports the
//! readers.
//!
//! A WAL can be rewound only once every snapshot is of its last commit. With readers that overlap,
//! that needs a pause between two commits. The log is never paused, because other machines would
//! wait. Instead each connection on this machine asks here before it writes to a large WAL, and
//! waits without any lock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::lock_holders::lock_holders;

use super::Wals;
use crate::store::database::{Database, Pause};
use crate::writer::Writer;

/// A writer can have the WAL rewound from this size in bytes. One with an open cursor must do so
/// before [`Wals::limit`] tries, which would wait for that cursor in vain.
pub const MIN_REWIND_BYTES: u64 = 4 << 20;
/// Writers pause for the readers when the WAL's frames have this many bytes.
pub const LARGE_WAL_BYTES: u64 = 16 << 20;
/// The longest pause. It must outlast the current reads, and then those that have begun meanwhile.
pub const MAX_WRITER_PAUSE: Duration = Duration::from_secs(1);
/// A WAL of this many bytes is reported if it cannot be rewound.
const WARNING_BYTES: u64 = 32 << 20;
/// A warning is kept for this long, because finding the readers means searching all processes.
const WARNING_TIME: Duration = Duration::from_secs(10);

/// What the last review has found.
#[derive(Default)]
pub(super) struct Report {
    bytes: u64,
    warning: Option<Warning>,
}

#[derive(Clone)]
struct Warning {
    text: String,
    made: Instant,
}

/// A large WAL that cannot be rewound. The order is by size.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HeldWal {
    bytes: u64,
    name: String,
    /// The offset of the oldest reader's lock in the WAL's index.
    lock: u64,
}

impl Wals {
    /// Rewinds the WAL of `name` for a writer, if the readers allow that now. Returns whether the
    /// writer should wait and ask again.
    ///
    /// # Errors
    /// Those of [`Writer::checkpoint`].
    pub fn rewind_or_pause(&self, name: &str) -> Result<bool> {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        let Some(writer) = &file.writer else { return Ok(false) };
        let bytes = writer.wal_bytes();
        if bytes < MIN_REWIND_BYTES {
            return Ok(false);
        }
        let salt = writer.wal_salt();
        let pause = file.pause.filter(|pause| pause.salt == salt);
        if bytes >= pause.map_or(LARGE_WAL_BYTES, |pause| pause.next_bytes) {
            let end = env::now() + MAX_WRITER_PAUSE;
            file.pause = Some(Pause { salt, end, next_bytes: bytes + bytes / 2 });
            return Ok(true);
        }
        let is_rewound =
            self.replicas.on_writer(&database, &mut file, Writer::rewind_wal_at_once)?;
        Ok(!is_rewound && pause.is_some_and(|pause| env::now() < pause.end))
    }

    /// The size of all open WAL files in bytes, at the store's last sync. This does not block.
    pub fn bytes(&self) -> u64 {
        self.report.lock().bytes
    }

    /// Names the largest WAL that readers keep from shrinking, and those readers. This does not
    /// block.
    pub fn warning(&self) -> Option<String> {
        self.report.lock().warning.as_ref().map(|warning| warning.text.clone())
    }

    /// Shrinks the large WALs whose readers have ended, and reports on the others.
    pub(in crate::store) fn review(&self) {
        let mut bytes = 0;
        let mut largest = None;
        for database in self.catalog.all() {
            largest = largest.max(self.shrink_if_large(&database));
            bytes += database.file.lock().writer.as_deref().map_or(0, Writer::wal_file_bytes);
        }
        let warning = largest.map(|wal| self.warn_about(&wal));
        *self.report.lock() = Report { bytes, warning };
    }

    /// Returns the WAL if a reader is in the way.
    fn shrink_if_large(&self, database: &Arc<Database>) -> Option<HeldWal> {
        let mut file = database.file.lock();
        let bytes = file.writer.as_ref()?.wal_bytes();
        if bytes < WARNING_BYTES || database.has_problem() {
            return None;
        }
        // Readers are also reported if the disk is too full for a checkpoint.
        if let Ok(true) = self.replicas.on_writer(database, &mut file, Writer::rewind_wal_at_once) {
            return None;
        }
        let lock = file.writer.as_ref()?.oldest_read_lock().ok().flatten()?;
        Some(HeldWal { bytes, name: database.name.clone(), lock })
    }

    fn warn_about(&self, wal: &HeldWal) -> Warning {
        let previous = self.report.lock().warning.clone();
        match previous {
            Some(previous) if env::since(previous.made) < WARNING_TIME => previous,
            _ => Warning { text: self.describe(wal), made: env::now() },
        }
    }

    fn describe(&self, wal: &HeldWal) -> String {
        let paths = self.places.paths(&wal.name);
        let mut readers = match env::simulation::simulator() {
            // The machine's real processes would make a simulation unrepeatable.
            Some(_) => String::new(),
            None => lock_holders(&paths.beside("-shm"), wal.lock).join(" and "),
        };
        if readers.is_empty() {
            readers = "some process on this machine".to_owned();
        }
        format!(
            "{} has grown to {} MiB, because a read transaction is open in {readers}. End that \
             transaction or its unfinished cursor, or stop the program if it is a tool such as \
             Litestream",
            paths.beside("-wal").display(),
            wal.bytes >> 20
        )
    }
}
