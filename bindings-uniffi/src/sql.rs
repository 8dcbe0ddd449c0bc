//! The SQL methods of databases, transactions, sessions and streams. A [`Call`] is polled once on
//! the caller's thread, which completes a brief statement, and gets a task only if it has to wait.
//! Kotlin and Swift start it with a direct call.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use quorumlite_ffi::SqlHandle;

use crate::generated::{ReadOptions, WriteOptions};
use crate::operation::Result;
use crate::rows::Rows;
use crate::runtime::runtime;
use crate::stream::{NativeStream, next_rows};
use crate::targets::{Object, Target};
use crate::transaction_result::Written;
use crate::value::{Params, Statement};

/// A method with its arguments. Only a database uses the options. `Request.swift` has the numbers
/// of these variants.
#[derive(uniffi::Enum)]
pub enum SqlCall {
    /// Replies `Queried`.
    Query { statement: Statement, options: Option<ReadOptions> },
    /// As `Query`, but it may stop at the first row.
    QueryFirst { statement: Statement, options: Option<ReadOptions> },
    /// Replies `Opened`.
    QueryStream { statement: Statement, options: Option<ReadOptions> },
    /// Replies `Executed`.
    Execute { statement: Statement, options: Option<WriteOptions> },
    /// Replies `ExecutedBatch`.
    ExecuteBatch { statements: Vec<Statement>, options: Option<WriteOptions> },
    /// Replies `Executed`.
    ExecuteMany { sql: String, rows: Vec<Params>, options: Option<WriteOptions> },
    /// Of a stream. Replies `Queried` with its next batch or result, or `Done` at its end.
    NextRows,
    /// Replies `Done`.
    CommitTransaction,
    /// Replies `Done`. It does nothing if the transaction has ended.
    RollBackTransaction,
    /// Of an attempt that has ended. Replies `Counted`: 1 after a brief pause if another attempt
    /// should follow, and otherwise 0.
    PrepareRetry,
    /// Replies `Counted` with the number of the new savepoint.
    BeginSavepoint,
    /// Releases or rolls back a savepoint. Replies `Done`. After an error the transaction cannot
    /// commit.
    EndSavepoint { number: u64, keep: bool },
}

/// The result of a [`SqlCall`]. `Reply.swift` has the numbers of these variants.
#[derive(uniffi::Enum)]
pub enum SqlReply {
    Done,
    Queried { rows: Rows },
    Opened { stream: Arc<NativeStream> },
    Executed { result: Written },
    ExecutedBatch { results: Vec<Written> },
    Counted { count: u64 },
}

/// A [`SqlCall`] that has not finished.
pub(crate) struct Call {
    pub(crate) work: Pin<Box<dyn Future<Output = Result<SqlReply>> + Send>>,
    /// Whether it stops when its caller is cancelled. A database's write continues, and so does
    /// the end of a transaction or savepoint.
    pub(crate) is_stoppable: bool,
}

impl Call {
    /// A call on `target`, which has no effect until it is polled.
    pub(crate) fn new(target: Arc<Target>, call: SqlCall) -> Call {
        let is_database = matches!(target.object, Object::Sql(SqlHandle::Database(_)));
        let is_stoppable = match call {
            SqlCall::Execute { .. }
            | SqlCall::ExecuteBatch { .. }
            | SqlCall::ExecuteMany { .. } => !is_database,
            SqlCall::CommitTransaction
            | SqlCall::RollBackTransaction
            | SqlCall::EndSavepoint { .. } => false,
            _ => true,
        };
        Call { work: Box::pin(run(target, call)), is_stoppable }
    }

    /// Runs it on this thread as far as it gets without waiting.
    pub(crate) fn try_finish(&mut self) -> Result<Option<SqlReply>> {
        let _entered = runtime()?.enter();
        match self.work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reply) => reply.map(Some),
            Poll::Pending => Ok(None),
        }
    }
}

/// The futures of the rarer calls are boxed, because each call allocates and copies this one.
async fn run(target: Arc<Target>, call: SqlCall) -> Result<SqlReply> {
    Ok(match call {
        SqlCall::Query { statement, options } => {
            let rows = target.sql()?.query(statement.into(), read_options(options)?).await?;
            SqlReply::Queried { rows: rows.into() }
        }
        SqlCall::QueryFirst { statement, options } => {
            let statement = quorumlite::Statement::from(statement).for_first_row();
            let rows = target.sql()?.query(statement, read_options(options)?).await?;
            SqlReply::Queried { rows: rows.into() }
        }
        SqlCall::QueryStream { statement, options } => {
            let node = target.keep_node_open();
            let opening = target.sql()?.query_stream(statement.into(), read_options(options)?);
            let rows = Box::pin(opening).await?;
            SqlReply::Opened { stream: NativeStream::new(Object::Query(rows), node) }
        }
        SqlCall::Execute { statement, options } => {
            let result = target.sql()?.execute(statement.into(), write_options(options)?).await?;
            SqlReply::Executed { result: result.into() }
        }
        SqlCall::ExecuteBatch { statements, options } => {
            let statements = statements.into_iter().map(Into::into).collect();
            let results = target.sql()?.execute_batch(statements, write_options(options)?).await?;
            SqlReply::ExecutedBatch { results: results.into_iter().map(Into::into).collect() }
        }
        SqlCall::ExecuteMany { sql, rows, options } => {
            let rows = rows.into_iter().map(Into::into).collect();
            let result = target.sql()?.execute_many(sql, rows, write_options(options)?).await?;
            SqlReply::Executed { result: result.into() }
        }
        SqlCall::NextRows => {
            let rows = Box::pin(next_rows(&target)).await?;
            rows.map_or(SqlReply::Done, |rows| SqlReply::Queried { rows })
        }
        SqlCall::CommitTransaction => {
            Box::pin(target.transaction()?.commit()).await?;
            SqlReply::Done
        }
        SqlCall::RollBackTransaction => {
            Box::pin(target.transaction()?.rollback()).await;
            SqlReply::Done
        }
        SqlCall::PrepareRetry => {
            let retries = Box::pin(target.attempts()?.prepare_retry(target.transaction()?)).await;
            SqlReply::Counted { count: retries.into() }
        }
        SqlCall::BeginSavepoint => {
            SqlReply::Counted { count: Box::pin(target.transaction()?.begin_savepoint()).await? }
        }
        SqlCall::EndSavepoint { number, keep } => {
            Box::pin(target.transaction()?.end_savepoint(number, keep)).await?;
            SqlReply::Done
        }
    })
}

fn read_options(options: Option<ReadOptions>) -> quorumlite::Result<quorumlite::ReadOptions> {
    options.unwrap_or_default().try_into()
}

fn write_options(options: Option<WriteOptions>) -> quorumlite::Result<quorumlite::WriteOptions> {
    options.unwrap_or_default().try_into()
}
