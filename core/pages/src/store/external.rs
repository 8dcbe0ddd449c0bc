//! Notices files that other programs have added, changed or deleted. The caller decides whether such
//! a change goes into the log or counts as damage.

use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};

use super::replay::stamp_at;
use super::{Database, File, Store, unavailable};
use crate::change::ChangeEncoder;
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::files::remove;
use crate::page::{MAGIC, Pages};
use crate::proto::{Change, Opened};
use crate::writer::Writer;

/// What is at the path of a database.
#[derive(Debug)]
pub enum Found {
    /// The file has every applied commit, or the database does not exist and has no file.
    Ready(Opened),
    /// A file that the log does not know.
    New,
    /// The file had the current version while this node was running, and is gone.
    Deleted(Error),
    /// The file has other content.
    Changed {
        /// What to report if the file is not adopted.
        error: Error,
        /// It had the current version while this node was running.
        is_recent: bool,
        /// This node had sealed it at the current version, so it has lost none of our commits.
        was_sealed: bool,
    },
}

impl Store {
    /// Opens the database `name` for its users, and checks that its files are still ours.
    ///
    /// # Errors
    /// The database's problem; `Unavailable` while it is being copied or is ahead of the log.
    pub fn inspect(&self, name: &str) -> Result<Found> {
        let (database, paths) = (self.database(name), self.places.paths(name));
        let mut file = database.file.lock();
        self.check_available(&file)?;
        if self.is_touched(&file, &paths.database) {
            self.close_touched(&mut file, &paths.database);
        }
        let updated = self.update(&database, &mut file, &[]);
        let (state, stamp) = (database.history.lock().state, stamp_at(&paths.database));
        let position = file.writer.as_ref().and_then(|writer| writer.position());
        match (updated, position) {
            (Ok(()), Some(at)) if !state.exists() && at.index > self.applied.load(SeqCst) => {
                return Err(unavailable("this node is catching up with the database: retry later"));
            }
            // The node crashed before it had removed a dropped database.
            (Ok(()), Some(_)) if !state.exists() => {
                file.writer = None;
                self.keep_aside(&paths)?;
            }
            (Ok(()), _) if !state.exists() && stamp.is_some() => return Ok(Found::New),
            (Ok(()), _) => {}
            (Err(error), None) if error.code() == "CORRUPTION_PAGES" && !file.is_damaged => {
                let has_volume = file.folder == self.places.folder_id(name);
                let was_current =
                    file.seen.filter(|(_, version)| *version == state.version && has_volume);
                let Some(stamp) = stamp else {
                    return was_current
                        .and(file.touched)
                        .map(|_| Found::Deleted(error.clone()))
                        .ok_or(error);
                };
                // Without the frames of our WAL, a file that was changed in place is incomplete.
                let is_recent = was_current
                    .zip(file.touched)
                    .is_some_and(|((seen, _), had_wal)| !had_wal || !stamp.is_same_file(seen));
                let seal = checksum_file(&paths.checksums).and_then(|it| it.seal().ok()?);
                let was_sealed = seal == Some(state.position());
                return Ok(Found::Changed { error, is_recent, was_sealed });
            }
            (Err(error), _) => return Err(error),
        }
        let (epoch, owner) = (self.memory.epoch(), self.memory.owner());
        Ok(Found::Ready(Opened { id: state.id, epoch, owner }))
    }

    /// Makes a deletion or a change of `name` count as damage from now on.
    pub fn reject(&self, name: &str) {
        let database = self.database(name);
        let mut file = database.file.lock();
        (file.seen, file.touched) = (None, None);
    }

    /// The names of the databases whose files may not be as this node has left them.
    pub fn find_touched(&self) -> Vec<String> {
        let is_suspect = |database: &Database| {
            let (state, paths) = (database.history.lock().state, self.places.paths(&database.name));
            let mut file = database.file.lock();
            if !state.exists() || file.is_lent || database.history.lock().problem.is_some() {
                return file.touched.is_some();
            }
            if file.seen.is_none() {
                let stored = checksum_file(&paths.checksums).and_then(|it| it.stamp().ok()?);
                let stamp = stored.filter(|stamp| Some(*stamp) == stamp_at(&paths.database));
                file.seen = stamp.map(|stamp| (stamp, state.version));
                file.folder = self.places.folder_id(&database.name);
                return file.seen.is_none();
            }
            self.is_touched(&file, &paths.database)
        };
        self.all().iter().filter(|it| is_suspect(it)).map(|it| it.name.clone()).collect()
    }

