//! [`Database`]: the shared handle for everything except writing.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::host::{disk, files, system};
use quorumlite_base::status::Halted;
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use crate::exec::leases::LeaseAges;
use crate::exec::preflight::Preflight;
use crate::exec::tokens::StoredTokens;
use crate::feeds::FeedState;
use crate::read::readers;
use crate::read::readers::Readers;
use crate::runtime::health::Health;
use crate::runtime::limits::MIN_FREE_BYTES;
use crate::speculative::read_set::ReadSet;
use crate::speculative::write_history::WriteHistory;
use crate::state::meta::{Applied, Position};
use crate::storage::checkpointer::{CheckpointHints, Checkpointer, Mode};
use crate::storage::content_hash;
use crate::storage::digests::Digests;
use crate::storage::image_file::ImageFile;
use crate::storage::usage::SharedSpace;
use crate::vfs::checksums::Checksums;
use crate::vfs::file_lock::FileLock;
use crate::vfs::file_names::FileNames;
use crate::vfs::paths::Files;
use crate::watchdog::commit_guard::{ApplyWatchdog, Hold};
use crate::watchdog::crash_marker::CrashMarker;
use crate::watchdog::monitor::ApplyMonitor;

/// The timeout of a content hash.
const HASH_TIME: Duration = Duration::from_secs(3600);
/// Attempts to hash, since checkpoints may interrupt it.
const HASH_ATTEMPTS: u32 = 5;

/// The replica's database. Clones are cheap and share it.
#[derive(Clone)]
pub struct Database {
    pub(crate) shared: Arc<Shared>,
}

/// What the writer, the readers and maintenance share.
///
/// Locks are taken in this order: `checkpointer`, the readers' gate, `write_lock`, the others.
pub(crate) struct Shared {
    pub files: Files,
    pub names: Arc<FileNames>,
    /// Those of the open files; dangling in memory.
    pub checksums: Mutex<Weak<Checksums>>,
    pub readers: Readers,
    pub health: Health,
    applied_index: Arc<AtomicU64>,
    /// The index of the last transaction whose `COMMIT` has begun.
    committing_index: AtomicU64,
    /// The highest applied or committed version; 0 before the first log entry.
    feature_version: Arc<AtomicU32>,
    applied: Mutex<Applied>,
    pub digests: Digests,
    feeds: watch::Sender<Vec<FeedState>>,
    pub tokens: watch::Sender<StoredTokens>,
    durable: Mutex<Option<Position>>,
    /// Held during a write transaction, or to exclude one.
    pub write_lock: Mutex<()>,
    pub checkpointer: Mutex<Checkpointer>,
    pub checkpoint_hints: CheckpointHints,
    /// The live page image, during which the main file must not change. Set under `checkpointer`.
    pub image: Mutex<Weak<ImageFile>>,
    /// The local failure that stopped this node, if there was one.
    failed: Mutex<Option<Error>>,
    has_failed: AtomicBool,
    /// The entry at which applying has halted. `halted_index` mirrors its index, or is 0.
    halted: Mutex<Option<Halted>>,
    halted_index: AtomicU64,
    /// Entries that another node reported as voided.
    void_hints: Mutex<Vec<u64>>,
    pub monitor: Weak<ApplyMonitor>,
    pub watchdog: ApplyWatchdog,
    pub preflight: Preflight,
    pub space: SharedSpace,
    pub written: Mutex<WriteHistory>,
    pub last_claim_index: AtomicU64,
    pub lease_ages: LeaseAges,
    /// See [`Database::timestamp_term`].
    pub timestamp_term: AtomicU64,
    /// None once the node is closed.
    pub lock: Mutex<Option<Arc<FileLock>>>,
}

impl Database {
    /// Whether there is a database in `dir`, a node's directory.
    pub fn exists(dir: &Path) -> bool {
        files::exists(&Files::in_directory(dir).main)
    }

    /// Whether the database has no files on disk.
    pub fn is_in_memory(&self) -> bool {
        MemoryFolder::is_memory_path(&self.shared.files.main)
    }

