//! Gets files out of the way. One that may have data which the cluster never had is **set aside**: it is
//! renamed to `FILE.kept-TIME.quorumlite`, and reported until the user deletes it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::{files, system};
use quorumlite_base::sync::Mutex;

use super::copies::unix_time;
use super::replay::stamp_at;
use super::{FILES_TARGET, Store};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::file::{File, at};
use crate::files::{Paths, has_own_wal, remove, remove_journals, sync_folder, with_suffix};
use crate::places::{MAIN, RESERVED_SUFFIX};

/// Follows the path of a database in that of a file that was set aside.
const KEPT: &str = ".kept-";
/// The status is read many times a second, so it cannot look at every file.
const MAX_LISTED: usize = 100;

#[derive(Default)]
pub(super) struct KeptFiles {
    /// The name of the database, by the path of the file that was set aside.
    files: Mutex<BTreeMap<PathBuf, String>>,
    /// See [`Store::note_duplicate`].
    duplicates: Mutex<BTreeMap<String, Stamp>>,
}

/// Where the file at `path` was before it was set aside, if it was.
pub fn original_path(path: &Path) -> Option<PathBuf> {
    let file = path.file_name()?.to_str()?.strip_suffix(RESERVED_SUFFIX)?;
    Some(path.with_file_name(file.rsplit_once(KEPT)?.0))
}

