//! Executes a plan in one of three ways:
//!
//! - as a list of reads and independent writes, which is the default;
//! - as one command, for a `transaction` that writes;
//! - in a session that ends with the request, if statements need the state of a connection.

mod reads;
mod session;
mod writes;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use quorumlite::{
    Consistency, Database, Error, ErrorCode, ErrorKind, Result, Statement, Transaction,
};

use super::options::Options;
use super::output::{Outcome, Output};
use super::plan::{Kind, Plan, SentStatement, Steps};
use super::response::Chunks;
use crate::error::ApiError;

struct Run {
    database: Database,
    options: Options,
    output: Output,
    /// The snapshot that the reads of a read-only `transaction` share.
    snapshot: Option<Transaction>,
    /// The error that ended the request early. It is also in one of the results.
    fatal: Option<Error>,
    /// Something was applied, or may be. A 5xx status would make clients apply it again.
    may_have_written: bool,
    /// The log index of the last write or linearizable read.
    index: u64,
}

/// Runs `plan`, and returns the last chunk of the response. After an error, nothing was applied or
/// sent.
pub(super) async fn run(
    database: Database,
    options: Options,
    plan: Plan,
    chunks: Chunks,
) -> Result<Vec<u8>, ApiError> {
    let output = Output::new(options.format, chunks);
    let mut run = Run {
        database,
        options,
        output,
        snapshot: None,
        fatal: None,
        may_have_written: false,
        index: 0,
    };
    run.dispatch(plan).await?;
    let Run { options, output, fatal, may_have_written, index, .. } = run;
    if let Some(error) = fatal.clone().map(ApiError::from)
        && error.status.is_server_error()
        && error.code != ErrorCode::Stale
        && !may_have_written
        && !output.has_sent
    {
        return Err(error);
    }
    let numbers = [
        ("sequence_number", if options.queue { next_sequence_number() } else { 0 }),
        ("raft_index", if options.raft_index { index } else { 0 }),
    ];
    Ok(output.finish(fatal.as_ref(), numbers))
}

impl Run {
    /// Fails only before the first statement. Rare branches are boxed to keep this future small.
    async fn dispatch(&mut self, mut plan: Plan) -> Result<()> {
        if let Some(refusal) = plan.refusal.take() {
            self.abort(refusal).await;
            return Ok(());
        }
        let writes = plan.may_write();
        let is_atomic = self.options.transaction && plan.steps.len() > 1;
        let needs_session = writes && plan.needs_session(&self.options);
        if writes && self.options.level == Consistency::None {
            // A request must see its own writes.
            self.options.level = Consistency::Session;
            self.options.freshness = None;
        }
        if needs_session {
            Box::pin(self.run_in_session(plan.steps)).await?;
        } else if is_atomic && writes {
            Box::pin(self.write_atomically(plan.steps)).await;
        } else {
            if is_atomic {
                Box::pin(self.begin_snapshot()).await;
            }
            self.run_list(plan.steps.into()).await;
            if let Some(snapshot) = self.snapshot.take() {
                // This returns its connection to the pool before the client's next request.
                Box::pin(snapshot.rollback()).await;
            }
            if self.options.raft_index && self.options.level == Consistency::Linearizable && !writes
            {
                self.index = self.database.node().status().map_or(0, |status| status.applied_index);
            }
        }
        Ok(())
    }

    async fn run_list(&mut self, mut steps: VecDeque<(SentStatement, Statement)>) {
        while self.fatal.is_none() {
            let Some(last) = steps.iter().position(|(step, _)| step.is_last) else { return };
            let writes = steps.iter().take_while(|(step, _)| step.is_independent_write()).count();
            let next: Steps = steps.drain(..writes.max(last + 1)).collect();
            if writes > 1 {
                Box::pin(self.write_each(next)).await;
            } else {
                self.run_element(next).await;
            }
        }
    }

    /// Runs the statements of one element up to the first error.
    async fn run_element(&mut self, steps: Steps) {
        let is_script = steps.len() > 1 && steps.iter().all(|(step, _)| step.kind == Kind::Write);
        if is_script && Box::pin(self.try_script(&steps)).await {
            return;
        }
        for (step, statement) in steps {
            let outcome = match step.kind {
                Kind::Blank => Ok(Outcome::default()),
                Kind::Write => {
                    let options = self.write_options(step);
                    self.database.execute_with(statement, options).await.map(Outcome::from)
                }
                _ => self.read(&statement).await,
            };
            if self.report(step, outcome).await.is_err() {
                return;
            }
        }
    }

    /// Adds a statement's outcome to the response if the client is to see it, and returns its
    /// error.
    async fn report(&mut self, step: SentStatement, outcome: Result<Outcome>) -> Result<()> {
        // A list of inline reads would never yield.
        tokio::task::coop::consume_budget().await;
        let (may_be_applied, index) = match &outcome {
            Ok(outcome) => (!self.output.in_transaction, outcome.result.index),
            Err(error) => (
                error.maybe_applied() || error.kind() == ErrorKind::Closed,
                error.index().unwrap_or(0),
            ),
        };
        self.may_have_written |= step.may_write() && may_be_applied;
        self.index = self.index.max(index);
        let is_shown = (step.is_last || self.options.format.encoder.exact) && !self.options.queue;
        if outcome.is_ok() && !is_shown {
            return Ok(());
        }
        let reported = self.output.result(outcome).await;
        if self.fatal.is_none() {
            self.fatal = reported.clone().err().filter(|error| is_fatal(step, error));
        }
        reported
    }

    /// Ends the request with an error that belongs to no single statement. Some clients look for
    /// errors only among the results, so it is added there too.
    async fn abort(&mut self, error: Error) {
        self.fatal = self.report(SentStatement::WRITES, Err(error)).await.err();
    }
}

/// Whether `error` concerns the node or the cluster, so that later statements must not run.
fn is_fatal(step: SentStatement, error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Sql | ErrorKind::Constraint | ErrorKind::Forbidden | ErrorKind::Config => false,
        ErrorKind::AlreadyCommitted => false,
        ErrorKind::Busy => error.retryable(),
        ErrorKind::Timeout => step.may_write() && error.code() != ErrorCode::ResultDropped,
        _ => true,
    }
}

/// An increasing number. It follows the clock, so that it also increases across restarts.
fn next_sequence_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    NEXT.fetch_max(now.as_micros() as u64, Ordering::Relaxed);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
