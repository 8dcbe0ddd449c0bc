//! The four files of a database: [`Paths`] names them, and [`Files`] has them open.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use quorumlite_base::host::disk::Cause;
use quorumlite_base::host::exposed;
use quorumlite_base::host::files::sync_foreign_dir;
use xxhash_rust::xxh3::xxh3_64;

use crate::checksum_file::ChecksumFile;
use crate::error::{Error, Result};
pub(crate) use crate::file::remove;
use crate::file::{File, Lock, at, link_count, owner};
use crate::lock_file::{LockFile, OWN_SHARED_BYTE, SHARED_BYTES};
use crate::page::{MAGIC, Shape, page_checksum};
use crate::wal::{self, Recovered};
use crate::wal_index::WalIndex;

/// The descriptors of a writer, or of the readers of one database together: one for each file, and
/// one for mapping the WAL's index.
pub const DATABASE_DESCRIPTORS: usize = 5;

/// Where a database is.
#[derive(Debug, Clone)]
pub struct Paths {
    /// The SQLite file, as an absolute path without symbolic links. SQLite looks for the WAL and
    /// its index beside the real file.
    pub database: PathBuf,
    /// The checksums of its pages. This file can be in any folder, and is rebuilt if it is missing.
    pub checksums: PathBuf,
    /// Why a link on the way to the file cannot be followed. `database` is then in a folder that
    /// does not exist, so that nothing is read, written or removed through that link.
    pub obstacle: Option<quorumlite_base::error::Error>,
}

impl Paths {
    /// # Errors
    /// The [obstacle](Paths::obstacle), if there is one.
    pub fn check_reachable(&self) -> quorumlite_base::error::Result<()> {
        self.obstacle.clone().map_or(Ok(()), Err)
    }

    /// The path of the database with `suffix` appended.
    pub(crate) fn beside(&self, suffix: &str) -> PathBuf {
        with_suffix(&self.database, suffix)
    }

    /// Where a new database file is written before it gets its name. This name is short, because
    /// that of the database may be as long as the file system allows.
    pub(crate) fn partial(&self) -> PathBuf {
        let hash = xxh3_64(self.database.as_os_str().as_encoded_bytes());
        self.database.with_file_name(format!("{hash:016x}.quorumlite"))
    }

    /// Gives the WAL and its index the owner and the mode that the database file has now. SQLite does
    /// so whenever it creates them, but ours stay for as long as the node runs. A connection reports
    /// the file that it cannot open.
    #[cfg(unix)]
    pub fn share_wal(&self) {
        use std::os::unix::fs::MetadataExt;
        let rights = |found: fs::Metadata| (found.uid(), found.gid(), found.mode() & 0o777);
        let rights_at = |path: &Path| path.symlink_metadata().ok().map(rights);
        for path in ["-wal", "-shm"].map(|suffix| self.beside(suffix)) {
            if rights_at(&path).is_some_and(|own| Some(own) != rights_at(&self.database))
                && let Ok(database) = LockFile::read_only(&self.database, None).map(Arc::new)
                && let Ok((owner, group, mode)) = database.metadata().map(rights)
                && let Ok(file) = LockFile::read_only(&path, Some(&database))
                && file.is_in_place()
                && file.metadata().is_ok_and(|found| found.is_file() && found.nlink() == 1)
                && may_be_wal_or_index(&file)
            {
                _ = file.set_permissions(Some(owner), Some(group), mode);
            }
        }
    }

    /// Makes the names of all files durable.
    pub(crate) fn sync_folders(&self) -> Result<()> {
        let mut folders = vec![self.database.parent(), self.checksums.parent()];
        folders.dedup();
        folders.into_iter().flatten().try_for_each(sync_folder)
    }
}

/// Makes the names in `folder` durable.
pub(crate) fn sync_folder(folder: &Path) -> Result<()> {
    sync_foreign_dir(folder).map_err(|error| match Cause::of(&error) {
        Cause::Other if error.kind() != io::ErrorKind::NotFound => {
            Error::FolderSync(folder.to_owned(), error)
        }
        _ => at(folder)(error),
    })
}

