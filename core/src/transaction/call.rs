//! [`Call`]: runs the statements of one call in a transaction.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{
    CallbackEffect, Repeats, RunOptions, Snapshot, SpeculativeOutcome, Step, StepKind,
};

use super::record::{Recorded, TransactionResult, Validation};

#[derive(Clone, PartialEq)]
pub(super) enum CallKind {
    Read,
    /// Statements of any kind, run atomically.
    Write,
    /// As `Write`, but a query's result has no size limit.
    Stream,
    /// As `Write`, with further parameter sets for each statement, and without callbacks. After an
    /// error nothing is recorded, so the caller must not reveal it.
    Repeated(Vec<Repeats>),
    /// A savepoint operation without statements. A nonzero number must match to end the savepoint.
    Savepoint(StepKind, u64),
}

#[derive(Default)]
pub(super) struct CallResult {
    pub(super) recorded: Vec<Recorded>,
    pub(super) results: Vec<TransactionResult>,
    /// A statement's error, which leaves the transaction open.
    pub(super) error: Option<Error>,
    /// See [`SpeculativeOutcome::needs_lock`].
    pub(super) needs_lock: bool,
}

/// One call, on the thread that runs it. Its methods' errors mean that the snapshot has ended.
pub(super) struct Call {
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) options: RunOptions,
    pub(super) is_locked: bool,
    pub(super) deadline: Instant,
    pub(super) cancel: Cancel,
}

impl Call {
    /// Runs the statements of a read-only transaction.
    pub(super) fn read(&self, statements: &[Statement], kind: &CallKind) -> CallResult {
        let read = |statement| match kind {
            CallKind::Read => self.snapshot.read(statement, self.deadline, &self.cancel),
            _ => Err(only_reads()),
        };
        match statements.iter().map(|s| read(s).map(TransactionResult::of_rows)).collect() {
            Ok(results) => CallResult { results, ..CallResult::default() },
            Err(error) => CallResult { error: Some(error), ..CallResult::default() },
        }
    }

    /// Runs the statements speculatively, in order. `next` gives each its time and seed.
    pub(super) fn run_speculatively(
        &mut self,
        statements: Vec<Statement>,
        kind: CallKind,
        mut next: impl FnMut() -> (i64, u64),
    ) -> Result<CallResult> {
        let (mut done, mut repeats) = (CallResult::default(), None);
        match kind {
            CallKind::Read => self.options.only_reads = true,
            CallKind::Write | CallKind::Stream => {}
            CallKind::Repeated(all) => {
                (repeats, self.options.callbacks) = (Some(all), Callbacks::default())
            }
            CallKind::Savepoint(act, _) => done.recorded.push(self.act(act)?),
        }
        let several = statements.len() > 1;
        if several {
            done.recorded.push(self.act(StepKind::Savepoint)?);
        }
        for (i, statement) in statements.into_iter().enumerate() {
            let (timestamp_us, seed) = next();
            self.options.repeats =
                repeats.as_ref().map_or_else(Repeats::default, |all| all[i].clone());
            let step = Step {
                timestamp_us,
                seed,
                repeats: self.options.repeats.clone(),
                ..Step::default()
            };
            let speculative = self.run(&statement, &step)?;
            done.needs_lock |= speculative.needs_lock;
            // A statement that was rejected before it ran reveals nothing about the data.
            let was_rejected = speculative.outcome.is_err()
                && (self.options.only_reads && speculative.writes
                    || speculative.callback_effect == CallbackEffect::Stopped);
            let (recorded, result) = Recorded::of(statement, step, speculative, self.is_locked);
            done.recorded.extend(recorded.filter(|_| !was_rejected));
            match result {
                Ok(result) => done.results.push(result),
                Err(error) if several => {
                    done.error = Some(error.context(format_args!("statement {}", i + 1)))
                }
                Err(error) => done.error = Some(error),
            }
            if done.error.is_some() {
                break;
            }
        }
        if several {
            let act = if done.error.is_some() { StepKind::RollBack } else { StepKind::Release };
            done.recorded.push(self.act(act)?);
        }
        if repeats.is_some() && done.error.is_some() {
            done.recorded.clear();
        }
        Ok(done)
    }

    /// Runs `recorded` again on this snapshot, except for the queries that `is_unchanged`, and
    /// returns the new record.
    ///
    /// # Errors
    /// Also `Conflict` if a result that the caller has read differs.
    pub(super) fn rerun(
        mut self,
        recorded: &[Recorded],
        is_unchanged: impl Fn(&Recorded) -> bool,
    ) -> Result<Vec<Recorded>> {
        let mut again = Vec::new();
        for old in recorded.iter().filter(|old| !(old.is_query && is_unchanged(old))) {
            if old.step.act != StepKind::Run {
                again.push(self.act(old.step.act)?);
                continue;
            }
            if old.validation == Validation::ByTables {
                return Err(stale(old, "read a table that was written"));
            }
            self.options.earlier_calls = old.step.answers.clone();
            let now = self.run(&old.statement, &old.step)?;
            if let Some(difference) = old.observed().difference(&old.statement, &now.outcome) {
                return Err(stale(old, difference));
            }
            let (new, _) = Recorded::of(old.statement.clone(), old.step.clone(), now, true);
            again.extend(new.map(|new| Recorded { counts: old.counts.clone(), ..new }));
        }
        Ok(again)
    }

    fn run(&self, statement: &Statement, step: &Step) -> Result<SpeculativeOutcome> {
        let at = (step.timestamp_us, step.seed);
        self.snapshot.run(statement, &self.options, at, self.deadline, &self.cancel)
    }

    fn act(&self, act: StepKind) -> Result<Recorded> {
        let (snapshot, deadline, cancel) = (&self.snapshot, self.deadline, &self.cancel);
        match act {
            StepKind::Run => {}
            StepKind::Savepoint => snapshot.savepoint(deadline, cancel)?,
            StepKind::RollBack => snapshot.rollback_to_savepoint(deadline, cancel)?,
            StepKind::Release => snapshot.release_savepoint(deadline, cancel)?,
        }
        Ok(Recorded::act(act))
    }
}

/// `difference` completes "would now".
fn stale(recorded: &Recorded, difference: &str) -> Error {
    const SQLITE_BUSY_SNAPSHOT: i32 = 517;
    let tables = recorded.step.table_list();
    let message = format!(
        "database is locked: after a concurrent write, an earlier statement of the \
         transaction{tables} would now {difference}. Nothing was applied: run the transaction \
         again, or begin it with BEGIN IMMEDIATE (transaction_mode=immediate) so that it takes \
         the write lock first"
    );
    Error::new(ErrorKind::Conflict, "CONFLICT", message).with_sqlite_code(SQLITE_BUSY_SNAPSHOT)
}

/// Whether `error` means only that the transaction's snapshot was released.
pub(super) fn is_snapshot_gone(error: &Error) -> bool {
    matches!(error.code(), "CONFLICT_SNAPSHOT_GONE" | "BUSY_TRANSACTION_TIME")
}

fn only_reads() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_WRITE_IN_QUERY",
        "the transaction is read-only: to write, begin one without read_only",
    )
}
