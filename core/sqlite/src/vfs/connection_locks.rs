//! SQLite's file locks (<https://www.sqlite.org/lockingv3.html>) between this node's connections.
//!
//! Connections of one SQLite library share their system locks, so an application's own connection
//! would get past the [`FileLock`](crate::vfs::file_lock::FileLock). Keeping our locks here leaves
//! SQLite's table empty: other connections must ask the system, and find the file locked.

use std::ffi::{CStr, c_int};
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::ForkGuard;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use crate::vfs::checksums::Checksums;
use crate::vfs::file::{File, InnerFile, and_then};
use crate::vfs::new_files;

const NONE: c_int = ffi::SQLITE_LOCK_NONE;
const SHARED: c_int = ffi::SQLITE_LOCK_SHARED;
const RESERVED: c_int = ffi::SQLITE_LOCK_RESERVED;
const PENDING: c_int = ffi::SQLITE_LOCK_PENDING;
const EXCLUSIVE: c_int = ffi::SQLITE_LOCK_EXCLUSIVE;

/// The locks of one file.
#[derive(Default)]
pub(crate) struct FileLocks {
    /// How many connections hold SHARED or more.
    shared: usize,
    /// The level of the one connection above SHARED, if any.
    highest: c_int,
    /// The base VFS has locked the file for this process, and so keeps the WAL index in memory.
    claimed: bool,
    /// Kept here because it lives exactly as long: while the file has a connection.
    checksums: Arc<Checksums>,
}

/// The locks of the files that are open.
type Files = Vec<(FileId, Weak<Mutex<FileLocks>>)>;

static FILES: Mutex<Files> = Mutex::new(Vec::new());

/// The checksums of the database at `path`, if it is on disk and open through our VFS.
pub(crate) fn checksums_of(path: &Path) -> Option<Arc<Checksums>> {
    let id = FileId::of_target(path).ok()?;
    let _no_fork = ForkGuard::new();
    let file =
        FILES.lock().iter().filter(|(other, _)| *other == id).find_map(|(_, f)| f.upgrade())?;
    Some(file.lock().checksums.clone())
}

/// One connection's lock on its file.
pub(crate) struct ConnectionLock {
    file: Arc<Mutex<FileLocks>>,
    level: c_int,
}

impl ConnectionLock {
    /// Takes and releases one real lock, after which the default VFS reserves the file for this
    /// process while it is open. Not on Windows, where it would conflict with the `FileLock`.
    pub(super) fn claim(&self, file: &mut InnerFile) -> c_int {
        let mut shared = self.file.lock();
        if cfg!(not(unix)) || shared.claimed {
            return ffi::SQLITE_OK;
        }
        let code = and_then(file.lock(SHARED), || file.unlock(NONE));
        shared.claimed = code == ffi::SQLITE_OK;
        code
    }

    /// The unlocked state of a connection that has just opened `name`.
    ///
    /// # Errors
    /// The file is gone.
    pub(crate) fn of(name: &CStr) -> io::Result<ConnectionLock> {
        let id = FileId::of_target(new_files::path(name).ok_or(io::ErrorKind::InvalidInput)?)?;
        let _no_fork = ForkGuard::new();
        let mut files = FILES.lock();
        files.retain(|(_, file)| file.strong_count() > 0);
        let known = files.iter().find(|(other, _)| *other == id).and_then(|(_, f)| f.upgrade());
        let file = known.unwrap_or_else(|| {
            let file = Arc::default();
            files.push((id, Arc::downgrade(&file)));
            file
        });
        Ok(ConnectionLock::on(file))
    }

    /// As [`ConnectionLock::of`], given the file's lock table.
    pub(crate) fn on(file: Arc<Mutex<FileLocks>>) -> ConnectionLock {
        ConnectionLock { file, level: NONE }
    }

    pub(super) fn checksums(&self) -> Arc<Checksums> {
        self.file.lock().checksums.clone()
    }

    /// Whether any connection has more than SHARED.
    pub(crate) fn is_reserved(&self) -> bool {
        self.file.lock().highest > SHARED
    }

    /// Takes `level`; false if another connection excludes it.
    pub(crate) fn lock(&mut self, level: c_int) -> bool {
        if self.level >= level {
            return true;
        }
        let mut file = self.file.lock();
        let others = self.level <= SHARED && file.highest > SHARED;
        if level == SHARED {
            if file.highest >= PENDING {
                return false;
            }
            file.shared += 1;
        } else if others {
            return false;
        } else if level == EXCLUSIVE && file.shared > 1 {
            if self.level == RESERVED {
                // PENDING blocks new readers while the existing ones finish.
                (self.level, file.highest) = (PENDING, PENDING);
            }
            return false;
        } else {
            file.highest = level;
        }
        self.level = level;
        true
    }

    /// Downgrades to `level`, which is SHARED or NONE.
    pub(crate) fn unlock(&mut self, level: c_int) {
        if self.level <= level {
            return;
        }
        let mut file = self.file.lock();
        if self.level > SHARED {
            file.highest = NONE;
        }
        if level == NONE {
            file.shared -= 1;
        }
        self.level = level;
    }
}

impl Drop for ConnectionLock {
    fn drop(&mut self) {
        self.unlock(NONE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(file: &tempfile::NamedTempFile) -> ConnectionLock {
        let path = file.path().as_os_str().to_owned().into_encoded_bytes();
        ConnectionLock::of(&std::ffi::CString::new(path).unwrap()).unwrap()
    }

    #[test]
    fn one_connection_writes_and_waits_for_the_readers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (mut a, mut b, mut c) = (on(&file), on(&file), on(&file));
        assert!(a.lock(SHARED) && b.lock(SHARED));
        assert!(a.lock(RESERVED) && !b.lock(RESERVED) && !b.lock(EXCLUSIVE));
        assert!(!a.lock(EXCLUSIVE), "b reads");
        assert!(!c.lock(SHARED), "a waits");
        b.unlock(NONE);
        assert!(a.lock(EXCLUSIVE) && !c.lock(SHARED));
        a.unlock(SHARED);
        assert!(c.lock(SHARED) && c.lock(RESERVED));
        drop(c);
        assert!(a.lock(RESERVED), "c is closed");
        let other = tempfile::NamedTempFile::new().unwrap();
        let mut other = on(&other);
        assert!(other.lock(SHARED) && other.lock(EXCLUSIVE));
    }
}
