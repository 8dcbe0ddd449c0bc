//! [`KeptFiles`]: gets files out of the way. One that may have data which the cluster never had is
//! **set aside**: it is renamed to `FILE.kept-TIME.quorumlite`, and reported until the user deletes
//! it.
//!
//! Whoever moves or removes a file here must have locked or borrowed it, and dropped its writer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::host::{files, system};
use quorumlite_base::sync::Mutex;

use super::FILES_TARGET;
use super::catalog::Catalog;
use super::disk::{holds_data, prepare_new_file, stamp_at, stored_stamp};
use super::errors::changed_again;
use super::undecided::{UndecidedFile, UndecidedFiles};
use super::undo::{Copies, unix_time};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::file::{File, at};
use crate::files::{Paths, has_own_wal, remove, remove_journals, sync_folder, with_suffix};
use crate::places::{Places, RESERVED_SUFFIX};

/// Follows the path of a database in that of a file that was set aside.
const KEPT: &str = ".kept-";
/// The status is read many times a second, so it cannot look at every file.
const MAX_LISTED: usize = 100;

/// The files that were set aside.
pub struct KeptFiles {
    places: Arc<Places>,
    catalog: Arc<Catalog>,
    copies: Arc<Copies>,
    undecided: Arc<UndecidedFiles>,
    /// The name of the database, by the path of the file that was set aside.
    files: Mutex<BTreeMap<PathBuf, String>>,
    /// See [`KeptFiles::note_duplicate`].
    duplicates: Mutex<BTreeMap<String, Stamp>>,
}

/// Where the file at `path` was before it was set aside, if it was.
pub fn original_path(path: &Path) -> Option<PathBuf> {
    let file = path.file_name()?.to_str()?.strip_suffix(RESERVED_SUFFIX)?;
    let (original, _time) = file.rsplit_once(KEPT)?;
    Some(path.with_file_name(original))
}

impl KeptFiles {
    pub(super) fn new(
        places: &Arc<Places>,
        catalog: &Arc<Catalog>,
        copies: &Arc<Copies>,
        undecided: &Arc<UndecidedFiles>,
    ) -> KeptFiles {
        KeptFiles {
            places: places.clone(),
            catalog: catalog.clone(),
            copies: copies.clone(),
            undecided: undecided.clone(),
            files: Mutex::default(),
            duplicates: Mutex::default(),
        }
    }

    /// Up to 100 files that were set aside and still exist, each with the name of its database.
    pub fn list(&self) -> Vec<(PathBuf, String)> {
        let mut listed = Vec::new();
        self.files.lock().retain(|path, name| {
            if listed.len() == MAX_LISTED {
                return true;
            }
            let exists = path.exists();
            if exists {
                listed.push((path.clone(), name.clone()));
            }
            exists
        });
        listed
    }

    /// Adds the files that were set aside before this node started to the [list](KeptFiles::list).
    pub fn find_earlier(&self) {
        let mut names = BTreeMap::new();
        for (name, _) in self.catalog.states() {
            names.insert(self.places.paths(&name).database, name);
        }
        let mut folders: BTreeSet<_> = self.places.existing_folders().collect();
        folders.extend(names.keys().filter_map(|path| path.parent()).map(Path::to_owned));
        for path in folders.iter().flat_map(|folder| files::list(folder).unwrap_or_default()) {
            let Some(original) = original_path(&path) else { continue };
            if let Some(name) = names.get(&original).cloned().or(self.places.name_of(&original)) {
                self.files.lock().insert(path, name);
            }
        }
        if let Some((path, _)) = self.list().pop() {
            let path = path.display();
            tracing::warn!(target: FILES_TARGET, "{path} is still kept: see `quorumlite status`");
        }
    }

    /// What the user should know about one of the [listed](KeptFiles::list) files.
    pub fn describe(&self, kept: &Path, name: &str) -> String {
        format!(
            "{} was not the cluster's database, and was set aside as {}. Delete that file if it \
             has nothing that you need. To make it the database, run: {}",
            self.places.paths(name).database.display(),
            kept.display(),
            self.places.load_command(kept, name)
        )
    }

    /// Says that the cluster is adopting a file with all the data of this machine's file `name`.
    /// That need not be kept, unless it changes.
    pub fn note_duplicate(&self, name: &str) {
        if let Some(stamp) = stamp_at(&self.places.paths(name).database) {
            self.duplicates.lock().insert(name.to_owned(), stamp);
        }
    }

    /// Renames the file of `name` and its journals, and tells the user.
    pub(super) fn set_aside(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        let Some(found) = stamp_at(&paths.database) else { return Ok(()) };
        let is_foreign = |ours: Stamp| ours.inode() != 0 && !ours.describes(found);
        if stored_stamp(&paths).is_some_and(is_foreign) {
            self.retire_own_wal(&paths)?;
        }
        ChecksumFile::clear_stamp(&paths.checksums)?;

        let journals = journals_with_data(&paths.database);
        let duplicate = self.duplicates.lock().remove(name);
        if journals.is_empty() && duplicate.is_some_and(|noted| noted.describes(found)) {
            self.copies.retire(&paths, &[""])?;
        } else {
            let same = if journals.is_empty() { self.find_same(name, &paths) } else { None };
            let kept = same.unwrap_or_else(|| new_kept_path(&paths));
            self.undecided.note_kept(name, &kept)?;
            for suffix in journals.into_iter().chain([""]) {
                let from = paths.beside(suffix);
                system::rename(&from, with_suffix(&kept, suffix)).map_err(at(&from))?;
            }
            self.report(name, kept);
        }
        remove_journals(&paths)?;
        remove_checksums(&paths)
    }

