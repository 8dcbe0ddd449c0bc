//! [`Store`]: keeps the files of many databases equal to one log.
//!
//! The log decides the [`State`] of each database, and its file follows. Each database remembers which
//! log entries its file may lack after a power cut. One procedure (`replay.rs`) applies those, whether
//! they have just committed, the node has restarted, or a full disk has room again. If they are not
//! enough, the database has a **problem**: it cannot be read on this node until its pages are fetched
//! from another (`transfer.rs`). The other databases continue.
//!
//! An idle database stays open if it is in a place, because its writer locks other programs out. Other
//! idle databases have no open file. Unless stated otherwise, the methods block.

mod adopt;
mod backup;
mod check;
mod copies;
mod examine;
mod external;
mod history;
mod large_wal;
mod maintenance;
mod partial;
mod preview;
mod renames;
mod replay;
mod restore;
mod set_aside;
mod space;
mod transfer;
mod undo;
mod written;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::Cause;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::sync::Mutex;

pub use self::backup::{BACKUP_MAGIC, Restoration};
pub use self::check::{check_file, file_index, find_unlogged_file, sync_file};
use self::copies::Copies;
pub use self::copies::copies_folder;
pub use self::examine::{Difference, Examined, Finding};
use self::external::ExternalChange;
pub use self::external::Found;
use self::history::History;
pub use self::large_wal::{LARGE_WAL_BYTES, MAX_WRITER_PAUSE, MIN_REWIND_BYTES};
use self::large_wal::{Pause, WalReport};
pub use self::maintenance::stored_synced_index;
use self::renames::Listing;
use self::set_aside::KeptFiles;
pub use self::set_aside::original_path;
use self::transfer::Served;
use self::written::WrittenFiles;
use crate::checksum_file::Stamp;
use crate::markers;
use crate::places::Places;
use crate::proto::{Change, State};
use crate::shared_memory::{ClosableMemory, MemoryGuard, SharedMemory};
use crate::writer::Writer;

/// The `tracing` target of the lines that tell the user what has happened to a database's file.
pub const FILES_TARGET: &str = "quorumlite::files";

/// The changes in the log entry with an index. They all belong to one database, but one of them may be
/// [renamed from](Change::renamed_from) another.
pub type Entry = (u64, Vec<Change>);
/// Returns the changes in the committed log entry with an index. Other kinds of entry have none.
pub type ReadEntry = Box<dyn Fn(u64) -> Result<Vec<Change>> + Send + Sync>;

/// The databases of one node.
pub struct Store {
    places: Places,
    memory: ClosableMemory,
    read_entry: ReadEntry,
    /// The entries that are being applied. Any thread may get to write them, and a device with a token
    /// has no log to read them from.
    recent: Mutex<Arc<[Entry]>>,
    databases: Mutex<BTreeMap<String, Arc<Database>>>,
    /// Those that may have a writer, in the order in which they are closed if there are too many.
    open: Mutex<VecDeque<Arc<Database>>>,
    /// Those that may have a problem. The node asks often, and there can be very many others.
    failed: Mutex<BTreeMap<String, Arc<Database>>>,
    /// The last log index that the histories include.
    applied: AtomicU64,
    /// The end of the log at the start. A file may be anywhere up to there.
    logged: u64,
    /// The value in the file `synced`. It is locked during a sync.
    synced: Mutex<u64>,
    /// The log indexes after which backups need the log.
    holds: Mutex<Vec<u64>>,
    served: Mutex<BTreeMap<u64, Served>>,
    kept: KeptFiles,
    copies: Copies,
    /// False while a backup is restored, which only repeats old drops.
    keeps_copies: bool,
    written: WrittenFiles,
    disputes: Mutex<markers::Disputes>,
    listing: Mutex<Option<Listing>>,
    /// How many databases may stay open only to lock other programs out.
    max_locked: usize,
    /// See [`Store::failure`].
    failure: OnceLock<Error>,
    /// The data directory has the folder for databases.
    is_used: AtomicBool,
    is_closed: AtomicBool,
    /// See [`Store::work_without_log`].
    has_log: AtomicBool,
    wal_report: Mutex<WalReport>,
}

/// `history` is locked only briefly, and may be locked while `file` is.
struct Database {
    name: String,
    history: Mutex<History>,
    file: Mutex<File>,
    /// The number of [`User`]s.
    users: AtomicUsize,
}

