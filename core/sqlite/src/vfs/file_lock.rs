//! [`FileLock`]: keeps other SQLite users, including those in this process, out of the database
//! file.
//!
//! POSIX locks do not conflict within a process, and closing any descriptor releases them. Another
//! SQLite library would consider itself the last user and delete our WAL. An open file description
//! lock (<https://man7.org/linux/man-pages/man2/F_GETLK.2const.html>) belongs to its descriptor, so
//! every other SQLite gets "database is locked".
//!
//! The lock covers SQLite's `PENDING_BYTE` (<https://www.sqlite.org/lockingv3.html>), which every
//! reader takes briefly. The shared range is tested once, to detect existing connections.
//!
//! Windows locks belong to their handle and also block reads, but SQLite never uses that page. On
//! systems without such locks, a warning is logged.

use std::fs::File;
use std::io;
use std::path::Path;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::descriptors::open_above;
use quorumlite_base::host::folder::{FileId, descriptor_lost};
use quorumlite_base::host::fork::{CloseOnFork, ForkGuard};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::Mutex;

use crate::vfs::paths::disk_error;

/// Released when dropped.
#[derive(Debug)]
pub struct FileLock {
    /// Owns the lock. `None` for an in-memory file, which cannot be opened elsewhere.
    file: Option<(CloseOnFork<File>, FileId)>,
    /// The owning process. A forked child must not release the lock.
    #[cfg_attr(
        not(any(target_os = "linux", target_os = "android", target_vendor = "apple")),
        expect(dead_code)
    )]
    process: u32,
}

/// Files found in use stay open. Closing one would release its user's POSIX locks in this process,
/// and later checks would miss that user.
static FOUND_IN_USE: Mutex<Vec<OpenedFile>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct OpenedFile {
    id: FileId,
    /// A forked child must not reuse its parent's descriptor.
    process: u32,
    file: CloseOnFork<File>,
}

impl FileLock {
    /// Locks the database file at `path`, which is not open.
    ///
    /// # Errors
    /// `CONFIG_DATABASE_IN_USE` if another connection has it open, or a failure to open it.
    pub fn take(path: &Path) -> Result<FileLock> {
        let process = std::process::id();
        if MemoryFolder::is_memory_path(path) {
            return Ok(FileLock { file: None, process });
        }
        // A child that was forked in between would keep the lock, or wait forever for the list.
        let _no_fork = ForkGuard::new();
        let open = || {
            let file = open_above(|| File::options().read(true).write(true).open(path))?;
            let file = CloseOnFork::new(file)?;
            Ok(OpenedFile { id: FileId::of(&file)?, process, file })
        };
        let mut in_use_before = FOUND_IN_USE.lock();
        let at = FileId::at(path).ok();
        let is_at = |found: &OpenedFile| Some(found.id) == at && found.process == process;
        let found = match in_use_before.iter().position(is_at) {
            Some(found) => in_use_before.swap_remove(found),
            None => open().map_err(|e| disk_error("open", path, e))?,
        };
        match lock(&found.file) {
            Ok(()) => {}
            Err(e) if is_conflict(&e) => {
                if cfg!(unix) {
                    in_use_before.push(found);
                }
                return Err(in_use(path));
            }
            Err(e) => tracing::warn!(
                path = %path.display(), error = %e,
                "the file system cannot lock out other SQLite users: do not open this file while \
                 the node is open"
            ),
        }
        Ok(FileLock { file: Some((found.file, found.id)), process })
    }

    /// # Errors
    /// Other code closed the descriptor, so the file is no longer locked.
    pub fn check(&self, path: &Path) -> Result<()> {
        match &self.file {
            Some((file, id)) if !id.is_of(file) => Err(descriptor_lost(path)),
            _ => Ok(()),
        }
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // As in `take`.
        let _no_fork = ForkGuard::new();
        // Unlock explicitly: a forked child shares the descriptor until it first runs.
        #[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
        if let Some((file, id)) = &self.file
            && self.process == std::process::id()
            && id.is_of(file)
        {
            _ = set(file, libc::F_UNLCK as _, 0, 0);
        }
        self.file.take();
    }
}

fn is_conflict(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::PermissionDenied)
}

