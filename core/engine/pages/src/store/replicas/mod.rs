//! [`Replicas`]: the files that follow the log.
//!
//! A method that takes a `FileState` expects the caller to have locked it for the `Database` beside
//! it. Whatever leaves a file behind the log, or replaces it, changes the epoch in the shared
//! memory, so that connections ask the node before they read again.

mod loan;
mod notice;
mod opening;
mod replay;
mod staging;
mod sync;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::budget;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;

pub(super) use self::loan::Loan;
pub(super) use self::staging::remove_staged_files;
use super::catalog::Catalog;
use super::database::{Database, FileState, Pin, User};
use super::disk::stamp_at;
use super::entries::Entries;
use super::errors::unavailable;
use super::kept_files::KeptFiles;
use super::open_files::OpenFiles;
use super::status::Status;
use super::undo::Undo;
use super::written_files::WrittenFiles;
use crate::checksum_file::Stamp;
use crate::files::DATABASE_DESCRIPTORS;
use crate::page::{Pages, Position, Shape};
use crate::places::Places;
use crate::proto::{Opened, State};
use crate::reader::Reader;
use crate::writer::Writer;

/// How long a snapshot waits for descriptors before it exceeds the budget. A commit may need it, and
/// the transactions that use up the budget end only with their commits.
const SNAPSHOT_PATIENCE: Duration = Duration::from_millis(250);

/// The files of the databases on this node. It knows which are open, and which have a problem.
pub struct Replicas {
    places: Arc<Places>,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    entries: Arc<Entries>,
    undo: Arc<Undo>,
    kept: Arc<KeptFiles>,
    written: Arc<WrittenFiles>,
    open: OpenFiles,
    /// The databases that may have a problem. The node asks often, and there can be very many
    /// others.
    failed: Mutex<BTreeMap<String, Arc<Database>>>,
}

/// What is at the path of a database that has no problem.
#[derive(Debug)]
pub enum Found {
    /// The file has every applied commit, or the database does not exist and has no file.
    Ready(Opened),
    /// A file that the log does not know.
    New,
}

impl Replicas {
    pub(super) fn new(
        places: &Arc<Places>,
        status: &Arc<Status>,
        catalog: &Arc<Catalog>,
        entries: &Arc<Entries>,
        undo: &Arc<Undo>,
        kept: &Arc<KeptFiles>,
        written: &Arc<WrittenFiles>,
    ) -> Replicas {
        Replicas {
            places: places.clone(),
            status: status.clone(),
            catalog: catalog.clone(),
            entries: entries.clone(),
            undo: undo.clone(),
            kept: kept.clone(),
            written: written.clone(),
            open: OpenFiles::default(),
            failed: Mutex::default(),
        }
    }

    /// Keeps the files of `name` open once they are. This does not block.
    pub fn add_user(&self, name: &str) -> User {
        User::new(self.catalog.database(name))
    }

    /// Keeps the writer of `name` from the budget, without counting as a user. This does not block.
    pub fn pin(&self, name: &str) -> Pin {
        Pin::new(self.catalog.database(name))
    }

