//! Notices files that other programs have added, changed, moved or deleted.
//!
//! Such a change is **undecided** at first, and the log does not touch the file. The caller
//! [examines](Store::examine) it, and either commits what it means or [restores](Store::restore) the file.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::folder::FileId;

use super::replay::stamp_at;
use super::{Database, File, Store, unavailable};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::files::{Paths, is_sqlite_file, wal_covers_foreign_file};
use crate::lock_file::LockFile;
use crate::page::Pages;
use crate::places::Places;
use crate::proto::Opened;
use crate::writer::Writer;

/// What is at the path of a database that has no problem.
#[derive(Debug)]
pub enum Found {
    /// The file has every applied commit, or the database does not exist and has no file.
    Ready(Opened),
    /// A file that the log does not know.
    New,
}

/// The file at the path of a database is not the one that this node has left there.
#[derive(Clone)]
pub(super) struct ExternalChange {
    /// Our file. A rename does not change its stamp.
    pub(super) before: Stamp,
    /// The log index of its last commit.
    pub(super) index: u64,
    /// That file, complete, if it was open when it was moved or deleted.
    pub(super) descriptor: Option<Arc<LockFile>>,
    /// This process has seen the sound file, so a power cut is not the cause.
    pub(super) was_observed: bool,
    /// See [`Finding::is_recent`](super::Finding::is_recent).
    pub(super) is_recent: bool,
    pub(super) is_undecided: bool,
    /// This node has begun to commit the change, so a later file at the path is the application's.
    pub(super) is_accepted: bool,
    /// What is at the path, and since when.
    pub(super) latest: (Option<Stamp>, Instant),
}

impl ExternalChange {
    /// Our file, if it is open and nobody has written to it since.
    pub(super) fn previous_file(&self) -> Option<&LockFile> {
        let file = self.descriptor.as_deref()?;
        self.before.describes(Stamp::of(file).ok()?).then_some(file)
    }

    /// Whether our file is at `path`. Only an open descriptor keeps its inode from being reused.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        match &self.descriptor {
            Some(file) => FileId::of_target(path).is_ok_and(|found| file.id().ok() == Some(found)),
            None => stamp_at(path).is_some_and(|found| self.before.describes(found)),
        }
    }

    /// Whether `path` has another file, as opposed to ours with other content.
    pub(super) fn has_other_file(&self, path: &Path) -> bool {
        Stamp::at(path).is_some_and(|found| found.inode() != self.before.inode())
    }
}

