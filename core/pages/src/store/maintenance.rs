//! Syncs, checkpoints and closes the files, so that the log can be purged and idle databases cost nothing.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::host::disk::Space;
use quorumlite_base::host::private::{self, Existing};

use super::copies::min_free;
use super::replay::{create_folder, stamp_at};
use super::{Database, File, Store};
use crate::error::Error;
use crate::file::at;
use crate::places::{FOLDER, Places};
use crate::writer::Writer;

/// A database without users is sealed after this long without a commit, and closed unless it stays locked.
const IDLE_TIME: Duration = Duration::from_secs(5);
const DESCRIPTORS_PER_DATABASE: u64 = 5;
/// A higher limit on descriptors counts as this one, because each database also needs a memory mapping.
const MAX_DESCRIPTORS: u64 = 1 << 17;
/// One with users is checkpointed after this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// A WAL is rewound when it has grown by this many bytes.
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// The transfers to devices start again when the WAL has grown by this many bytes, or by the size of the
/// database if that is more.
const MAX_HELD_BYTES: u64 = 128 << 20;
/// A checkpoint waits this long for short transactions to end. Longer ones only delay it.
const CHECKPOINT_WAIT: Duration = Duration::from_millis(20);
const CHECKPOINT_POLL: Duration = Duration::from_micros(200);

impl Store {
    /// The log index up to which no file needs the log. This does not block.
    pub fn synced_index(&self) -> u64 {
        let applied = self.applied.load(SeqCst);
        let needed = self.all().into_iter().filter_map(|it| it.history.lock().first_needed());
        let holds = self.holds.lock().clone();
        needed.map(|index| index - 1).chain(holds).fold(applied, u64::min)
    }

    /// Makes the applied commits durable, closes idle databases, and returns [`Store::synced_index`].
    pub fn sync(&self) -> u64 {
        let mut stored = self.synced.lock();
        for database in self.all() {
            self.sync_database(&database, IDLE_TIME);
        }
        self.review_wals();
        self.expire_served();
        if self.is_used.load(SeqCst) {
            self.expire_copies();
        }
        let is_unused = |it: &Arc<Database>| {
            // The catalog of a snapshot is installed only after its files have been fetched.
            let is_fetched = || it.file.try_lock().is_none_or(|file| file.seen.is_some());
            Arc::strong_count(it) == 1 && !is_fetched() && it.history.lock().is_empty()
        };
        let is_open = |file: &File| file.writer.is_some() || file.change.is_some();
        self.open.lock().retain(|it| it.file.try_lock().is_none_or(|file| is_open(&file)));
        self.databases.lock().retain(|_, database| !is_unused(database));
        self.store_synced(&mut stored)
    }

    /// Whether [`Store::sync`] has something to do, now or after a while. This does not block.
    pub fn has_work(&self) -> bool {
        let is_unsettled = |database: &Arc<Database>| {
            let is_unused = database.users.load(SeqCst) == 0;
            let is_due = |writer: &Writer| is_unused || writer.has_unmerged_frames();
            database.file.try_lock().is_none_or(|file| file.writer.as_deref().is_some_and(is_due))
        };
        let open = self.open.lock().clone();
        open.iter().any(is_unsettled)
            || self.all().iter().any(|it| !it.history.lock().unsynced.is_empty())
            || !self.served.lock().is_empty()
            || !self.problems().is_empty()
            || self.wal_warning().is_some()
    }

    /// Syncs and closes all databases. Later calls fail or do nothing.
    pub fn close(&self) {
        let mut stored = self.synced.lock();
        self.served.lock().clear();
        for database in self.all() {
            self.sync_database(&database, Duration::ZERO);
        }
        self.store_synced(&mut stored);
        self.is_closed.store(true, SeqCst);
        for database in self.all() {
            let mut file = database.file.lock();
            // If files were moved or removed, only the writer's descriptors still have all commits.
            if file.writer.is_some() {
                self.notice_changes(&database, &mut file);
            }
            file.writer = None;
            file.change = None;
        }
        self.open.lock().clear();
    }

    /// Unmaps the shared memory, unless the store may still change a file and must announce that.
    pub fn close_memory(&self) {
        // A loan can outlive closing, but cannot begin after it.
        if self.is_closed.load(SeqCst) && !self.all().iter().any(|it| it.history.lock().is_fetching)
        {
            self.memory.close();
        }
    }

    /// Whether the closed database `name` should be opened, so that other programs cannot write to it.
    pub(super) fn can_lock(&self, name: &str) -> bool {
        // The index of its WAL takes 32 KiB.
        let has_space = |space: Space| space.free > min_free(space);
        let open = self.open.lock().len();
        open < self.max_locked
            && self.places.has_place(name)
            && Space::at(&self.places.paths(name).database).is_none_or(has_space)
    }

    /// Syncs and closes the database `name`, until it is needed again.
    pub(super) fn close_file(&self, name: &str) {
        self.sync_database(&self.database(name), Duration::ZERO);
    }

