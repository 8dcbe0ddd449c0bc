//! [`Store`]: keeps the files of many databases equal to one log.
//!
//! The log decides the [`State`] of each database, and its file follows. Each database remembers
//! which log entries its file may lack after a power cut. One procedure (`replicas/replay.rs`)
//! applies those, whether they have just committed, the node has restarted, or a full disk has room
//! again. If they are not enough, the database has a **problem**: it cannot be read on this node
//! until its pages are fetched from another. The other databases continue.
//!
//! The store consists of parts. Each owns its state, holds the other parts that it may use, and
//! uses only those in later rows:
//!
//! | Part | Responsibility |
//! |---|---|
//! | [`Watcher`], [`Adoption`], [`Repair`] | Find, accept and reject other programs' changes |
//! | [`Transfers`] | Copies a database from another store |
//! | [`Wals`] | Checkpoints, and keeps the WALs small |
//! | [`Replicas`] | Opens the files, applies the log to them, and syncs them |
//! | [`Undo`], [`KeptFiles`], [`UndecidedFiles`], [`WrittenFiles`] | Remember files that are not replicas |
//! | [`PermissionKeeper`] | Gives the files their modes and owners |
//! | `SyncedIndex` | Knows how far the log may be purged |
//! | `Catalog`, `Entries`, `Status` | What the log says, and whether the store still works |
//!
//! The locks are taken in this order: the synced index, a database's `file`, the list of open
//! files, a database's `history`. Whoever holds a later one may only *try* to lock a `file`. So may
//! the budget, which closes idle writers whenever any file is opened.
//!
//! Unless stated otherwise, the methods block.

mod backup;
mod catalog;
mod check;
mod database;
mod disk;
mod entries;
mod errors;
mod external;
mod external_change;
mod history;
mod kept_files;
mod listing;
mod open_files;
#[cfg_attr(windows, path = "no_permissions.rs")]
mod permissions;
mod preview;
mod replicas;
#[cfg(unix)]
mod seen_permissions;
mod served;
mod status;
mod synced_index;
mod transfers;
mod undecided;
mod undo;
mod wals;
mod written_files;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::exposed;

pub use self::backup::Restoration;
use self::catalog::Catalog;
pub use self::check::{check_file, file_index, find_unlogged_file, sync_file};
pub use self::database::{Pin, User};
use self::entries::Entries;
pub use self::entries::{Entry, ReadEntry};
pub use self::external::{Adoption, Difference, Examined, Finding, Repair, Watcher};
pub use self::history::CHUNK_RETENTION;
pub use self::kept_files::{KeptFiles, original_path};
pub use self::permissions::{PermissionKeeper, Recorded};
pub use self::replicas::{Found, Replicas};
use self::served::ServedSnapshots;
use self::status::Status;
use self::synced_index::SyncedIndex;
pub use self::synced_index::stored_synced_index;
pub use self::transfers::Transfers;
pub use self::undecided::{UndecidedFile, UndecidedFiles, Watch, WorkingCopy};
use self::undo::Copies;
pub use self::undo::{Undo, copies_folder};
pub use self::wals::{LARGE_WAL_BYTES, MAX_WRITER_PAUSE, MIN_REWIND_BYTES, Wals};
pub use self::written_files::WrittenFiles;
use crate::places::Places;
use crate::proto::{Change, State};
use crate::reader::Reader;
use crate::shared_memory::MemoryGuard;

/// The `tracing` target of the lines that tell the user what has happened to a database's file.
pub const FILES_TARGET: &str = "quorumlite::files";

/// Where the log stands when a store is opened.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogIndexes {
    /// The log has the entries after this index.
    pub purged: u64,
    /// The index of the catalog.
    pub applied: u64,
    /// The end of the log. A file may be anywhere up to there.
    pub logged: u64,
}

/// The databases of one node.
pub struct Store {
    places: Arc<Places>,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    entries: Arc<Entries>,
    synced: Arc<SyncedIndex>,
    served: Arc<ServedSnapshots>,
    undo: Arc<Undo>,
    kept: Arc<KeptFiles>,
    undecided: Arc<UndecidedFiles>,
    written: Arc<WrittenFiles>,
    replicas: Arc<Replicas>,
    wals: Wals,
    transfers: Transfers,
    watcher: Watcher,
    adoption: Adoption,
    repair: Repair,
    permissions: PermissionKeeper,
}