fn in_use(path: &Path) -> Error {
    Error::config(
        "CONFIG_DATABASE_IN_USE",
        format!(
            "another SQLite connection, in this process or another one, has the file {} open: \
             close that connection first. While a node is open, read its data through the node",
            path.display()
        ),
    )
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn lock(file: &File) -> io::Result<()> {
    /// `PENDING_BYTE`, with `RESERVED_BYTE` after it.
    const FIRST: libc::off_t = 0x4000_0000;
    const HELD: libc::off_t = 2;
    /// Includes the shared range that readers lock.
    const ALL: libc::off_t = 512;

    set(file, libc::F_WRLCK as _, FIRST, ALL)?;
    set(file, libc::F_UNLCK as _, FIRST + HELD, ALL - HELD)
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn set(file: &File, kind: libc::c_int, start: libc::off_t, len: libc::off_t) -> io::Result<()> {
    use std::os::fd::AsRawFd;

    // SAFETY: all fields of this structure may be 0; `l_pid` must be.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    range.l_type = kind as libc::c_short;
    range.l_whence = libc::SEEK_SET as libc::c_short;
    range.l_start = start;
    range.l_len = len;
    // SAFETY: the descriptor is open, and the call reads a `struct flock`.
    let code = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const range) };
    if code == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// `PENDING_BYTE`, which only the lock's own handle can read.
#[cfg(windows)]
pub(crate) const LOCKED_BYTE: u64 = 0x4000_0000;

#[cfg(windows)]
fn lock(file: &File) -> io::Result<()> {
    use quorumlite_base::host::system::{lock_bytes, unlock_bytes};

    /// `RESERVED_BYTE`, and the bytes that readers keep locked.
    const OTHERS: u32 = 511;

    lock_bytes(file, LOCKED_BYTE, 1)?;
    lock_bytes(file, LOCKED_BYTE + 1, OTHERS)?;
    unlock_bytes(file, LOCKED_BYTE + 1, OTHERS)
}

#[cfg(not(any(windows, target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn lock(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::AsRawFd;

    use super::*;

    /// A lock for reading as stock SQLite takes it, a POSIX lock of the whole process.
    fn read_lock(file: &File, start: libc::off_t, len: libc::off_t) -> io::Result<()> {
        // SAFETY: as in `set`.
        let mut range: libc::flock = unsafe { std::mem::zeroed() };
        range.l_type = libc::F_RDLCK as libc::c_short;
        (range.l_start, range.l_len) = (start, len);
        // SAFETY: as in `set`.
        let code = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const range) };
        if code == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn open(path: &Path) -> File {
        File::options().read(true).write(true).open(path).unwrap()
    }

    #[test]
    fn the_lock_excludes_this_process_and_survives_a_close() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("database");
        std::fs::write(&path, "").unwrap();
        let lock = FileLock::take(&path).unwrap();
        for _ in 0..2 {
            let other = open(&path);
            let error = read_lock(&other, 0x4000_0000, 1).unwrap_err();
            assert!(is_conflict(&error), "{error}");
            // Closing drops all POSIX locks that this process has on the file.
            drop(other);
        }
        assert_eq!(FileLock::take(&path).unwrap_err().code(), "CONFIG_DATABASE_IN_USE");
        drop(lock);
        read_lock(&open(&path), 0x4000_0000, 1).unwrap();
        FileLock::take(&path).unwrap();
    }

    #[test]
    fn drop_unlocks_despite_a_duplicate_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("database");
        std::fs::write(&path, "").unwrap();
        let lock = FileLock::take(&path).unwrap();
        let _copy = lock.file.as_ref().unwrap().0.try_clone().unwrap();
        drop(lock);
        FileLock::take(&path).unwrap();
    }

    #[test]
    fn an_existing_reader_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("database");
        std::fs::write(&path, "").unwrap();
        let other = open(&path);
        read_lock(&other, 0x4000_0002, 510).unwrap();
        for _ in 0..3 {
            assert_eq!(FileLock::take(&path).unwrap_err().code(), "CONFIG_DATABASE_IN_USE");
        }
        drop(other);
        FileLock::take(&path).unwrap();
    }
}
