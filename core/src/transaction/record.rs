//! Records a transaction's statements and which results the caller has read. Only those results are
//! validated at commit.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorumlite_base::statement::{ExecuteResult, Rows, Statement};
use quorumlite_sqlite::{
    CallbackEffect, Observed, SpeculativeOutcome, StatementOutcome, Step, StepKind, digest,
    digest_error,
};

/// The result of one write in a transaction.
///
/// Before the commit its counters are provisional. Reading one makes the commit fail with a
/// conflict if the value changes. After the commit they are final, so concurrent inserts do not
/// conflict if they read their rowids only then.
///
/// Values read during the commit are not validated. If the commit's outcome is unknown, they stay
/// provisional.
#[derive(Clone)]
pub struct TransactionResult {
    rows: Rows,
    counts: Arc<WriteCounts>,
}

impl TransactionResult {
    /// The result of an autocommitted statement.
    pub(crate) fn committed(result: ExecuteResult) -> TransactionResult {
        let counts = WriteCounts::new(0, 0);
        counts.commit(&result);
        TransactionResult { rows: result.rows, counts: Arc::new(counts) }
    }

    /// The result of a read.
    pub(crate) fn of_rows(rows: Rows) -> TransactionResult {
        TransactionResult::committed(ExecuteResult { rows, ..ExecuteResult::default() })
    }

    /// A copy that shares the counters.
    pub(crate) fn without_rows(&self) -> TransactionResult {
        let rows = self.rows.like(Vec::new());
        TransactionResult { rows, counts: self.counts.clone() }
    }

    /// Whether the counters are final.
    pub(crate) fn is_settled(&self) -> bool {
        self.counts.committed.get().is_some()
    }

    pub(crate) fn rename_columns(&mut self, rename: impl Fn(&str) -> String) {
        let rows = std::mem::take(&mut self.rows);
        let columns: Vec<String> = rows.columns().iter().map(|name| rename(name)).collect();
        let types = rows.types().clone();
        self.rows = Rows::new(columns, rows.into_values()).with_types(types);
    }

    /// Rows inserted, updated or deleted by the statement itself.
    pub fn rows_affected(&self) -> u64 {
        self.counts.observe(&self.counts.rows_affected_observed).0
    }

    /// The rowid of the last row that the statement inserted, or 0. Using `last_insert_rowid()` in
    /// SQL instead avoids conflicts.
    pub fn last_insert_rowid(&self) -> i64 {
        self.counts.observe(&self.counts.rowid_observed).1
    }

    /// The rows of a RETURNING clause. They have to be the same when the transaction commits,
    /// whether you read them or not.
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Moves the rows out of this result.
    pub fn take_rows(&mut self) -> Rows {
        std::mem::take(&mut self.rows)
    }
}

impl fmt::Debug for TransactionResult {
    /// Omits the counters, because reading them can cause a conflict.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionResult").finish_non_exhaustive()
    }
}

/// `rows_affected` and `last_insert_rowid` of a write.
pub(super) struct WriteCounts {
    speculative: (u64, i64),
    committed: OnceLock<(u64, i64)>,
    rows_affected_observed: AtomicBool,
    rowid_observed: AtomicBool,
}

impl WriteCounts {
    fn new(rows_affected: u64, last_insert_rowid: i64) -> WriteCounts {
        WriteCounts {
            speculative: (rows_affected, last_insert_rowid),
            committed: OnceLock::new(),
            rows_affected_observed: AtomicBool::new(false),
            rowid_observed: AtomicBool::new(false),
        }
    }

    /// The committed values, or else the speculative ones, which are then marked as read.
    fn observe(&self, observed: &AtomicBool) -> (u64, i64) {
        self.committed.get().copied().unwrap_or_else(|| {
            observed.store(true, Ordering::Release);
            self.speculative
        })
    }

    /// Stores the committed values.
    pub(super) fn commit(&self, result: &ExecuteResult) {
        // A transaction commits once.
        _ = self.committed.set((result.rows_affected, result.last_insert_rowid));
    }
}

