//! SQLite's locks on the database file, as far as they are a matter between the connections of this node.
//!
//! SQLite keeps one set of locks for all connections that use the same copy of it, and asks the operating
//! system only for the first of them. A Rust program links one copy: its own connection to the database
//! file would share the locks of ours, and come past the
//! [`FileLock`](crate::vfs::file_lock::FileLock). So the locks of ours are kept here, and
//! SQLite's set stays empty: whoever else opens the file asks the operating system, and finds it locked.
//!
//! The states and who excludes whom: <https://www.sqlite.org/lockingv3.html>.

use std::ffi::{CStr, c_int};
use std::io;
use std::sync::{Arc, Weak};

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::Whole;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::wrapped_file::WrappedMethods;
use crate::vfs::{background, new_files, wrapped_file};

const NONE: c_int = ffi::SQLITE_LOCK_NONE;
const SHARED: c_int = ffi::SQLITE_LOCK_SHARED;
const RESERVED: c_int = ffi::SQLITE_LOCK_RESERVED;
const PENDING: c_int = ffi::SQLITE_LOCK_PENDING;
const EXCLUSIVE: c_int = ffi::SQLITE_LOCK_EXCLUSIVE;

/// The locks of one file.
#[derive(Debug, Default)]
pub struct FileLocks {
    /// How many connections hold SHARED or more.
    shared: usize,
    /// What the one holds that has more than SHARED, if there is one.
    highest: c_int,
    /// The VFS below has taken the file for this process, which also keeps the index of the write-ahead
    /// log in memory.
    claimed: bool,
}

/// The locks of the files that are open.
type Files = Vec<(FileId, Weak<Mutex<FileLocks>>)>;

static FILES: Mutex<Files> = Mutex::new(Vec::new());

/// What one connection holds of its file.
#[derive(Debug)]
pub struct ConnectionLock {
    file: Arc<Mutex<FileLocks>>,
    level: c_int,
}

impl ConnectionLock {
    /// That of a connection that has just opened the file `name`, and holds nothing yet.
    ///
    /// # Errors
    /// The file is gone.
    pub fn of(name: &CStr) -> io::Result<ConnectionLock> {
        let id = FileId::behind(new_files::path(name).ok_or(io::ErrorKind::InvalidInput)?)?;
        let _whole = Whole::new();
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

    /// As [`ConnectionLock::of`], where the locks of the file are known.
    pub fn on(file: Arc<Mutex<FileLocks>>) -> ConnectionLock {
        ConnectionLock { file, level: NONE }
    }

    /// Whether any connection has more than SHARED.
    pub(crate) fn is_reserved(&self) -> bool {
        self.file.lock().highest > SHARED
    }

    /// Takes `level`; false where another connection excludes it.
    pub fn lock(&mut self, level: c_int) -> bool {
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
                // No new reader comes in while this one waits for the others.
                (self.level, file.highest) = (PENDING, PENDING);
            }
            return false;
        } else {
            file.highest = level;
        }
        self.level = level;
        true
    }

    /// Gives back what is more than `level`, which is SHARED or NONE.
    pub fn unlock(&mut self, level: c_int) {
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

/// `methods` with ours in the place of those about locks.
pub(crate) fn methods(methods: ffi::sqlite3_io_methods) -> ffi::sqlite3_io_methods {
    ffi::sqlite3_io_methods {
        xWrite: Some(background::write),
        xLock: Some(lock),
        xUnlock: Some(unlock),
        xCheckReservedLock: Some(check_reserved),
        xSync: Some(sync),
        xClose: Some(close),
        ..methods
    }
}

/// What [`disk::wrap`] was given for `file`, and the methods of the VFS below.
///
/// # Safety
/// `file` is the open main file of a database, with the [`methods`] above, and nobody else uses it during
/// the life of the answer: SQLite uses a file from one thread at a time.
unsafe fn parts<'a>(
    file: *mut ffi::sqlite3_file,
) -> (&'a mut ConnectionLock, &'a ffi::sqlite3_io_methods) {
    // SAFETY: `wrap` put both there, and `close` takes the lock away.
    unsafe {
        let methods = &*(*(*file).pMethods.cast::<WrappedMethods>()).original;
        (&mut **wrapped_file::file_state::<ConnectionLock>(file), methods)
    }
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    let (held, below) = unsafe { parts(file) };
    let mut shared = held.file.lock();
    // On Windows there is nothing to claim, and the VFS below would find the `FileLock` in its way.
    if cfg!(unix) && !shared.claimed {
        // The first lock is what makes the VFS below take the file for this process, for as long as it is
        // open; it need not be held for that.
        let (Some(lock), Some(unlock)) = (below.xLock, below.xUnlock) else {
            return ffi::SQLITE_IOERR_LOCK;
        };
        // SAFETY: as SQLite itself would call them.
        let code = unsafe {
            match lock(file, SHARED) {
                ffi::SQLITE_OK => unlock(file, NONE),
                code => code,
            }
        };
        if code != ffi::SQLITE_OK {
            return code;
        }
        shared.claimed = true;
    }
    drop(shared);
    if held.lock(level) { ffi::SQLITE_OK } else { ffi::SQLITE_BUSY }
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe { parts(file) }.0.unlock(level);
    ffi::SQLITE_OK
}

unsafe extern "C" fn check_reserved(file: *mut ffi::sqlite3_file, reserved: *mut c_int) -> c_int {
    // SAFETY: SQLite passes one of our files and a place for the answer.
    unsafe { *reserved = c_int::from(parts(file).0.is_reserved()) };
    ffi::SQLITE_OK
}

/// After a checkpoint: only then are its pages in the file, and the write-ahead log is given up.
unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files and its own arguments.
    unsafe {
        match parts(file).1.xSync {
            Some(sync) => match sync(file, flags) {
                #[cfg(unix)]
                ffi::SQLITE_OK if !descriptors::is_ours(file) => ffi::SQLITE_IOERR_FSYNC,
                code => code,
            },
            None => ffi::SQLITE_IOERR_FSYNC,
        }
    }
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: SQLite passes one of our files and will not use it again; the lock is taken away once.
    // It goes before the file: whoever opens the file after its last connection claims it anew.
    unsafe {
        #[cfg(unix)]
        descriptors::forget(file);
        let original = (*(*file).pMethods.cast::<WrappedMethods>()).original;
        let slot = wrapped_file::file_state::<ConnectionLock>(file);
        drop(Box::from_raw(*slot));
        *slot = std::ptr::null_mut();
        match (*original).xClose {
            Some(close) => close(file),
            None => ffi::SQLITE_IOERR_CLOSE,
        }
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