    /// Lets the application copy, move or delete the file of `name`, whose last user has left. After a
    /// failure, the commits stay in the WAL.
    pub fn release_file(&self, name: &str) {
        let database = self.database(name);
        let mut file = database.file.lock();
        // The application may have renamed the file while it was open.
        if file.writer.is_some() {
            self.notice_changes(&database, &mut file);
        }
        drop(file);
        // Windows may keep the name of a file that is open.
        if cfg!(windows) { self.close_file(name) } else { _ = self.checkpoint(name, true) }
    }

    /// Rewinds the WAL of `name` if it has become large. No commit can be applied meanwhile, which lets
    /// the last frames be copied even if readers never pause.
    pub fn limit_wal(&self, name: &str) {
        let database = self.database(name);
        let mut file = database.file.lock();
        let bytes = file.writer.as_ref().map_or(0, |writer| writer.wal_bytes());
        file.stuck_at = file.stuck_at.min(bytes);
        if bytes >= file.stuck_at + CHECKPOINT_BYTES {
            let limit = database.history.lock().state.shape().bytes().max(MAX_HELD_BYTES);
            let ends_transfers = bytes / limit > file.stuck_at / limit;
            let rewind = |writer: &mut Writer| {
                // Each time, because a snapshot is out of reach during a request.
                if ends_transfers {
                    self.end_snapshots_of_devices(name);
                }
                writer.rewind_wal()
            };
            let is_rewound = self.on_writer(&database, &mut file, |it| retry(it, rewind));
            // The next attempt comes sooner, because most of the frames are already copied.
            file.stuck_at =
                if let Ok(true) = is_rewound { 0 } else { bytes - CHECKPOINT_BYTES / 2 };
        }
    }

    /// Copies the WAL of `name` into its database file, and also empties it if `truncates`. Returns
    /// false if a snapshot prevents that.
    ///
    /// # Errors
    /// Those of [`Writer::checkpoint`].
    pub fn checkpoint(&self, name: &str, truncates: bool) -> Result<bool> {
        let database = self.database(name);
        let mut file = database.file.lock();
        let is_due = |it: &Writer| {
            if truncates {
                it.wal_bytes() + it.spare_wal_bytes() > 0
            } else {
                it.has_unmerged_frames()
            }
        };
        if !file.writer.as_deref().is_some_and(is_due) {
            return Ok(true);
        }
        let checkpoint = if truncates { Writer::truncate_wal } else { Writer::checkpoint };
        self.on_writer(&database, &mut file, |writer| retry(writer, checkpoint))
    }

    /// Closes the database if it has been idle for `idle_time`, and otherwise syncs it.
    fn sync_database(&self, database: &Arc<Database>, idle_time: Duration) {
        database.history.lock().expire_upload(self.applied.load(SeqCst));
        let mut file = database.file.lock();
        let (is_dirty, is_sound) = {
            let history = database.history.lock();
            (!history.unsynced.is_empty(), history.problem.is_none())
        };
        let has_no_users = database.users.load(SeqCst) == 0 || idle_time.is_zero();
        let is_idle = (file.writer.is_some() || file.is_evicted)
            && has_no_users
            && file.used.is_none_or(|used| env::since(used) >= idle_time);
        let stays_locked = is_idle
            && !idle_time.is_zero()
            && file.seen.is_some()
            && self.open.lock().len() <= self.max_locked
            && self.places.has_place(&database.name);
        let closes = is_idle && !stays_locked;
        let seals = stays_locked && !file.writer.as_deref().is_some_and(Writer::is_sealed);
        // An application that knows nothing of the WAL may copy the file.
        let is_quiet = file.used.is_some_and(|used| env::since(used) >= QUIET_TIME);
        let merges = is_quiet && file.writer.as_deref().is_some_and(Writer::has_unmerged_frames);
        if !is_sound || !is_dirty && !closes && !seals && !merges {
            return;
        }
        // A checkpoint would write into whatever another program has left.
        if file.writer.is_some() {
            self.notice_changes(database, &mut file);
        }
        let used = file.used;
        let last = database.history.lock().unsynced.last().map(|it| it.state.index);
        if self.update(database, &mut file).is_err() {
            return;
        }
        file.used = used;
        file.is_evicted = false;
        let is_replica = file.writer.as_ref().is_some_and(|writer| writer.position().is_some());
        if is_replica && is_dirty && self.on_writer(database, &mut file, Writer::sync).is_err() {
            return;
        }
        database.history.lock().unsynced.retain(|commit| Some(commit.state.index) > last);
        if is_replica && merges && self.on_writer(database, &mut file, Writer::checkpoint).is_err()
        {
            return;
        }
        if is_replica && seals {
            _ = self.on_writer(database, &mut file, Writer::seal);
        }
        // A file that another program has touched stays open, until it is inspected.
        let path = self.places.paths(&database.name).database;
        let is_untouched = |it: &mut Box<Writer>| {
            it.is_in_place() == (true, true) && it.stamp() == stamp_at(&path)
        };
        if let Some(writer) =
            file.writer.take_if(|it| closes && is_untouched(it)).filter(|_| is_replica)
        {
            if let Err(error) = writer.close() {
                tracing::warn!(%error, "a database was not closed cleanly");
                self.stop_if_fatal(&error.into());
            }
            file.seen = stamp_at(&path).zip(file.seen.map(|(_, version)| version));
            // The next database may then stay locked.
            self.open.lock().retain(|other| !Arc::ptr_eq(other, database));
        }
    }

