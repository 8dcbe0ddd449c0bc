//! [`Database`]: the shared handle for everything but applying entries.

mod flush;
mod space;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::Permissions;
use quorumlite_pages::proto::Condition;
use tokio::sync::{Notify, watch};

use crate::feature_versions::FEED_WRITER_FEATURE_VERSION;
use crate::feeds::store::Feeds;
use crate::feeds::{FeedState, Record};
use crate::health::Health;
use crate::image::Pinned;
use crate::key_quota::KeyQuota;
use crate::proto::{KeyRotation, KeyTotals, StoredPatterns, StoredToken};
use crate::space::Usage;
use crate::state::applied::Applied;
use crate::state::dedup::DedupTable;
use crate::state::keys::Key;
use crate::state::leases::Leases;
use crate::state::tokens::StoredTokens;
use crate::storage::errors::is_disk_full;
use crate::storage::file::{self, File};
use crate::storage::rows::{Rows, Table};
use quorumlite_base::token::Device;

/// The system database of a node. Clones share it. A change is visible before the applied index
/// that includes it. Unless stated otherwise, the methods do not block.
#[derive(Clone)]
pub struct Database(pub(crate) Arc<Shared>);

/// Locks are taken in this order: `flushing`, `applying`, the others.
#[derive(Default)]
pub(crate) struct Shared {
    pub dir: PathBuf,
    pub rows: Rows,
    /// Held while the file is written or replaced.
    pub flushing: Mutex<()>,
    /// Held while the state is between two entries.
    pub applying: Mutex<()>,
    applied: Mutex<Applied>,
    applied_index: AtomicU64,
    /// What the file has.
    durable: Mutex<Applied>,
    image: Mutex<Weak<Pinned>>,
    /// The highest applied or committed version; 0 before the first log entry.
    feature_version: Arc<AtomicU32>,
    pub timestamp_term: AtomicU64,
    pub dedup: Mutex<DedupTable>,
    pub keys: Mutex<KeyTotals>,
    pub key_quota: Mutex<KeyQuota>,
    pub leases: Leases,
    pub tokens: watch::Sender<StoredTokens>,
    pub permissions: watch::Sender<Permissions>,
    pub feeds: Feeds,
    pub key_rotation: Mutex<Option<KeyRotation>>,
    imported: Mutex<Option<String>>,
    view: Mutex<Option<StoredPatterns>>,
    pub health: Health,
    pub repairs: AtomicU64,
    failure: OnceLock<Error>,
    usage: Mutex<Usage>,
    space_task: Arc<Notify>,
}

impl Database {
    /// The file in the data directory `dir`.
    pub fn path_in(dir: &Path) -> PathBuf {
        file::path_in(dir)
    }

    /// As [`Database::path_in`], and creates the folder of the file. Blocks.
    pub fn prepare_path(dir: &Path) -> Result<PathBuf> {
        file::prepare_path(dir)
    }

    pub(crate) fn new(dir: &Path) -> Database {
        Database(Arc::new(Shared { dir: dir.to_owned(), ..Shared::default() }))
    }

    /// Continues with the content of `file`.
    pub(crate) fn load(&self, file: File) -> Result<Applied> {
        let shared = &self.0;
        let applied = Applied::load(&file)?;
        let dedup = DedupTable::load(&file)?;
        let keys = file.load(Table::KeyTotals)?;
        let leases = file.load_named(Table::Locks)?;
        let tokens = file.load_named(Table::Tokens)?;
        let permissions = file.load_named(Table::Permissions)?;
        let feeds = file.load(Table::Feeds)?;
        let imported = file.load(Table::Imported)?;
        let key_rotation = file.load(Table::BackupKey)?;
        *shared.view.lock() = file.load(Table::View)?;
        shared.rows.reset(file);
        *shared.dedup.lock() = dedup;
        *shared.keys.lock() = keys.unwrap_or_default();
        *shared.imported.lock() = imported;
        *shared.key_rotation.lock() = key_rotation;
        shared.leases.reset(leases);
        shared.tokens.send_replace(tokens.into_iter().collect());
        shared.permissions.send_replace(permissions.into_iter().collect());
        shared.feeds.reset(feeds.unwrap_or_default());
        shared.durable.lock().clone_from(&applied);
        self.publish(&applied);
        Ok(applied)
    }

