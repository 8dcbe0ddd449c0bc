//! [`UndecidedFiles`]: the files that were set aside, but may be the application's real data.
//!
//! A file is usually set aside because it is a stray. But at a machine's first start, or on the one
//! that has last run the application, it may have the only copy of some commits. So the store
//! **watches** from its start until the node has compared the files with the log, and what it sets
//! aside meanwhile is **undecided**. That survives a restart, and ends when the node finds that the
//! cluster has had all of the file, when the user chooses, or when the file is removed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::host::files;
use quorumlite_base::sync::Mutex;

use crate::file::at;
use crate::files::{Paths, with_suffix};
use crate::markers::{self, read_list, write_list};
use crate::page::Pages;
use crate::places::Places;
use crate::writer::Writer;

/// Has the name of the database and the name of the file, for each undecided file.
const LIST: &str = "quorumlite.undecided";
/// The same for the files that are no longer undecided.
const DECIDED: &str = "quorumlite.decided";
/// Exists while a first start is unfinished, although the places are no longer new.
const FIRST_START: &str = "quorumlite.first-start";
/// The folder of the data directory that has a [`WorkingCopy`].
const COPY_FOLDER: &str = "undecided";

/// A file that waits for the user's decision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UndecidedFile {
    /// The database at whose path it was.
    pub name: String,
    /// Where it is now.
    pub path: PathBuf,
}

/// Why the store watches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Watch {
    /// The cluster has never seen the files of this machine.
    FirstStart,
    /// This machine has run the application last, which may have continued without the node.
    Return,
}

/// Its methods block, unless stated otherwise.
pub struct UndecidedFiles {
    places: Arc<Places>,
    watch: Mutex<Option<Watch>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The databases that stay watched, because their files could not be set aside in time.
    late: BTreeSet<String>,
    /// The databases that are not watched, because the members choose among their files.
    compared: BTreeSet<String>,
    /// Oldest first.
    files: Vec<UndecidedFile>,
    /// A deployment can bring one of these again, and the user is not asked twice.
    decided: Vec<UndecidedFile>,
}

/// A private copy of an undecided file, which is removed with this. Only one may exist at a time.
pub struct WorkingCopy {
    folder: PathBuf,
}

impl UndecidedFiles {
    pub(super) fn open(places: &Arc<Places>) -> Result<UndecidedFiles> {
        let mut state = State::default();
        let mut watch = None;
        if !places.is_empty() {
            state.files = read_files(places, LIST)?;
            state.decided = read_files(places, DECIDED)?;
            let new_places = markers::new_places(places.dir())?;
            if markers::ran_last(places.dir()) {
                watch = Some(Watch::Return);
            } else if places.keys().iter().all(|key| new_places.contains(key))
                || places.dir().join(FIRST_START).exists()
            {
                watch = Some(Watch::FirstStart);
            }
        }
        let places = places.clone();
        Ok(UndecidedFiles { places, watch: Mutex::new(watch), state: Mutex::new(state) })
    }

    /// Why the store is still watching, if it is. This does not block.
    pub fn watch(&self) -> Option<Watch> {
        *self.watch.lock()
    }

    /// Call this before a place stops being new, so that a restart continues a first start's watch.
    ///
    /// # Errors
    /// Disk errors.
    pub fn keep_watch(&self) -> Result<()> {
        let _state = self.state.lock();
        if self.watch() != Some(Watch::FirstStart) {
            return Ok(());
        }
        write_list(self.places.dir(), FIRST_START, &self.places.keys())
    }

    /// Ends the watch, except for the next file of each database in `late`.
    pub fn end_watch(&self, late: impl IntoIterator<Item = String>) {
        let mut state = self.state.lock();
        if self.watch.lock().take().is_some() {
            state.late.extend(late);
            if state.late.is_empty() && self.places.dir().join(FIRST_START).exists() {
                // After a failure, the next start only watches once more.
                _ = write_list(self.places.dir(), FIRST_START, &[]);
            }
        }
    }

    /// Says that the members compare their files of the database `name`. If those differ, the user
    /// is asked before any of them is set aside.
    pub fn note_compared(&self, name: &str) {
        self.state.lock().compared.insert(name.to_owned());
    }

