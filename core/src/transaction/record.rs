//! Records a transaction's statements and which results the caller has read. Only those results are
//! validated at commit.

use std::fmt;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::{
    CallbackEffect, Observed, SpeculativeOutcome, Spool, Step, StepKind, digest, digest_error,
};

use super::counts::{Counter, WriteCounts};

/// The result of one write in a transaction.
///
/// With the write lock its counters are final. In an optimistic transaction they are provisional
/// until the commit. Reading one makes the commit fail with a
/// conflict if the value changes. After the commit they are final, so concurrent inserts do not
/// conflict if they read their rowids only then.
///
/// Values read during the commit are not validated. If the commit's outcome is unknown, they stay
/// provisional.
#[derive(Clone)]
pub struct TransactionResult {
    rows: Rows,
    pub(super) counts: Arc<WriteCounts>,
    /// The rows after `rows`, until a stream takes them.
    rest: Option<Arc<Mutex<Option<Spool>>>>,
}

impl TransactionResult {
    pub(super) fn new(rows: Rows, counts: WriteCounts) -> TransactionResult {
        TransactionResult { rows, counts: Arc::new(counts), rest: None }
    }

    /// The result of an autocommitted statement.
    pub(crate) fn committed(result: ExecuteResult) -> TransactionResult {
        let counts = WriteCounts::new(0, 0, result.indirect_changes);
        counts.commit(&result);
        TransactionResult::new(result.rows, counts)
    }

    /// The result of a read.
    pub(crate) fn of_rows(rows: Rows) -> TransactionResult {
        TransactionResult::committed(ExecuteResult { rows, ..ExecuteResult::default() })
    }

    /// The result of a query with more than its `first` rows.
    pub(super) fn spooled(first: Rows, rest: Spool) -> TransactionResult {
        let rest = Some(Arc::new(Mutex::new(Some(rest))));
        TransactionResult { rest, ..TransactionResult::of_rows(first) }
    }

    /// The total changes and the last rowid of `results`, without rows.
    pub(crate) fn total(results: &[TransactionResult]) -> TransactionResult {
        let mut rowids = results.iter().map(TransactionResult::last_insert_rowid);
        TransactionResult::committed(ExecuteResult {
            rows_affected: results.iter().map(TransactionResult::rows_affected).sum(),
            indirect_changes: results.iter().map(TransactionResult::indirect_changes).sum(),
            last_insert_rowid: rowids.rfind(|rowid| *rowid != 0).unwrap_or(0),
            ..ExecuteResult::default()
        })
    }

    /// Takes the rows that did not fit in memory.
    pub(crate) fn take_rest(&mut self) -> Option<Spool> {
        self.rest.take()?.lock().take()
    }

    /// A copy that shares the counters.
    pub(crate) fn without_rows(&self) -> TransactionResult {
        let rows = self.rows.like(Vec::new());
        TransactionResult { rows, counts: self.counts.clone(), rest: None }
    }

    pub(crate) fn indirect_changes(&self) -> u64 {
        self.counts.indirect
    }

    /// Whether the counters are final.
    #[doc(hidden)]
    pub fn is_settled(&self) -> bool {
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
        self.counts.observe(Counter::RowsAffected).0
    }

    /// The rowid of the last row that the statement inserted, or 0. Using `last_insert_rowid()` in
    /// SQL instead avoids conflicts.
    pub fn last_insert_rowid(&self) -> i64 {
        self.counts.observe(Counter::Rowid).1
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

/// How a statement's result can be checked against a newer state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Validation {
    /// Any replica can run it again.
    Anywhere,
    /// Only this node can, because it uses the session's callbacks.
    Locally,
    /// Its result was not kept, so its tables must be unchanged.
    ByTables,
}

/// A speculatively executed statement.
pub(super) struct Recorded {
    pub(super) statement: Statement,
    pub(super) writes: bool,
    pub(super) is_query: bool,
    /// The execution steps that it used.
    pub(super) steps: u64,
    pub(super) validation: Validation,
    /// Includes every result that the caller could read.
    pub(super) step: Step,
    /// `None` if the caller may have seen the whole result.
    pub(super) counts: Option<Arc<WriteCounts>>,
}

impl Recorded {
    /// Records a savepoint operation.
    pub(super) fn act(act: StepKind) -> Recorded {
        Recorded {
            statement: Statement::from(""),
            writes: false,
            is_query: false,
            steps: 0,
            validation: Validation::Anywhere,
            step: Step { act, ..Step::default() },
            counts: None,
        }
    }