    /// Whether no applied write can have changed a table of `reads`. The caller must hold the write
    /// lock. Blocks.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn validate(&self, mut reads: ReadSet, deadline: Instant, cancel: &Cancel) -> Result<bool> {
        let Some(written) = self.written_since(reads.index()) else {
            return Ok(false);
        };
        self.readers().with_connection(deadline, cancel, |conn| reads.survives(conn, &written))
    }

    /// The distinct SQL texts of the entries after `index`, including failed statements and those
    /// being applied. `None` if they are unknown, as after a load.
    pub fn written_since(&self, index: u64) -> Option<Vec<Arc<str>>> {
        self.shared.written.lock().since(index)
    }

    /// Compiles statements before they are proposed.
    pub fn preflight(&self) -> &Preflight {
        &self.shared.preflight
    }

    /// The recoverable conditions of this replica.
    pub fn health(&self) -> &Health {
        &self.shared.health
    }

    /// The pool of read connections.
    pub fn readers(&self) -> &Readers {
        &self.shared.readers
    }

    /// The applied index, published after each commit.
    pub fn applied_index(&self) -> u64 {
        self.shared.applied_index.load(Ordering::Acquire)
    }

    /// A committed index that bounds what any read has seen so far. SQLite exposes a transaction to
    /// readers just before [`Database::applied_index`] includes it.
    pub fn visible_index(&self) -> u64 {
        self.shared.committing_index.load(Ordering::SeqCst).max(self.applied_index())
    }

    /// The term of the last entry that is applied.
    pub fn applied_term(&self) -> Option<u64> {
        self.shared.applied.lock().position.map(|position| position.term)
    }

    /// The applied state, published after each commit.
    pub fn applied(&self) -> Applied {
        self.shared.applied.lock().clone()
    }

    /// All feeds, by name. A change is published before the applied index that includes it.
    pub fn watch_feeds(&self) -> watch::Receiver<Vec<FeedState>> {
        self.shared.feeds.subscribe()
    }

    /// All device tokens. A change is published before the applied index that includes it.
    pub fn watch_tokens(&self) -> watch::Receiver<StoredTokens> {
        self.shared.tokens.subscribe()
    }

    /// For how long this node has known each lock's last renewal.
    pub fn lease_ages(&self) -> &LeaseAges {
        &self.shared.lease_ages
    }

    /// The term of the entry that last advanced log time; 0 if none has since the database opened.
    pub fn timestamp_term(&self) -> u64 {
        self.shared.timestamp_term.load(Ordering::Relaxed)
    }

    /// The applied [`Applied::data_version`].
    pub fn data_version(&self) -> u64 {
        self.shared.applied.lock().data_version
    }

    /// The last entry that acquired, renewed or released a named lock since this node opened.
    /// Those leave the data version unchanged.
    pub fn last_claim_index(&self) -> u64 {
        self.shared.last_claim_index.load(Ordering::Acquire)
    }

    /// Reports such an entry, which this node may not have applied yet.
    pub fn note_claim(&self, index: u64) {
        self.shared.last_claim_index.fetch_max(index, Ordering::AcqRel);
    }

    /// A shared handle to the committed feature version; 0 before the first log entry.
    pub fn feature_version(&self) -> Arc<AtomicU32> {
        self.shared.feature_version.clone()
    }

    /// Records a committed feature version, which restricts participation before it is applied.
    pub fn feature_version_committed(&self, feature_version: u32) {
        self.shared.feature_version.fetch_max(feature_version, Ordering::AcqRel);
    }

    /// The last entry that may predate the applied feature version; 0 if there is none.
    pub fn last_of_other_feature_versions(&self) -> u64 {
        self.shared.applied.lock().raised.map_or(0, |raised| raised.after)
    }

    /// As [`Database::last_of_other_feature_versions`], for the committed feature version.
    pub fn last_of_earlier_feature_versions(&self) -> u64 {
        let feature_version = self.shared.feature_version.load(Ordering::Acquire);
        let applied = self.shared.applied.lock();
        match applied.raised {
            // The entry that raises it is not applied yet, so its index is unknown.
            _ if applied.feature_version() < feature_version => u64::MAX,
            raised => raised.map_or(0, |raised| raised.after),
        }
    }

    /// The position made durable by a checkpoint, barrier or installed image since opening.
    pub fn durable(&self) -> Option<Position> {
        *self.shared.durable.lock()
    }

    /// The local failure that stopped all writing, if any.
    pub fn failure(&self) -> Option<Error> {
        self.shared.has_failed.load(Ordering::Acquire).then(|| self.shared.failed.lock().clone())?
    }

    /// The free bytes on the database's disk, if known.
    pub fn free_bytes(&self) -> Option<u64> {
        disk::free_bytes(&system::open_dir(&self.shared.files.folder).ok()?, MIN_FREE_BYTES)
    }

    /// The entry at which applying has halted because it crashed or stopped the node.
    pub fn halted(&self) -> Option<Halted> {
        if self.shared.halted_index.load(Ordering::Acquire) == 0 {
            return None;
        }
        self.shared.halted.lock().clone()
    }

    /// Records another node's report that these entries were voided.
    pub fn hint_voided(&self, indexes: impl IntoIterator<Item = u64>) {
        self.shared.void_hints.lock().extend(indexes);
    }

    /// Takes the hints received since the last call.
    pub fn take_void_hints(&self) -> Vec<u64> {
        std::mem::take(&mut self.shared.void_hints.lock())
    }

    /// The applied entries that were voided.
    pub fn voided(&self) -> Vec<u64> {
        self.shared.applied.lock().voided.clone()
    }

    /// The progress of the apply thread.
    pub fn monitor(&self) -> Weak<ApplyMonitor> {
        self.shared.monitor.clone()
    }

    /// Lets the cluster void a command that stalls it.
    pub fn watchdog(&self) -> &ApplyWatchdog {
        &self.shared.watchdog
    }

    /// See [`ApplyWatchdog`]. False if the entry is applied, or may be.
    pub fn hold(&self, hold: Hold) -> bool {
        self.shared.watchdog.hold(hold) && self.applied_index() < hold.index
    }

    /// The size of the file of SQLite's write-ahead log, in bytes.
    pub fn wal_bytes(&self) -> u64 {
        files::len(&self.shared.files.wal).unwrap_or(0)
    }

    /// # Errors
    /// `STORAGE_REPLACED` if the files were removed, moved or replaced. This node must stop.
    pub fn check_files(&self) -> Result<()> {
        // Installing a snapshot holds this lock while it replaces the file.
        let Some(checkpointer) = self.shared.checkpointer.try_lock() else { return Ok(()) };
        if checkpointer.check_open().is_err() {
            return Ok(());
        }
        let lock = self.shared.lock.lock().clone();
        let locked = lock.map_or(Ok(()), |lock| lock.check(&self.shared.files.main));
        locked.and_then(|()| self.shared.names.check()).map_err(|e| self.shared.fail(e))
    }

    /// The size of the main database file, in bytes.
    pub fn file_bytes(&self) -> u64 {
        files::len(&self.shared.files.main).unwrap_or(0)
    }

    /// Blocks the writer, as a slow disk would, until the result is dropped.
    #[cfg(any(test, feature = "testing"))]
    #[allow(clippy::disallowed_methods)]
    pub fn pause_apply(&self) -> std::sync::mpsc::Sender<()> {
        let (held, holds) = std::sync::mpsc::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let shared = self.shared.clone();
        std::thread::spawn(move || {
            let _write = shared.write_lock.lock();
            let _ = held.send(());
            let _ = released.recv();
        });
        let _ = holds.recv();
        release
    }

    /// Halts applying at `index`, as repeated crashes would, until a retry.
    #[cfg(any(test, feature = "testing"))]
    pub fn halt(&self, index: u64) {
        let reason = "a test wants it".to_owned();
        self.shared.publish_halted(Some(Halted { index, attempts: 2, reason }));
    }

    /// Whether a checkpoint or an image installation is running.
    #[cfg(any(test, feature = "testing"))]
    pub fn checkpointer_is_busy(&self) -> bool {
        self.shared.checkpointer.try_lock().is_none()
    }

    /// Where a test puts a page image for `Writer::install`. Removed when the database is opened.
    #[cfg(test)]
    pub(crate) fn incoming_path(&self) -> std::path::PathBuf {
        self.shared.files.incoming.clone()
    }

    /// The applied state of the live image, if any. Its receiver needs the log from there on.
    pub fn image_applied(&self) -> Option<Applied> {
        Some(self.shared.image()?.applied().clone())
    }

    /// The content hash (hexadecimal SHA-256) and its applied index. Restarts after a checkpoint
    /// interrupts it.
    ///
    /// # Errors
    /// Read errors, cancellation, or `Busy` after repeated interruptions.
    pub fn cancellable_content_hash(&self, cancel: &Cancel) -> Result<(String, u64)> {
        for _ in 0..HASH_ATTEMPTS {
            let deadline = env::now() + HASH_TIME;
            let readers = &self.shared.readers;
            match readers.with_connection(deadline, cancel, content_hash::content_hash) {
                Err(e) if e.code() == "SQLITE_INTERRUPT" => {}
                result => return result,
            }
        }
        Err(readers::interrupted())
    }

    /// As [`Database::cancellable_content_hash`], without cancellation.
    #[cfg(test)]
    pub(crate) fn content_hash(&self) -> Result<(String, u64)> {
        self.cancellable_content_hash(&Cancel::new())
    }

    /// Closes everything except the writer, which closes when dropped. Cancels running reads, and
    /// waits for them and for any checkpoint. Later calls fail with `Closed`.
    pub fn close(&self) {
        self.shared.readers.close();
        drop(self.shared.preflight.close());
        let mut checkpointer = self.shared.checkpointer.lock();
        if self.shared.names.lost_only_wal() {
            // Its pages are readable only until it is closed. The next open reports a failure.
            _ = checkpointer.run(Mode::Truncate);
        }
        checkpointer.close();
        drop(checkpointer);
        *self.shared.lock.lock() = None;
    }
}