    /// Call this before the file of `name` is set aside as `path`.
    pub(super) fn note_kept(&self, name: &str, path: &Path) -> Result<()> {
        let mut state = self.state.lock();
        let is_watched = self.watch().is_some() || state.late.contains(name);
        if !is_watched || state.compared.contains(name) || !self.places.has_place(name) {
            return Ok(());
        }
        let file = UndecidedFile { name: name.to_owned(), path: path.to_owned() };
        if state.decided.contains(&file) {
            return Ok(());
        }
        let mut files = state.files.clone();
        files.retain(|other| *other != file);
        files.push(file);
        self.save(&mut state, files)?;
        state.late.remove(name);
        Ok(())
    }

    /// The files of the database `name` that were undecided once. They need not exist any more.
    pub(super) fn decided_paths(&self, name: &str) -> Vec<PathBuf> {
        let state = self.state.lock();
        state
            .decided
            .iter()
            .filter(|file| file.name == name)
            .map(|file| file.path.clone())
            .collect()
    }

    /// The undecided files that still exist, oldest first.
    pub fn list(&self) -> Vec<UndecidedFile> {
        let mut files = self.state.lock().files.clone();
        files.retain(|file| file.path.exists());
        files
    }

    /// Makes the files that are `chosen` ordinary ones that were set aside.
    ///
    /// # Errors
    /// Disk errors.
    pub fn decide(&self, chosen: impl Fn(&UndecidedFile) -> bool) -> Result<()> {
        let mut state = self.state.lock();
        let (mut decided, files): (Vec<_>, Vec<_>) =
            state.files.iter().cloned().partition(|file| chosen(file));
        if decided.is_empty() {
            return Ok(());
        }
        self.save(&mut state, files)?;
        decided.append(&mut state.decided);
        decided.retain(|file| file.path.exists());
        state.decided = decided;
        write_files(&self.places, DECIDED, &state.decided)
    }

    /// Copies `file` with its journals.
    ///
    /// # Errors
    /// Disk errors.
    pub fn copy(&self, file: &UndecidedFile) -> Result<WorkingCopy> {
        let folder = self.places.dir().join(COPY_FOLDER);
        // A crash may have left one.
        _ = files::remove_dir_all(&folder);
        files::create_dir_all(&folder).map_err(at(&folder))?;
        let copy = WorkingCopy { folder };
        for suffix in ["", "-wal", "-journal"] {
            let from = with_suffix(&file.path, suffix);
            if suffix.is_empty() || from.exists() {
                files::copy(&from, &with_suffix(&copy.path(), suffix)).map_err(at(&from))?;
            }
        }
        Ok(copy)
    }

    fn save(&self, state: &mut State, files: Vec<UndecidedFile>) -> Result<()> {
        write_files(&self.places, LIST, &files)?;
        state.files = files;
        Ok(())
    }
}

fn read_files(places: &Places, list: &str) -> Result<Vec<UndecidedFile>> {
    let mut files = Vec::new();
    for [name, file] in read_list(&places.dir().join(list))?.as_chunks().0 {
        let path = places.paths(name).database.with_file_name(file);
        files.push(UndecidedFile { name: name.clone(), path });
    }
    Ok(files)
}

fn write_files(places: &Places, list: &str, files: &[UndecidedFile]) -> Result<()> {
    let mut items = Vec::new();
    for UndecidedFile { name, path } in files {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        items.extend([name.clone(), file.into_owned()]);
    }
    write_list(places.dir(), list, &items)
}

impl WorkingCopy {
    /// The database file.
    pub fn path(&self) -> PathBuf {
        self.folder.join("copy")
    }

    /// Its [checksum](Pages::checksum), or `None` if it has no table. It must be in WAL mode.
    ///
    /// # Errors
    /// Those of [`Writer::open`].
    pub fn checksum(&self) -> Result<Option<u64>> {
        let checksums = self.folder.join("checksums");
        let paths = Paths { database: self.path(), checksums, obstacle: None };
        let writer = Writer::open(&paths, None)?;
        Ok((writer.shape().page_count > 1).then(|| writer.checksum()))
    }
}

impl Drop for WorkingCopy {
    fn drop(&mut self) {
        _ = files::remove_dir_all(&self.folder);
    }
}
