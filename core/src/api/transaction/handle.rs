//! [`Transaction`]: the public handle.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::stream::{self, StreamExt};
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_sqlite::{Limits, Verb, is_definition, write_in_query};
use serde::de::DeserializeOwned;

use crate::backend::Backend;
use crate::connection::row_stream::RowStream;
use crate::connection::{
    Intent, Purpose, SharedConnection, State, TransactionOptions, TransactionResult, is_conflict,
};

const OVER: ErrorCode = ErrorCode::ConfigTransactionOver;

/// An interactive transaction, from [`Database::begin`](crate::Database::begin) or
/// [`Database::transaction`](crate::Database::transaction). It runs in this process, and may have any size.
///
/// By default, its first statement waits for the database's **write lock**, and other writers then
/// wait for it. It is rolled back with `BUSY_WRITE_LOCK_LOST` after its
/// [`total_timeout`](TransactionOptions::total_timeout), or after its
/// [`idle_timeout`](TransactionOptions::idle_timeout) if a writer is waiting.
///
/// In the **optimistic** [mode](crate::TransactionMode), which is the default on a dial-out
/// replica, it works on a snapshot plus its own writes, and blocks no other writer. At the commit,
/// the leader runs its statements again. If any result that you saw differs then, it fails with
/// `Conflict` and nothing is applied. Results are compared by value, so a concurrent write that
/// leaves them unchanged is no conflict. Its snapshot delays WAL checkpoints, so it is released
/// after either timeout. Earlier work can still be committed, but further statements fail.
///
/// Dropping the last clone, or a statement's future, rolls back.
#[derive(Clone)]
pub struct Transaction {
    connection: SharedConnection,
    /// Present if it is read-only.
    streams: Option<Arc<Streams>>,
    /// The application may not commit this transaction.
    is_managed: bool,
}

/// Ends the streams that compute their rows on demand. They share the connection, and would outlive
/// the transaction's last handle. It is empty until the first one opens.
#[derive(Default)]
struct Streams(OnceLock<Cancel>);

impl Streams {
    fn end(&self) {
        if let Some(cancel) = self.0.get() {
            cancel.fail(over());
        }
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        self.end();
    }
}

impl Transaction {
    /// As [`Database::begin`](crate::Database::begin), with a snapshot that includes the log index `after`.
    pub(crate) fn new(
        node: &Backend,
        options: TransactionOptions,
        after: u64,
    ) -> Result<Transaction> {
        let streams = options.read_only.then(Arc::default);
        let connection = SharedConnection::new(node, Purpose::Transaction, options, after)?;
        Ok(Transaction { connection, streams, is_managed: false })
    }

