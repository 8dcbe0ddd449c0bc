//! [`Deletions`]: recognizes a **run** of deletions, such as that of `rm -r`.

use std::path::{Path, PathBuf};

use quorumlite::tool::files::{FILES_TARGET, Places};
use quorumlite_base::error::Result;

use crate::database::{Database, read_path, seconds};
use crate::stat;
use crate::tree::{Entry, Kind};

/// A run has no longer gap than this.
const MAX_GAP: i64 = seconds(1) / 4;
/// Queues and search indexes delete many files all the time, but those are younger than this.
const MIN_AGE: i64 = seconds(60);
/// The user is told how to undo a run with this many older files.
const MANY: usize = 50;
const REPORT_INTERVAL: i64 = seconds(3600);
/// Deleting one large file can take longer than the gap, so this much time always counts.
const MIN_REMOVAL_TIME: i64 = seconds(5);
/// A new instance reports the deletions of this much time before it.
const LOOK_BACK_TIME: i64 = seconds(60);

/// What one batch has deleted.
#[derive(Default)]
pub(super) struct Deleted {
    pub(super) bytes: u64,
    old_files: usize,
    /// The last path of one of those.
    example: PathBuf,
}

impl Deleted {
    /// `last_path` is `None` if the file has only become a database.
    pub(super) fn add(&mut self, entry: &Entry, last_path: Option<&Path>) {
        self.bytes += entry.size + crate::trash::ROW_BYTES;
        let is_old = entry.kind == Kind::File && entry.modified < stat::now() - MIN_AGE;
        if let Some(path) = last_path.filter(|_| is_old) {
            self.old_files += 1;
            path.clone_into(&mut self.example);
        }
    }
}

/// The times are those of the wall clock.
#[derive(Default)]
pub(super) struct Deletions {
    began: i64,
    continued: i64,
    old_files: usize,
    reported: i64,
}

impl Deletions {
    /// Adds what a batch has `deleted`, which has `begun` at that time and has just ended.
    pub(super) fn add(&mut self, deleted: &Deleted, begun: i64, places: &Places) {
        if deleted.bytes == 0 {
            return;
        }
        if begun - self.continued > MAX_GAP {
            self.began = begun;
            self.old_files = 0;
        }
        self.old_files += deleted.old_files;
        self.continued = stat::now();
        let is_due = self.continued - self.reported > REPORT_INTERVAL;
        if deleted.old_files > 0 && self.old_files >= MANY && is_due {
            self.reported = self.continued;
            warn(&deleted.example, places);
        }
    }

    /// When the removal of a folder that has just disappeared may have begun.
    pub(super) fn start_of_removal(&self) -> i64 {
        let recently = stat::now() - MIN_REMOVAL_TIME;
        if self.continued >= recently { self.began.min(recently) } else { recently }
    }
}

/// The previous instance may have ended because its folder was removed together with its data directory.
/// It then could not undo the deletions, and its log may be gone.
pub(crate) fn warn_of_recent_deletions(database: &Database, places: &Places) -> Result<()> {
    let sql =
        "SELECT last_path FROM entry WHERE deleted >= ? AND modified < deleted - ? AND kind = ?
               LIMIT 1 OFFSET ?";
    let values = [stat::now() - LOOK_BACK_TIME, MIN_AGE, Kind::File as i64, MANY as i64 - 1];
    database.for_each(sql, values, |row| read_path(row, 0).map(|path| warn(&path, places)))
}

fn warn(example: &Path, places: &Places) {
    tracing::warn!(
        target: FILES_TARGET,
        "many files were deleted on all machines, such as {}. For an hour, this lists them and says \
         how to undo that: quorumlite files {} deleted",
        places.path_of(&example.to_string_lossy()).display(),
        places.dir().display()
    );
}