impl Store {
    /// Opens the database `name` for its users, and checks that its files are still ours.
    ///
    /// # Errors
    /// The database's problem; `Unavailable` while it is being copied or is ahead of the log.
    pub fn inspect(&self, name: &str) -> Result<Found> {
        let database = self.database(name);
        let paths = self.places.paths(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        self.notice_changes(&database, &mut file);
        // A replacement that is recorded after the update changes the epoch after this.
        let epoch = self.memory().epoch();
        self.update(&database, &mut file)?;
        let state = database.history.lock().state;
        match file.writer.as_ref().and_then(|writer| writer.position()) {
            Some(at) if !state.exists() && at.index > self.applied.load(SeqCst) => {
                return Err(unavailable("this node is catching up with the database: retry later"));
            }
            // The node crashed before it had removed a dropped database.
            Some(_) if !state.exists() => {
                file.writer = None;
                self.set_aside(name)?;
            }
            None if !state.exists() && stamp_at(&paths.database).is_some() => {
                return Ok(Found::New);
            }
            _ => file.writer.as_mut().map_or(Ok(()), |writer| writer.repair_position())?,
        }
        Ok(Found::Ready(Opened { id: state.id, epoch, owner: self.memory().owner() }))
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

    /// Looks at the files, and returns the names of the databases that need a decision or a repair.
    /// A file that has changed within `settle_time` is left out, because it may be incomplete.
    ///
    /// Databases that are not in use are looked at only if `includes_idle`, since there can be very many.
    pub fn find_suspects(&self, settle_time: Duration, includes_idle: bool) -> BTreeSet<String> {
        if includes_idle {
            for database in self.all() {
                self.look_at(&database);
            }
        } else {
            let open = self.open.lock().clone();
            for database in open.iter().filter(|database| database.is_in_use()) {
                self.look_at(database);
            }
        }
        let names = self.problems().into_iter().map(|(name, _)| name);
        let settled = names.filter(|name| self.has_settled(name, settle_time));
        let reused =
            self.copies.names().into_iter().filter(|name| includes_idle && self.is_reused(name));
        settled.chain(reused).chain(self.find_written_arrivals()).collect()
    }

    /// Call this before committing the deletion or the new name of the file of `name`.
    pub fn accept_change(&self, name: &str) {
        if let Some(change) = &mut self.database(name).file.lock().change {
            change.is_accepted = true;
        }
    }

    /// Says that no change so far was made by an application that starts now.
    pub fn forget_recent_changes(&self) {
        self.written.clear();
        for database in self.all() {
            let mut file = database.file.lock();
            if !file.is_lent {
                self.notice_changes(&database, &mut file);
            }
            if let Some(change) = &mut file.change {
                change.is_recent = false;
            }
        }
    }

    /// The names of the SQLite files in `places` that the log does not know.
    pub fn find_new(&self, places: &Places) -> BTreeSet<String> {
        let unknown = places.list().filter(|name| !self.state(name).exists());
        unknown.filter(|name| is_sqlite_file(&places.paths(name).database)).collect()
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

    /// Makes a change of the file the problem of `database`, and locks a sound file.
    fn look_at(&self, database: &Arc<Database>) {
        let mut file = database.file.lock();
        let history = database.history.lock();
        if !history.state.exists() || file.is_lent || history.problem.is_some() {
            return;
        }
        drop(history);
        self.notice_changes(database, &mut file);
        if file.writer.is_none() && (file.seen.is_none() || self.can_lock(&database.name)) {
            _ = self.update(database, &mut file);
        }
    }

    fn has_settled(&self, name: &str, settle_time: Duration) -> bool {
        let database = self.database(name);
        let mut file = database.file.lock();
        let Some(change) = &mut file.change else { return true };
        let stamp = Stamp::at(&self.places.paths(name).database);
        if stamp != change.latest.0 {
            change.latest = (stamp, env::now());
        }
        env::since(change.latest.1) >= settle_time
    }

    /// Returns whether the file of `name` may be opened after `change`, and keeps what that would destroy.
    pub(super) fn prepare_to_open(&self, name: &str, change: &ExternalChange) -> Result<bool> {
        let paths = self.places.paths(name);
        if stamp_at(&paths.database).is_none() {
            return Ok(false);
        }
        let is_replaced = change.has_other_file(&paths.database);
        if change.is_undecided && change.was_observed {
            // Opening would also create files beside another program's database, which may be incomplete.
            return Ok(!is_replaced && !wal_covers_foreign_file(&paths)?);
        }
        let origin = ChecksumFile::open(&paths.checksums).and_then(|checksums| checksums.origin());
        // A power cut during a checkpoint leaves torn pages.
        let may_be_torn = !is_replaced
            && !change.was_observed
            && !origin.is_some_and(|origin| origin.is_from_this_boot());
        if !may_be_torn && wal_covers_foreign_file(&paths)? {
            self.copy_aside(name, &[""])?;
        }
        Ok(true)
    }

    /// Drops the writer if another program has touched the files, and records what it has changed.
    pub(super) fn notice_changes(&self, database: &Database, file: &mut File) {
        let paths = self.places.paths(&database.name);
        let was_seen = file.writer.is_some() || file.seen.is_some();
        if was_seen && !is_touched(file, &paths.database) {
            return;
        }
        // A sync or a commit can be the first to meet the other program's pages.
        let was_sound = file.is_damaged || database.history.lock().problem.is_none();
        let was_observed = file.seen.take().is_some() && was_sound;
        let in_memory = file
            .writer
            .as_ref()
            .and_then(|writer| Some((writer.stamp()?, writer.position()?.index)));
        let descriptor = file.writer.take().and_then(|writer| release(*writer, &paths.database));
        if was_seen {
            file.is_damaged = false;
            self.memory().next_epoch();
        }
        if file.change.is_some() {
            return;
        }
        // This node clears the stored stamp before it removes the file itself. That of an open file is
        // missing only if the data directory has moved too.
        let Some((before, index)) = stored_stamp(&paths).or(in_memory) else { return };
        let found = Stamp::at(&paths.database);
        if found.is_some_and(|found| before.describes(found)) {
            let history = database.history.lock();
            // The stamp shows that nobody has touched the file, but not that it has later commits.
            let is_current = history.state.exists() && history.unsynced.is_empty();
            if !was_seen && is_current && found == Some(before) && history.problem.is_none() {
                file.seen = found.map(|stamp| (stamp, history.state.version));
                drop(history);
                file.volume = self.places.volume_of(&database.name);
            }
        } else if was_observed || self.places.has_place(&database.name) {
            file.change = Some(ExternalChange {
                before,
                // The file may remember commits that a recovery has discarded.
                index: if was_observed { index } else { index.min(self.logged) },
                descriptor,
                was_observed,
                is_recent: was_observed,
                is_undecided: true,
                is_accepted: false,
                latest: (found, env::now()),
            });
        }
    }
}

/// The stamp of the database file as this node has left it, and the log index of its last commit.
fn stored_stamp(paths: &Paths) -> Option<(Stamp, u64)> {
    let checksums = ChecksumFile::open(&paths.checksums)?;
    let stamp = checksums.stamp().ok()??;
    let identifies_file = !matches!(stamp, Stamp::Checkpoint { inode: 0, .. });
    identifies_file.then(|| (stamp, checksums.last_index()))
}

fn is_touched(file: &File, path: &Path) -> bool {
    let expected = match &file.writer {
        Some(writer) if writer.is_in_place() != (true, true) => return true,
        Some(writer) => writer.stamp(),
        None => file.seen.map(|(stamp, _)| stamp),
    };
    expected.is_some_and(|expected| Some(expected) != stamp_at(path))
}

/// Closes a writer whose files were touched. Returns its database file, unless that was overwritten.
fn release(mut writer: Writer, path: &Path) -> Option<Arc<LockFile>> {
    writer.position()?;
    let is_same_file = writer.stamp().map(Stamp::inode) == Stamp::at(path).map(Stamp::inode);
    if is_same_file && writer.is_in_place() == (true, true) {
        // Frames that were already copied must not be applied to the new content.
        _ = writer.restart_wal(true);
        return None;
    }
    let detached = writer.detach();
    detached.inspect_err(|error| tracing::warn!(%error, "a moved file was not completed")).ok()
}
