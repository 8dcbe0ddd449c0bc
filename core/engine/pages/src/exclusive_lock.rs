//! [`ExclusiveLock`]: what a connection holds for `PRAGMA locking_mode = EXCLUSIVE`.
//!
//! It is a lock on one byte of a file in the data directory. It therefore ends with its process,
//! outlasts a change of the node's owner, and works before the database exists. Other machines do
//! not see it.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use quorumlite_base::host::private::{self, Existing};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};
use crate::file::{File, Lock, at};

const FILE: &str = "quorumlite.exclusive";

/// Reserves the writing of one database on this machine, until it is dropped.
pub struct ExclusiveLock {
    _file: File,
}

impl ExclusiveLock {
    /// Takes the lock of the database `name` of the node in `dir`. Returns `None` if it is taken,
    /// or if [`ExclusiveLock::is_free`] is running.
    ///
    /// # Errors
    /// `Io`.
    pub fn try_take(dir: &Path, name: &str) -> Result<Option<ExclusiveLock>> {
        let path = dir.join(FILE);
        private::create_file(&path, Existing::Keep).map_err(at(&path))?;
        let file = File::open_existing(&path, true)?;
        let is_locked = file.try_lock(byte_of(name), Lock::Exclusive)?;
        Ok(is_locked.then_some(ExclusiveLock { _file: file }))
    }

    /// Whether nobody has the lock of the database `name` of the node in `dir`.
    ///
    /// # Errors
    /// `Io`.
    pub fn is_free(dir: &Path, name: &str) -> Result<bool> {
        let path = dir.join(FILE);
        // Unlike opening, this works in a process that has no descriptor left.
        match std::fs::metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
            Err(error) => Err(Error::Io(path, error)),
            Ok(_) => File::open_existing(&path, false)?.try_lock(byte_of(name), Lock::Shared),
        }
    }
}

/// [`File`] can lock only the first 4 GiB on Windows.
fn byte_of(name: &str) -> Range<u64> {
    let hash = Sha256::digest(name);
    let offset = u64::from(u32::from_le_bytes(std::array::from_fn(|index| hash[index])));
    offset..offset + 1
}
