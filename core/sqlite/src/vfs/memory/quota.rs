//! [`TempQuota`]: what the temporary files of nodes in memory may take.
//!
//! SQLite moves a large sort, the tables behind DISTINCT and the like, and the journal of savepoints into files, so that
//! they take no memory. Here they do, and one statement over a few rows can make any amount of them. Whether a write comes to
//! the bound may depend on what else runs: such a node has no replica that could decide otherwise.

use std::ffi::c_int;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::ffi;

use crate::vfs::temporary::TemporaryFiles;

/// What one statement may hold, in bytes.
const TEMP_BYTES_PER_STATEMENT: u64 = 512 << 20;
/// What all statements of a process may hold together, in bytes.
const TEMP_BYTES_PER_PROCESS: u64 = 1 << 30;

/// What a write beyond that is answered: extended codes of our own. This one ends the statement and nothing else, as a
/// value that is too large does...
const QUOTA_EXCEEDED: c_int = ffi::SQLITE_TOOBIG | (0x51 << 8);
/// ...and after this one SQLite rolls back what it must: a journal is written in the middle of a change.
const JOURNAL_QUOTA_EXCEEDED: c_int = ffi::SQLITE_FULL | (0x51 << 8);

static HELD_BY_PROCESS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// A statement has its thread to itself, and its temporary files end with it.
    static HELD_BY_THREAD: Arc<AtomicU64> = Arc::default();
}

/// The share of one file; given back when it goes.
pub(super) struct TempQuota {
    statement: Arc<AtomicU64>,
    bytes: u64,
    is_journal: bool,
}

impl TempQuota {
    /// None yet, for the statement that runs on this thread.
    pub(super) fn new() -> TempQuota {
        let statement = HELD_BY_THREAD.try_with(Arc::clone).unwrap_or_default();
        TempQuota { statement, bytes: 0, is_journal: false }
    }

    /// None yet, for the journal of savepoints. It lives as long as its transaction, and has as much as a statement.
    pub(super) fn of_journal() -> TempQuota {
        TempQuota { statement: Arc::default(), bytes: 0, is_journal: true }
    }

    /// Makes it `bytes` at least.
    ///
    /// # Errors
    /// What SQLite is to be told where that is too much.
    pub(super) fn grow_to(&mut self, bytes: u64) -> Result<(), c_int> {
        let more = bytes.saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let of_statement = self.statement.fetch_add(more, Ordering::Relaxed) + more;
        let of_process = HELD_BY_PROCESS.fetch_add(more, Ordering::Relaxed) + more;
        // What the node itself writes between the statements of users is little, and would stop it by failing.
        let is_own = self.is_journal && !TemporaryFiles::are_of_a_statement();
        if is_own
            || of_statement <= TEMP_BYTES_PER_STATEMENT && of_process <= TEMP_BYTES_PER_PROCESS
        {
            self.bytes += more;
            return Ok(());
        }
        self.give_back(more);
        Err(if self.is_journal { JOURNAL_QUOTA_EXCEEDED } else { QUOTA_EXCEEDED })
    }

    fn give_back(&self, bytes: u64) {
        self.statement.fetch_sub(bytes, Ordering::Relaxed);
        HELD_BY_PROCESS.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for TempQuota {
    fn drop(&mut self) {
        self.give_back(self.bytes);
    }
}

/// The error of a statement that failed with `code`, if it had no room.
pub fn quota_error(code: c_int) -> Option<Error> {
    if code != QUOTA_EXCEEDED && code != JOURNAL_QUOTA_EXCEEDED {
        return None;
    }
    let message = format!(
        "the statement sorts, or sets aside, more than a node in memory has room for ({} MiB, and {} MiB for all that \
         run in this process): let it work on fewer rows or columns at once, give it an index, or open a directory, \
         where this goes to the disk",
        TEMP_BYTES_PER_STATEMENT >> 20,
        TEMP_BYTES_PER_PROCESS >> 20
    );
    let error = Error::new(ErrorKind::Sql, "SQL_TOO_MUCH_MEMORY", message);
    Some(error.with_sqlite_code(ffi::SQLITE_TOOBIG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_has_a_bound_and_all_have_one_together() {
        let of_another = || std::thread::spawn(TempQuota::new).join().unwrap();
        let (mut one, mut two) = (TempQuota::new(), TempQuota::new());
        assert_eq!(
            [one.grow_to(TEMP_BYTES_PER_STATEMENT - 10), one.grow_to(5), two.grow_to(10)],
            [Ok(()); 3]
        );
        assert_eq!(two.grow_to(11), Err(QUOTA_EXCEEDED), "both are of one statement");
        let (mut second, mut third) = (of_another(), of_another());
        assert_eq!(second.grow_to(TEMP_BYTES_PER_STATEMENT / 2), Ok(()));
        assert_eq!(
            third.grow_to(TEMP_BYTES_PER_STATEMENT / 2 + 1),
            Err(QUOTA_EXCEEDED),
            "all together"
        );
        drop(one);
        assert_eq!([third.grow_to(TEMP_BYTES_PER_STATEMENT / 2 + 1), two.grow_to(11)], [Ok(()); 2]);
        drop((second, third));

        let mut journal = TempQuota::of_journal();
        assert_eq!(
            journal.grow_to(TEMP_BYTES_PER_STATEMENT + 1),
            Ok(()),
            "the node itself is never refused"
        );
        crate::runtime::allocator::install();
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        let _runs = TemporaryFiles::of(&conn);
        assert_eq!(journal.grow_to(TEMP_BYTES_PER_STATEMENT + 2), Err(JOURNAL_QUOTA_EXCEEDED));
    }
}
