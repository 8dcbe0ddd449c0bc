//! Syncs and closes the files, so that the log can be purged and idle databases cost nothing.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::budget::IDLE_TIME;
use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::Replicas;
use crate::store::database::{Database, FileState, Seen};
use crate::store::disk::stamp_at;
use crate::store::open_files::may_lock;
use crate::writer::Writer;

/// A database with connections is checkpointed after this long without use.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// How a sync leaves a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Unchanged,
    /// It is complete without its WAL, and stays open to lock other programs out.
    Sealed,
    Closed,
}

impl Replicas {
    /// Makes the applied commits durable, and seals or closes the idle databases.
    pub(in crate::store) fn sync_all(&self) {
        for database in self.catalog.all() {
            self.expire_staged(&database);
            // A failure has become the problem of the database, or the next sync tries again.
            _ = self.sync(&database, |file| self.ending_if_idle(&database, file));
        }
    }

    /// Syncs and closes `database` even if it has users, until it is needed again.
    pub(in crate::store) fn sync_and_close(&self, database: &Arc<Database>) {
        _ = self.sync(database, |file| {
            if needs_closing(file) { Ending::Closed } else { Ending::Unchanged }
        });
    }

    /// A database without connections is closed after [`IDLE_TIME`]. If it must stay locked against
    /// other programs, it is sealed instead.
    fn ending_if_idle(&self, database: &Database, file: &FileState) -> Ending {
        // Each opening recovers the whole WAL, so that must not keep growing.
        let has_new_commits = || !database.history.lock().unsynced.is_empty();
        if file.is_evicted && file.writer.is_none() && has_new_commits() {
            return if database.has_users() { Ending::Sealed } else { Ending::Closed };
        }
        let is_idle = needs_closing(file)
            && !database.has_users()
            && file.used.is_none_or(|used| env::since(used) >= IDLE_TIME);
        if !is_idle {
            return Ending::Unchanged;
        }
        let stays_locked =
            file.seen.is_some() && may_lock(0) && self.places.has_place(&database.name);
        if !stays_locked {
            Ending::Closed
        } else if file.is_sealed() {
            Ending::Unchanged
        } else {
            Ending::Sealed
        }
    }

    fn sync(
        &self,
        database: &Arc<Database>,
        choose_ending: impl FnOnce(&FileState) -> Ending,
    ) -> Result<()> {
        database.history.lock().expire_upload(self.catalog.applied());
        let mut file = database.file.lock();
        let history = database.history.lock();
        let is_dirty = !history.unsynced.is_empty();
        let has_problem = history.problem.is_some();
        drop(history);
        let ending = choose_ending(&file);
        // An application that knows nothing of the WAL may copy the file.
        let is_quiet = file.used.is_some_and(|used| env::since(used) >= QUIET_TIME);
        let needs_checkpoint =
            is_quiet && file.writer.as_deref().is_some_and(Writer::has_unmerged_frames);
        let has_work = is_dirty || needs_checkpoint || ending != Ending::Unchanged;
        if has_problem || !has_work {
            return Ok(());
        }

        // A checkpoint would write into whatever another program has left.
        self.notice_changes_if_open(database, &mut file);
        // Read this index before the update, so that the file is sure to include it. Later commits
        // wait for the next sync.
        let last_index = database.history.lock().unsynced.last().map(|last| last.state.index);
        let used = file.used;
        self.update(database, &mut file)?;
        // A sync is not a use, or the database would never become idle.
        file.used = used;
        file.is_evicted = false;

        let has_log_position = file.position().is_some();
        if has_log_position && is_dirty {
            self.on_writer(database, &mut file, Writer::sync)?;
        }
        if let Some(last_index) = last_index {
            database.history.lock().set_synced(last_index);
        }
        if has_log_position && needs_checkpoint {
            self.on_writer(database, &mut file, Writer::checkpoint)?;
        }
        match ending {
            Ending::Sealed if has_log_position => {
                _ = self.on_writer(database, &mut file, Writer::seal)?
            }
            Ending::Closed => self.close(database, &mut file),
            Ending::Sealed | Ending::Unchanged => {}
        }
        Ok(())
    }

    fn close(&self, database: &Arc<Database>, file: &mut FileState) {
        let path = self.places.paths(&database.name).database;
        // A file that another program has touched stays open, until it is inspected.
        let untouched =
            file.writer.take_if(|writer| writer.is_in_place() && writer.stamp() == stamp_at(&path));
        let Some(writer) = untouched else { return };
        // Nothing is written to a file that is not a replica.
        if writer.position().is_none() {
            return;
        }
        if let Err(error) = writer.close() {
            tracing::warn!(%error, "a database was not closed cleanly");
            self.status.stop_if_fatal(&error.into());
        }
        file.seen = stamp_at(&path).zip(file.seen).map(|(stamp, seen)| Seen { stamp, ..seen });
        // This makes room for another idle database to stay open and locked.
        self.open.remove(database);
    }

    /// Whether a later sync may checkpoint or close an open file. This does not block.
    pub(in crate::store) fn has_unsettled_files(&self) -> bool {
        self.open_databases().any(|database| {
            let is_unused = !database.has_users();
            let Some(file) = database.file.try_lock() else { return true };
            (is_unused && needs_closing(&file))
                || file.writer.as_deref().is_some_and(Writer::has_unmerged_frames)
        })
    }

    /// Stops counting the databases whose writers have been dropped as open.
    pub(in crate::store) fn forget_closed(&self) {
        self.open.remove_closed();
    }

    /// Releases every descriptor that is left after the store has been closed.
    pub(in crate::store) fn drop_writers(&self) {
        for database in self.catalog.all() {
            let mut file = database.file.lock();
            // If files were moved or removed, only the writer's descriptors still have all commits.
            self.notice_changes_if_open(&database, &mut file);
            file.writer = None;
            file.is_evicted = false;
            file.change = None;
            file.staged = None;
        }
        self.open.clear();
    }
}

fn needs_closing(file: &FileState) -> bool {
    file.writer.is_some() || file.is_evicted
}
