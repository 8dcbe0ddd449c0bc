//! The SQL methods of databases, transactions and sessions. A [`Call`] is polled once on the
//! caller's thread, which completes a brief statement, and gets a task only if it has to wait.
//! Swift starts it with `start_sql`, and Kotlin with a direct call.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use quorumlite::Transaction;
use quorumlite_ffi::{Executed, SqlHandle};

use crate::error::NativeError;
use crate::generated::{ReadOptions, WriteOptions};
use crate::operation::Result;
use crate::rows::Rows;
use crate::runtime::runtime;
use crate::stream::NativeStream;
use crate::targets::Target;
use crate::transaction_result::Written;
use crate::value::{Params, Statement};

/// A method of `SqlHandle` with its arguments. Only a database uses the options.
#[derive(uniffi::Enum)]
pub enum SqlCall {
    /// Replies `Queried`.
    Query { statement: Statement, options: ReadOptions },
    /// Replies `Opened`.
    QueryStream { statement: Statement, options: ReadOptions },
    /// Replies `Executed`, with one result.
    Execute { statement: Statement, options: WriteOptions },
    /// Replies `Executed`, with a result for each statement.
    ExecuteBatch { statements: Vec<Statement>, options: WriteOptions },
    /// Replies `Executed`, with one result.
    ExecuteMany { sql: String, rows: Vec<Params>, options: WriteOptions },
    /// Replies `Executed`, with no result.
    CommitTransaction,
    /// Replies `Executed`, with no result. It does nothing if the transaction has ended.
    RollBackTransaction,
}

/// The result of a [`SqlCall`].
#[derive(uniffi::Enum)]
pub enum SqlReply {
    Queried { rows: Rows },
    Opened { stream: Arc<NativeStream> },
    Executed { results: Vec<Written> },
}

/// A [`SqlCall`] that has not finished.
pub(crate) struct Call {
    pub(crate) work: Pin<Box<dyn Future<Output = Result<SqlReply>> + Send>>,
    /// Whether it stops when its caller is cancelled. A database's write and the end of a
    /// transaction continue.
    pub(crate) is_stoppable: bool,
}

impl Call {
    /// A call on the target `key`, which has no effect until it is polled.
    pub(crate) fn new(key: u64, call: SqlCall) -> Result<Call> {
        let target = Target::find(key)?;
        let is_stoppable = match call {
            SqlCall::Query { .. } | SqlCall::QueryStream { .. } => true,
            SqlCall::CommitTransaction | SqlCall::RollBackTransaction => false,
            _ => !matches!(target.sql, SqlHandle::Database(_)),
        };
        Ok(Call { work: Box::pin(run(target, call)), is_stoppable })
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

async fn run(target: Arc<Target>, call: SqlCall) -> Result<SqlReply> {
    let handle = &target.sql;
    let results: Vec<Executed> = match call {
        SqlCall::Query { statement, options } => {
            let rows = handle.query(statement.into(), options.try_into()?).await?;
            return Ok(SqlReply::Queried { rows: rows.into() });
        }
        SqlCall::QueryStream { statement, options } => {
            let node = target.node.as_ref().and_then(Weak::upgrade);
            let rows = Box::pin(handle.query_stream(statement.into(), options.try_into()?)).await?;
            return Ok(SqlReply::Opened { stream: NativeStream::new(rows, node) });
        }
        SqlCall::Execute { statement, options } => {
            vec![handle.execute(statement.into(), options.try_into()?).await?]
        }
        SqlCall::ExecuteBatch { statements, options } => {
            let statements = statements.into_iter().map(Into::into).collect();
            handle.execute_batch(statements, options.try_into()?).await?
        }
        SqlCall::ExecuteMany { sql, rows, options } => {
            let rows = rows.into_iter().map(Into::into).collect();
            vec![handle.execute_many(sql, rows, options.try_into()?).await?]
        }
        SqlCall::CommitTransaction => {
            Box::pin(transaction(handle)?.commit()).await?;
            Vec::new()
        }
        SqlCall::RollBackTransaction => {
            Box::pin(transaction(handle)?.rollback()).await;
            Vec::new()
        }
    };
    Ok(SqlReply::Executed { results: results.into_iter().map(Into::into).collect() })
}

fn transaction(handle: &SqlHandle) -> Result<&Transaction> {
    match handle {
        SqlHandle::Transaction(tx) => Ok(tx),
        _ => Err(NativeError::invalid_request()),
    }
}