    /// Runs `work` on the writer. If that fails, so does the database.
    pub(super) fn on_writer<T>(
        &self,
        database: &Arc<Database>,
        file: &mut File,
        work: impl FnOnce(&mut Writer) -> crate::Result<T>,
    ) -> Result<T> {
        let writer = file.writer.as_mut().ok_or(Error::NotOpen)?;
        let result = work(writer);
        let is_in_place = writer.is_in_place() == (true, true);
        let is_usable = !writer.has_failed_sync();
        file.seen = writer.stamp().zip(file.seen.map(|(_, version)| version)).or(file.seen);
        result.map_err(|error| {
            let error: quorumlite_base::error::Error = error.into();
            match error.code() {
                // The files are as they were, or the next inspection finds out what has happened.
                ErrorCode::SQLITE_FULL if is_usable => return error,
                _ if !is_in_place => return error,
                ErrorCode::CorruptionPages => file.is_damaged = true,
                _ => file.writer = None,
            }
            self.fail(database, error)
        })
    }

    /// Creates the folder for databases. The next start then looks at the log, even if the catalog is empty.
    pub fn note_use(&self) {
        if !self.is_used.swap(true, SeqCst)
            && let Err(error) = create_folder(&self.places.dir().join(FOLDER))
        {
            self.stop_if_fatal(&error);
            self.is_used.store(false, SeqCst);
        }
    }

    /// Returns the stored index, which is at most `applied`.
    pub(super) fn load_synced(&self, applied: u64, has_databases: bool) -> Result<u64> {
        if !has_databases && !self.places.dir().join(FOLDER).exists() {
            return Ok(applied);
        }
        self.note_use();
        let index = stored_synced_index(self.places.dir());
        // The entries after `applied` come again, and may take a file back to an earlier state.
        if index > applied {
            self.write_synced(applied)?.sync_all().map_err(at(&synced_path(self.places.dir())))?;
        }
        *self.synced.lock() = index.min(applied);
        Ok(index.min(applied))
    }

    /// The file needs no sync, because an older value only lengthens the next start.
    fn store_synced(&self, stored: &mut u64) -> u64 {
        let index = self.synced_index();
        let is_due = index > *stored && self.is_used.load(SeqCst) && !self.is_closed.load(SeqCst);
        if is_due && self.write_synced(index).is_ok() {
            *stored = index;
        }
        index
    }

    fn write_synced(&self, index: u64) -> crate::Result<std::fs::File> {
        let path = synced_path(self.places.dir());
        let bytes = [index, !index].map(u64::to_le_bytes);
        let mut file = private::create_file(&path, Existing::Keep).map_err(at(&path))?;
        file.write_all(bytes.as_flattened()).map(|()| file).map_err(at(&path))
    }
}

/// See `Store::max_locked`. The locked databases take at most half of the process's descriptors.
pub(super) fn max_locked(places: &Places) -> usize {
    if places.is_empty() {
        return 0;
    }
    #[cfg(unix)]
    let descriptors = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    // Windows does not let the application delete or rename a file that is open.
    #[cfg(not(unix))]
    let descriptors = Some(0);
    (descriptors.map_or(MAX_DESCRIPTORS, |limit| MAX_DESCRIPTORS.min(limit))
        / 2
        / DESCRIPTORS_PER_DATABASE) as usize
}

/// The log index after which the next start of the node in `dir` looks for commits that the files lack.
pub fn stored_synced_index(dir: &Path) -> u64 {
    match std::fs::read(synced_path(dir)).unwrap_or_default().as_chunks() {
        ([index, inverse], []) if u64::from_le_bytes(*index) == !u64::from_le_bytes(*inverse) => {
            u64::from_le_bytes(*index)
        }
        _ => 0,
    }
}

fn synced_path(dir: &Path) -> PathBuf {
    dir.join(FOLDER).join("synced")
}

/// Repeats `attempt` until it returns true, for at most [`CHECKPOINT_WAIT`] after the first.
fn retry(
    writer: &mut Writer,
    attempt: impl Fn(&mut Writer) -> crate::Result<bool>,
) -> crate::Result<bool> {
    let mut deadline = None;
    while !attempt(writer)? {
        if env::now() >= *deadline.get_or_insert_with(|| env::now() + CHECKPOINT_WAIT) {
            return Ok(false);
        }
        env::block_for(CHECKPOINT_POLL);
    }
    Ok(true)
}