impl Shared {
    pub(crate) fn new(
        files: Files,
        names: Arc<FileNames>,
        checkpointer: Checkpointer,
        applied: &Applied,
        mark: &CrashMarker,
        lock: &Arc<FileLock>,
    ) -> Shared {
        let preflight = Preflight::new(&files.main);
        let applied_index = Arc::new(AtomicU64::new(applied.index()));
        Shared {
            readers: Readers::new(&files.main, applied_index.clone()),
            health: Health::default(),
            files,
            names,
            checksums: Mutex::default(),
            applied_index,
            committing_index: AtomicU64::new(0),
            feature_version: Arc::new(
                applied.position.map_or(0, |_| applied.feature_version()).into(),
            ),
            applied: Mutex::new(applied.clone()),
            digests: Digests::new(applied),
            feeds: watch::Sender::default(),
            tokens: watch::Sender::default(),
            durable: Mutex::new(None),
            write_lock: Mutex::new(()),
            checkpointer: Mutex::new(checkpointer),
            checkpoint_hints: CheckpointHints::default(),
            image: Mutex::default(),
            failed: Mutex::new(None),
            has_failed: AtomicBool::new(false),
            halted: Mutex::new(None),
            halted_index: AtomicU64::new(0),
            void_hints: Mutex::default(),
            monitor: Arc::downgrade(&mark.monitor()),
            watchdog: ApplyWatchdog::default(),
            preflight,
            space: SharedSpace::default(),
            last_claim_index: AtomicU64::new(0),
            lease_ages: LeaseAges::default(),
            timestamp_term: AtomicU64::new(0),
            written: Mutex::new(WriteHistory::after(applied.index())),
            lock: Mutex::new(Some(lock.clone())),
        }
    }

