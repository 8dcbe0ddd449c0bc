//! [`Copies`]: the last versions of dropped and replaced databases, kept for a while because one
//! mistake reaches every replica.
//!
//! ```text
//! databases/dropped/<time>-<version>/name.quorumlite   the name of the database
//!                                   /<file>            its copy, if this machine has one
//! ```
//!
//! The time is in microseconds since 1970. A record outlives a copy that expires for lack of space.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::Space;
use quorumlite_base::host::{files, system};
use quorumlite_base::sync::Mutex;

use crate::file::at;
use crate::files::{Paths, remove, sync_folder};
use crate::places::FOLDER;
use crate::store::FILES_TARGET;
use crate::store::disk::{create_folder, stamp_at};

/// How long a copy is kept if there is space.
const RETENTION: Duration = Duration::from_secs(3600);
const NAME_FILE: &str = "name.quorumlite";
const PARTIAL_FILE: &str = "partial.quorumlite";

pub(in crate::store) struct Copies {
    folder: PathBuf,
    /// Oldest first.
    records: Mutex<Vec<Record>>,
    expiring: Mutex<()>,
    is_enabled: AtomicBool,
}

#[derive(Clone)]
struct Record {
    path: PathBuf,
    time: Duration,
    version: u64,
    /// Empty for [retired](Copies::retire) files.
    name: String,
    bytes: u64,
}

/// The folder in which the node in `dir` keeps dropped and replaced databases.
pub fn copies_folder(dir: &Path) -> PathBuf {
    dir.join(FOLDER).join("dropped")
}

impl Copies {
    pub(in crate::store) fn open(dir: &Path) -> Copies {
        let folder = copies_folder(dir);
        let paths = files::list(&folder).unwrap_or_default();
        let mut records: Vec<_> = paths.into_iter().filter_map(Record::read).collect();
        records.sort_by_key(|record| record.time);
        let records = Mutex::new(records);
        Copies { folder, records, expiring: Mutex::default(), is_enabled: AtomicBool::new(true) }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled.load(SeqCst)
    }

    /// Keeps no further copies, and deletes those that exist.
    pub(super) fn disable(&self) -> Result<()> {
        self.is_enabled.store(false, SeqCst);
        self.records.lock().clear();
        if self.folder.exists() {
            files::remove_dir_all(&self.folder).map_err(at(&self.folder))?;
        }
        Ok(())
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.records.lock().iter().map(|record| record.name.clone()).collect()
    }

    /// The version at which `name` was last dropped or replaced, unless it was renamed afterwards.
    pub(super) fn last_version_of(&self, name: &str) -> Option<u64> {
        let version = self.records.lock().iter().rfind(|record| record.name == name)?.version;
        (version != 0).then_some(version)
    }

    /// The copy of a database at `version`.
    pub(super) fn find(&self, version: u64) -> Option<PathBuf> {
        self.record_of(version).map(|record| record.copy()).filter(|copy| copy.exists())
    }

    /// Records that `version` was the last one of `name`, and returns the path for its copy.
    pub(super) fn record(&self, name: &str, version: u64) -> Result<PathBuf> {
        if let Some(record) = self.record_of(version) {
            return Ok(record.copy());
        }
        self.add_named_record(name, version)
    }

    /// Records that `name` has become free without a loss of data.
    pub(super) fn note_rename(&self, name: &str) -> Result<()> {
        if self.last_version_of(name).is_some() {
            self.add_named_record(name, 0)?;
        }
        Ok(())
    }

    fn add_named_record(&self, name: &str, version: u64) -> Result<PathBuf> {
        let record = self.add_record(name, version)?;
        let file = record.path.join(NAME_FILE);
        files::create(&file)
            .and_then(|mut new| new.write_all(name.as_bytes()))
            .map_err(at(&file))?;
        files::sync(&file).map_err(at(&file))?;
        Ok(record.copy())
    }

    /// Makes the complete and synced `file` the copy of `name` at `version`, by renaming it.
    pub(super) fn take(&self, name: &str, version: u64, file: &Path) -> Result<()> {
        let copy = self.record(name, version)?;
        system::rename(file, &copy).map_err(at(&copy))?;
        let folder = copy.with_file_name("");
        self.measure(&folder);
        Ok(sync_folder(&folder)?)
    }

    /// Lets `write` create and sync the copy of `name` at `version`, if there is room for its
    /// `bytes`.
    pub(super) fn write(
        &self,
        name: &str,
        version: u64,
        bytes: u64,
        write: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        if !self.is_enabled() {
            return Ok(());
        }
        let partial = self.record(name, version)?.with_file_name(PARTIAL_FILE);
        // The commit that replaces the database needs room too.
        if Space::at(&self.folder).is_some_and(|space| space.free < 2 * bytes + min_free(space)) {
            return Ok(());
        }
        let written = write(&partial).and_then(|()| self.take(name, version, &partial));
        written.inspect_err(|_| _ = remove(&partial))
    }