#[derive(Default)]
struct File {
    writer: Option<Box<Writer>>,
    /// A [`Loan`] has the writer.
    is_lent: bool,
    /// The ID of the database, if connections may open it although it is lent.
    readable: Option<u64>,
    /// A page does not match its checksum.
    is_damaged: bool,
    /// The writer was dropped to make room, and must be opened again to be closed properly.
    is_evicted: bool,
    used: Option<Instant>,
    /// The size of the WAL in bytes when a checkpoint last could not rewind it.
    stuck_at: u64,
    pause: Option<Pause>,
    /// The database file when it was last known to be right, and its version then.
    seen: Option<(Stamp, u64)>,
    /// Its volume then. If that differs now, the file has not been deleted but is out of reach.
    volume: Option<(FileId, u64)>,
    /// What another program has done to the file since then.
    change: Option<ExternalChange>,
    /// The file from which [`Store::restore`] could not restore the database.
    rejected: Option<Stamp>,
}

/// Keeps a database's files open, so that connections can read them.
pub struct User(Arc<Database>);

/// The writer of a database, for work that takes too long to block the log. Commits wait in the
/// history meanwhile, and are applied when this is dropped.
struct Loan<'a> {
    store: &'a Store,
    database: Arc<Database>,
    writer: Option<Box<Writer>>,
}

impl Store {
    /// Starts with the `catalog` of all databases at the log index `applied`. The log must have the
    /// entries after `purged`, and ends at `logged`. This opens no database.
    ///
    /// # Errors
    /// Disk errors in the data directory.
    pub fn open(
        places: Places,
        catalog: Vec<(String, State)>,
        (purged, applied, logged): (u64, u64, u64),
        read_entry: ReadEntry,
    ) -> Result<Store> {
        let store = Store {
            memory: ClosableMemory::new(SharedMemory::create(places.dir())?),
            disputes: Mutex::new(markers::disputes(places.dir())?),
            copies: Copies::open(places.dir()),
            max_locked: maintenance::max_locked(&places),
            places,
            read_entry,
            recent: Mutex::default(),
            databases: Mutex::default(),
            open: Mutex::default(),
            failed: Mutex::default(),
            applied: AtomicU64::new(applied),
            logged,
            synced: Mutex::default(),
            holds: Mutex::default(),
            served: Mutex::default(),
            kept: KeptFiles::default(),
            keeps_copies: true,
            written: WrittenFiles::default(),
            listing: Mutex::default(),
            failure: OnceLock::new(),
            is_used: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            has_log: AtomicBool::new(true),
            wal_report: Mutex::default(),
        };
        let synced = store.load_synced(applied, !catalog.is_empty())?.max(purged);
        for index in synced + 1..=applied {
            // The catalog shows below which databases an unreadable entry has changed.
            store.record(index, &(store.read_entry)(index).unwrap_or_default());
        }
        let states = catalog.into_iter().collect::<BTreeMap<_, _>>();
        for name in states.keys() {
            drop(store.database(name));
        }
        for database in store.all() {
            let state = states.get(&database.name).copied().unwrap_or_default();
            database.history.lock().skip_to(state, synced);
        }
        store.memory().visible_index.store(applied, SeqCst);
        store.memory().set_applied(applied);
        Ok(store)
    }

    /// Says that later entries are in no log on this machine. Each file then records what it needs
    /// to be readable after a power cut, which costs a sync for each batch. This does not block.
    pub fn work_without_log(&self) {
        self.has_log.store(false, SeqCst);
    }

    /// Where the databases are. This does not block.
    pub fn places(&self) -> &Places {
        &self.places
    }

    /// The memory that the node shares with connections. This does not block.
    pub fn memory(&self) -> MemoryGuard {
        self.memory.get()
    }

    /// Applies the log up to the index `last`, of which `entries` are those with changes. Entries that
    /// were applied before are skipped. A failure becomes the problem of its database.
    pub fn apply(&self, entries: &[Entry], last: u64) {
        let applied = self.applied.load(SeqCst);
        let mut changed = BTreeMap::new();
        *self.recent.lock() = entries.into();
        let entries = entries.iter().filter(|(index, _)| *index > applied);
        for (index, changes) in entries.clone() {
            for database in self.record(*index, changes) {
                changed.insert(database.name.clone(), database);
            }
        }
        self.applied.fetch_max(last, SeqCst);
        for database in changed.values() {
            self.note_use();
            let mut file = database.file.lock();
            if file.is_lent {
                self.memory().next_epoch();
            } else if applied < self.logged || database.history.lock().may_be_updated() {
                _ = self.update(database, &mut file);
            }
        }
        for change in entries.flat_map(|(_, changes)| changes).flat_map(Change::with_old_name) {
            self.announce(change);
        }
        self.memory().set_applied(applied.max(last));
        *self.recent.lock() = Arc::default();
    }