    /// Runs `work` on a thread that may block, within the transaction.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.call_to(Intent::Read, work).await
    }

    async fn call_to<T: Send + 'static>(
        &self,
        intent: Intent,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.check()?;
        self.connection
            .call_to(intent, |state, limits| state.within_transaction(limits, work))
            .await
    }

    /// Runs a read that sees this transaction's writes.
    ///
    /// # Errors
    /// As [`Database::query`](crate::Database::query). `Conflict`, `Busy` or `Timeout` if the snapshot was
    /// released or the call timed out.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        self.run_query(Statement::new(sql, params)).await
    }

    pub(crate) async fn run_query(&self, statement: Statement) -> Result<Rows> {
        let trace = self.connection.node().trace(&statement.sql);
        let result = match check_only_reads(&statement) {
            Ok(()) => self.run(statement, Intent::Read).await,
            Err(error) => Err(error),
        };
        trace.finish(result.map(TransactionResult::into_rows))
    }

    pub(crate) async fn run_write(&self, statement: Statement) -> Result<TransactionResult> {
        let trace = self.connection.node().trace(&statement.sql);
        let is_change = Verb::of(&statement.sql) == Verb::Change;
        let intent = if is_change { Intent::Write } else { Intent::Read };
        trace.finish(self.run(statement, intent).await)
    }

    async fn run(&self, statement: Statement, intent: Intent) -> Result<TransactionResult> {
        let run_here = |state: &mut State, limits: &Limits| {
            state.within_transaction(limits, |state, limits| run(state, &statement, intent, limits))
        };
        if let Some(result) = self.connection.run_at_once(&statement, run_here).await {
            return result;
        }
        boxed(self.call_to(intent, move |state, limits| run(state, &statement, intent, limits)))
            .await
    }

    /// Like [`Database::query_one`](crate::Database::query_one), within this transaction. In an
    /// optimistic one, the query runs to its end, because the commit checks its whole result.
    ///
    /// # Errors
    /// As [`Transaction::query`] and [`Row::deserialize`](crate::Row::deserialize).
    pub async fn query_one<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        self.run_query(Statement::new(sql, params).for_first_row()).await?.first_row()
    }

    /// Like [`Database::query_value`](crate::Database::query_value), within this transaction.
    ///
    /// # Errors
    /// As [`Transaction::query_one`].
    pub async fn query_value<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        self.run_query(Statement::new(sql, params).for_first_row()).await?.first_value()
    }

    /// Streams a result of any size. Streams and other statements can be interleaved.
    ///
    /// In a transaction that may write, the query runs to its end at once, and most of its rows
    /// wait in a temporary file. The stream is independent of the transaction from then on.
    ///
    /// In a [`read_only`](crate::TransactionOptions::read_only) one, rows are computed on demand,
    /// and the stream fails with `CONFIG_TRANSACTION_OVER` once the transaction has ended.
    ///
    /// # Errors
    /// As [`Transaction::query`] and [`Database::query_stream`](crate::Database::query_stream).
    pub async fn query_stream(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<RowStream> {
        let statement = Statement::new(sql, params);
        let trace = self.connection.node().trace(&statement.sql);
        trace.finish(self.open_stream(statement).await)
    }

    async fn open_stream(&self, statement: Statement) -> Result<RowStream> {
        check_only_reads(&statement)?;
        let closing = self.connection.node().closing();
        if let Some(streams) = &self.streams {
            let cancel = streams.0.get_or_init(|| Cancel::child([closing]));
            return self.connection.open_cursor(statement, cancel).await;
        }
        let (mut result, stream) =
            self.call(move |state, limits| state.run_streaming(&statement, limits)).await?;
        Ok(stream.unwrap_or_else(|| {
            RowStream::new(result.take_rows(), stream::empty().boxed(), closing)
        }))
    }

    /// Runs a write in this transaction.
    ///
    /// # Errors
    /// As [`Database::execute`](crate::Database::execute) and [`Transaction::query`]. A failed statement
    /// usually has no effect, and the transaction stays open. As in SQLite, it keeps its earlier
    /// rows under `OR FAIL`, `ON CONFLICT FAIL` and `RAISE(FAIL)`, and may keep them after a type
    /// error in a STRICT table. [`Transaction::execute_batch`] is always atomic.
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        self.run_write(Statement::new(sql, params)).await
    }

    /// Runs several writing statements atomically.
    ///
    /// # Errors
    /// As [`Transaction::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        let trace = self.connection.node().trace_batch(&statements);
        trace.finish(
            self.call_to(Intent::Write, move |state, limits| state.run_batch(&statements, limits))
                .await,
        )
    }

    /// Runs `sql` once for each of `rows`, atomically, and several times faster than
    /// [`Transaction::execute_batch`]. Takes the write lock. The result has the total number of
    /// changes, the last inserted rowid, and no rows.
    ///
    /// # Errors
    /// As [`Transaction::execute_batch`].
    pub async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        let sql = sql.into();
        let trace = self.connection.node().trace(&sql);
        trace.finish(
            self.call_to(Intent::Write, move |state, limits| state.run_many(&sql, &rows, limits))
                .await,
        )
    }

    /// Creates a savepoint for [`Transaction::rollback_to_savepoint`]. Savepoints nest.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn savepoint(&self) -> Result<()> {
        self.begin_savepoint().await.map(drop)
    }

    /// Rolls back to the latest savepoint and releases it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if there is no savepoint. Otherwise as [`Transaction::query`],
    /// after which the transaction cannot commit.
    pub async fn rollback_to_savepoint(&self) -> Result<()> {
        self.call(|state, _| end_savepoint(state, None, false)).await
    }

    /// Releases the latest savepoint, keeping the writes made since.
    ///
    /// # Errors
    /// As [`Transaction::rollback_to_savepoint`].
    pub async fn release_savepoint(&self) -> Result<()> {
        self.call(|state, _| end_savepoint(state, None, true)).await
    }

    /// Creates a savepoint and returns its number for [`Transaction::end_savepoint`]. Bindings use
    /// this for nested blocks, which a caller might wrongly overlap.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn begin_savepoint(&self) -> Result<u64> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        self.call(move |state, _| {
            state.run_own("SAVEPOINT quorumlite_nested")?;
            if let Some(open) = state.transaction() {
                open.savepoints.push(number.to_string());
            }
            Ok(number)
        })
        .await
    }

    /// Ends the numbered savepoint, keeping or rolling back its writes.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if a later savepoint is open; else as [`Transaction::query`].
    /// After any error the transaction cannot commit, since it may contain a failed block's writes.
    pub async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        self.call(move |state, _| end_savepoint(state, Some(number), keep)).await
    }

    /// Commits and returns the log index. The commit is then durable on a majority of the voters
    /// and applied on the leader. A transaction without writes sends nothing and returns its
    /// snapshot's index. With [`Config::offline_writes`](crate::Config::offline_writes), the commit is only in
    /// the outbox, and the results of its statements get an [ID](TransactionResult::outbox_id).
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT`): nothing was applied, run the transaction again. `Constraint`: a
    /// deferred foreign key is violated. Otherwise as [`Database::execute`](crate::Database::execute): a
    /// `Timeout` with the code `TIMEOUT_MAYBE_APPLIED` may still be applied.
    pub async fn commit(&self) -> Result<u64> {
        if self.is_managed {
            let message = "a migration must not commit its transaction: it is committed when the \
                           function returns";
            return Err(Error::new(ErrorCode::ConfigMigration, message));
        }
        let trace = self.connection.node().trace("COMMIT");
        trace.finish(self.commit_managed().await)
    }

    /// Forbids `commit` on this handle and its later clones, so a migration function cannot commit
    /// partial work or a dry run.
    pub(crate) fn managed(self) -> Transaction {
        Transaction { is_managed: true, ..self }
    }

    /// Commits even a [managed](Transaction::managed) transaction.
    pub(crate) async fn commit_managed(&self) -> Result<u64> {
        self.check()?;
        if let Some(streams) = &self.streams {
            streams.end();
        }
        let position = self.connection.node().position();
        self.connection
            .end(move |state, limits| {
                state.check()?;
                let committed =
                    if state.transaction().is_some() { state.commit(limits) } else { Ok(position) };
                state.abort(committed.clone().err().filter(is_conflict).unwrap_or_else(over));
                committed
            })
            .await
    }

    /// Discards the transaction's writes and ends it. Idempotent.
    pub async fn rollback(&self) {
        if self.check().is_err() {
            return;
        }
        if let Some(streams) = &self.streams {
            streams.end();
        }
        let roll_back = |state: &mut State, _: &Limits| {
            state.abort(over());
            Ok(())
        };
        _ = self.connection.end(roll_back).await;
    }

    /// The index that [`Transaction::commit`] returned, or `None` before then. Useful on a clone
    /// kept from [`Database::transaction`](crate::Database::transaction).
    pub fn index(&self) -> Option<u64> {
        self.connection.status().committed
    }

    /// The name of its database.
    pub fn database(&self) -> &str {
        &self.connection.node().sql().database
    }

    /// Fails with `CONFIG_DEADLOCK` if a write to `database` would wait for this transaction.
    pub(crate) fn check_allows_write(&self, database: &Backend) -> Result<()> {
        self.connection.check_allows_write(database)
    }

    /// Fails with the reason if the transaction has ended.
    pub(crate) fn check(&self) -> Result<()> {
        self.connection.failure().map_or(Ok(()), Err)
    }

    /// Whether it was committed or rolled back by its user.
    pub(super) fn is_over(&self) -> bool {
        self.check().is_err_and(|reason| reason.code() == OVER)
    }

    /// The log index of its conflict, if any.
    pub(super) fn conflict(&self) -> Option<u64> {
        self.check().err().filter(is_conflict).map(|error| error.index().unwrap_or(0))
    }
}

fn end_savepoint(state: &mut State, number: Option<u64>, keep: bool) -> Result<()> {
    let misuse = |message| Err(Error::invalid(message));
    let last = state.transaction().and_then(|open| open.savepoints.pop());
    let ended = match number {
        None if last.is_none() => {
            return misuse("the transaction has no savepoint: create one first");
        }
        Some(number) if last != Some(number.to_string()) => misuse(
            "a later savepoint is still open: await each savepoint block before starting the next",
        ),
        _ if keep => Ok(()),
        _ => state.run_own("ROLLBACK TO quorumlite_nested"),
    };
    // Writes that should have been rolled back must not commit.
    ended
        .and_then(|()| state.run_own("RELEASE quorumlite_nested"))
        .inspect_err(|error| state.abort(error.clone()))
}

/// Runs one statement, which changes rows if its `intent` is to write.
fn run(
    state: &mut State,
    statement: &Statement,
    intent: Intent,
    limits: &Limits,
) -> Result<TransactionResult> {
    if intent == Intent::Write && state.uses_vectors(&statement.sql, limits)? {
        state.atomically(|state| state.run(statement, limits))
    } else {
        state.run(statement, limits)
    }
}

fn check_only_reads(statement: &Statement) -> Result<()> {
    let writes = match Verb::of(&statement.sql) {
        Verb::Read => false,
        Verb::Change => true,
        Verb::Other => is_definition(&statement.sql),
    };
    if writes { Err(write_in_query()) } else { Ok(()) }
}

fn over() -> Error {
    Error::new(OVER, "the transaction was already committed or rolled back: begin another one")
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("over", &self.check().is_err()).finish()
    }
}