/// Makes the name of `file` durable, or its removal.
pub(crate) fn sync_folder_of(file: &Path) -> Result<()> {
    file.parent().map_or(Ok(()), sync_folder)
}

pub(crate) struct Files {
    pub(crate) wal: Arc<File>,
    pub(crate) index: WalIndex,
    pub(crate) checksums: ChecksumFile,
    pub(crate) database: Arc<LockFile>,
}

impl Files {
    /// Opens the database file, and keeps others from deleting its WAL.
    pub(crate) fn open_database(paths: &Paths, is_writer: bool) -> Result<Arc<LockFile>> {
        let open = || File::open_existing(&paths.database, is_writer);
        let database = LockFile::open(&paths.database, is_writer, None, open)?;
        if database.try_lock(OWN_SHARED_BYTE, Lock::Shared)? {
            Ok(Arc::new(database))
        } else {
            Err(Error::Locked)
        }
    }

    /// Opens the other files, and creates those that are missing.
    pub(crate) fn open_for_writer(paths: &Paths, database: Arc<LockFile>) -> Result<Files> {
        let open = |path: &Path| File::open_beside(path, &database);
        let index = paths.beside("-shm");
        let index = LockFile::open(&index, true, Some(&database), || open(&index))?;
        check_not_planted(&index, &database)?;
        let index = WalIndex::for_writer(index)?;
        let wal = open(&paths.beside("-wal"))?;
        check_not_planted(&wal, &database)?;
        Ok(Files {
            index,
            wal: wal.into(),
            checksums: ChecksumFile(open(&paths.checksums)?.into()),
            database,
        })
    }

    pub(crate) fn open_for_reader(paths: &Paths, checksums: Option<&fs::File>) -> Result<Files> {
        let database = Files::open_database(paths, false)?;
        let index = paths.beside("-shm");
        let open = |path: &Path, is_writable| match File::open_existing(path, is_writable) {
            Err(Error::Io(_, e)) if e.kind() == io::ErrorKind::NotFound => Err(Error::NotOpen),
            opened => opened,
        };
        let index = LockFile::open(&index, true, Some(&database), || open(&index, true))?;
        let open_checksums = || match checksums {
            Some(lent) => File::lent(&paths.checksums, lent),
            None => open(&paths.checksums, false),
        };
        Ok(Files {
            index: WalIndex::for_reader(index)?,
            wal: open(&paths.beside("-wal"), false)?.into(),
            checksums: ChecksumFile(open_checksums()?.into()),
            database,
        })
    }

    pub(crate) fn try_clone(&self) -> Result<Files> {
        let Files { wal, index, checksums, database } = self;
        let wal = wal.clone();
        let checksums = checksums.clone();
        let database = database.clone();
        Ok(Files { wal, index: index.try_clone()?, checksums, database })
    }

    /// Whether a clone has these files too.
    pub(crate) fn are_shared(&self) -> bool {
        Arc::strong_count(&self.wal) > 1
    }

    /// Whether they are the files that opening `paths` would find.
    pub(crate) fn are_at(&self, paths: &Paths) -> bool {
        self.database.path() == paths.database
            && self.database.is_in_place()
            && self.wal.is_in_place()
            && self.index.is_in_place()
            && self.checksums.0.is_in_place()
    }

    /// Reads a page from the database file, without verifying it.
    pub(crate) fn read_database(&self, shape: Shape, number: u32, page: &mut [u8]) -> Result<()> {
        if number == shape.lock_page() {
            page.fill(0);
            return Ok(());
        }
        self.database.read(u64::from(number - 1) * u64::from(shape.page_size), page)
    }

    /// Deletes the WAL, which must be empty, and its index, unless somebody else has the database
    /// open.
    pub(crate) fn remove_wal_if_unused(self, paths: &Paths) -> Result<()> {
        let Files { database, wal, index, .. } = self;
        // Windows does not delete a file that is mapped.
        drop((wal, index));
        database.unlock(OWN_SHARED_BYTE)?;
        if database.try_lock(SHARED_BYTES, Lock::Exclusive)? {
            // Another program may have come and gone since the locks were released.
            let wal = paths.beside("-wal");
            if fs::metadata(&wal).is_ok_and(|found| found.len() == 0) {
                remove(&paths.beside("-shm"))?;
                remove(&wal)?;
            }
        }
        Ok(())
    }
}

