//! [`SqlHandle`]: one interface to the three places in which SQL runs.

use futures_util::stream::{self, StreamExt};
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Params, Rows, Statement};

use super::database::Database;
use super::session::Session;
use super::transaction::Transaction;
use crate::connection::TransactionResult;
use crate::connection::row_stream::RowStream;
use crate::options::{ReadOptions, WriteOptions};

/// For the bindings and [`crate::blocking`], which then need each SQL method only once. The methods
/// are those of the variants. Only a database takes options: the others got theirs at their start.
#[derive(Debug, Clone)]
pub enum SqlHandle {
    /// Each call is a transaction of its own.
    Database(Database),
    /// The calls are one transaction.
    Transaction(Transaction),
    /// SQL begins and ends the transactions.
    Session(Session),
}

/// The result of a write through a [`SqlHandle`].
#[derive(Debug, Clone)]
pub enum Executed {
    /// That of a database.
    Committed(ExecuteResult),
    /// That of a transaction or a session, whose counters may be provisional.
    InTransaction(TransactionResult),
}

#[allow(clippy::missing_errors_doc, reason = "the variants document them")]
impl SqlHandle {
    /// See [`Database::query_with`]. A session runs a statement of any kind.
    pub async fn query(&self, statement: Statement, options: ReadOptions) -> Result<Rows> {
        match self {
            SqlHandle::Database(database) => database.query_with(statement, options).await,
            SqlHandle::Transaction(tx) => tx.run_query(statement).await,
            SqlHandle::Session(session) => {
                Ok(boxed(session.execute(statement.sql, statement.params)).await?.into_rows())
            }
        }
    }

    /// See [`Database::query_stream`].
    pub async fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Result<RowStream> {
        match self {
            SqlHandle::Database(database) => database.query_stream(statement, options).await,
            SqlHandle::Transaction(tx) => {
                boxed(tx.query_stream(statement.sql, statement.params)).await
            }
            SqlHandle::Session(session) => boxed(stream_of_session(session, statement)).await,
        }
    }

    /// See [`Database::execute_with`].
    pub async fn execute(&self, statement: Statement, options: WriteOptions) -> Result<Executed> {
        Ok(match self {
            SqlHandle::Database(database) => {
                boxed(database.execute_with(statement, options)).await?.into()
            }
            SqlHandle::Transaction(tx) => tx.run_write(statement).await?.into(),
            SqlHandle::Session(session) => {
                boxed(session.execute(statement.sql, statement.params)).await?.into()
            }
        })
    }

    /// See [`Database::execute_batch_with`].
    pub async fn execute_batch(
        &self,
        statements: Vec<Statement>,
        options: WriteOptions,
    ) -> Result<Vec<Executed>> {
        Ok(match self {
            SqlHandle::Database(database) => {
                all(boxed(database.execute_batch_with(statements, options)).await?)
            }
            SqlHandle::Transaction(tx) => all(boxed(tx.execute_batch(statements)).await?),
            SqlHandle::Session(session) => all(boxed(session.execute_batch(statements)).await?),
        })
    }

    /// See [`Database::execute_many_with`].
    pub async fn execute_many(
        &self,
        sql: String,
        rows: Vec<Params>,
        options: WriteOptions,
    ) -> Result<Executed> {
        Ok(match self {
            SqlHandle::Database(database) => {
                boxed(database.execute_many_with(sql, rows, options)).await?.into()
            }
            SqlHandle::Transaction(tx) => boxed(tx.execute_many(sql, rows)).await?.into(),
            SqlHandle::Session(session) => boxed(session.execute_many(sql, rows)).await?.into(),
        })
    }
}

impl Executed {
    /// See [`TransactionResult::rows_affected`].
    pub fn rows_affected(&self) -> u64 {
        match self {
            Executed::Committed(result) => result.rows_affected,
            Executed::InTransaction(result) => result.rows_affected(),
        }
    }

    /// See [`TransactionResult::last_insert_rowid`].
    pub fn last_insert_rowid(&self) -> i64 {
        match self {
            Executed::Committed(result) => result.last_insert_rowid,
            Executed::InTransaction(result) => result.last_insert_rowid(),
        }
    }

    /// The rows of a RETURNING clause.
    pub fn rows(&self) -> &Rows {
        match self {
            Executed::Committed(result) => &result.rows,
            Executed::InTransaction(result) => result.rows(),
        }
    }
}

impl From<ExecuteResult> for Executed {
    fn from(result: ExecuteResult) -> Executed {
        Executed::Committed(result)
    }
}

impl From<TransactionResult> for Executed {
    fn from(result: TransactionResult) -> Executed {
        Executed::InTransaction(result)
    }
}

fn all(results: Vec<impl Into<Executed>>) -> Vec<Executed> {
    results.into_iter().map(Into::into).collect()
}

async fn stream_of_session(session: &Session, statement: Statement) -> Result<RowStream> {
    if let Some(stream) = session.query_stream(&statement).await? {
        return Ok(stream);
    }
    let (mut result, rest) = session.execute_streaming(statement.sql, statement.params).await?;
    let whole = || RowStream::new(result.take_rows(), stream::empty().boxed(), &Cancel::new());
    Ok(rest.unwrap_or_else(whole))
}
