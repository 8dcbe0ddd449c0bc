//! Runs the writes that the leader cannot take as one request: large batches, long lists and
//! VACUUM.

use std::collections::VecDeque;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_sqlite::first_keyword;

use crate::api::session::{Session, SessionOptions};
use crate::api::transaction::Transaction;
use crate::backend::Backend;
use crate::connection::{TransactionMode, TransactionOptions, TransactionResult};
use crate::handle::write_queue::{group_len, only_result};
use crate::options::WriteOptions;

/// How long a script's reader or a migration's function may keep other writers waiting between two
/// statements.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of a transaction that holds the write lock for as long as it makes progress.
/// `timeout` limits the wait for the lock.
pub(crate) fn transaction_options(timeout: Option<Duration>) -> TransactionOptions {
    TransactionOptions {
        mode: Some(TransactionMode::Immediate),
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
        let transaction = Transaction::new(node, options, 0)?;
        let results = transaction.execute_batch(statements).await?;
        let index = transaction.commit().await?;
        let committed = |mut result: TransactionResult| ExecuteResult {
            rows_affected: result.rows_affected(),
            indirect_changes: result.indirect_changes(),
            last_insert_rowid: result.last_insert_rowid(),
            index,
            outbox_id: result.outbox_id(),
            rows: result.take_rows(),
        };
        Ok(results.into_iter().map(committed).collect())
    })
}

/// Runs one write. VACUUM cannot share the leader's transaction, and needs no idempotency key.
pub(crate) async fn execute(
    node: &Backend,
    statement: Statement,
    options: WriteOptions,
) -> Result<ExecuteResult> {
    if !first_keyword(&statement.sql).eq_ignore_ascii_case("VACUUM") {
        return only_result(node.write(vec![statement], options).await);
    }
    let timeout = options.timeout;
    let session = Session::new(node, SessionOptions { timeout, ..SessionOptions::default() })?;
    boxed(session.execute(statement.sql, statement.params)).await?;
    Ok(ExecuteResult { index: node.position(), ..ExecuteResult::default() })
}

/// See [`Database::execute_each`](crate::Database::execute_each).
pub(crate) async fn execute_each(
    node: &Backend,
    writes: Vec<(Statement, Option<String>)>,
    timeout: Option<Duration>,
) -> Result<Vec<Result<ExecuteResult>>> {
    node.check_open()?;
    let writes =
        writes.into_iter().map(|(statement, key)| node.single_write(statement, key.as_deref()));
    let mut rest = writes.collect::<Result<VecDeque<_>>>()?;
    let mut results = Vec::with_capacity(rest.len());
    let mut stopped = false;
    while !rest.is_empty() && !stopped {
        let group = rest.drain(..group_len(rest.iter())).collect();
        let Ok(answers) = node.send_group(group, node.deadline(timeout)).await else { break };
        for result in answers {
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