/// Whether `file` begins as a WAL or its index does, or as one that nobody has written yet.
fn may_be_wal_or_index(file: &File) -> bool {
    let Ok(start) = file.read_array(0) else { return false };
    let is_wal = u32::from_be_bytes(start) & !1 == wal::MAGIC;
    let is_index = u32::from_ne_bytes(start) == wal::FORMAT_VERSION;
    is_wal || is_index || start == [0; 4]
}

/// Whoever may write a folder can give any file there the name of a WAL or its index. Root would then
/// give that file to the owner of the `database`.
fn check_not_planted(file: &File, database: &File) -> Result<()> {
    let has_other_owner =
        || Ok::<_, Error>(owner(&file.metadata()?) != owner(&database.metadata()?));
    if may_be_wal_or_index(file) || !exposed::is_exposed(file.path()) || !has_other_owner()? {
        return Ok(());
    }
    let reason = "it is not SQLite's file, and has another owner than the database: move it away";
    Err(at(file.path())(io::Error::other(reason)))
}

/// Call this before root's SQLite opens the database at `path`, which gives the WAL and its index
/// the owner of that file.
///
/// # Errors
/// `Io` if another user's file has the name of one of them.
pub fn check_wal_not_planted(path: &Path) -> Result<()> {
    let database = Arc::new(LockFile::read_only(path, None)?);
    for suffix in ["-wal", "-shm"] {
        if let Ok(file) = LockFile::read_only(&with_suffix(path, suffix), Some(&database)) {
            check_not_planted(&file, &database)?;
        }
    }
    Ok(())
}

/// Removes the files of a deleted database, whose WAL or journal SQLite would apply to a new one.
pub(crate) fn remove_journals(paths: &Paths) -> Result<()> {
    ["-wal", "-shm", "-journal"].iter().try_for_each(|suffix| remove(&paths.beside(suffix)))
}

/// Whether the WAL has commits, and a [`Writer`](crate::Writer) has made all of them.
pub(crate) fn has_own_wal(paths: &Paths) -> bool {
    open_own_wal(paths).is_some()
}

fn open_own_wal(paths: &Paths) -> Option<(File, Recovered, ChecksumFile)> {
    let wal = File::open_existing(&paths.beside("-wal"), false).ok()?;
    let recovered = wal::recover(&wal).ok()??;
    let checksums = ChecksumFile::open(&paths.checksums)?;
    checksums.has_record_of(&recovered.state).then_some((wal, recovered, checksums))
}

/// Whether our own WAL lies beside a file with a page that no checkpoint can have written. If the
/// WAL has that page too, both together look sound, and the next checkpoint would destroy that
/// file.
pub(crate) fn wal_covers_foreign_file(paths: &Paths) -> Result<bool> {
    let Some((wal, Recovered { state, pages }, checksums)) = open_own_wal(paths) else {
        return Ok(false);
    };
    let mut page = state.shape.zeros();
    // A page of zeros has the checksum 0, and a partial checkpoint can leave such gaps.
    let mut in_wal = BTreeSet::from([0]);
    for (frame, number) in (1..).zip(pages) {
        state.read(&wal, frame, &mut page)?;
        in_wal.insert(page_checksum(number, &page));
    }
    let database = Files::open_database(paths, false)?;
    let page_size = u64::from(state.shape.page_size);
    let stored = checksums.checksums((database.len()? / page_size) as u32)?;
    // The first page of a new file has no stored checksum.
    for (number, stored) in (1..).zip(stored).skip(1) {
        if number != state.shape.lock_page() {
            database.read(u64::from(number - 1) * page_size, &mut page)?;
            let found = page_checksum(number, &page);
            if found != stored && !in_wal.contains(&found) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

pub(crate) fn is_sqlite_file(path: &Path) -> bool {
    let file = LockFile::read_only(path, None);
    file.and_then(|file| file.read_array(0)).is_ok_and(|magic| magic == *MAGIC)
}

pub(crate) fn has_other_names(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| link_count(&found) > 1)
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    OsString::from_iter([path.as_os_str(), suffix.as_ref()]).into()
}
