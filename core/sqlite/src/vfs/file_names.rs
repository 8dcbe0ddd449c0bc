//! [`FileNames`]: detects database files that were removed or replaced.
//!
//! SQLite keeps writing to an unlinked file, and the data is lost on close. So nothing counts as
//! durable before this check. It uses only paths, because opening and closing the file would drop
//! SQLite's locks.

use std::io;
use std::path::Path;

use quorumlite_base::error::Result;
#[cfg(unix)]
use quorumlite_base::host::folder::taken;
use quorumlite_base::host::folder::{TrackedPath, as_replaced};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::Mutex;

#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::paths::disk_error;

/// The main file and the write-ahead log that SQLite has open; none in memory, where nobody can replace them.
#[derive(Debug)]
pub(crate) struct FileNames(Mutex<Vec<TrackedPath>>);

impl FileNames {
    /// The files that connections have opened just now.
    pub(crate) fn of(main: &Path, wal: &Path) -> Result<FileNames> {
        places(main, wal).map(|places| FileNames(Mutex::new(places)))
    }

    /// Updates the identities after a snapshot was installed.
    pub(crate) fn renew(&self, main: &Path, wal: &Path) -> Result<()> {
        *self.0.lock() = places(main, wal)?;
        Ok(())
    }

    /// # Errors
    /// `STORAGE_REPLACED` if one was removed, moved away or replaced.
    pub(crate) fn check(&self) -> Result<()> {
        let failed = |e: io::Error| {
            as_replaced(&e).unwrap_or_else(|| disk_error("find", Path::new("the database"), e))
        };
        self.0.lock().iter().try_for_each(|place| {
            place.check().map_err(failed)?;
            #[cfg(unix)]
            if !descriptors::are_ours(place.id()) {
                return Err(taken(place.path()));
            }
            Ok(())
        })
    }
}

fn places(main: &Path, wal: &Path) -> Result<Vec<TrackedPath>> {
    if MemoryFolder::holds(main) {
        return Ok(Vec::new());
    }
    let of = |path: &Path| TrackedPath::of(path).map_err(|e| disk_error("find", path, e));
    Ok(vec![of(main)?, of(wal)?])
}
