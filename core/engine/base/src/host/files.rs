//! Operations on the node's own files. Syncs do nothing in a [`TemporaryFolder`].

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::descriptors::open_above;
pub use super::private::create_dir_all;
use super::private::{self, Existing};
use super::system;
pub use super::system::{remove_file, rename};
use super::temporary_folder::TemporaryFolder;
use super::{durable, exposed};

/// Creates an empty, writable file with owner-only permissions. An existing one may be replaced
/// instead of truncated, so a descriptor of it must not be used any more.
pub fn create(path: &Path) -> io::Result<File> {
    private::create_file(path, Existing::Truncate)
}

/// Copies the content of `from` to a file that is [created](create) at `to`, and does not sync it.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = open_to_read(from)?;
    io::copy(&mut source, &mut create(to)?).map(drop)
}

/// Writes the content of `from` to the open file `to`, and does not sync it.
pub fn copy_into(from: &Path, mut to: &File) -> io::Result<()> {
    io::copy(&mut open_to_read(from)?, &mut to).map(drop)
}

fn open_to_read(path: &Path) -> io::Result<File> {
    open_above(|| exposed::open(path, File::options().read(true)))
}

/// A file's length in bytes, without opening it.
pub fn len(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path)?.len())
}

/// The paths of a directory's entries.
pub fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect()
}

/// Syncs a file that is not open.
pub fn sync(path: &Path) -> io::Result<()> {
    if TemporaryFolder::contains(path) {
        return Ok(());
    }
    durable::sync_all(&open_above(|| exposed::open(path, File::options().write(true)))?)
}

/// Makes a directory's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    if TemporaryFolder::contains(path) { Ok(()) } else { system::sync_dir(path) }
}

/// As [`sync_dir`], for a directory that may belong to another user.
pub fn sync_foreign_dir(path: &Path) -> io::Result<()> {
    if TemporaryFolder::contains(path) { Ok(()) } else { system::sync_foreign_dir(path) }
}

/// Removes a file, if it exists.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    ignore_missing(remove_file(path))
}

/// Removes a directory tree, if it exists.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    ignore_missing(exposed::in_folder(path, |path| fs::remove_dir_all(path)))
}

fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
