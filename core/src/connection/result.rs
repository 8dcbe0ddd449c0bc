//! [`TransactionResult`]: the result of a statement, and which of its counters the application has
//! read.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorumlite_base::statement::Rows;
use quorumlite_sqlite::{Observed, Outcome};

/// The result of one statement in a transaction or a session.
///
/// With the write lock its counters are final. In an optimistic transaction they are provisional
/// until the commit, and reading one makes the commit fail with a conflict if the value changes. So
/// concurrent inserts do not conflict if they read their rowids only after the commit.
///
/// Values read during the commit are not validated. If the commit's outcome is unknown, they stay
/// provisional.
#[derive(Clone, Default)]
pub struct TransactionResult {
    rows: Rows,
    /// `rows_affected` and `last_insert_rowid`, when the statement ran here.
    counted: (u64, i64),
    /// A commit neither validates nor updates it.
    indirect: u64,
    /// Present if the statement belongs to an optimistic transaction, whose commit sets them.
    pub(super) counts: Option<Arc<Counts>>,
}

/// `rows_affected` and `last_insert_rowid` of a statement that is recorded.
#[derive(Default)]
pub(super) struct Counts {
    provisional: (u64, i64),
    settled: OnceLock<(u64, i64)>,
    is_read: (AtomicBool, AtomicBool),
    outbox_id: OnceLock<Option<u64>>,
}

impl TransactionResult {
    /// A result that is final.
    pub(crate) fn new(outcome: Outcome) -> TransactionResult {
        TransactionResult {
            rows: outcome.rows,
            counted: (outcome.rows_affected, outcome.last_insert_rowid),
            indirect: outcome.indirect_changes,
            counts: None,
        }
    }

    pub(super) fn recorded(outcome: Outcome, is_settled: bool) -> TransactionResult {
        let result = TransactionResult::new(outcome);
        let provisional = result.counted;
        let settled = if is_settled { provisional.into() } else { OnceLock::new() };
        let counts = Counts { provisional, settled, ..Counts::default() };
        TransactionResult { counts: Some(counts.into()), ..result }
    }

    pub(crate) fn of_rows(rows: Rows) -> TransactionResult {
        TransactionResult { rows, ..TransactionResult::default() }
    }

    pub(crate) fn into_rows(self) -> Rows {
        self.rows
    }

    /// A copy that shares the counters.
    pub(super) fn without_rows(&self) -> TransactionResult {
        TransactionResult { rows: Rows::default(), counts: self.counts.clone(), ..*self }
    }

    /// Whether no commit can change the counters or the outbox ID, so that a binding may copy them.
    #[doc(hidden)]
    pub fn is_final(&self) -> bool {
        self.counts.as_ref().is_none_or(|counts| counts.outbox_id.get().is_some())
    }

    /// `rows_affected` and `last_insert_rowid`, which stay free to change.
    pub(crate) fn peek(&self) -> (u64, i64) {
        self.counts.as_ref().map_or(self.counted, |counts| counts.peek())
    }

    pub(crate) fn indirect_changes(&self) -> u64 {
        self.indirect
    }

    /// Whether the counters are final.
    #[doc(hidden)]
    pub fn is_settled(&self) -> bool {
        self.counts.as_ref().is_none_or(|counts| counts.settled.get().is_some())
    }

    /// Rows inserted, updated or deleted by the statement itself.
    pub fn rows_affected(&self) -> u64 {
        self.counts.as_ref().map_or(self.counted, |counts| counts.read(&counts.is_read.0)).0
    }

    /// The rowid of the last row that the statement inserted, or 0. Using `last_insert_rowid()` in
    /// SQL instead avoids conflicts.
    pub fn last_insert_rowid(&self) -> i64 {
        self.counts.as_ref().map_or(self.counted, |counts| counts.read(&counts.is_read.1)).1
    }

    /// The ID of the statement's transaction in the outbox, once the option `offline_writes` has
    /// committed it there. The cluster has not confirmed it then.
    pub fn outbox_id(&self) -> Option<u64> {
        *self.counts.as_ref()?.outbox_id.get()?
    }

    /// The rows of a query or a RETURNING clause. They have to be the same when the transaction
    /// commits, whether you read them or not.
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Moves the rows out of this result, which keeps its columns.
    pub fn take_rows(&mut self) -> Rows {
        let columns = self.rows.like(Vec::new());
        std::mem::replace(&mut self.rows, columns)
    }
}

impl Counts {
    fn read(&self, is_read: &AtomicBool) -> (u64, i64) {
        self.settled.get().copied().unwrap_or_else(|| {
            is_read.store(true, Ordering::Release);
            self.provisional
        })
    }

    /// The values, without marking them as read.
    pub(super) fn peek(&self) -> (u64, i64) {
        self.settled.get().copied().unwrap_or(self.provisional)
    }

    /// Adds the counters that the application has read to `seen`.
    pub(super) fn add_to(&self, seen: &mut Observed) {
        seen.rows_affected = self.is_read.0.load(Ordering::Acquire).then_some(self.provisional.0);
        seen.last_insert_rowid =
            self.is_read.1.load(Ordering::Acquire).then_some(self.provisional.1);
    }

    pub(super) fn set_outbox_id(&self, id: Option<u64>) {
        _ = self.outbox_id.set(id);
    }

    pub(super) fn settle(&self, rows_affected: u64, last_insert_rowid: i64) {
        _ = self.settled.set((rows_affected, last_insert_rowid));
    }
}

impl fmt::Debug for TransactionResult {
    /// Omits the counters, because reading them can cause a conflict.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionResult").finish_non_exhaustive()
    }
}