impl Store {
    /// Up to 100 files that were set aside and still exist, each with the name of its database.
    pub fn kept_files(&self) -> Vec<(PathBuf, String)> {
        let mut files = self.kept.files.lock();
        let mut listed = Vec::new();
        files.retain(|path, name| {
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

    /// Adds the files that were set aside before this node started to [`Store::kept_files`].
    pub fn find_kept_files(&self) {
        let names = self.catalog().into_iter().map(|(name, _)| name);
        let names: BTreeMap<_, _> =
            names.map(|name| (self.places.paths(&name).database, name)).collect();
        let mut folders: BTreeSet<_> = self.places.existing_folders().collect();
        folders.extend(names.keys().filter_map(|path| Some(path.parent()?.to_owned())));
        for path in folders.iter().flat_map(|folder| files::list(folder).unwrap_or_default()) {
            let Some(original) = original_path(&path) else { continue };
            if let Some(name) = names.get(&original).cloned().or(self.places.name_of(&original)) {
                self.kept.files.lock().insert(path, name);
            }
        }
        if let Some((path, _)) = self.kept_files().pop() {
            let path = path.display();
            tracing::warn!(target: FILES_TARGET, "{path} is still kept: see `quorumlite status`");
        }
    }

    /// Says that the cluster is adopting a file with all the data of this machine's file `name`. That
    /// need not be kept, unless it changes.
    pub fn note_duplicate(&self, name: &str) {
        if let Some(stamp) = stamp_at(&self.places.paths(name).database) {
            self.kept.duplicates.lock().insert(name.to_owned(), stamp);
        }
    }

    /// Sets the file at the path of `name` aside, unless it is that database's own.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn set_aside_foreign(&self, name: &str) -> Result<()> {
        let database = self.database(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        self.notice_changes(&database, &mut file);
        if let Some(change) = &mut file.change {
            // The missing file must not count as deleted.
            change.is_recent = false;
        } else if database.history.lock().state.exists() {
            return Ok(());
        }
        file.writer = None;
        self.set_aside(name)
    }

    /// Renames the file of `name` and its journals, and tells the user.
    pub(super) fn set_aside(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        let Some(found) = stamp_at(&paths.database) else { return Ok(()) };
        let stored =
            ChecksumFile::open(&paths.checksums).and_then(|checksums| checksums.stamp().ok()?);
        if stored.is_some_and(|ours| ours.inode() != 0 && !ours.describes(found)) {
            self.retire_own_wal(&paths)?;
        }
        ChecksumFile::clear_stamp(&paths.checksums)?;
        let journals = journals_with_data(&paths.database);
        let duplicate = self.kept.duplicates.lock().remove(name);
        if journals.is_empty() && duplicate.is_some_and(|noted| noted.describes(found)) {
            self.copies.retire(&paths, &[""])?;
        } else {
            let same = journals.is_empty().then(|| self.find_same_kept(name, &paths)).flatten();
            let kept = same.unwrap_or_else(|| new_kept_path(&paths));
            for suffix in journals.into_iter().chain([""]) {
                let from = paths.beside(suffix);
                system::rename(&from, with_suffix(&kept, suffix)).map_err(at(&from))?;
            }
            self.report_kept(name, kept);
        }
        remove_journals(&paths)?;
        forget(&paths)
    }

    /// As [`Store::set_aside`], for the files with `suffixes`, which also stay where they are.
    pub(super) fn copy_aside(&self, name: &str, suffixes: &[&str]) -> Result<()> {
        let paths = self.places.paths(name);
        if let Some(same) = self.find_same_kept(name, &paths).filter(|_| suffixes == [""]) {
            self.report_kept(name, same);
            return Ok(());
        }
        let kept = new_kept_path(&paths);
        for suffix in suffixes {
            let source = File::open_existing(&paths.beside(suffix), false)?;
            source.copy_to(&with_suffix(&kept, suffix))?;
        }
        paths.sync_folders()?;
        self.report_kept(name, kept);
        Ok(())
    }

    /// A deployment that brings the same file every time must not fill the disk.
    fn find_same_kept(&self, name: &str, paths: &Paths) -> Option<PathBuf> {
        let is_same = |kept: &PathBuf| {
            journals_with_data(kept).is_empty()
                && File::have_same_bytes(kept, &paths.database).unwrap_or(false)
        };
        let all = self.kept.files.lock();
        let own: Vec<_> =
            all.iter().filter(|(_, owner)| *owner == name).map(|(kept, _)| kept.clone()).collect();
        drop(all);
        own.into_iter().find(is_same)
    }

    fn report_kept(&self, name: &str, kept: PathBuf) {
        tracing::warn!(target: FILES_TARGET, "{}", self.describe_kept(&kept, name));
        self.kept.files.lock().insert(kept, name.to_owned());
    }

    /// What the user should know about one of the [`Store::kept_files`].
    pub fn describe_kept(&self, kept: &Path, name: &str) -> String {
        format!(
            "{} was not the cluster's database, and was set aside as {}. Delete that file if it has \
             nothing that you need. To make it the database, run: {}",
            self.places.paths(name).database.display(),
            kept.display(),
            self.places.load_command(kept, name)
        )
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
        if stamp_at(&paths.database).is_none() {
            remove(&paths.beside("-wal"))?;
            remove(&paths.beside("-shm"))?;
        }
        forget(paths)
    }

    /// Removes our file of a dropped database, which a power cut or damage has made unrecognizable. It
    /// would otherwise be adopted as a new database.
    pub(super) fn drop_unrecognized(&self, name: &str, paths: &Paths) -> Result<()> {
        if self.holds_data(paths)? {
            return self.set_aside(name);
        }
        remove(&paths.database)?;
        self.remove_remains(paths)
    }

    /// Removes the file of `name` if the log has no such database and only this node can have written
    /// it. A snapshot can skip both the creation and the drop. The node must have caught up.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn drop_leftover(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        let database = self.database(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        let is_ours = name != MAIN && !self.places.has_place(name) && paths.checksums.exists();
        let is_identified = file.writer.as_ref().is_some_and(|writer| writer.position().is_some());
        if !is_ours || is_identified || database.history.lock().state.exists() {
            return Ok(());
        }
        file.writer = None;
        self.drop_unrecognized(name, &paths)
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

/// Removes the checksums. Without them, a file that returned after a power cut would be adopted.
fn forget(paths: &Paths) -> Result<()> {
    if let Some(folder) = paths.database.parent().filter(|folder| folder.exists()) {
        sync_folder(folder)?;
    }
    Ok(remove(&paths.checksums)?)
}