    /// Continues from the `catalog` at the log index `applied`, without the entries before it. The
    /// files should have been [fetched](Store::fetch) by then.
    pub fn reset(&self, catalog: Vec<(String, State)>, applied: u64) {
        let states = catalog.into_iter().collect::<BTreeMap<_, _>>();
        for name in states.keys() {
            drop(self.database(name));
        }
        let skip = |database: &Arc<Database>| {
            let state = states.get(&database.name).copied().unwrap_or_default();
            database.history.lock().skip_to(state, applied)
        };
        // A repair may install an older catalog, whose later entries the files already have. At the
        // same index, a device may have got other databases.
        if applied >= self.applied.load(SeqCst) {
            let changed: Vec<_> = self.all().into_iter().filter(skip).collect();
            self.applied.store(applied, SeqCst);
            self.memory().next_epoch();
            for database in changed {
                self.update_if_needed(&database, &mut database.file.lock());
            }
            self.memory().set_applied(applied);
        }
    }

    /// The state of the database `name` according to the log. This does not block.
    pub fn state(&self, name: &str) -> State {
        let database = self.databases.lock().get(name).cloned();
        database.map(|database| database.history.lock().state).unwrap_or_default()
    }

    /// How many chunks of the commit `version` the log has, if the last one is younger than `max_age`.
    /// This does not block.
    pub fn chunks(&self, name: &str, version: u64, max_age: Duration) -> u32 {
        let database = self.databases.lock().get(name).cloned();
        database.map_or(0, |database| database.history.lock().chunks(version, max_age))
    }

    /// The last log index that the states include. This does not block.
    pub fn applied(&self) -> u64 {
        self.applied.load(SeqCst)
    }

    /// The name and the state of every database. This does not block.
    pub fn catalog(&self) -> Vec<(String, State)> {
        let states = self.all().into_iter().map(|it| (it.name.clone(), it.history.lock().state));
        states.filter(|(_, state)| state.exists()).collect()
    }

    /// As [`Store::catalog`], for the databases that match one of `patterns`.
    pub fn select(&self, patterns: &[String]) -> Vec<(String, State)> {
        let all = self.databases.lock();
        let selected = patterns.iter().flat_map(|pattern| crate::names::select(&all, pattern));
        let selected: BTreeMap<_, _> =
            selected.map(|(name, it)| (name.clone(), it.clone())).collect();
        drop(all);
        let states = selected.into_iter().map(|(name, it)| (name, it.history.lock().state));
        states.filter(|(_, state)| state.exists()).collect()
    }

    /// Whether the file of `name` is being fetched or verified, so that commits wait. This does not block.
    pub fn is_fetching(&self, name: &str) -> bool {
        let database = self.databases.lock().get(name).cloned();
        database.is_some_and(|database| database.history.lock().is_fetching)
    }

    /// The size of all databases in bytes. This does not block.
    pub fn bytes(&self) -> u64 {
        self.all().iter().map(|database| database.history.lock().state.shape().bytes()).sum()
    }

    /// The name of the first database that `is_wanted`. This does not block.
    pub fn find(&self, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
        let is_found = |it: &Arc<Database>| is_wanted(&it.name) && it.history.lock().state.exists();
        self.all().into_iter().find(is_found).map(|database| database.name.clone())
    }

    /// The number of databases that the store knows of. This does not block.
    pub fn len(&self) -> usize {
        self.databases.lock().len()
    }

    /// Whether the store knows of no database. This does not block.
    pub fn is_empty(&self) -> bool {
        self.databases.lock().is_empty()
    }

    /// The name and the cause for each database that cannot be read. This does not block.
    pub fn problems(&self) -> Vec<(String, Error)> {
        let mut problems = Vec::new();
        self.failed.lock().retain(|name, database| {
            let problem = database.history.lock().problem.clone();
            problem.map(|error| problems.push((name.clone(), error))).is_some()
        });
        problems
    }

    /// Whether the disk keeps failing to read or write the file of `name`, so that only a new file can
    /// help. This does not block.
    pub fn has_bad_sector(&self, name: &str) -> bool {
        self.database(name).history.lock().has_bad_sector()
    }

    /// Whether the problem of `name` is a change by another program, which may yet be accepted. This
    /// does not block.
    pub fn is_undecided(&self, name: &str) -> bool {
        self.database(name).history.lock().is_undecided
    }

