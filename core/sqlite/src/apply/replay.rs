//! Commits an interactive transaction by running its statements again.
//!
//! Every statement runs again at the commit's log position and must return what its caller
//! observed; otherwise nothing is applied. Reads known to be unchanged are skipped
//! ([`Step::holds_after`]). Holders of the write lock send none ([`super::locked`]). Transactions
//! are therefore strictly serializable in log order.

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};

use crate::apply::command::CommandRun;
use crate::apply::repair;
use crate::apply::step::{Step, StepKind};
use crate::exec::compile;
use crate::exec::directives::directive;
use crate::exec::execute::{
    RELEASE_SAVEPOINT, ROLLBACK_TO_SAVEPOINT, SAVEPOINT, run_in_transaction, run_repeated,
};
use crate::exec::feed_pragmas::is_acknowledgement;
use crate::exec::stale_caches::StaleCaches;
use crate::feeds::capture::Mark;
use crate::runtime::command_context::CommandContext;
use crate::runtime::error::Failure;
use crate::runtime::internal::transaction_lost;
use crate::runtime::{command_context, internal, memory};
use crate::state::record::CommandResult;

/// The state of a replay that lasts across chunks.
#[derive(Default)]
struct Replay {
    stale_caches: StaleCaches,
    /// One for each open savepoint.
    marks: Vec<Mark>,
    /// The number of the current statement, for messages.
    number: usize,
}

impl CommandRun<'_> {
    /// Runs a transaction's steps up to the first conflict. The results omit the rows, which the
    /// caller already has. A lock holder has its counters too, and gets only the index.
    pub(crate) fn replay(&self) -> Result<CommandResult> {
        let CommandRun { conn, command, index, .. } = *self;
        let mut replay = Replay::default();
        let Some(locked) = &command.locked else {
            return self.run_steps(&command.statements, &command.steps, &mut replay);
        };
        memory::allow_long_row_lists(false);
        if self.repairs.is_some() && command.is_chunked() {
            repair::all_tables(conn)?;
        }
        for number in u32::from(InjectedBug::SkipFirstChunk.is_active())..locked.chunks {
            let result = match locked.load(conn, number)? {
                Ok((statements, steps)) => self.run_steps(&statements, &steps, &mut replay)?,
                Err(error) => Err(error),
            };
            if result.is_err() {
                return Ok(result);
            }
        }
        let result = self.run_steps(&command.statements, &command.steps, &mut replay)?;
        Ok(result.map(|_| vec![ExecuteResult { index, ..ExecuteResult::default() }]))
    }

    fn run_steps(
        &self,
        statements: &[Statement],
        steps: &[Step],
        replay: &mut Replay,
    ) -> Result<CommandResult> {
        let CommandRun { conn, index, capture, .. } = self;
        let Replay { stale_caches, marks, number } = replay;
        let nothing = ExecuteResult { index: *index, ..ExecuteResult::default() };
        let mut results = Vec::with_capacity(statements.len());
        for (i, (statement, step)) in statements.iter().zip(steps).enumerate() {
            self.before_statement(i)?;
            results.push(nothing.clone());
            match step.act {
                StepKind::Run => {}
                // SQLite's error would count as a local failure.
                StepKind::Release | StepKind::RollBack if stale_caches.depth() == 0 => {
                    return Ok(Err(conflict(*number, step, "be followed by a missing savepoint")));
                }
                StepKind::Savepoint => {
                    internal::run(conn, SAVEPOINT)?;
                    stale_caches.savepoint();
                    marks.push(capture.mark());
                    continue;
                }
                StepKind::Release => {
                    internal::run(conn, RELEASE_SAVEPOINT)?;
                    stale_caches.release();
                    marks.pop();
                    continue;
                }
                StepKind::RollBack => {
                    compile::roll_back_to(conn, ROLLBACK_TO_SAVEPOINT)?;
                    internal::run(conn, RELEASE_SAVEPOINT)?;
                    stale_caches.roll_back();
                    capture.roll_back(conn, &marks.pop().unwrap_or_default())?;
                    continue;
                }
            }
            if stale_caches.is_due(statement)
                && let Err(error) = split_failure(compile::clear_caches(conn))?
            {
                return Ok(Err(error));
            }
            *number += usize::from(directive(statement).is_none());
            if self.slot == 0 && step.holds_after.is_some_and(|last| last == index - 1) {
                continue;
            }
            // A statement that failed during speculative execution had no effect there.
            let fails = step.seen.error.is_some();
            let mark = fails.then(|| capture.mark());
            if fails {
                internal::run(conn, "SAVEPOINT quorumlite_statement")?;
            }
            let context = CommandContext { timestamp_us: step.timestamp_us, seed: step.seed };
            let context = command_context::enter(context);
            let run = || match &step.answers {
                Some(answers) => answers.replay(conn, statement, self.virtual_tables),
                None if !step.repeats.is_empty() => {
                    run_repeated(conn, statement, &step.repeats, self.virtual_tables)
                }
                None => run_in_transaction(conn, statement, self.virtual_tables),
            };
            let now = split_failure(capture.statement(conn, statement, self.origin(), false, run))?;
            drop(context);
            if conn.is_autocommit() {
                return match now {
                    Err(_) => Ok(Err(conflict(*number, step, "end the transaction"))),
                    Ok(_) => Err(transaction_lost()),
                };
            }
            if let Err(error) = &now
                && !fails
                && (matches!(error.code(), "SQL_TOO_LONG" | "FORBIDDEN_RIGHTS")
                    || is_acknowledgement(statement))
            {
                // Trying again would not help.
                return Ok(Err(error.clone()));
            }
            let difference = step.seen.difference(statement, &now);
            if let Some(difference) = difference.filter(|_| !InjectedBug::SkipDigest.is_active()) {
                return Ok(Err(conflict(*number, step, difference)));
            }
            if let (Ok(now), Some(result)) = (now, results.last_mut()) {
                result.rows_affected = now.rows_affected;
                result.last_insert_rowid = now.last_insert_rowid;
            }
            if let Some(mark) = mark {
                compile::roll_back_to(conn, "ROLLBACK TO quorumlite_statement")?;
                internal::run(conn, "RELEASE quorumlite_statement")?;
                capture.roll_back(conn, &mark)?;
            }
            stale_caches.ran(statement, fails);
        }
        Ok(Ok(results))
    }
}

/// Splits a failure into a local error (outer) and a deterministic one (inner).
fn split_failure<T>(result: Result<T, Failure>) -> Result<Result<T, Error>> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Failure::Statement(error)) => Ok(Err(error)),
        Err(Failure::Node(error)) => Err(error),
    }
}

/// `difference` completes "would now".
fn conflict(number: usize, step: &Step, difference: &str) -> Error {
    let of = step.table_list();
    Error::new(
        ErrorKind::Conflict,
        "CONFLICT",
        format!(
            "a concurrent write conflicts: statement {number} of the transaction{of} would now \
             {difference}. Nothing was applied: run the transaction again"
        ),
    )
}
