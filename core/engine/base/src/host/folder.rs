//! [`Folder`]: a directory accessed through its descriptor instead of its path.
//!
//! The application may change its working directory, retarget a symbolic link or rename a
//! directory, so that a path points to another node's data. Names are therefore resolved relative
//! to the open directory, and [`Folder::check`] verifies that the path still refers to it.
//!
//! An unlinked file is not durable, so the log checks its paths before it purges or starts a
//! segment. If an older segment was unlinked, the log is purged to its end, so that a restart does
//! not need it.

#[cfg(windows)]
#[path = "windows/folder.rs"]
mod windows;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

#[cfg(unix)]
use rustix::fs::{AtFlags, OFlags};
#[cfg(windows)]
use windows::open_dir;

#[cfg(unix)]
use super::descriptors::open_above;
use super::exposed;
pub use super::file_id::FileId;
use super::fork::{CloseOnFork, ForkGuard};
#[cfg(unix)]
use super::owner;
#[cfg(unix)]
use super::system::open_dir;
use crate::error::{Error, ErrorCode};

/// A path together with the ID of the file or directory that it must keep referring to.
#[derive(Debug)]
pub struct TrackedPath {
    path: PathBuf,
    id: FileId,
}

impl TrackedPath {
    #[cfg(unix)]
    pub fn id(&self) -> FileId {
        self.id
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Records which file the absolute `path` currently refers to.
    pub fn of(path: &Path) -> io::Result<TrackedPath> {
        Ok(TrackedPath { path: path.to_owned(), id: FileId::at(path)? })
    }

    /// # Errors
    /// [`replaced`] if the path no longer refers to the same file.
    pub fn check(&self) -> io::Result<()> {
        check(FileId::at(&self.path), self.id, &self.path)
    }
}

/// A directory.
#[derive(Debug)]
pub struct Folder {
    place: TrackedPath,
    handle: CloseOnFork<File>,
}

impl Folder {
    /// Opens the directory at `path`.
    pub fn open(path: &Path) -> io::Result<Folder> {
        let path = exposed::canonicalize_dir(path)?;
        // A child forked before the descriptor is registered would inherit it.
        let _no_fork = ForkGuard::new();
        let handle = CloseOnFork::new(open_dir(&path)?)?;
        if !handle.metadata()?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let place = TrackedPath { path, id: FileId::of(&handle)? };
        Ok(Folder { place, handle })
    }

    /// The canonical path at the time of opening.
    pub fn path(&self) -> &Path {
        &self.place.path
    }

    pub fn id(&self) -> FileId {
        self.place.id
    }

    /// Its descriptor.
    pub fn handle(&self) -> &File {
        &self.handle
    }

    /// # Errors
    /// [`replaced`] if the path no longer refers to this directory; [`descriptor_lost`] if the
    /// descriptor does not.
    pub fn check(&self) -> io::Result<()> {
        self.place.check()?;
        check_descriptor(&self.handle, self.place.id, self.path())
    }

    /// # Errors
    /// [`replaced`] if `name` in this directory is not the file `id`.
    pub fn check_file(&self, name: &str, id: FileId) -> io::Result<()> {
        check(self.id_of(name), id, &self.path().join(name))
    }
}

#[cfg(unix)]
impl Folder {
    /// Opens a file to read and write.
    pub fn open_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, OFlags::RDWR)
    }

    /// Like [`Folder::open_file`], but creates a missing file with owner-only permissions. Does not
    /// truncate.
    pub fn make_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, OFlags::RDWR | OFlags::CREATE)
    }

    /// Creates a file, or truncates an existing one.
    pub fn create_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC)
    }

    fn open_with(&self, name: &str, flags: OFlags) -> io::Result<CloseOnFork<File>> {
        let _no_fork = ForkGuard::new();
        CloseOnFork::new(open_above(|| owner::open_file(self.handle(), name.as_ref(), flags))?)
    }

    /// Renames a file. Durable after [`Folder::sync`].
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(rustix::fs::renameat(self.handle(), from, self.handle(), to)?)
    }

    /// Removes a file; durable after [`Folder::sync`].
    pub fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(self.handle(), name, AtFlags::empty())?)
    }

    /// Makes the directory's entries durable.
    pub fn sync(&self) -> io::Result<()> {
        super::durable::sync_all(&self.handle)
    }

    fn id_of(&self, name: &str) -> io::Result<FileId> {
        let found = rustix::fs::statat(self.handle(), name, AtFlags::SYMLINK_NOFOLLOW)?;
        // The field types vary by platform.
        #[allow(clippy::unnecessary_cast)]
        Ok(FileId { device: found.st_dev as u64, inode: found.st_ino as u64 })
    }
}