    /// Keeps the files of `name` open once they are. This does not block.
    pub fn add_user(&self, name: &str) -> User {
        let database = self.database(name);
        database.users.fetch_add(1, SeqCst);
        User(database)
    }

    /// Adds an entry to the history of its database in one step, because a file's position cannot lie
    /// within an entry. Returns the databases that it changes.
    fn record(&self, index: u64, changes: &[Change]) -> Vec<Arc<Database>> {
        let Some(first) = changes.first() else { return Vec::new() };
        let database = self.database(&first.database);
        let mut history = database.history.lock();
        for (slot, change) in changes.iter().enumerate() {
            if history.record((index, slot), change) {
                self.memory().next_epoch();
            }
        }
        drop(history);
        let mut changed = vec![database];
        for old_name in changes.iter().filter_map(|change| change.renamed_from.as_deref()) {
            changed.extend(self.record(index, std::slice::from_ref(old_name)));
        }
        changed
    }

    fn database(&self, name: &str) -> Arc<Database> {
        let mut databases = self.databases.lock();
        if let Some(database) = databases.get(name) {
            return database.clone();
        }
        let (history, file, users) = Default::default();
        let database = Arc::new(Database { name: name.to_owned(), history, file, users });
        databases.insert(name.to_owned(), database.clone());
        database
    }

    fn all(&self) -> Vec<Arc<Database>> {
        self.databases.lock().values().cloned().collect()
    }

    /// Why the node must stop: a folder could not be synced. Other faults of the disk are repaired by
    /// writing the data again, which is not possible for names. This does not block.
    pub fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// Makes `error` the [failure](Store::failure) of the store, if it is one that stops the node.
    fn stop_if_fatal(&self, error: &Error) {
        if error.code() == ErrorCode::StorageFailed {
            _ = self.failure.set(error.clone());
        }
    }

    /// Records why `database` cannot be read, and makes its connections notice.
    fn fail(&self, database: &Arc<Database>, error: Error) -> Error {
        self.stop_if_fatal(&error);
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
            self.memory().next_epoch();
        }
        error
    }

    fn lend(&self, name: &str) -> Result<Loan<'_>> {
        let database = self.database(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        self.notice_changes(&database, &mut file);
        (file.is_lent, database.history.lock().is_fetching) = (true, true);
        let writer = file.writer.take();
        drop(file);
        Ok(Loan { store: self, database, writer })
    }

    fn check_available(&self, file: &File) -> Result<()> {
        self.failure().map_or(Ok(()), Err)?;
        match (self.is_closed.load(SeqCst), file.is_lent) {
            (true, _) => Err(Error::closed()),
            (_, true) => {
                Err(unavailable("the database is being copied between nodes: retry later"))
            }
            _ => Ok(()),
        }
    }
}

impl Database {
    fn has_users(&self) -> bool {
        self.users.load(SeqCst) > 0
    }

    /// Whether a connection has it open, or it has recent commits.
    fn is_in_use(&self) -> bool {
        self.has_users()
            || self.file.lock().writer.as_ref().is_none_or(|writer| !writer.is_sealed())
    }
}

impl User {
    /// The name of the database.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Drops this, and returns the name of the database if that has no user now.
    pub fn leave(self) -> Option<String> {
        let database = self.0.clone();
        drop(self);
        (database.users.load(SeqCst) == 0).then(|| database.name.clone())
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.0.users.fetch_sub(1, SeqCst);
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let mut file = self.database.file.lock();
        file.is_lent = false;
        file.readable = None;
        file.used = Some(env::now());
        if let Some(writer) = self.writer.take().filter(|_| !self.store.is_closed.load(SeqCst)) {
            self.store.keep_open(&self.database, &mut file, writer);
        }
        self.store.update_if_needed(&self.database, &mut file);
        self.database.history.lock().is_fetching = false;
    }
}

fn unavailable(message: &str) -> Error {
    Error::new(ErrorCode::DatabaseUnavailable, message)
}

fn changed_again() -> Error {
    unavailable("the file has changed again: retry later")
}

fn damaged(message: &str) -> Error {
    Error::new(ErrorCode::CorruptionPages, message)
}

/// Whether the disk has failed for a reason that the user cannot remove, unlike a lack of space or of
/// permissions.
fn is_disk_fault(error: &Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref::<std::io::Error>());
    error.code() == ErrorCode::DatabaseUnavailable && cause.map(Cause::of) == Some(Cause::Other)
}