    /// Removes files that cannot undo anything by themselves, and keeps them here if that is cheap.
    /// Returns where the last one is.
    pub(in crate::store) fn retire(
        &self,
        paths: &Paths,
        suffixes: &[&str],
    ) -> Result<Option<PathBuf>> {
        let mut last = None;
        let record = self.is_enabled().then(|| self.add_record("", 0));
        let folder = record.and_then(Result::ok).map(|record| record.path);
        for suffix in suffixes {
            let path = paths.beside(suffix);
            if let Some(folder) = &folder
                && stamp_at(&path).is_some()
            {
                let target = folder.join(format!("outdated{suffix}"));
                // A WAL on another volume is small enough to be copied.
                let copy = || !suffix.is_empty() && files::copy(&path, &target).is_ok();
                last = (system::rename(&path, &target).is_ok() || copy()).then_some(target);
                self.measure(folder);
            }
            remove(&path)?;
        }
        Ok(last)
    }

    /// Deletes the copies that are too old, and the oldest large ones if space is short. One stays
    /// if its name and version are `needed`.
    pub(super) fn expire(&self, needed: impl Fn(&str, u64) -> bool) {
        let _expiring = self.expiring.lock();
        let records = self.records.lock().clone();
        let mut total: u64 = records.iter().map(|record| record.bytes).sum();
        let mut space = (total > 0).then(|| Space::at(&self.folder)).flatten();
        // Deleting a much smaller copy than the others would free almost nothing.
        let count = records.iter().filter(|record| record.bytes > 0).count().max(1);
        let small = total / count as u64 / 2;
        let newest =
            records.iter().rfind(|record| record.bytes > small).map(|record| record.path.clone());
        for record in records {
            let is_old = unix_time().abs_diff(record.time) >= RETENTION;
            let is_last = Some(&record.path) == newest.as_ref();
            let is_short =
                |space: Space| space.free < min_free(space) || (!is_last && total > space.free / 2);
            let lacks_space = record.bytes > small && space.is_some_and(is_short);
            let has_expired = is_old || lacks_space;
            if !has_expired || needed(&record.name, record.version) {
                continue;
            }
            self.delete(&record, is_old);
            total -= record.bytes;
            if let Some(space) = &mut space {
                space.free += record.bytes;
            }
        }
    }

    fn delete(&self, record: &Record, is_old: bool) {
        if record.bytes > 0 && !record.name.is_empty() {
            let reason = if is_old { "it is an hour old" } else { "the disk needs the space" };
            tracing::warn!(
                target: FILES_TARGET,
                "the copy of the database {:?} in {} has expired, because {reason}",
                record.name,
                record.path.display()
            );
        }
        for file in data_files(&record.path) {
            _ = remove(&file);
        }
        self.measure(&record.path);
        if is_old {
            _ = files::remove_dir_all(&record.path);
            self.records.lock().retain(|other| other.path != record.path);
        }
    }

    fn record_of(&self, version: u64) -> Option<Record> {
        let is_wanted = |record: &&Record| record.version == version && !record.name.is_empty();
        self.records.lock().iter().rfind(is_wanted).cloned()
    }

    fn add_record(&self, name: &str, version: u64) -> Result<Record> {
        let time = unix_time();
        let path = self.folder.join(format!("{}-{version:x}", time.as_micros()));
        create_folder(&path)?;
        let record = Record { path, time, version, name: name.to_owned(), bytes: 0 };
        self.records.lock().push(record.clone());
        Ok(record)
    }

    fn measure(&self, path: &Path) {
        let bytes = size_of_data(path);
        if let Some(record) = self.records.lock().iter_mut().rfind(|record| record.path == path) {
            record.bytes = bytes;
        }
    }
}

impl Record {
    fn read(path: PathBuf) -> Option<Record> {
        let (time, version) = path.file_name()?.to_str()?.split_once('-')?;
        Some(Record {
            time: Duration::from_micros(time.parse().ok()?),
            version: u64::from_str_radix(version, 16).unwrap_or(0),
            name: fs::read_to_string(path.join(NAME_FILE)).unwrap_or_default(),
            bytes: size_of_data(&path),
            path,
        })
    }

    fn copy(&self) -> PathBuf {
        self.path.join(self.name.rsplit('/').next().unwrap_or_default())
    }
}

/// Version 0.3 kept single files instead of folders.
fn data_files(record: &Path) -> impl Iterator<Item = PathBuf> {
    let all = files::list(record).unwrap_or_else(|_| vec![record.to_owned()]);
    all.into_iter().filter(|file| !file.ends_with(NAME_FILE))
}

fn size_of_data(record: &Path) -> u64 {
    data_files(record).filter_map(|file| files::len(&file).ok()).sum()
}

/// The bytes that the copies leave free in any case.
pub(in crate::store) fn min_free(space: Space) -> u64 {
    4 * space.ballast()
}

pub(in crate::store) fn unix_time() -> Duration {
    env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default()
}
