//! [`FileNames`]: whether the database's files are still those that their names lead to.
//!
//! SQLite goes on with a file that was removed or replaced, and all that is written to it is lost when the
//! last one closes it. So nothing counts as durable before this was looked at. By name only: to open the
//! database file and close it again would drop the locks that SQLite has on it.

use std::io;
use std::path::Path;

use quorumlite_base::error::Result;
#[cfg(unix)]
use quorumlite_base::host::folder::taken;
use quorumlite_base::host::folder::{Place, as_replaced};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::Mutex;

#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::paths::disk_error;

/// The main file and the write-ahead log that SQLite has open; none in memory, where nobody can replace them.
#[derive(Debug)]
pub struct FileNames(Mutex<Vec<Place>>);

impl FileNames {
    /// The files that connections have opened just now.
    pub fn of(main: &Path, wal: &Path) -> Result<FileNames> {
        places(main, wal).map(|places| FileNames(Mutex::new(places)))
    }

    /// Others have come in their places.
    pub fn renew(&self, main: &Path, wal: &Path) -> Result<()> {
        *self.0.lock() = places(main, wal)?;
        Ok(())
    }

    /// # Errors
    /// `STORAGE_REPLACED` where one was removed, moved away or replaced.
    pub fn check(&self) -> Result<()> {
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

fn places(main: &Path, wal: &Path) -> Result<Vec<Place>> {
    if MemoryFolder::holds(main) {
        return Ok(Vec::new());
    }
    let of = |path: &Path| Place::of(path).map_err(|e| disk_error("find", path, e));
    Ok(vec![of(main)?, of(wal)?])
}
