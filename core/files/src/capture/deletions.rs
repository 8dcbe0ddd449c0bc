//! [`Deletions`]: recognizes a **run** of deletions, such as that of `rm -r`.

use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_pages::store::FILES_TARGET;

use crate::database::{Database, seconds};
use crate::stat;

/// A run has no longer gap than this.
const MAX_GAP: i64 = seconds(1) / 4;
/// The user is told how to undo a run of this many.
const MANY: usize = 100;
/// Queues and search indexes delete that many all the time.
const REPORT_INTERVAL: i64 = seconds(3600);
/// Deleting one large file can take longer than the gap, so this much time always counts.
const MIN_REMOVAL_TIME: i64 = seconds(5);
/// A new instance reports the deletions of this much time before it.
const TAKEOVER_TIME: i64 = seconds(60);

/// The times are those of the wall clock.
#[derive(Default)]
pub(super) struct Deletions {
    began: i64,
    continued: i64,
    count: usize,
    reported: i64,
}

impl Deletions {
    /// Adds `count` deletions of a batch that has `begun` at that time, and has just ended. `dir` is
    /// the data directory.
    pub(super) fn add(&mut self, count: usize, begun: i64, dir: &Path) {
        if count == 0 {
            return;
        }
        if begun - self.continued > MAX_GAP {
            self.began = begun;
            self.count = 0;
        }
        self.count += count;
        self.continued = stat::now();
        if self.count >= MANY && self.continued - self.reported > REPORT_INTERVAL {
            self.reported = self.continued;
            warn(dir);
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
pub(crate) fn warn_of_recent_deletions(database: &Database, dir: &Path) -> Result<()> {
    let sql = "SELECT count(*) FROM entry WHERE deleted >= ?";
    let counts = database.rows(sql, [stat::now() - TAKEOVER_TIME], |row| row.get::<_, u32>(0))?;
    if counts.iter().any(|count| *count as usize >= MANY) {
        warn(dir);
    }
    Ok(())
}

fn warn(dir: &Path) {
    tracing::warn!(
        target: FILES_TARGET,
        "many files were deleted on all machines. For an hour, this lists them and says how to undo \
         that: quorumlite files {} deleted",
        dir.display()
    );
}
