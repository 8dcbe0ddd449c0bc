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
    numbers: Arc<Numbers>,
}

impl TransactionResult {
    /// What came of a statement outside of a transaction.
    pub(crate) fn committed(result: ExecuteResult) -> TransactionResult {
        let numbers = Numbers::new(0, 0);
        numbers.commit(&result);
        TransactionResult { rows: result.rows, numbers: Arc::new(numbers) }
    }

    /// What came of a read.
    pub(crate) fn of_rows(rows: Rows) -> TransactionResult {
        TransactionResult::committed(ExecuteResult { rows, ..ExecuteResult::default() })
    }

    /// Its numbers.
    pub(crate) fn without_rows(&self) -> TransactionResult {
        let rows = self.rows.like(Vec::new());
        TransactionResult { rows, numbers: self.numbers.clone() }
    }

    /// Whether its numbers hold whatever comes of a commit.
    pub(crate) fn is_settled(&self) -> bool {
        self.numbers.committed.get().is_some()
    }

    /// Gives each column of its rows the name that `rename` makes of the one that it has.
    pub(crate) fn rename_columns(&mut self, rename: impl Fn(&str) -> String) {
        let rows = std::mem::take(&mut self.rows);
        let columns: Vec<String> = rows.columns().iter().map(|name| rename(name)).collect();
        let types = rows.types().clone();
        self.rows = Rows::new(columns, rows.into_values()).with_types(types);
    }

    /// Rows inserted, updated or deleted by the statement itself.
    pub fn rows_affected(&self) -> u64 {
        self.numbers.look(&self.numbers.looked_at_rows_affected).0
    }

    /// The rowid of the last row that the statement inserted; 0 where it inserted none. Inside SQL,
    /// `last_insert_rowid()` says the same, and is no reason for a conflict.
    pub fn last_insert_rowid(&self) -> i64 {
        self.numbers.look(&self.numbers.looked_at_rowid).1
    }

    /// The rows of a RETURNING clause. They have to be the same when the transaction commits, whether you read them or
    /// not.
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Gives those rows away; none are left here.
    pub fn take_rows(&mut self) -> Rows {
        std::mem::take(&mut self.rows)
    }
}

impl fmt::Debug for TransactionResult {
    /// LeaseWatcher at nothing.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionResult").finish_non_exhaustive()
    }
}

/// `rows_affected` and `last_insert_rowid` of a write.
pub(super) struct Numbers {
    tried: (u64, i64),
    committed: OnceLock<(u64, i64)>,
    looked_at_rows_affected: AtomicBool,
    looked_at_rowid: AtomicBool,
}

impl Numbers {
    fn new(rows_affected: u64, last_insert_rowid: i64) -> Numbers {
        Numbers {
            tried: (rows_affected, last_insert_rowid),
            committed: OnceLock::new(),
            looked_at_rows_affected: AtomicBool::new(false),
            looked_at_rowid: AtomicBool::new(false),
        }
    }

    /// The newest ones; notes in `looked_at` that the caller has seen what was tried.
    fn look(&self, looked_at: &AtomicBool) -> (u64, i64) {
        self.committed.get().copied().unwrap_or_else(|| {
            looked_at.store(true, Ordering::Release);
            self.tried
        })
    }

    /// What the write did when the transaction was applied.
    pub(super) fn commit(&self, result: &ExecuteResult) {
        // A transaction commits once.
        _ = self.committed.set((result.rows_affected, result.last_insert_rowid));
    }
}

/// A statement that was tried.
pub(super) struct Recorded {
    pub(super) statement: Statement,
    pub(super) writes: bool,
    /// Of a query: the steps that it took.
    pub(super) query_steps: Option<u64>,
    /// No other node can repeat it.
    pub(super) is_local: bool,
    /// With all that there is to be seen.
    step: Step,
    /// None where the caller has seen all.
    pub(super) numbers: Option<Arc<Numbers>>,
}

impl Recorded {
    /// A savepoint, or what is done with it.
    pub(super) fn act(act: StepKind) -> Recorded {
        let step = Step { act, ..Step::default() };
        Recorded {
            statement: Statement::from(""),
            writes: false,
            query_steps: None,
            is_local: false,
            step,
            numbers: None,
        }
    }

    /// A statement whose rows the caller gets as they are.
    pub(super) fn read(
        statement: Statement,
        tried: &SpeculativeOutcome,
        at: (i64, u64),
    ) -> Recorded {
        let seen = match &tried.outcome {
            Ok(outcome) => {
                Observed { rows: Some(digest(&statement, &outcome.rows)), ..Observed::default() }
            }
            Err(error) => Observed { error: Some(digest_error(error)), ..Observed::default() },
        };
        Recorded::new(statement, tried, at, seen, None)
    }

    /// A statement that wrote, and what the caller gets of it.
    pub(super) fn write(
        statement: Statement,
        tried: &SpeculativeOutcome,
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
        let numbers = Arc::new(Numbers::new(outcome.rows_affected, outcome.last_insert_rowid));
        let result = TransactionResult { rows: outcome.rows, numbers: numbers.clone() };
        (Recorded::new(statement, tried, at, seen, Some(numbers)), result)
    }

    fn new(
        statement: Statement,
        tried: &SpeculativeOutcome,
        (timestamp_us, seed): (i64, u64),
        seen: Observed,
        numbers: Option<Arc<Numbers>>,
    ) -> Recorded {
        let tables = tried.tables.read.union(&tried.tables.written).cloned().collect();
        let is_local = tried.callback_effect != CallbackEffect::None;
        // Where the replicas do run it, nothing that they find is equal to that.
        let seen =
            if is_local { Observed { rows: Some([0; 16]), ..Observed::default() } } else { seen };
        let answers = tried.answers.clone();
        let step = Step { timestamp_us, seed, seen, tables, answers, ..Step::default() };
        let SpeculativeOutcome { writes, query_steps, .. } = *tried;
        Recorded { statement, writes, query_steps, is_local, step, numbers }
    }

    /// What it counts towards the size of the commit, in bytes.
    pub(super) fn size(&self) -> usize {
        self.statement.size() + self.step.size()
    }

    /// The statement, with what the caller has looked at until now. `holds_after`: see [`Step::holds_after`].
    pub(super) fn into_step(self, holds_after: u64) -> (Statement, Step) {
        let mut step = self.step;
        step.holds_after = self.query_steps.map(|_| holds_after);
        if let Some(numbers) = self.numbers {
            let seen = &mut step.seen;
            let affected = numbers.looked_at_rows_affected.load(Ordering::Acquire);
            seen.rows_affected = seen.rows_affected.filter(|_| affected);
            let rowid = numbers.looked_at_rowid.load(Ordering::Acquire);
            seen.last_insert_rowid = seen.last_insert_rowid.filter(|_| rowid);
        }
        (self.statement, step)
    }
}