    pub(crate) fn publish(&self, applied: &Applied) {
        self.0.applied.lock().clone_from(applied);
        self.feature_version_committed(applied.position.map_or(0, |_| applied.feature_version()));
        self.0.applied_index.store(applied.index(), Ordering::Release);
    }

    /// Quarantines the replica if `error` shows damage, and stops it after any other lasting fault.
    pub(crate) fn fail(&self, error: Error) -> Error {
        match error.kind() {
            ErrorKind::Corruption => self.health().report_damage(error.message().to_owned()),
            ErrorKind::Closed => {}
            _ if is_disk_full(&error) || error.retryable() => {}
            _ => self.stop(&error),
        }
        self.health().check_sound().err().unwrap_or(error)
    }

    /// Stops all writing. The first cause is kept.
    pub(crate) fn stop(&self, cause: &Error) {
        _ = self.0.failure.set(cause.clone());
    }

    /// The fault that has stopped this node, if any.
    pub fn failure(&self) -> Option<Error> {
        self.0.failure.get().cloned()
    }

    /// # Errors
    /// [`Database::failure`]; `REPLICA_DAMAGED`.
    pub(crate) fn check_usable(&self) -> Result<()> {
        self.failure().map_or_else(|| self.health().check_sound(), Err)
    }

    /// The recoverable conditions of this replica.
    pub fn health(&self) -> &Health {
        &self.0.health
    }

    /// How often an image has replaced a damaged file since the node opened.
    pub fn repairs(&self) -> u64 {
        self.0.repairs.load(Ordering::Relaxed)
    }

    /// The files of the application's databases have all commits up to this index too.
    pub fn applied_index(&self) -> u64 {
        self.0.applied_index.load(Ordering::Acquire)
    }

    pub fn applied(&self) -> Applied {
        self.0.applied.lock().clone()
    }

    /// The term of the last entry that is applied.
    pub fn applied_term(&self) -> Option<u64> {
        self.0.applied.lock().position.map(|position| position.term)
    }

    /// See [`Applied::timestamp_us`].
    pub fn timestamp_us(&self) -> i64 {
        self.0.applied.lock().timestamp_us
    }

    /// The term of the entry that last advanced log time; 0 if none has since the database opened.
    pub fn timestamp_term(&self) -> u64 {
        self.0.timestamp_term.load(Ordering::Relaxed)
    }

    /// A shared handle to the committed feature version; 0 before the first log entry.
    pub fn feature_version(&self) -> Arc<AtomicU32> {
        self.0.feature_version.clone()
    }

    /// Records a committed feature version, which restricts participation before it is applied.
    pub fn feature_version_committed(&self, feature_version: u32) {
        self.0.feature_version.fetch_max(feature_version, Ordering::AcqRel);
    }

    /// The last entry that may predate the applied feature version; 0 if there is none.
    pub fn last_of_other_feature_versions(&self) -> u64 {
        self.0.applied.lock().raised.map_or(0, |raised| raised.after)
    }

    /// As [`Database::last_of_other_feature_versions`], for the committed feature version.
    pub fn last_of_earlier_feature_versions(&self) -> u64 {
        if self.applied().feature_version() < self.0.feature_version.load(Ordering::Acquire) {
            // The entry that raises it is not applied yet, so its index is unknown.
            u64::MAX
        } else {
            self.last_of_other_feature_versions()
        }
    }

    /// The hash of the file that the cluster has imported, if any.
    pub fn imported_hash(&self) -> Option<String> {
        self.0.imported.lock().clone()
    }

    /// The last rotation of the key of the automatic backups.
    pub fn key_rotation(&self) -> Option<KeyRotation> {
        self.0.key_rotation.lock().clone()
    }

    /// The named locks.
    pub fn leases(&self) -> &Leases {
        &self.0.leases
    }

    /// All device tokens.
    pub fn watch_tokens(&self) -> watch::Receiver<StoredTokens> {
        self.0.tokens.subscribe()
    }

    /// The modes and owners of the databases' files and folders.
    pub fn watch_permissions(&self) -> watch::Receiver<Permissions> {
        self.0.permissions.subscribe()
    }