    /// As [`KeptFiles::set_aside`], but the database file also stays where it is.
    pub(super) fn copy_aside(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        if let Some(same) = self.find_same(name, &paths) {
            self.undecided.note_kept(name, &same)?;
            self.report(name, same);
            return Ok(());
        }
        let kept = new_kept_path(&paths);
        self.undecided.note_kept(name, &kept)?;
        self.copy(name, &[""], kept)
    }

    /// Keeps a copy of a file that is being adopted, with the WAL that it is about to lose.
    pub(super) fn copy_with_wal(&self, name: &str) -> Result<()> {
        self.copy(name, &["-wal", ""], new_kept_path(&self.places.paths(name)))
    }

    fn copy(&self, name: &str, suffixes: &[&str], kept: PathBuf) -> Result<()> {
        let paths = self.places.paths(name);
        for suffix in suffixes {
            let source = File::open_existing(&paths.beside(suffix), false)?;
            source.copy_to(&with_suffix(&kept, suffix))?;
        }
        paths.sync_folders()?;
        self.report(name, kept);
        Ok(())
    }

    /// Copies `file` to the path of its database, which the cluster does not have. Any other file
    /// there is set aside.
    ///
    /// # Errors
    /// Disk errors.
    pub fn put_back(&self, file: &UndecidedFile) -> Result<()> {
        let paths = self.places.paths(&file.name);
        let database = self.catalog.database(&file.name);
        let _locked = database.file.lock();
        if database.state().exists() {
            return Err(changed_again());
        }
        self.set_aside(&file.name)?;
        prepare_new_file(&self.places, &paths)?;
        remove_journals(&paths)?;
        for suffix in journals_with_data(&file.path) {
            let journal = File::open_existing(&with_suffix(&file.path, suffix), false)?;
            journal.copy_to(&paths.beside(suffix))?;
        }
        let partial = paths.partial();
        File::open_existing(&file.path, false)?.copy_to(&partial)?;
        system::rename(&partial, &paths.database).map_err(at(&paths.database))?;
        Ok(paths.sync_folders()?)
    }

    /// A kept file with the bytes of that at `paths`. A deployment that brings the same file every
    /// time must not fill the disk.
    fn find_same(&self, name: &str, paths: &Paths) -> Option<PathBuf> {
        // The earlier files are not listed yet while the node starts.
        let mut candidates = self.undecided.decided_paths(name);
        for (kept, owner) in self.files.lock().iter() {
            if owner == name {
                candidates.push(kept.clone());
            }
        }
        candidates.into_iter().find(|kept| {
            journals_with_data(kept).is_empty()
                && File::have_same_bytes(kept, &paths.database).unwrap_or(false)
        })
    }

    fn report(&self, name: &str, kept: PathBuf) {
        tracing::warn!(target: FILES_TARGET, "{}", self.describe(&kept, name));
        self.files.lock().insert(kept, name.to_owned());
    }

    /// Removes our outdated database file and its WAL, which are kept for a while if that is cheap.
    pub(super) fn retire(&self, paths: &Paths) -> Result<()> {
        self.copies.retire(paths, &["", "-wal"])?;
        Ok(())
    }

    /// Removes our WAL from beside another program's file, to which SQLite would apply it.
    pub(super) fn retire_own_wal(&self, paths: &Paths) -> Result<()> {
        if has_own_wal(paths) {
            self.copies.retire(paths, &["-wal"])?;
            remove(&paths.beside("-shm"))?;
        }
        Ok(())
    }

    /// Removes what belongs to a dropped database, except for another program's file at its path.
    pub(super) fn remove_remains(&self, paths: &Paths) -> Result<()> {
        self.retire_own_wal(paths)?;
        _ = remove(&paths.partial());
        if stamp_at(&paths.database).is_none() {
            remove(&paths.beside("-wal"))?;
            remove(&paths.beside("-shm"))?;
        }
        remove_checksums(paths)
    }

    /// Removes our file of a dropped database, which a power cut or damage has made unrecognizable.
    /// It would otherwise be adopted as a new database.
    pub(super) fn drop_unrecognized(&self, name: &str, paths: &Paths) -> Result<()> {
        if holds_data(paths)? {
            return self.set_aside(name);
        }
        remove(&paths.database)?;
        self.remove_remains(paths)
    }
}

/// The suffixes of the journals without which the database at `path` is incomplete.
fn journals_with_data(path: &Path) -> Vec<&'static str> {
    let has_data = |suffix: &&str| stamp_at(&with_suffix(path, suffix)).is_some();
    ["-wal", "-journal"].into_iter().filter(has_data).collect()
}

fn new_kept_path(paths: &Paths) -> PathBuf {
    let mut time = unix_time().as_millis();
    loop {
        let path = paths.beside(&format!("{KEPT}{time}{RESERVED_SUFFIX}"));
        if !path.exists() {
            return path;
        }
        time += 1;
    }
}

/// The removal of the database is synced first. Without checksums, a file that returned after a
/// power cut would be adopted.
fn remove_checksums(paths: &Paths) -> Result<()> {
    if let Some(folder) = paths.database.parent().filter(|folder| folder.exists()) {
        sync_folder(folder)?;
    }
    Ok(remove(&paths.checksums)?)
}
