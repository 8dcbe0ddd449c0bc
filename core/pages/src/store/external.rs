//! Notices files that other programs have added, changed or deleted. The caller decides whether such
//! a change goes into the log or counts as damage.

use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};

use super::replay::stamp_at;
use super::{Database, File, Store, Touch, unavailable};
use crate::change::ChangeEncoder;
use crate::checksum_file::ChecksumFile;
use crate::files::Paths;
use crate::page::{MAGIC, Pages, set_shows_wal, shows_wal};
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
        self.notice_changes(name, &mut file);
        // A replacement that is recorded after the update changes the epoch after this.
        let (epoch, owner) = (self.memory().epoch(), self.memory().owner());
        let updated = self.update(&database, &mut file);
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
            (Ok(()), _) => file.writer.as_mut().map_or(Ok(()), |it| it.repair_position())?,
            // A file with a position is an earlier copy, which the application may have put back.
            (Err(error), _)
                if error.code() == ErrorCode::CorruptionPages
                    && !file.is_damaged
                    && (position.is_none() || file.touched.is_some()) =>
            {
                let has_volume = file.volume == self.places.volume_of(name);
                let is_current = file.seen.is_some_and(|(_, version)| version == state.version);
                let touch = file.touched.filter(|_| is_current && has_volume);
                if stamp.is_none() {
                    return touch.map(|_| Found::Deleted(error.clone())).ok_or(error);
                }
                let is_recent = touch == Some(Touch::Whole);
                let seal = checksum_file(&paths.checksums).and_then(|it| it.seal().ok()?);
                let was_sealed = seal == Some(state.position());
                return Ok(Found::Changed { error, is_recent, was_sealed });
            }
            (Err(error), _) => return Err(error),
        }
        Ok(Found::Ready(Opened { id: state.id, epoch, owner }))
    }

    /// Lets a connection see `name` as absent, if the applied log has no such database and the file
    /// comes from a later creation, which a crash may have interrupted. [Inspect](Store::inspect)
    /// the database first.
    pub fn open_before_creation(&self, name: &str) -> Option<Opened> {
        let database = self.database(name);
        let file = database.file.lock();
        self.check_available(&file).ok()?;
        let opened = Opened { id: 0, epoch: self.memory().epoch(), owner: self.memory().owner() };
        let is_ours = match &file.writer {
            Some(writer) => writer.position().is_some() || writer.shape().page_count == 1,
            // See `Writer::create`.
            None => {
                self.places.paths(name).checksums.metadata().is_ok_and(|found| found.len() == 0)
            }
        };
        let exists = database.history.lock().state.exists();
        (is_ours && !exists).then_some(opened)
    }

    /// Makes a deletion or a change of `name` count as damage from now on. Returns whether the log had
    /// enough to repair it.
    pub fn reject(&self, name: &str) -> bool {
        let database = self.database(name);
        let mut file = database.file.lock();
        file.touched.take().and(file.seen.take()).is_some()
            && self.update(&database, &mut file).is_ok()
    }

    /// The names of the databases whose files may not be as this node has left them. Those that are closed
    /// are looked at only if `includes_closed`, since there can be very many.
    pub fn find_touched(&self, includes_closed: bool) -> Vec<String> {
        let is_suspect = |database: &Database| {
            let (state, paths) = (database.history.lock().state, self.places.paths(&database.name));
            let mut file = database.file.lock();
            if !state.exists() || file.is_lent || database.history.lock().problem.is_some() {
                return file.touched.is_some();
            }
            if file.seen.is_none() {
                // The stamp shows that nobody has touched the file, but not that it has these commits.
                if !database.history.lock().unsynced.is_empty() {
                    return true;
                }
                let stored = checksum_file(&paths.checksums).and_then(|it| it.stamp().ok()?);
                let stamp = stored.filter(|stamp| Some(*stamp) == stamp_at(&paths.database));
                file.seen = stamp.map(|stamp| (stamp, state.version));
                file.volume = self.places.volume_of(&database.name);
                return file.seen.is_none();
            }
            self.is_touched(&file, &paths.database)
        };
        let databases = if includes_closed { self.all() } else { self.open.lock().clone().into() };
        databases.iter().filter(|it| is_suspect(it)).map(|it| it.name.clone()).collect()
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
    /// write lock. `prepare` must switch the file to WAL mode and return whether it was in that mode
    /// before. `send` must commit each change.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`].
    pub fn adopt(
        &self,
        name: &str,
        prepare: impl FnOnce(&Path) -> Result<bool>,
        mut send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let (mut loan, paths) = (self.lend(name)?, self.places.paths(name));
        loan.writer = None;
        let had_wal = prepare(&paths.database)?;
        let writer = self.open_existing(&paths, None)?.ok_or(crate::Error::NotADatabase)?;
        let writer = loan.writer.insert(writer);
        let encoder =
            ChangeEncoder { database: name, base: self.state(name), shape: writer.shape() };
        let numbers = 1..=encoder.shape.page_count;
        let change =
            encoder.encode(None, numbers, |it, page| Ok(writer.read(it, page)?), &mut send)?;
        let encoder = ChangeEncoder { base: change.result(), ..encoder };
        send(change)?;
        let mut first = encoder.shape.zeros();
        writer.read(1, &mut first)?;
        if had_wal || !shows_wal(&first) {
            return Ok(());
        }
        set_shows_wal(&mut first, false);
        let read = |_, page: &mut [u8]| {
            page.copy_from_slice(&first);
            Ok(())
        };
        let change = encoder.encode(Some(&mut **writer), [1], read, &mut send)?;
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

    /// Drops the writer if another program has touched the files, so that the next one judges them.
    pub(super) fn notice_changes(&self, name: &str, file: &mut File) {
        let paths = self.places.paths(name);
        if !self.is_touched(file, &paths.database) {
            return;
        }
        let touch =
            file.writer.take().map_or(Touch::Whole, |writer| self.release(name, &paths, writer));
        (file.touched, file.is_damaged) = (file.touched.max(Some(touch)), false);
        self.memory().next_epoch();
    }

    /// Closes a writer whose files were touched, without losing the commits in its WAL.
    fn release(&self, name: &str, paths: &Paths, mut writer: Box<Writer>) -> Touch {
        let (has_database, has_wal) = writer.is_in_place();
        let is_unchanged = writer.stamp() == stamp_at(&paths.database);
        let is_complete = match has_database {
            _ if writer.position().is_none() || writer.wal_bytes() == 0 => true,
            true if has_wal || !is_unchanged => false,
            // The application may have renamed the database, or deleted the WAL.
            _ => writer.checkpoint_anywhere().unwrap_or(false),
        };
        drop(writer);
        match has_database {
            true if !is_complete => Touch::Partial,
            // SQLite would apply our WAL to the next file at this path.
            false if has_wal && self.discard(name, paths, &["-wal", "-shm"]).is_err() => {
                Touch::Partial
            }
            _ => Touch::Whole,
        }
    }
}

fn checksum_file(path: &Path) -> Option<ChecksumFile> {
    Some(ChecksumFile(crate::file::File::open_existing(path, false).ok()?.into()))
}