    /// The names of the SQLite files in the places that the log does not know, and that have not
    /// changed for `min_age`.
    pub fn find_new(&self, min_age: Duration) -> Vec<String> {
        let is_database = |name: &String| {
            let path = self.places.paths(name).database;
            let changed = path.metadata().and_then(|found| found.modified());
            let age = changed.ok().and_then(|at| env::wall_clock().duration_since(at).ok());
            let magic = || crate::file::File::open_existing(&path, false)?.read_array(0);
            age.is_none_or(|age| age >= min_age) && magic().is_ok_and(|magic| magic == *MAGIC)
        };
        self.places.list().filter(|name| !self.state(name).exists()).filter(is_database).collect()
    }

    /// Makes the file at the path of `name` the content of that database. The caller must hold its
    /// write lock. `prepare` must switch the file to WAL mode, and `send` must commit each change.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`].
    pub fn adopt(
        &self,
        name: &str,
        prepare: impl FnOnce(&Path) -> Result<()>,
        mut send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let (mut loan, paths) = (self.lend(name)?, self.places.paths(name));
        loan.writer = None;
        if let Some(had_wal) = &mut loan.database.file.lock().touched
            && std::mem::take(had_wal)
        {
            // These belong to the file that was replaced.
            ["-wal", "-shm"].iter().try_for_each(|suffix| remove(&paths.beside(suffix)))?;
        }
        prepare(&paths.database)?;
        let writer = self.open_existing(&paths, None)?.ok_or(crate::Error::NotADatabase)?;
        let writer = loan.writer.insert(writer);
        let encoder =
            ChangeEncoder { database: name, base: self.state(name), shape: writer.shape() };
        let numbers = 1..=encoder.shape.page_count;
        let change =
            encoder.encode(None, numbers, |it, page| Ok(writer.read(it, page)?), &mut send)?;
        send(change)
    }

    /// Reads all pages of `name`, after a reader has met one that does not match its checksum.
    ///
    /// # Errors
    /// The database's problem.
    pub fn verify(&self, name: &str) -> Result<()> {
        let mut loan = self.lend(name)?;
        if let Some(writer) = &mut loan.writer {
            let is_damaged = !writer.find_damage()?.is_empty();
            loan.database.file.lock().is_damaged = is_damaged;
            if !is_damaged {
                // The damage was in a checksum or in a frame's header, and a checkpoint replaces those.
                writer.truncate_wal()?;
            }
        }
        Ok(())
    }

    fn is_touched(&self, file: &File, path: &Path) -> bool {
        let expected = match &file.writer {
            Some(writer) if writer.is_in_place() != (true, true) => return true,
            Some(writer) => writer.stamp(),
            None => file.seen.filter(|_| file.touched.is_none()).map(|(stamp, _)| stamp),
        };
        expected.is_some_and(|expected| Some(expected) != stamp_at(path))
    }

    /// Drops the writer, so that the next one judges whatever is at `path` now.
    fn close_touched(&self, file: &mut File, path: &Path) {
        let mut had_wal = file.touched == Some(true);
        if let Some(mut writer) = file.writer.take() {
            let (_, has_own_wal) = writer.is_in_place();
            if !has_own_wal && writer.stamp() == stamp_at(path) {
                // If this fails, the database is repaired like any damaged one.
                _ = Writer::save_deleted_wal(&mut writer);
            }
            had_wal |= has_own_wal && writer.position().is_some() && writer.wal_bytes() > 0;
        }
        (file.touched, file.is_damaged) = (Some(had_wal), false);
        self.memory.next_epoch();
    }
}

impl Stamp {
    fn is_same_file(self, other: Stamp) -> bool {
        matches!((self, other), (Stamp::File([.., a]), Stamp::File([.., b])) if a == b)
    }
}

fn checksum_file(path: &Path) -> Option<ChecksumFile> {
    Some(ChecksumFile(crate::file::File::open_existing(path, false).ok()?.into()))
}