impl Store {
    /// Starts with the `catalog` of all databases at the applied index. This opens no database.
    ///
    /// # Errors
    /// Disk errors in the data directory.
    pub fn open(
        places: Places,
        catalog: Vec<(String, State)>,
        log: LogIndexes,
        read_entry: ReadEntry,
    ) -> Result<Store> {
        if !places.is_empty() {
            exposed::protect(places.dir());
        }
        let store = Store::assemble(places, log, read_entry)?;
        replicas::remove_staged_files(store.places.dir());
        let synced = store.synced.load(!catalog.is_empty())?.max(log.purged);
        for index in synced + 1..=log.applied {
            // The catalog shows below which databases an unreadable entry has changed.
            let changes = store.entries.read(index).unwrap_or_default();
            store.catalog.record(index, &changes, &store.status);
        }
        let states = BTreeMap::from_iter(catalog);
        store.catalog.add_all(&states);
        store.catalog.skip_to(&states, synced);
        store.memory().visible_index.store(log.applied, SeqCst);
        store.memory().set_applied(log.applied);
        Ok(store)
    }

    fn assemble(places: Places, log: LogIndexes, read_entry: ReadEntry) -> Result<Store> {
        let places = Arc::new(places);
        let status = Arc::new(Status::new(places.dir())?);
        let catalog = Arc::new(Catalog::new(log.applied, log.logged));
        let entries = Arc::new(Entries::new(read_entry));
        let synced = Arc::new(SyncedIndex::new(places.dir(), &status, &catalog));
        let served = Arc::new(ServedSnapshots::default());
        let copies = Arc::new(Copies::open(places.dir()));
        let undo = Arc::new(Undo::open(&places, &status, &catalog, &copies)?);
        let undecided = Arc::new(UndecidedFiles::open(&places)?);
        let kept = Arc::new(KeptFiles::new(&places, &catalog, &copies, &undecided));
        let written = Arc::new(WrittenFiles::new(&places));
        let replicas =
            Arc::new(Replicas::new(&places, &status, &catalog, &entries, &undo, &kept, &written));
        Ok(Store {
            wals: Wals::new(&places, &catalog, &replicas, &served),
            transfers: Transfers::new(&places, &status, &catalog, &synced, &replicas, &served),
            watcher: Watcher::new(&places, &catalog, &replicas, &undo, &written),
            adoption: Adoption::new(&places, &catalog, &entries, &replicas, &undo, &kept, &written),
            repair: Repair::new(&places, &status, &catalog, &entries, &replicas, &kept, &written),
            permissions: PermissionKeeper::new(&places),
            places,
            status,
            catalog,
            entries,
            synced,
            served,
            undo,
            kept,
            undecided,
            written,
            replicas,
        })
    }

    /// Says that later entries are in no log on this machine. Each file then records what it needs
    /// to be readable after a power cut, which costs a sync for each batch. This does not block.
    pub fn work_without_log(&self) {
        self.entries.work_without_log();
    }

    /// Creates the folder for databases. The next start then looks at the log, even if the catalog
    /// is empty.
    pub fn note_use(&self) {
        self.synced.note_use();
    }

