//! [`Wals`]: checkpoints the files, and keeps their WALs small.

mod readers;
mod space;

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;

use self::readers::Report;
pub use self::readers::{LARGE_WAL_BYTES, MAX_WRITER_PAUSE, MIN_REWIND_BYTES};
use super::catalog::Catalog;
use super::replicas::Replicas;
use super::served::ServedSnapshots;
use crate::places::Places;
use crate::writer::Writer;

/// A WAL is rewound when it has grown by this many bytes.
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// The transfers to devices start again when the WAL has grown by this many bytes, or by the size
/// of the database if that is more.
const MAX_HELD_BYTES: u64 = 128 << 20;
/// A checkpoint waits this long for short transactions to end. Longer ones only delay it.
const CHECKPOINT_WAIT: Duration = Duration::from_millis(20);
const CHECKPOINT_POLL: Duration = Duration::from_micros(200);

/// The WALs of the open files.
pub struct Wals {
    places: Arc<Places>,
    catalog: Arc<Catalog>,
    replicas: Arc<Replicas>,
    served: Arc<ServedSnapshots>,
    report: Mutex<Report>,
}

impl Wals {
    pub(super) fn new(
        places: &Arc<Places>,
        catalog: &Arc<Catalog>,
        replicas: &Arc<Replicas>,
        served: &Arc<ServedSnapshots>,
    ) -> Wals {
        Wals {
            places: places.clone(),
            catalog: catalog.clone(),
            replicas: replicas.clone(),
            served: served.clone(),
            report: Mutex::default(),
        }
    }

    /// Rewinds the WAL of `name` if it has become large. No commit can be applied meanwhile, which
    /// lets the last frames be copied even if readers never pause.
    pub fn limit(&self, name: &str) {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        let bytes = file.writer.as_deref().map_or(0, Writer::wal_bytes);
        file.stuck_at = file.stuck_at.min(bytes);
        if bytes < file.stuck_at + CHECKPOINT_BYTES {
            return;
        }
        let max_held = database.state().shape().bytes().max(MAX_HELD_BYTES);
        let ends_transfers = bytes / max_held > file.stuck_at / max_held;
        let rewind = |writer: &mut Writer| {
            // Each time, because a snapshot is out of reach during a request.
            if ends_transfers {
                self.served.end_for_devices(name);
            }
            writer.rewind_wal()
        };
        let rewound = self.replicas.on_writer(&database, &mut file, |writer| retry(writer, rewind));
        file.stuck_at = match rewound {
            Ok(true) => 0,
            // The next attempt comes sooner, because most of the frames are already copied.
            Ok(false) | Err(_) => bytes - CHECKPOINT_BYTES / 2,
        };
    }

    /// Copies the WAL of `name` into its database file, and also empties it if `truncates`. Returns
    /// false if a snapshot prevents that.
    ///
    /// # Errors
    /// Those of [`Writer::checkpoint`].
    pub fn checkpoint(&self, name: &str, truncates: bool) -> Result<bool> {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        if file.is_evicted && !file.is_lent {
            self.replicas.update(&database, &mut file)?;
        }
        let Some(writer) = &file.writer else { return Ok(true) };
        let is_due = if truncates {
            writer.wal_bytes() + writer.spare_wal_bytes() > 0
        } else {
            writer.has_unmerged_frames()
        };
        if !is_due {
            return Ok(true);
        }
        let checkpoint = if truncates { Writer::truncate_wal } else { Writer::checkpoint };
        self.replicas.on_writer(&database, &mut file, |writer| retry(writer, checkpoint))
    }

    /// Gives the database file of `name` every commit, unless a snapshot prevents that. This waits
    /// for no reader, because it follows each commit of some applications.
    ///
    /// # Errors
    /// Those of [`Writer::write_through`].
    pub fn write_through(&self, name: &str) -> Result<()> {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        // Nothing is written into what another program has left.
        self.replicas.notice_changes_if_open(&database, &mut file);
        if file.is_evicted && !file.is_lent {
            self.replicas.update(&database, &mut file)?;
        }
        if file.writer.is_none() || database.has_problem() {
            return Ok(());
        }
        self.replicas.on_writer(&database, &mut file, Writer::write_through)
    }
}

/// Repeats `attempt` until it returns true, for at most [`CHECKPOINT_WAIT`] after the first.
fn retry(
    writer: &mut Writer,
    attempt: impl Fn(&mut Writer) -> crate::Result<bool>,
) -> crate::Result<bool> {
    let mut deadline = None;
    while !attempt(writer)? {
        if env::now() >= *deadline.get_or_insert_with(|| env::now() + CHECKPOINT_WAIT) {
            return Ok(false);
        }
        env::block_for(CHECKPOINT_POLL);
    }
    Ok(true)
}
