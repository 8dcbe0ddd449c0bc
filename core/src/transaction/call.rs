//! [`Call`]: runs the statements of one call in a transaction.

use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{CallbackEffect, Snapshot, StatementOutcome, StepKind};

use super::record::{Recorded, TransactionResult};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    Read,
    Write,
    /// Several statements, run atomically.
    Batch,
    /// A savepoint operation without statements. A nonzero number must match to end the savepoint.
    Savepoint(StepKind, u64),
}

#[derive(Default)]
pub(super) struct CallResult {
    pub(super) recorded: Vec<Recorded>,
    pub(super) rows: Vec<Rows>,
    pub(super) results: Vec<TransactionResult>,
    /// A statement's error, which leaves the transaction open.
    pub(super) error: Option<Error>,
}

/// An error after which no statement can run. If `aborts`, earlier work cannot commit either.
pub(super) struct CallFailure {
    pub(super) error: Error,
    pub(super) aborts: bool,
}

/// One call, on the thread that runs it.
pub(super) struct Call<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) callbacks: &'a Callbacks,
    pub(super) deadline: Instant,
    pub(super) cancel: &'a Cancel,
}

impl Call<'_> {
    /// Runs the statements of a read-only transaction.
    pub(super) fn read(
        &self,
        statements: Vec<Statement>,
        kind: CallKind,
    ) -> Result<CallResult, CallFailure> {
        let mut done = CallResult::default();
        if matches!(kind, CallKind::Savepoint(..)) {
            return Ok(done);
        }
        if kind != CallKind::Read {
            done.error = Some(only_reads());
            return Ok(done);
        }
        for statement in &statements {
            match self.snapshot.read(statement, self.deadline, self.cancel) {
                Ok(rows) => done.rows.push(rows),
                Err(error) => done.error = Some(error),
            }
        }
        Ok(done)
    }

    /// Runs the statements speculatively, in order.
    pub(super) fn run_speculatively(
        &self,
        statements: Vec<Statement>,
        kind: CallKind,
        now: impl Fn() -> i64,
        seeds: impl Iterator<Item = u64>,
    ) -> Result<CallResult, CallFailure> {
        // This call is discarded. Earlier work can commit if only the snapshot was lost.
        let broken = |error: Error| {
            let aborts = !is_snapshot_gone(&error);
            CallFailure { error, aborts }
        };
        let (snapshot, deadline, cancel) = (self.snapshot, self.deadline, self.cancel);
        let mut done = CallResult::default();
        if let CallKind::Savepoint(act, _) = kind {
            match act {
                StepKind::Run => Ok(()),
                StepKind::Savepoint => snapshot.savepoint(deadline, cancel),
                StepKind::RollBack => snapshot.rollback_to_savepoint(deadline, cancel),
                StepKind::Release => snapshot.release_savepoint(deadline, cancel),
            }
            .map_err(broken)?;
            done.recorded.push(Recorded::act(act));
            return Ok(done);
        }
        let several = kind == CallKind::Batch && statements.len() > 1;
        if several {
            snapshot.savepoint(deadline, cancel).map_err(broken)?;
            done.recorded.push(Recorded::act(StepKind::Savepoint));
        }
        for (i, (statement, seed)) in statements.into_iter().zip(seeds).enumerate() {
            let at = (now(), seed);
            let reads = kind == CallKind::Read;
            let speculative = snapshot.run(&statement, reads, self.callbacks, at, deadline, cancel);
            let mut speculative = speculative.map_err(broken)?;
            let outcome =
                std::mem::replace(&mut speculative.outcome, Ok(StatementOutcome::default()));
            match outcome {
                Err(error) => {
                    // A statement that was rejected before it ran reveals nothing about the data.
                    if !(reads && speculative.writes
                        || speculative.callback_effect == CallbackEffect::Stopped)
                    {
                        speculative.outcome = Err(error.clone());
                        done.recorded.push(Recorded::read(statement, &speculative, at));
                    }
                    if several {
                        snapshot.rollback_to_savepoint(deadline, cancel).map_err(broken)?;
                        done.recorded.push(Recorded::act(StepKind::RollBack));
                    }
                    done.error = Some(match several {
                        true => error.context(format_args!("statement {}", i + 1)),
                        false => error,
                    });
                    return Ok(done);
                }
                Ok(outcome) if reads => {
                    speculative.outcome = Ok(outcome);
                    done.recorded.push(Recorded::read(statement, &speculative, at));
                    done.rows.extend(speculative.outcome.map(|outcome| outcome.rows));
                }
                Ok(outcome) => {
                    let (recorded, result) = Recorded::write(statement, &speculative, outcome, at);
                    done.recorded.push(recorded);
                    done.results.push(result);
                }
            }
        }
        if several {
            snapshot.release_savepoint(deadline, cancel).map_err(broken)?;
            done.recorded.push(Recorded::act(StepKind::Release));
        }
        Ok(done)
    }
}

/// Whether `error` means only that the transaction's snapshot was released.
pub(super) fn is_snapshot_gone(error: &Error) -> bool {
    matches!(error.code(), "CONFLICT_SNAPSHOT_GONE" | "BUSY_TRANSACTION_TIME")
}

fn only_reads() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_WRITE_IN_QUERY",
        "the transaction was begun with read_only: begin one without it to write",
    )
}