    /// Applies the log up to the index `last`, of which `entries` are those with changes. Entries
    /// that were applied before are skipped. A failure becomes the problem of its database.
    pub fn apply(&self, entries: &[Entry], last: u64) {
        let applied = self.catalog.applied();
        self.entries.set_recent(entries);
        let new_entries = entries.iter().filter(|(index, _)| *index > applied);
        let mut changed = BTreeMap::new();
        for (index, changes) in new_entries.clone() {
            for database in self.catalog.record(*index, changes, &self.status) {
                changed.insert(database.name.clone(), database);
            }
        }
        // Only now, so that whoever reads the index finds its entries in the histories.
        self.catalog.set_applied(last);

        let changes = new_entries.clone().flat_map(|(_, changes)| changes);
        for chunk in changes.filter(|change| change.is_chunk) {
            self.replicas.stage(chunk);
        }
        let is_recovering = applied < self.catalog.logged();
        for database in changed.values() {
            self.synced.note_use();
            self.replicas.follow_log(database, is_recovering);
        }
        for (_, changes) in new_entries {
            for change in changes.iter().flat_map(Change::with_old_name) {
                self.undo.announce(change);
            }
        }
        // Each file now has these entries, or the epoch has changed so that its readers ask again.
        self.memory().set_applied(applied.max(last));
        self.entries.clear_recent();
    }

    /// Continues from the `catalog` at the log index `applied`, without the entries before it. The
    /// files should have been [fetched](Transfers::fetch) by then.
    pub fn reset(&self, catalog: Vec<(String, State)>, applied: u64) {
        let states = BTreeMap::from_iter(catalog);
        self.catalog.add_all(&states);
        // A repair may install an older catalog, whose later entries the files already have. At the
        // same index, a device may have got other databases.
        if applied < self.catalog.applied() {
            return;
        }
        let changed = self.catalog.skip_to(&states, applied);
        self.catalog.set_applied(applied);
        self.memory().next_epoch();
        for database in changed {
            self.replicas.update_if_needed(&database, &mut database.file.lock());
        }
        self.memory().set_applied(applied);
    }

    /// Makes the applied commits durable, closes idle databases, and returns
    /// [`Store::synced_index`].
    pub fn sync(&self) -> u64 {
        let mut stored = self.synced.lock();
        self.replicas.sync_all();
        self.wals.review();
        self.served.expire();
        if self.synced.is_used() {
            self.undo.expire_copies();
        }
        self.replicas.forget_closed();
        self.catalog.forget_unused();
        stored.update()
    }

    /// The log index up to which no file needs the log. This does not block.
    pub fn synced_index(&self) -> u64 {
        self.synced.current()
    }

    /// Whether [`Store::sync`] has something to do, now or after a while. This does not block.
    pub fn has_work(&self) -> bool {
        self.replicas.has_unsettled_files()
            || self.replicas.has_staged_files()
            || self.catalog.has_unsynced_commits()
            || !self.served.is_empty()
            || !self.problems().is_empty()
            || self.wals.warning().is_some()
    }

    /// Lets the application copy, move or delete the file of `name`, whose last user has left.
    /// After a failure, the commits stay in the WAL.
    pub fn release_file(&self, name: &str) {
        let database = self.catalog.database(name);
        // The application may have renamed the file while it was open.
        self.replicas.notice_changes_if_open(&database, &mut database.file.lock());
        // Many connections may close at once, and opening their writers would exceed the budget.
        if self.places.is_private(name) && database.file.lock().is_evicted {
            return;
        }
        if cfg!(windows) {
            // Windows may keep the name of a file that is open.
            self.replicas.sync_and_close(&database);
        } else {
            _ = self.wals.checkpoint(name, true);
        }
    }

    /// Syncs and closes all databases. Later calls fail or do nothing.
    pub fn close(&self) {
        let mut stored = self.synced.lock();
        self.served.clear();
        for database in self.catalog.all() {
            self.replicas.sync_and_close(&database);
        }
        stored.update();
        self.status.set_closed();
        self.replicas.drop_writers();
    }

    /// Unmaps the shared memory, unless the store may still change a file and must announce that.
    pub fn close_memory(&self) {
        // A loan can outlive closing, but cannot begin after it.
        if self.status.is_closed() && !self.replicas.has_loans() {
            self.status.close_memory();
        }
    }

    /// Why the node must stop: a folder could not be synced. Other faults of the disk are repaired
    /// by writing the data again, which is not possible for names. This does not block.
    pub fn failure(&self) -> Option<Error> {
        self.status.failure()
    }

    /// See [`Replicas::inspect`].
    pub fn inspect(&self, name: &str) -> Result<Found> {
        self.replicas.inspect(name)
    }

