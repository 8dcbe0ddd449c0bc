//! [`TempQuota`]: limits the temporary files of in-memory nodes.
//!
//! SQLite spills large sorts, transient tables and savepoint journals to files, which here use
//! memory. The outcome may depend on concurrent statements; that is safe because such a node has no
//! replicas.

use std::ffi::c_int;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::runtime::context::CACHE;
use crate::runtime::limits::{
    JOURNAL_QUOTA_EXCEEDED, QUOTA_EXCEEDED, TEMP_BYTES_PER_PROCESS, TEMP_BYTES_PER_STATEMENT,
};
use crate::vfs::temporary::TemporaryFiles;

static HELD_BY_PROCESS: AtomicU64 = AtomicU64::new(0);

/// One file's share of the quota, released when dropped.
pub(super) struct TempQuota {
    statement: Arc<AtomicU64>,
    bytes: u64,
    is_journal: bool,
}

impl TempQuota {
    /// An empty share of the current statement's quota.
    pub(super) fn new() -> TempQuota {
        let statement = CACHE.try_with(|c| c.temp_bytes.clone()).unwrap_or_default();
        TempQuota { statement, bytes: 0, is_journal: false }
    }

    /// A separate quota for the savepoint journal, which lasts as long as its transaction.
    pub(super) fn of_journal() -> TempQuota {
        TempQuota { statement: Arc::default(), bytes: 0, is_journal: true }
    }

    /// Grows the share to at least `bytes`.
    ///
    /// # Errors
    /// The SQLite result code for an exceeded quota.
    pub(super) fn grow_to(&mut self, bytes: u64) -> Result<(), c_int> {
        let more = bytes.saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let of_statement = self.statement.fetch_add(more, Ordering::Relaxed) + more;
        let of_process = HELD_BY_PROCESS.fetch_add(more, Ordering::Relaxed) + more;
        // Internal writes are small, and refusing them would stop the node.
        let is_own = self.is_journal && !TemporaryFiles::in_user_statement();
        if is_own
            || of_statement <= TEMP_BYTES_PER_STATEMENT && of_process <= TEMP_BYTES_PER_PROCESS
        {
            self.bytes += more;
            return Ok(());
        }
        self.release(more);
        Err(if self.is_journal { JOURNAL_QUOTA_EXCEEDED } else { QUOTA_EXCEEDED })
    }

    fn release(&self, bytes: u64) {
        self.statement.fetch_sub(bytes, Ordering::Relaxed);
        HELD_BY_PROCESS.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for TempQuota {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_apply_per_statement_and_per_process() {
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
