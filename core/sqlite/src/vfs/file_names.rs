//! [`FileNames`]: detects database files that were removed or replaced.
//!
//! SQLite keeps writing to an unlinked file, and the data is lost on close. So nothing counts as
//! durable before this check. It uses only paths, because opening and closing the file would drop
//! SQLite's locks.

use std::path::Path;

use quorumlite_base::error::Result;
#[cfg(unix)]
use quorumlite_base::host::folder::descriptor_lost;
use quorumlite_base::host::folder::{TrackedPath, as_replaced};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::Mutex;

#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::paths::disk_error;

/// The main file and the WAL that SQLite has open. Empty for an in-memory database.
#[derive(Debug)]
pub(crate) struct FileNames(Mutex<Vec<TrackedPath>>);

impl FileNames {
    /// Records the identities of the files that were just opened.
    pub(crate) fn of(main: &Path, wal: &Path) -> Result<FileNames> {
        track_paths(main, wal).map(|track_paths| FileNames(Mutex::new(track_paths)))
    }

    /// Updates the identities after a snapshot was installed.
    pub(crate) fn renew(&self, main: &Path, wal: &Path) -> Result<()> {
        *self.0.lock() = track_paths(main, wal)?;
        Ok(())
    }

    /// # Errors
    /// `STORAGE_REPLACED` if one was removed, moved away or replaced.
    pub(crate) fn check(&self) -> Result<()> {
        self.0.lock().iter().try_for_each(check)
    }

    /// Whether the WAL was removed, while the main file is in place.
    pub(crate) fn lost_only_wal(&self) -> bool {
        matches!(&self.0.lock()[..], [main, wal] if check(main).is_ok() && !wal.path().exists())
    }
}

fn check(tracked: &TrackedPath) -> Result<()> {
    tracked.check().map_err(|e| {
        as_replaced(&e).unwrap_or_else(|| disk_error("find", Path::new("the database"), e))
    })?;
    #[cfg(unix)]
    if !descriptors::are_ours(tracked.id()) {
        return Err(descriptor_lost(tracked.path()));
    }
    Ok(())
}

fn track_paths(main: &Path, wal: &Path) -> Result<Vec<TrackedPath>> {
    if MemoryFolder::is_memory_path(main) {
        return Ok(Vec::new());
    }
    let of = |path: &Path| TrackedPath::of(path).map_err(|e| disk_error("find", path, e));
    Ok(vec![of(main)?, of(wal)?])
}