    /// Opens the database `name` for its users, and checks that its files are still ours.
    ///
    /// # Errors
    /// The database's problem; `Unavailable` while it is being copied or is ahead of the log.
    pub fn inspect(&self, name: &str) -> Result<Found> {
        // A connection from another process has taken a descriptor, even if the writer is open.
        budget::make_room(0);
        let database = self.catalog.database(name);
        let paths = self.places.paths(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        self.notice_changes(&database, &mut file);
        // A replacement that is recorded after the update changes the epoch after this.
        let epoch = self.status.memory().epoch();
        self.update(&database, &mut file)?;

        let state = database.state();
        match file.position() {
            Some(position) if !state.exists() && position.index > self.catalog.applied() => {
                return Err(unavailable("this node is catching up with the database: retry later"));
            }
            // The node crashed before it had removed a dropped database.
            Some(_) if !state.exists() => {
                file.writer = None;
                self.kept.set_aside(name)?;
            }
            None if !state.exists() && stamp_at(&paths.database).is_some() => {
                return Ok(Found::New);
            }
            _ => {
                if let Some(writer) = &mut file.writer {
                    writer.repair_position()?;
                }
            }
        }
        Ok(Found::Ready(Opened { id: state.id, epoch, owner: self.status.memory().owner() }))
    }

    /// What [`Replicas::inspect`] would find, if the database file has this `stamp` because this
    /// node has left it so, and has every applied commit. This does not block.
    pub fn open_if_unchanged(&self, name: &str, stamp: &[u64]) -> Option<Opened> {
        let stamp = Stamp::File(stamp.try_into().ok()?);
        // A file that falls behind from now on changes the epoch after this.
        let epoch = self.status.memory().epoch();
        let database = self.catalog.database(name);
        let mut file = database.file.try_lock()?;
        self.check_available(&file).ok()?;
        let state = database.state();
        let is_unchanged = file.writer.as_ref()?.stamp() == Some(stamp)
            && file.position() == Some(state.position())
            && !file.is_damaged
            && !database.has_problem();
        if !is_unchanged {
            return None;
        }
        file.used = Some(env::now());
        Some(Opened { id: state.id, epoch, owner: self.status.memory().owner() })
    }

    /// Whether the file of `name` is known to be complete, with an empty WAL. This does not block.
    pub fn is_complete(&self, name: &str) -> bool {
        let database = self.catalog.database(name);
        let Some(file) = database.file.try_lock() else { return false };
        file.writer.as_deref().is_some_and(Writer::has_truncated_wal)
    }

    /// Lets a connection see `name` as absent, if the applied log has no such database and the file
    /// comes from a later creation, which a crash may have interrupted.
    /// [Inspect](Replicas::inspect) the database first.
    pub fn open_before_creation(&self, name: &str) -> Option<Opened> {
        let database = self.catalog.database(name);
        let file = database.file.lock();
        self.check_available(&file).ok()?;
        let opened = self.opened_now(0);
        let is_ours = match &file.writer {
            Some(writer) => writer.position().is_some() || writer.shape().page_count == 1,
            // See `Writer::create`.
            None => {
                self.places.paths(name).checksums.metadata().is_ok_and(|found| found.len() == 0)
            }
        };
        let exists = database.state().exists();
        (is_ours && !exists).then_some(opened)
    }

    /// Lets a connection open `name` while a transfer brings its sound file up to date.
    pub fn open_during_fetch(&self, name: &str) -> Option<Opened> {
        let database = self.catalog.database(name);
        let file = database.file.lock();
        file.readable.map(|id| self.opened_now(id))
    }

    fn opened_now(&self, id: u64) -> Opened {
        let memory = self.status.memory();
        Opened { id, epoch: memory.epoch(), owner: memory.owner() }
    }

    /// A snapshot of the file of `name`, and its state. `None` if the database does not exist.
    ///
    /// # Errors
    /// As [`Replicas::inspect`]; `OUT_OF_RESOURCES`.
    pub fn snapshot(&self, name: &str) -> Result<Option<(Reader, State)>> {
        if !self.catalog.state(name).exists() {
            return Ok(None);
        }
        let reserve = || budget::reserve(2 * DATABASE_DESCRIPTORS, SNAPSHOT_PATIENCE).ok();
        let _reservation = self.places.is_private(name).then(reserve);
        let _user = self.add_user(name);
        let id = match self.inspect(name)? {
            Found::Ready(opened) if opened.id != 0 => opened.id,
            Found::Ready(_) | Found::New => return Ok(None),
        };
        let mut reader = Reader::open(&self.places.paths(name))?;
        let Position { index, version, checksum } = reader.begin()?;
        let Shape { page_size, page_count } = reader.shape();
        let state = State { id, version, checksum, index, page_size, page_count };
        Ok(Some((reader, state)))
    }

    /// Reads all pages of `name`, after a reader has met one that does not match its checksum.
    ///
    /// # Errors
    /// The database's problem.
    pub fn verify(&self, name: &str) -> Result<()> {
        let _user = self.add_user(name);
        let database = self.catalog.database(name);
        // The reader may have outlived the writer.
        if database.file.lock().writer.is_none() {
            self.inspect(name)?;
        }
        let mut loan = self.lend(name)?;
        if let Some(writer) = &mut loan.writer {
            let is_damaged = !writer.find_damage()?.is_empty();
            loan.database.file.lock().is_damaged = is_damaged;
            if !is_damaged {
                // The damage was in a checksum or in a frame's header, which a checkpoint replaces.
                writer.truncate_wal()?;
            }
        }
        Ok(())
    }

    /// Whether the file of `name` is known to have the commit `state`. This does not block.
    pub fn has(&self, name: &str, state: &State) -> bool {
        let database = self.catalog.database(name);
        let history = database.history.lock();
        history.state.index >= state.index && history.problem.is_none()
    }

    /// The name and the cause for each database that cannot be read. This does not block.
    pub fn problems(&self) -> Vec<(String, Error)> {
        let mut problems = Vec::new();
        self.failed.lock().retain(|name, database| {
            let Some(problem) = database.history.lock().problem.clone() else { return false };
            problems.push((name.clone(), problem));
            true
        });
        problems
    }

    /// Whether the disk keeps failing to read or write the file of `name`, so that only a new file
    /// can help. This does not block.
    pub fn has_bad_sector(&self, name: &str) -> bool {
        self.catalog.database(name).history.lock().has_bad_sector()
    }

    /// Whether the problem of `name` is a change by another program, which may yet be accepted.
    /// This does not block.
    pub fn is_undecided(&self, name: &str) -> bool {
        self.catalog.database(name).history.lock().is_undecided
    }

    /// The databases that may have a writer.
    pub(super) fn open_databases(&self) -> impl Iterator<Item = Arc<Database>> + use<> {
        self.open.all().into_iter()
    }

    /// Fails unless the caller may use `file`.
    pub(super) fn check_available(&self, file: &FileState) -> Result<()> {
        self.status.check_running()?;
        if file.is_lent {
            return Err(unavailable("the database is being copied between nodes: retry later"));
        }
        Ok(())
    }

    /// Runs `work` on the writer. If that fails, so does the database.
    pub(super) fn on_writer<T>(
        &self,
        database: &Arc<Database>,
        file: &mut FileState,
        work: impl FnOnce(&mut Writer) -> crate::Result<T>,
    ) -> Result<T> {
        let writer = file.writer.as_mut().ok_or(crate::Error::NotOpen)?;
        let result = work(writer);
        let is_in_place = writer.is_in_place();
        let is_usable = !writer.has_failed_sync();
        // A checkpoint changes the stamp, and must not count as the work of another program.
        if let (Some(seen), Some(stamp)) = (&mut file.seen, writer.stamp()) {
            seen.stamp = stamp;
        }
        let error = match result {
            Ok(value) => return Ok(value),
            Err(error) => Error::from(error),
        };
        match error.code() {
            // The files are as they were.
            ErrorCode::SQLITE_FULL if is_usable => return Err(error),
            // The next inspection finds out what has happened.
            _ if !is_in_place => return Err(error),
            ErrorCode::CorruptionPages => file.is_damaged = true,
            _ => file.writer = None,
        }
        Err(self.fail(database, error))
    }

    /// Records why `database` cannot be read, and makes its connections notice.
    fn fail(&self, database: &Arc<Database>, error: Error) -> Error {
        self.status.stop_if_fatal(&error);
        let paths = self.places.paths(&database.name);
        let error = match paths.obstacle {
            Some(_) => error.context(&database.name),
            None => error.context(paths.database.display()),
        };
        let had_problem = database.history.lock().set_problem(Some(error.clone()));
        if !had_problem {
            self.failed.lock().insert(database.name.clone(), database.clone());
            if !database.history.lock().is_undecided {
                tracing::warn!(%error, "a database cannot be used on this node");
            }
            self.status.memory().next_epoch();
        }
        error
    }
}
