//! Runs batches, scripts and migrations that may exceed the limits of one command.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};

use crate::backend::{Backend, Route};
use crate::local::WriteOptions;
use crate::transaction::{Attempts, TransactionMode, TransactionOptions, TransactionResult};
use crate::write_queue::{GroupSender, group_len, grouped_write, only_result};

/// How long a script's reader or a migration's function may keep other writers waiting between two
/// statements.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of a transaction that holds the write lock for as long as it makes progress.
/// `timeout` limits the wait for the lock.
pub(crate) fn transaction_options(timeout: Option<Duration>) -> TransactionOptions {
    TransactionOptions {
        mode: TransactionMode::Immediate,
        // The holder of the lock sees the newest state at any level.
        consistency: Some(Consistency::Session),
        timeout,
        idle_timeout: IDLE_TIMEOUT,
        total_timeout: Duration::MAX,
        long_running: true,
        ..TransactionOptions::default()
    }
}

/// Runs a batch of any size in one transaction.
pub(crate) fn execute_batch(
    node: &Backend,
    statements: Vec<Statement>,
    WriteOptions { timeout, key }: WriteOptions,
) -> Boxed<'_, Result<Vec<ExecuteResult>>> {
    boxed(async move {
        let total_timeout = timeout.unwrap_or(Duration::MAX);
        let options = TransactionOptions { key, total_timeout, ..transaction_options(timeout) };
        let transaction = Attempts::new(node, options).begin()?;
        let results = transaction.execute_batch(statements).await?;
        let index = transaction.commit().await?;
        let committed = |mut result: TransactionResult| ExecuteResult {
            rows_affected: result.rows_affected(),
            indirect_changes: result.indirect_changes(),
            last_insert_rowid: result.last_insert_rowid(),
            index,
            rows: result.take_rows(),
        };
        Ok(results.into_iter().map(committed).collect())
    })
}

/// See [`Node::execute_each`](crate::Node::execute_each).
pub(crate) async fn execute_each(
    node: &Backend,
    writes: Vec<(Statement, Option<String>)>,
    timeout: Option<Duration>,
) -> Result<Vec<Result<ExecuteResult>>> {
    let _in_flight = node.writes().token();
    node.check_open()?;
    let sender: &dyn GroupSender = match node.route() {
        Route::Local(node) => {
            let core = node.core()?;
            core.replica.check_not_claimed()?;
            core
        }
        Route::Remote(node) => node,
    };
    let mut grouped = Vec::with_capacity(writes.len());
    for (statement, key) in writes {
        grouped.push(grouped_write(statement, key.as_deref())?);
    }
    let mut results = Vec::with_capacity(grouped.len());
    let mut stopped = false;
    while results.len() < grouped.len() && !stopped {
        let rest = &grouped[results.len()..];
        let group = &rest[..group_len(rest.iter())];
        for result in sender.send_group(group, node.deadline(timeout)).await {
            // A later group could be applied before one whose outcome is unknown.
            stopped |= result.as_ref().is_err_and(is_unanswered);
            results.push(only_result(result));
        }
    }
    Ok(results)
}

fn is_unanswered(error: &Error) -> bool {
    let ended =
        matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Unavailable | ErrorKind::Closed);
    error.index().is_none() && (ended || error.retryable())
}
