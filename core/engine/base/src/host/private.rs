//! Creates files and directories with owner-only permissions. Existing ones keep theirs. On Windows
//! only [`create_dir`] sets an ACL; everything else inherits from its parent directory.
//!
//! What root creates with [`create_file`] and [`create_dir_all`] gets the owner of its parent.

use std::fs::{DirBuilder, File};
use std::io;
use std::path::Path;

#[cfg(unix)]
use rustix::fs::OFlags;

use super::descriptors::open_above;
use super::exposed;
#[cfg(unix)]
use super::owner;

/// What [`create_file`] does if the file exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    Keep,
    Truncate,
    /// Fails with `AlreadyExists`.
    Refuse,
}

/// Creates a folder of a data directory, and any missing parents. Succeeds if it exists.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().filter(|parent| *parent != Path::new("")).map_or(Ok(()), create_dir_all)?;
    match create_subfolder(path) {
        // Another thread or process may have created it first.
        Err(_) if path.is_dir() => Ok(()),
        created => created,
    }
}

fn create_subfolder(path: &Path) -> io::Result<()> {
    // The owner of the temporary folder must not get the copies of a database that are made there.
    #[cfg(unix)]
    if let Some((parent, name)) = owner::foreign_parent(path)
        && path.parent() != Some(&std::env::temp_dir())
    {
        return owner::create_dir(&parent, name);
    }
    exposed::in_folder(path, |path| builder().create(path))
}

/// Creates the directory `path` for this process's user.
pub fn create_dir(path: &Path) -> io::Result<()> {
    #[cfg(windows)]
    return crate::host::user::create_dir(path);
    #[cfg(unix)]
    exposed::in_folder(path, |path| builder().create(path))
}

fn builder() -> DirBuilder {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Opens a file to read and write, and creates it if it is missing.
pub fn create_file(path: &Path, existing: Existing) -> io::Result<File> {
    // Truncating could reach any file, through a hard link.
    if existing == Existing::Truncate && exposed::is_exposed(path) {
        return match exposed::in_folder(path, |path| std::fs::remove_file(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => create_file(path, Existing::Refuse),
        };
    }
    let truncates = existing == Existing::Truncate;
    let is_new = existing == Existing::Refuse;
    #[cfg(unix)]
    if let Some((parent, name)) = owner::foreign_parent(path) {
        let mut flags = OFlags::RDWR | OFlags::CREATE;
        flags.set(OFlags::TRUNC, truncates);
        flags.set(OFlags::EXCL, is_new);
        flags.set(OFlags::NOFOLLOW, exposed::is_exposed(path));
        return open_above(|| owner::open_file(&parent, name, flags));
    }
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(truncates).create_new(is_new);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    open_above(|| exposed::open(path, &options))
}
