//! Platform-specific file and process calls for Unix. `windows/system.rs` has the same interface.

pub use std::fs::canonicalize;
use std::fs::{self, File};
use std::io;
pub use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{durable, exposed};

pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    exposed::in_folder(path.as_ref(), |path| fs::remove_file(path))
}

pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    exposed::in_folder(from.as_ref(), |from| {
        exposed::in_folder(to.as_ref(), |to| fs::rename(from, to))
    })
}

/// Opens a directory to read its metadata.
pub fn open_dir(path: &Path) -> io::Result<File> {
    exposed::open_dir(path)
}

/// Opens a file that is read after its folder is removed.
pub fn open_before_removal(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Makes a directory's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    durable::sync_all(&open_dir(path)?)
}

/// Like [`sync_dir`], but skips a directory that this user may write to and not read.
pub fn sync_foreign_dir(path: &Path) -> io::Result<()> {
    match open_dir(path) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        dir => durable::sync_all(&dir?),
    }
}

/// Takes an exclusive advisory lock. Returns false if the file is already locked.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match fs4::FileExt::try_lock(file) {
        Ok(()) => Ok(true),
        Err(fs4::TryLockError::WouldBlock) => Ok(false),
        Err(fs4::TryLockError::Error(e)) => Err(e),
    }
}

/// Releases the lock taken by [`try_lock`].
pub fn unlock(file: &File) -> io::Result<()> {
    fs4::FileExt::unlock(file)
}

/// The available and total bytes of the file system that holds `file`.
pub fn space(file: &File) -> io::Result<(u64, u64)> {
    let found = rustix::fs::fstatvfs(file)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok((bytes(found.f_bavail), bytes(found.f_blocks)))
}

/// Whether a process with this ID exists.
pub fn is_alive(process: i32) -> bool {
    let Some(process) = rustix::process::Pid::from_raw(process) else { return false };
    // Another user's process gives a permission error, but exists.
    rustix::process::test_kill_process(process) != Err(rustix::io::Errno::SRCH)
}
