//! The calls about files and processes that Unix and Windows spell differently. These are Unix's; `windows/system.rs`
//! has the same names.

use std::ffi::OsString;
use std::fs::File;
pub use std::fs::{canonicalize, remove_file, rename};
use std::io;
use std::os::unix::ffi::OsStringExt;
pub use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Opens a directory, to ask about it.
pub fn open_dir(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Opens a file that is read after its folder is removed.
pub fn open_last(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Makes the names in a directory durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// As [`sync_dir`], of one that is not ours. Who may create a name in it need not be allowed to read it: then it cannot be
/// synced.
pub fn sync_foreign_dir(path: &Path) -> io::Result<()> {
    match File::open(path) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        dir => dir?.sync_all(),
    }
}

/// Locks a file against all others who do this, and not against reading; false where another one has.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match fs4::FileExt::try_lock(file) {
        Ok(()) => Ok(true),
        Err(fs4::TryLockError::WouldBlock) => Ok(false),
        Err(fs4::TryLockError::Error(e)) => Err(e),
    }
}

/// Ends what [`try_lock`] has begun.
pub fn unlock(file: &File) -> io::Result<()> {
    fs4::FileExt::unlock(file)
}

/// The bytes that are free for this user on the file system of `file`, and all that it has.
pub fn space(file: &File) -> io::Result<(u64, u64)> {
    let found = rustix::fs::fstatvfs(file)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok((bytes(found.f_bavail), bytes(found.f_blocks)))
}

/// Whether there is a process with this number.
pub fn is_alive(process: i32) -> bool {
    let Some(process) = rustix::process::Pid::from_raw(process) else { return false };
    // One of another user may not be asked, but is there.
    rustix::process::test_kill_process(process) != Err(rustix::io::Errno::SRCH)
}

/// The path whose encoded bytes these are.
pub fn path_of(bytes: Vec<u8>) -> PathBuf {
    OsString::from_vec(bytes).into()
}
