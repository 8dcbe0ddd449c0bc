//! Notices files that other programs have changed, moved or deleted.
//!
//! Only a file that differs from a stored stamp counts as changed, and the node clears that stamp
//! before it changes or removes the file itself. A change is **undecided** at first, and the log
//! does not touch the file until the caller has accepted or rejected it (`external/`).

use std::path::Path;
use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::host::disk::Space;

use super::Replicas;
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::files::{DATABASE_DESCRIPTORS, Paths};
use crate::lock_file::LockFile;
use crate::store::database::{Database, FileState, Seen};
use crate::store::disk::stamp_at;
use crate::store::external_change::ExternalChange;
use crate::store::open_files::may_lock;
use crate::store::undo::min_free;
use crate::writer::Writer;

/// The database file as this node has left it.
struct OwnFile {
    stamp: Stamp,
    /// The log index of its last commit.
    index: u64,
}

impl Replicas {
    /// Makes a change of the file the problem of `database`, and locks a sound file.
    pub(in crate::store) fn look_at(&self, database: &Arc<Database>) {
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

    /// Whether the closed database `name` should be opened, so that other programs cannot write to
    /// it.
    fn can_lock(&self, name: &str) -> bool {
        // The index of its WAL takes 32 KiB.
        let has_space = |space: Space| space.free > min_free(space);
        may_lock(DATABASE_DESCRIPTORS)
            && self.places.has_place(name)
            && Space::at(&self.places.paths(name).database).is_none_or(has_space)
    }

    /// As [`Replicas::notice_changes`], but does not look at a closed file.
    pub(in crate::store) fn notice_changes_if_open(
        &self,
        database: &Database,
        file: &mut FileState,
    ) {
        if file.writer.is_some() {
            self.notice_changes(database, file);
        }
    }

    /// Drops the writer if another program has touched the files, and records what it has changed.
    pub(in crate::store) fn notice_changes(&self, database: &Database, file: &mut FileState) {
        let paths = self.places.paths(&database.name);
        let was_seen = file.writer.is_some() || file.seen.is_some();
        if was_seen && !is_touched(file, &paths.database) {
            return;
        }
        // A sync or a commit can be the first to meet the other program's pages.
        let was_sound = file.is_damaged || !database.has_problem();
        let was_observed = file.seen.is_some() && was_sound;
        file.seen = None;
        let in_memory = file.writer.as_deref().and_then(OwnFile::of_writer);
        let descriptor = file.writer.take().and_then(|writer| release(*writer, &paths.database));
        if was_seen {
            file.is_damaged = false;
            self.status.memory().next_epoch();
        }
        // The first change has the record of our own file.
        if file.change.is_some() {
            return;
        }

        // The stored stamp of an open file is missing only if the data directory has moved too.
        let Some(own) = OwnFile::stored(&paths).or(in_memory) else { return };
        let found = Stamp::at(&paths.database);
        if found.is_some_and(|found| own.stamp.describes(found)) {
            if !was_seen && found == Some(own.stamp) {
                self.trust_stamp(database, file, own.stamp);
            }
        } else if was_observed || self.places.has_place(&database.name) {
            // The file may remember commits that a recovery has discarded.
            let index = if was_observed { own.index } else { own.index.min(self.catalog.logged()) };
            file.change = Some(ExternalChange {
                before: own.stamp,
                index,
                descriptor,
                was_observed,
                is_recent: was_observed,
                is_undecided: true,
                is_accepted: false,
                found,
                found_since: env::now(),
            });
        }
    }

    /// Takes a file with our own `stamp` for right without opening it. The stamp shows that nobody
    /// has touched the file, but not that it has later commits.
    fn trust_stamp(&self, database: &Database, file: &mut FileState, stamp: Stamp) {
        let history = database.history.lock();
        if !history.state.exists() || !history.unsynced.is_empty() || history.problem.is_some() {
            return;
        }
        file.seen = Some(Seen { stamp, version: history.state.version });
        drop(history);
        file.volume = self.places.volume_of(&database.name);
    }
}

impl OwnFile {
    fn of_writer(writer: &Writer) -> Option<OwnFile> {
        Some(OwnFile { stamp: writer.stamp()?, index: writer.position()?.index })
    }

    fn stored(paths: &Paths) -> Option<OwnFile> {
        let checksums = ChecksumFile::open(&paths.checksums)?;
        let stamp = checksums.stamp().ok().flatten()?;
        let identifies_file = !matches!(stamp, Stamp::Checkpoint { inode: 0, .. });
        identifies_file.then(|| OwnFile { stamp, index: checksums.last_index() })
    }
}

fn is_touched(file: &FileState, path: &Path) -> bool {
    let expected = match &file.writer {
        Some(writer) if !writer.is_in_place() => return true,
        Some(writer) => writer.stamp(),
        None => file.seen.map(|seen| seen.stamp),
    };
    expected.is_some() && expected != stamp_at(path)
}

/// Closes a writer whose files were touched. Returns its database file, unless that was
/// overwritten.
fn release(mut writer: Writer, path: &Path) -> Option<Arc<LockFile>> {
    // A file that matches no commit is not known to be ours, so nothing is written to it.
    writer.position()?;
    let is_same_file = writer.stamp().map(Stamp::inode) == Stamp::at(path).map(Stamp::inode);
    if is_same_file && writer.is_in_place() {
        // Frames that were already copied must not be applied to the new content.
        _ = writer.restart_wal(true);
        return None;
    }
    let detached = writer.detach();
    detached.inspect_err(|error| tracing::warn!(%error, "a moved file was not completed")).ok()
}
