//! Steps on the disk that depend on nothing but their paths.

use std::path::Path;
use std::{fs, io};

use quorumlite_base::error::Result;
use quorumlite_base::host::{exposed, private};

use super::errors::{damaged, is_disk_fault};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::error::Error;
use crate::file::at;
use crate::files::{Paths, sync_folder};
use crate::origin::Origin;
use crate::page::{EmptyDatabase, Pages, Position};
use crate::places::{Places, resolve};
use crate::writer::Writer;

/// A database without tables has one page, of at most this size.
const MAX_EMPTY_BYTES: u64 = 1 << 16;

/// Returns `None` if the file is missing or empty, which SQLite does not tell apart.
pub(super) fn stamp_at(path: &Path) -> Option<Stamp> {
    let found = fs::metadata(path).ok()?;
    (found.len() > 0).then(|| Stamp::from_metadata(&found))
}

/// The stamp of the database file as this node has left it.
pub(super) fn stored_stamp(paths: &Paths) -> Option<Stamp> {
    ChecksumFile::open(&paths.checksums)?.stamp().ok()?
}

/// Where and when this node last found the database file to be its own.
pub(super) fn stored_origin(paths: &Paths) -> Option<Origin> {
    ChecksumFile::open(&paths.checksums)?.origin()
}

/// Creates `folder` and its parents durably.
pub(super) fn create_folder(folder: &Path) -> Result<()> {
    create_folder_with(folder, &private::create_dir_all)
}

fn create_folder_with(folder: &Path, create: &dyn Fn(&Path) -> io::Result<()>) -> Result<()> {
    let Some(parent) = folder.parent() else { return Ok(()) };
    if folder.is_dir() {
        return Ok(());
    }
    create_folder_with(parent, create)?;
    match create(folder) {
        // The application may have created it first.
        Err(_) if folder.is_dir() => {}
        created => created.map_err(at(folder))?,
    }
    Ok(sync_folder(parent)?)
}

/// As [`prepare_folders`] for a file that may be missing. The cluster has no permissions for the folders
/// above a place, so those get the default ones, with which the application can pass them.
pub(super) fn prepare_new_file(places: &Places, paths: &Paths) -> Result<()> {
    paths.check_reachable()?;
    if let Some(above) = places.folder_of(&paths.database).as_deref().and_then(Path::parent) {
        let create = |path: &Path| exposed::in_folder(path, |path| fs::create_dir(path));
        create_folder_with(above, &create)?;
    }
    prepare_folders(paths)
}

/// Creates the folders of `paths`, and checks that no link leads elsewhere.
fn prepare_folders(paths: &Paths) -> Result<()> {
    paths.check_reachable()?;
    if resolve(&paths.database) != paths.database {
        return Err(damaged("its path has a symbolic link: put the real file or folder there"));
    }
    for file in [&paths.database, &paths.checksums] {
        if let Some(folder) = file.parent() {
            create_folder(folder)?;
        }
    }
    Ok(())
}

/// As [`Writer::open`], but returns `None` unless the file is a database in WAL mode.
pub(super) fn open_existing(
    paths: &Paths,
    synced: Option<Position>,
) -> Result<Option<Box<Writer>>> {
    if stamp_at(&paths.database).is_none() {
        return Ok(None);
    }
    prepare_folders(paths)?;
    match Writer::open(paths, synced) {
        Ok(writer) => Ok(Some(Box::new(writer))),
        Err(Error::NotADatabase | Error::NotWal) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Whether there is a file, other than one that was created just before a crash.
pub(super) fn holds_data(paths: &Paths) -> Result<bool> {
    let is_small = fs::metadata(&paths.database).is_ok_and(|found| found.len() <= MAX_EMPTY_BYTES);
    let is_new = is_small && is_empty_database(paths)?;
    Ok(stamp_at(&paths.database).is_some() && !is_new)
}

fn is_empty_database(paths: &Paths) -> Result<bool> {
    match open_existing(paths, None) {
        Ok(Some(writer)) => {
            Ok(writer.checksum() == EmptyDatabase(writer.shape().page_size).checksum())
        }
        Ok(None) => Ok(false),
        Err(error) if is_disk_fault(&error) => Ok(false),
        Err(error) => Err(error),
    }
}