    /// Records that the transaction depends on the tables that the query `sql` reads.
    pub(super) fn tables_of(sql: &str) -> Recorded {
        let (statement, validation) = (Statement::from(sql), Validation::ByTables);
        Recorded { statement, is_query: true, validation, ..Recorded::act(StepKind::Run) }
    }

    /// Records a statement that ran with the time, seed and repeats of `step`, and returns the
    /// caller's result. The queries of a transaction that `is_locked` need no record.
    pub(super) fn of(
        statement: Statement,
        mut step: Step,
        speculative: SpeculativeOutcome,
        is_locked: bool,
    ) -> (Option<Recorded>, Result<TransactionResult>) {
        let SpeculativeOutcome { outcome, writes, tables, is_query, steps, .. } = speculative;
        let validation = match speculative.callback_effect {
            CallbackEffect::None => Validation::Anywhere,
            _ => Validation::Locally,
        };
        let result = outcome.map(|outcome| TransactionResult {
            counts: Arc::new(WriteCounts::new(
                outcome.rows_affected,
                outcome.last_insert_rowid,
                outcome.indirect_changes,
            )),
            rows: outcome.rows,
            rest: None,
        });
        if is_locked && is_query {
            return (None, result);
        }
        step.answers = speculative.answers;
        step.seen = match &result {
            Ok(TransactionResult { rows, counts, .. }) => Observed {
                error: None,
                rows: (!rows.columns().is_empty()).then(|| digest(&statement, rows)),
                rows_affected: Some(counts.speculative.0),
                last_insert_rowid: Some(counts.speculative.1),
            },
            Err(error) => Observed { error: Some(digest_error(error)), ..Observed::default() },
        };
        let counts = result.as_ref().ok().map(|result| result.counts.clone());
        let mut recorded =
            Recorded { statement, writes, is_query, steps, validation, step, counts };
        match is_locked {
            true => recorded.settle(),
            false => recorded.step.tables = tables.read.union(&tables.written).cloned().collect(),
        }
        (Some(recorded), result)
    }

    /// Makes the caller's counters final, because the transaction now holds the write lock.
    pub(super) fn settle(&mut self) {
        let Observed { rows_affected, last_insert_rowid, .. } = self.step.seen;
        if let Some((counts, values)) = self.counts.take().zip(rows_affected.zip(last_insert_rowid))
        {
            _ = counts.committed.set(values);
        }
    }

    /// Its share of the commit's size, in bytes.
    pub(super) fn size(&self) -> usize {
        self.statement.size() + self.step.size()
    }

    /// The results that the caller has read.
    pub(super) fn observed(&self) -> Observed {
        let mut seen = self.step.seen.clone();
        if let Some(counts) = &self.counts {
            seen.rows_affected.take_if(|_| !counts.is_observed(Counter::RowsAffected));
            seen.last_insert_rowid.take_if(|_| !counts.is_observed(Counter::Rowid));
        }
        seen
    }

    /// What the replicas need. See [`Step::holds_after`].
    pub(super) fn into_step(self, holds_after: u64) -> (Statement, Step) {
        let seen = match self.validation {
            Validation::Anywhere => self.observed(),
            // A digest that never matches, in case replicas do run the statement.
            _ => Observed { rows: Some([0; 16]), ..Observed::default() },
        };
        let holds_after = self.is_query.then_some(holds_after);
        (self.statement, Step { seen, holds_after, ..self.step })
    }
}