    /// The token of `device`, if that is valid at the log time `now_us`.
    ///
    /// # Errors
    /// `FORBIDDEN_TOKEN`.
    pub fn token_of(&self, device: &Device, now_us: i64) -> Result<StoredToken> {
        crate::tokens::valid(self.0.tokens.borrow().get(&device.name), &device.key_hash, now_us)
            .cloned()
    }

    /// The patterns of the databases that this has, if it was made from a
    /// [`View`](crate::proto::View).
    pub fn view_patterns(&self) -> Option<Vec<String>> {
        self.0.view.lock().as_ref().map(|stored| stored.patterns.clone())
    }

    /// The token for which that view was made, if the member has sent it.
    pub fn view_token(&self) -> Option<StoredToken> {
        self.0.view.lock().as_ref()?.token.clone()
    }

    /// All feeds, by name.
    pub fn watch_feeds(&self) -> watch::Receiver<Vec<FeedState>> {
        self.0.feeds.states.subscribe()
    }

    /// The feeds that record the commits of `database`.
    pub fn feeds_of(&self, database: &str) -> Vec<FeedState> {
        let all = self.0.feeds.states.borrow();
        all.iter().filter(|feed| feed.follows(database) && !feed.lost).cloned().collect()
    }

    /// Whether feeds record who has made each commit of `database`, which must then have one writer.
    pub fn records_writers(&self, database: &str) -> bool {
        self.applied().feature_version() >= FEED_WRITER_FEATURE_VERSION
            && !self.feeds_of(database).is_empty()
    }

    /// The unacknowledged records of a feed after the position `after`: as many as fit into
    /// `max_bytes`, but at least one if there is any. Blocks.
    ///
    /// # Errors
    /// `CONFIG_FEED_UNKNOWN`, `CONFIG_FEED_LOST`; `REPLICA_DAMAGED`; disk errors.
    pub fn feed_records(&self, name: &str, after: u64, max_bytes: usize) -> Result<Vec<Record>> {
        self.read(|| self.0.feeds.read(&self.0.rows, name, after, max_bytes))?
    }

    /// Checks a lock guard, or an acknowledgement that must not be repeated.
    ///
    /// # Errors
    /// `LOCK_LOST`; `CONFLICT_FEED`, `CONFIG_FEED`, `CONFIG_FEED_UNKNOWN`, `CONFIG_FEED_LOST`.
    pub fn check_condition(&self, Condition { name, token, position }: &Condition) -> Result<()> {
        let Some(position) = position else { return self.leases().check_guard(name, *token) };
        self.0.feeds.find(name)?.check_acknowledgement(*position, Some(*token), self.leases())
    }

    /// The error for a new transaction on `database` if this replica knows that `key` is used. It
    /// has the log index of that use. Blocks.
    ///
    /// # Errors
    /// `REPLICA_DAMAGED`; disk errors.
    pub fn used_key(&self, database: &str, key: &Key, now_us: i64) -> Result<Option<Error>> {
        Ok(self.read(|| key.answer(&self.0.rows, database, now_us))?.and_then(Result::err))
    }

    /// Runs `read`, and again if an image that was being installed may have made it fail.
    fn read<T>(&self, read: impl Fn() -> Result<T>) -> Result<T> {
        self.check_usable()?;
        let again = |_| {
            let _flushing = self.0.flushing.lock();
            read()
        };
        read().or_else(again).map_err(|error| self.fail(error))
    }

    /// Blocks the writer, as a slow disk would, until the result is dropped.
    #[cfg(any(test, feature = "testing"))]
    #[allow(clippy::disallowed_methods)]
    pub fn pause_apply(&self) -> std::sync::mpsc::Sender<()> {
        let (held, holds) = std::sync::mpsc::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let shared = self.0.clone();
        std::thread::spawn(move || {
            let _applying = shared.applying.lock();
            _ = held.send(());
            _ = released.recv();
        });
        _ = holds.recv();
        release
    }

    /// Blocks during [`Database::pause_apply`], so that the pause also holds for the files.
    #[cfg(any(test, feature = "testing"))]
    pub fn wait_while_paused(&self) {
        drop(self.0.applying.lock());
    }
}