    /// See [`Replicas::snapshot`].
    pub fn snapshot(&self, name: &str) -> Result<Option<(Reader, State)>> {
        self.replicas.snapshot(name)
    }

    /// Those of `checksums` that no database has had, as far as the log still tells.
    pub fn unknown_states(&self, mut checksums: BTreeSet<u64>) -> BTreeSet<u64> {
        for (_, state) in self.catalog.states() {
            checksums.remove(&state.checksum);
        }
        for index in (1..=self.catalog.applied()).rev() {
            if checksums.is_empty() {
                break;
            }
            let Ok(changes) = self.entries.read(index) else { break };
            for change in changes {
                checksums.remove(&change.base_checksum);
            }
        }
        checksums
    }

    /// See [`Replicas::problems`].
    pub fn problems(&self) -> Vec<(String, Error)> {
        self.replicas.problems()
    }
}

/// What the log says about the databases. None of these methods blocks.
impl Store {
    /// The last log index that the states include.
    pub fn applied(&self) -> u64 {
        self.catalog.applied()
    }

    /// The state of the database `name`.
    pub fn state(&self, name: &str) -> State {
        self.catalog.state(name)
    }

    /// The name and the state of every database.
    pub fn catalog(&self) -> Vec<(String, State)> {
        self.catalog.states()
    }

    /// As [`Store::catalog`], for the databases that match one of `patterns`.
    pub fn select(&self, patterns: &[String]) -> Vec<(String, State)> {
        self.catalog.select(patterns)
    }

    /// The name of the first database that `is_wanted`.
    pub fn find(&self, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
        self.catalog.find(is_wanted)
    }

    /// How many chunks of the commit `version` the log has, if the last one is younger than
    /// `max_age`.
    pub fn chunks(&self, name: &str, version: u64, max_age: Duration) -> u32 {
        let Some(database) = self.catalog.get(name) else { return 0 };
        database.history.lock().chunks(version, max_age)
    }

    /// How much of a new database the chunks before `change` have. A replica that stages them
    /// has the disk space for that much already.
    pub fn staged_bytes(&self, change: &Change) -> u64 {
        let Some(database) = self.catalog.get(&change.database) else { return 0 };
        let history = database.history.lock();
        if change.chunks == 0 || history.state.exists() {
            return 0;
        }
        history.uploaded_pages() * u64::from(change.result().page_size)
    }

    /// The size of all databases in bytes.
    pub fn bytes(&self) -> u64 {
        self.catalog.all().iter().map(|database| database.state().shape().bytes()).sum()
    }

    /// The number of databases that the store knows of, including some that do not exist.
    pub fn known_databases(&self) -> usize {
        self.catalog.len()
    }
}

/// The parts.
impl Store {
    /// Where the databases are.
    pub fn places(&self) -> &Places {
        &self.places
    }

    /// The memory that the node shares with connections.
    pub fn memory(&self) -> MemoryGuard {
        self.status.memory()
    }

    /// The files that follow the log.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// The WALs of those files.
    pub fn wals(&self) -> &Wals {
        &self.wals
    }

    /// Copies databases to and from other stores.
    pub fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// Finds and describes what other programs have done to the files.
    pub fn watcher(&self) -> &Watcher {
        &self.watcher
    }

    /// Accepts what other programs have done to the files.
    pub fn adoption(&self) -> &Adoption {
        &self.adoption
    }

    /// Rejects what other programs have done to the files, and looks for damage.
    pub fn repair(&self) -> &Repair {
        &self.repair
    }

    /// The modes and owners of the files and their folders.
    pub fn permissions(&self) -> &PermissionKeeper {
        &self.permissions
    }

    /// The copies of dropped and replaced databases.
    pub fn undo(&self) -> &Undo {
        &self.undo
    }

    /// The files that were set aside.
    pub fn kept(&self) -> &KeptFiles {
        &self.kept
    }

    /// Those of them that wait for the user's decision.
    pub fn undecided(&self) -> &UndecidedFiles {
        &self.undecided
    }

    /// The files that the application writes outside the places.
    pub fn written(&self) -> &WrittenFiles {
        &self.written
    }
}