fn check(found: io::Result<FileId>, id: FileId, path: &Path) -> io::Result<()> {
    match found {
        Ok(found) if found == id => Ok(()),
        // Other errors do not prove that the file is gone.
        Err(e) if !matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Err(e)
        }
        _ => Err(io::Error::other(replaced(path))),
    }
}

/// The error for a file that was removed, moved or replaced while in use, so that writes would be
/// lost.
pub fn replaced(path: &Path) -> Error {
    Error::new(
        ErrorCode::StorageReplaced,
        format!(
            "{} was removed, moved or replaced while the node was open. No more writes are \
             acknowledged: close the node, restore the data directory (or use its new path), and \
             open it again. If data was removed, move the whole directory away and let the node \
             join its cluster again",
            path.display()
        ),
    )
    .with_retryable(false)
}

/// # Errors
/// [`descriptor_lost`] if `file` no longer refers to the file `id`.
pub fn check_descriptor(file: &File, id: FileId, path: &Path) -> io::Result<()> {
    if id.is_of(file) { Ok(()) } else { Err(io::Error::other(descriptor_lost(path))) }
}

/// The error for a descriptor that other code closed. Writes would be lost or corrupt another file.
pub fn descriptor_lost(path: &Path) -> Error {
    Error::new(
        ErrorCode::StorageReplaced,
        format!(
            "other code in this process has closed the descriptor that the node uses for {}, or \
             redirected it elsewhere. No more writes are acknowledged: restart the process, and \
             look for a descriptor that is closed twice, or for closerange(), close_fds and the \
             like after the node was opened",
            path.display()
        ),
    )
    .with_retryable(false)
}

/// Extracts a [`replaced`] error from `e`.
pub fn as_replaced(e: &io::Error) -> Option<Error> {
    let error = e.get_ref()?.downcast_ref::<Error>()?;
    (error.code() == ErrorCode::StorageReplaced).then(|| error.clone())
}

#[cfg(test)]
mod tests {
    use std::fs;
    #[cfg(unix)]
    use std::io::Write;

    use super::*;

    fn code(result: io::Result<()>) -> Option<&'static str> {
        result.err().map(|e| if as_replaced(&e).is_some() { "STORAGE_REPLACED" } else { "other" })
    }

    #[cfg(unix)]
    #[test]
    fn names_resolve_in_the_directory_that_was_opened() {
        let dir = tempfile::tempdir().unwrap();
        let old = dir.path().join("data");
        let moved = dir.path().join("moved");
        fs::create_dir(&old).unwrap();
        let folder = Folder::open(&old).unwrap();
        folder.create_file("a").unwrap().write_all(b"ours").unwrap();
        folder.check().unwrap();
        fs::rename(&old, &moved).unwrap();
        assert_eq!(code(folder.check()), Some("STORAGE_REPLACED"), "moved");
        fs::create_dir(&old).unwrap();
        fs::write(old.join("a"), "theirs").unwrap();
        assert_eq!(code(folder.check()), Some("STORAGE_REPLACED"), "replaced");
        folder.rename("a", "b").unwrap();
        folder.create_file("a").unwrap();
        folder.remove("a").unwrap();
        folder.sync().unwrap();
        assert_eq!(fs::read(old.join("a")).unwrap(), b"theirs");
        assert_eq!(fs::read(moved.join("b")).unwrap(), b"ours");
    }

    #[cfg(unix)]
    #[test]
    fn a_retargeted_symlink_points_to_another_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (one, two, link) = ["one", "two", "link"].map(|name| dir.path().join(name)).into();
        for folder in [&one, &two] {
            fs::create_dir(folder).unwrap();
        }
        std::os::unix::fs::symlink(&one, &link).unwrap();
        let folder = Folder::open(&link).unwrap();
        fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(&two, &link).unwrap();
        folder.create_file("a").unwrap();
        folder.check().unwrap();
        assert!(one.join("a").exists() && !two.join("a").exists());
    }

    #[test]
    fn an_unlinked_or_replaced_file_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        let file = folder.create_file("a").unwrap();
        let id = FileId::of(&file).unwrap();
        let named = TrackedPath::of(&folder.path().join("a")).unwrap();
        for result in [folder.check_file("a", id), named.check()] {
            result.unwrap();
        }
        // Replacement is detected even if the content is identical.
        fs::rename(folder.path().join("a"), folder.path().join("b")).unwrap();
        fs::copy(folder.path().join("b"), folder.path().join("a")).unwrap();
        for result in [folder.check_file("a", id), named.check()] {
            assert_eq!(code(result), Some("STORAGE_REPLACED"));
        }
        fs::remove_file(folder.path().join("a")).unwrap();
        for result in [folder.check_file("a", id), named.check()] {
            assert_eq!(code(result), Some("STORAGE_REPLACED"));
        }
        folder.check_file("b", id).unwrap();
    }
}