    /// The page image that is being read, if there is one.
    pub(crate) fn image(&self) -> Option<Arc<ImageFile>> {
        self.image.lock().upgrade()
    }

    /// # Errors
    /// The failure that stopped this node.
    pub(crate) fn check(&self) -> Result<()> {
        if !self.has_failed.load(Ordering::Acquire) {
            return Ok(());
        }
        match &*self.failed.lock() {
            Some(e) => Err(e.clone().context("this node stopped writing after a failure")),
            None => Ok(()),
        }
    }

    /// Records a local failure, which stops all writing. The first one is kept.
    pub(crate) fn fail(&self, error: Error) -> Error {
        self.failed.lock().get_or_insert_with(|| error.clone());
        self.has_failed.store(true, Ordering::Release);
        error
    }

    /// As [`Shared::fail`], but reports replaced files as the cause if there are any.
    pub(crate) fn fail_in_files(&self, error: Error) -> Error {
        let replaced = self.names.check().err().filter(|e| e.code() == "STORAGE_REPLACED");
        // The VFS has quarantined the replica instead.
        if replaced.is_none()
            && error.code() == "SQLITE_IOERR_DATA"
            && self.health.get().is_paused()
        {
            return error;
        }
        self.fail(replaced.unwrap_or(error))
    }

    pub(crate) fn publish_halted(&self, halted: Option<Halted>) {
        let index = halted.as_ref().map_or(0, |h| h.index);
        let mut current = self.halted.lock();
        *current = halted;
        self.halted_index.store(index, Ordering::Release);
    }

    pub(crate) fn publish_committing(&self, applied: &Applied) {
        self.committing_index.store(applied.index(), Ordering::SeqCst);
    }

    pub(crate) fn publish_feeds(&self, feeds: Vec<FeedState>) {
        self.feeds.send_if_modified(|known| std::mem::replace(known, feeds) != *known);
    }

    pub(crate) fn publish_applied(&self, applied: &Applied) {
        self.digests.continue_at(applied);
        self.applied.lock().clone_from(applied);
        self.feature_version.fetch_max(applied.feature_version(), Ordering::AcqRel);
        self.applied_index.store(applied.index(), Ordering::Release);
    }

    pub(crate) fn applied_position(&self) -> Option<Position> {
        self.applied.lock().position
    }

    /// Publishes `position` as durable, if the synced files are still at their paths.
    pub(crate) fn publish_synced(&self, position: Option<Position>) -> Result<()> {
        self.names.check().map_err(|e| self.fail(e))?;
        self.publish_durable(position);
        Ok(())
    }

    pub(crate) fn publish_durable(&self, position: Option<Position>) {
        let mut durable = self.durable.lock();
        // Commits, barriers and checkpoints overlap, so never move backwards.
        if position.map(|p| p.index) > durable.map(|p| p.index) {
            *durable = position;
        }
    }
}
