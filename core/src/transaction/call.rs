//! [`Attempt`]: runs the statements of one call in a transaction.

use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{CallbackEffect, Snapshot, StatementOutcome, StepKind};

use super::record::{Recorded, TransactionResult};

/// What the statements of one call do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    Write,
    /// Several, all or none.
    Batch,
    /// A savepoint, or what is done with it; there are no statements. It has a number where only who knows it may end
    /// it, and 0 otherwise.
    Act(StepKind, u64),
}

/// What came of the statements of one call.
#[derive(Default)]
pub(super) struct Done {
    pub(super) recorded: Vec<Recorded>,
    pub(super) rows: Vec<Rows>,
    pub(super) results: Vec<TransactionResult>,
    /// That of a statement; the transaction goes on.
    pub(super) error: Option<Error>,
}

/// The transaction takes no more statements; `for_good`: what it did before cannot be committed either.
pub(super) struct Broken {
    pub(super) error: Error,
    pub(super) for_good: bool,
}

/// One call on the thread that carries it out.
pub(super) struct Attempt<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) callbacks: &'a Callbacks,
    pub(super) deadline: Instant,
    pub(super) cancel: &'a Cancel,
}

impl Attempt<'_> {
    /// Reads, where the transaction does nothing else.
    pub(super) fn read(&self, statements: Vec<Statement>, kind: Kind) -> Result<Done, Broken> {
        let mut done = Done::default();
        if matches!(kind, Kind::Act(..)) {
            return Ok(done);
        }
        if kind != Kind::Read {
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

    /// Tries the statements one after the other.
    pub(super) fn try_all(
        &self,
        statements: Vec<Statement>,
        kind: Kind,
        now: impl Fn() -> i64,
        seeds: impl Iterator<Item = u64>,
    ) -> Result<Done, Broken> {
        // Of this call nothing is kept then. What was done before can be committed where only the state is gone.
        let broken = |error: Error| {
            let for_good = !is_gone(&error);
            Broken { error, for_good }
        };
        let (snapshot, deadline, cancel) = (self.snapshot, self.deadline, self.cancel);
        let mut done = Done::default();
        if let Kind::Act(act, _) = kind {
            match act {
                StepKind::Run => Ok(()),
                StepKind::Savepoint => snapshot.savepoint(deadline, cancel),
                StepKind::Return => snapshot.return_to_savepoint(deadline, cancel),
                StepKind::Release => snapshot.release_savepoint(deadline, cancel),
            }
            .map_err(broken)?;
            done.recorded.push(Recorded::act(act));
            return Ok(done);
        }
        let several = kind == Kind::Batch && statements.len() > 1;
        if several {
            snapshot.savepoint(deadline, cancel).map_err(broken)?;
            done.recorded.push(Recorded::act(StepKind::Savepoint));
        }
        for (i, (statement, seed)) in statements.into_iter().zip(seeds).enumerate() {
            let at = (now(), seed);
            let reads = kind == Kind::Read;
            let tried = snapshot.run(&statement, reads, self.callbacks, at, deadline, cancel);
            let mut tried = tried.map_err(broken)?;
            let outcome = std::mem::replace(&mut tried.outcome, Ok(StatementOutcome::default()));
            match outcome {
                Err(error) => {
                    // What was refused before it ran says nothing of the data.
                    if !(reads && tried.writes || tried.callback_effect == CallbackEffect::Stopped)
                    {
                        tried.outcome = Err(error.clone());
                        done.recorded.push(Recorded::read(statement, &tried, at));
                    }
                    if several {
                        snapshot.return_to_savepoint(deadline, cancel).map_err(broken)?;
                        done.recorded.push(Recorded::act(StepKind::Return));
                    }
                    done.error = Some(match several {
                        true => error.context(format_args!("statement {}", i + 1)),
                        false => error,
                    });
                    return Ok(done);
                }
                Ok(outcome) if reads => {
                    tried.outcome = Ok(outcome);
                    done.recorded.push(Recorded::read(statement, &tried, at));
                    done.rows.extend(tried.outcome.map(|outcome| outcome.rows));
                }
                Ok(outcome) => {
                    let (recorded, result) = Recorded::write(statement, &tried, outcome, at);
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

/// Whether only the state is gone that the transaction read.
pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error.code(), "CONFLICT_SNAPSHOT_GONE" | "BUSY_TRANSACTION_TIME")
}

fn only_reads() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_WRITE_IN_QUERY",
        "the transaction was begun with read_only: begin one without it to write",
    )
}
