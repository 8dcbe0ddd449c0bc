//! Gives what root creates in another user's directory to that user, as SQLite does with its
//! journals. Otherwise one command under `sudo` would leave files that the service cannot open.
//!
//! That user can replace any name with a link at any time. So the owner is read from the
//! directory's descriptor, and set through the descriptor of an entry that was just created.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::exposed;

/// Opens the parent of `path`, if this process is root and the parent is another user's.
pub(super) fn foreign_parent(path: &Path) -> Option<(File, &OsStr)> {
    let parent = path.parent()?;
    let name = path.file_name()?;
    if !geteuid().is_root() || parent.metadata().ok()?.uid() == 0 {
        return None;
    }
    Some((exposed::open_dir(parent).ok()?, name))
}

/// The owner of `dir`, if this process is root and `dir` is another user's.
fn foreign_owner(dir: &File) -> Option<(Uid, Gid)> {
    if !geteuid().is_root() {
        return None;
    }
    let metadata = dir.metadata().ok()?;
    if metadata.uid() == 0 {
        return None;
    }
    Some((Uid::from_raw(metadata.uid()), Gid::from_raw(metadata.gid())))
}

/// A failure is ignored, because some file systems have no owners or do not let root change them.
fn give(entry: impl AsFd, (user, group): (Uid, Gid)) {
    _ = rustix::fs::fchown(entry, Some(user), Some(group));
}

/// Opens `name` in `dir`. With `CREATE`, a new file has owner-only permissions.
pub(super) fn open_file(dir: &File, name: &OsStr, flags: OFlags) -> io::Result<File> {
    let mode = Mode::RUSR | Mode::WUSR;
    let open = |flags| rustix::fs::openat(dir, name, flags | OFlags::CLOEXEC, mode).map(File::from);
    let owner = if flags.contains(OFlags::CREATE) { foreign_owner(dir) } else { None };
    let Some(owner) = owner else {
        return Ok(open(flags)?);
    };
    Ok(match open(flags | OFlags::EXCL) {
        // An existing file keeps its owner, because it may be a hard link to any file.
        Err(Errno::EXIST) if !flags.contains(OFlags::EXCL) => {
            open(flags.difference(OFlags::CREATE) | OFlags::NOFOLLOW)?
        }
        created => created.inspect(|file| give(file, owner))?,
    })
}

/// Creates the directory `name` in `dir`, with owner-only permissions.
pub(super) fn create_dir(dir: &File, name: &OsStr) -> io::Result<()> {
    rustix::fs::mkdirat(dir, name, Mode::RWXU)?;
    if let Some(owner) = foreign_owner(dir) {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        give(rustix::fs::openat(dir, name, flags, Mode::empty())?, owner);
    }
    Ok(())
}

/// Sets the owner of the socket that was just bound at `name` in `dir`.
pub(crate) fn give_socket(dir: &File, name: &str) -> io::Result<()> {
    let Some((user, group)) = foreign_owner(dir) else { return Ok(()) };
    // Only Linux can open a socket's file.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    {
        use std::os::unix::fs::FileTypeExt;
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let entry = File::from(rustix::fs::openat(dir, name, flags, Mode::empty())?);
        let found = entry.metadata()?;
        if found.file_type().is_socket() && found.nlink() == 1 {
            _ = rustix::fs::chownat(entry, "", Some(user), Some(group), AtFlags::EMPTY_PATH);
        }
    }
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let _ = rustix::fs::chownat(dir, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW);
    Ok(())
}
