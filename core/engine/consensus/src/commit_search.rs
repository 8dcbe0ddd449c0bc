//! Searches the log for commits, where the current state of a database does not tell enough.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::Change;
use quorumlite_system::proto::Commits;

use crate::integrity::startup_check::read_error;
use crate::{Consensus, codec};

/// The bytes of entries that are read at once.
const BATCH_BYTES: usize = 1 << 20;

impl Consensus {
    /// The log index of the applied commit with the version or ID `id`, which cannot be in the log
    /// up to the index `after`. Blocks.
    ///
    /// # Errors
    /// `EXPIRED_IDENTITY` if it may be among the entries that the log no longer has; disk errors.
    pub fn find_commit(&self, id: u64, after: u64) -> Result<Option<u64>> {
        self.find_commits(after, |commits| has(commits, id))
    }

    /// Whether an applied entry after the index `after` has changed `database`. Blocks.
    ///
    /// # Errors
    /// As [`Consensus::find_commit`].
    pub fn has_changed(&self, database: &str, after: u64) -> Result<bool> {
        let changes = |commits: &Commits| {
            let mut all = commits.changes.iter().flat_map(Change::with_old_name);
            all.any(|change| change.database == database && !change.is_chunk)
        };
        Ok(self.store().applied() > after && self.find_commits(after, changes)?.is_some())
    }

    /// Whether the applied entry at `index` is from `term`, whose leader has appended an entry with
    /// the same commits. `None` if the log no longer shows it.
    pub fn is_from_term(&self, index: u64, term: u64) -> Option<bool> {
        if let Some(found) = self.log.term_at(index) {
            return Some(found == term);
        }
        // If the log has reached the end of the purged entries in `term`, it has no later leader's
        // copy.
        let purged = self.log.state().purged?;
        (index <= purged.index && purged.term == term).then_some(true)
    }

    fn find_commits(
        &self,
        after: u64,
        is_wanted: impl Fn(&Commits) -> bool,
    ) -> Result<Option<u64>> {
        let applied = self.database.applied().position;
        // Just after a snapshot, the log may still hold uncommitted entries.
        let applied = applied.filter(|at| self.log.term_at(at.index) == Some(at.term));
        let last = applied.ok_or_else(purged)?.index;
        let first_kept = self.log.state().purged.map_or(0, |at| at.index + 1);
        let mut next = first_kept.max(after + 1);
        let mut searched = 0;
        while next <= last {
            let records = self.log.read(next..last + 1, BATCH_BYTES).map_err(|e| read_error(&e))?;
            next = records.last().ok_or_else(purged)?.index + 1;
            for record in records {
                if codec::commits_of(&record.payload)?.is_some_and(|commits| is_wanted(&commits)) {
                    return Ok(Some(record.index));
                }
                searched += 1;
            }
        }
        if after + searched < last { Err(purged()) } else { Ok(None) }
    }
}

fn has(commits: &Commits, id: u64) -> bool {
    let mut complete = commits.changes.iter().filter(|change| !change.is_chunk);
    commits.id == id || complete.any(|change| change.result().version == id)
}

fn purged() -> Error {
    let message =
        "the log no longer shows whether the commit has succeeded: read the data to find out";
    Error::new(ErrorCode::ExpiredIdentity, message)
}
