//! [`FolderLock`]: shows whether another process replicates the same folder of ordinary files.
//!
//! A folder cannot be opened for writing, so it can have only shared locks. Each holder therefore takes
//! one, and then looks for another's. Unlike `flock`, that does not disturb an application that locks
//! its folder, and unlike a lock file, it leaves the folder as it is.

use std::fs;
use std::ops::Range;
use std::path::Path;

use crate::error::Result;
use crate::file::{File, Lock};
use crate::page::LOCK_OFFSET;

const BYTE: Range<u64> = LOCK_OFFSET..LOCK_OFFSET + 1;

/// Holds the lock until it is dropped.
pub struct FolderLock {
    _folder: File,
}

impl FolderLock {
    /// Locks `folder`, which is open for reading and has `path`. Returns `None` if another has the lock.
    /// Of two that try at once, both may fail.
    ///
    /// # Errors
    /// `Io`.
    pub fn try_take(folder: &fs::File, path: &Path) -> Result<Option<FolderLock>> {
        let folder = File::lent(path, folder)?;
        let is_alone = folder.try_lock(BYTE, Lock::Shared)? && !folder.has_posix_lock(BYTE);
        Ok(is_alone.then_some(FolderLock { _folder: folder }))
    }
}