/// A speculatively executed statement.
pub(super) struct Recorded {
    pub(super) statement: Statement,
    pub(super) writes: bool,
    /// For a query, the number of execution steps.
    pub(super) query_steps: Option<u64>,
    /// No other node can repeat it.
    pub(super) is_local: bool,
    /// Includes every result that the caller could read.
    step: Step,
    /// `None` if the caller has seen the whole result.
    pub(super) counts: Option<Arc<WriteCounts>>,
}

impl Recorded {
    /// Records a savepoint operation.
    pub(super) fn act(act: StepKind) -> Recorded {
        let step = Step { act, ..Step::default() };
        Recorded {
            statement: Statement::from(""),
            writes: false,
            query_steps: None,
            is_local: false,
            step,
            counts: None,
        }
    }

    /// Records a statement whose rows or error the caller receives directly.
    pub(super) fn read(
        statement: Statement,
        speculative: &SpeculativeOutcome,
        at: (i64, u64),
    ) -> Recorded {
        let seen = match &speculative.outcome {
            Ok(outcome) => {
                Observed { rows: Some(digest(&statement, &outcome.rows)), ..Observed::default() }
            }
            Err(error) => Observed { error: Some(digest_error(error)), ..Observed::default() },
        };
        Recorded::new(statement, speculative, at, seen, None)
    }

    /// Records a write, and returns the caller's result.
    pub(super) fn write(
        statement: Statement,
        speculative: &SpeculativeOutcome,
        outcome: StatementOutcome,
        at: (i64, u64),
    ) -> (Recorded, TransactionResult) {
        let has_rows = !outcome.rows.columns().is_empty();
        let seen = Observed {
            error: None,
            rows: has_rows.then(|| digest(&statement, &outcome.rows)),
            rows_affected: Some(outcome.rows_affected),
            last_insert_rowid: Some(outcome.last_insert_rowid),
        };
        let counts = Arc::new(WriteCounts::new(outcome.rows_affected, outcome.last_insert_rowid));
        let result = TransactionResult { rows: outcome.rows, counts: counts.clone() };
        (Recorded::new(statement, speculative, at, seen, Some(counts)), result)
    }

    fn new(
        statement: Statement,
        speculative: &SpeculativeOutcome,
        (timestamp_us, seed): (i64, u64),
        seen: Observed,
        counts: Option<Arc<WriteCounts>>,
    ) -> Recorded {
        let tables = speculative.tables.read.union(&speculative.tables.written).cloned().collect();
        let is_local = speculative.callback_effect != CallbackEffect::None;
        // A digest that never matches, in case replicas do run the statement.
        let seen =
            if is_local { Observed { rows: Some([0; 16]), ..Observed::default() } } else { seen };
        let answers = speculative.answers.clone();
        let step = Step { timestamp_us, seed, seen, tables, answers, ..Step::default() };
        let SpeculativeOutcome { writes, query_steps, .. } = *speculative;
        Recorded { statement, writes, query_steps, is_local, step, counts }
    }

    /// Its share of the commit's size, in bytes.
    pub(super) fn size(&self) -> usize {
        self.statement.size() + self.step.size()
    }

    /// The statement and the results that the caller has read. See [`Step::holds_after`].
    pub(super) fn into_step(self, holds_after: u64) -> (Statement, Step) {
        let mut step = self.step;
        step.holds_after = self.query_steps.map(|_| holds_after);
        if let Some(counts) = self.counts {
            let seen = &mut step.seen;
            let affected = counts.rows_affected_observed.load(Ordering::Acquire);
            seen.rows_affected = seen.rows_affected.filter(|_| affected);
            let rowid = counts.rowid_observed.load(Ordering::Acquire);
            seen.last_insert_rowid = seen.last_insert_rowid.filter(|_| rowid);
        }
        (self.statement, step)
    }
}
