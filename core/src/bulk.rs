//! Runs batches, scripts and migrations that may exceed the limits of one command.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Statement};

use crate::local::{LocalNode, WriteOptions};
use crate::transaction::{Attempts, TransactionMode, TransactionOptions, TransactionResult};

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
    node: &LocalNode,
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
            last_insert_rowid: result.last_insert_rowid(),
            index,
            rows: result.take_rows(),
        };
        Ok(results.into_iter().map(committed).collect())
    })
}
