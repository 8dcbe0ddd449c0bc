//! [`Session`]: the public handle.

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use quorumlite_sqlite::{
    Aggregate, Limits, Scope, StatementInfo, is_query, reads_connection_state, try_with_parameters,
};

use super::options::SessionOptions;
use super::statements::{self, Streamed};
use crate::backend::Backend;
use crate::connection::row_stream::RowStream;
use crate::connection::{
    Intent, Purpose, SharedConnection, State, TransactionResult, query_stream,
};
use crate::options::ReadOptions;

/// A query with a larger result runs again, and streams it.
const MAX_UNSTREAMED_BYTES: usize = 1 << 20;

/// A SQLite connection of its own, from [`Database::session`](crate::Database::session).
///
/// All of SQLite works: transactions and savepoints as SQL, PRAGMAs, temporary tables and triggers,
/// ATTACH, functions and extensions. A transaction takes the database's write lock at its first
/// write or at BEGIN IMMEDIATE, and waits for it up to the timeout or `PRAGMA busy_timeout`. BEGIN
/// CONCURRENT is [optimistic](crate::Transaction) instead, as are all transactions of a device with
/// a token.
///
/// It runs in this process. If another process owns the node and stops, it continues under the next
/// owner.
///
/// Clones share the session, which runs one statement at a time. Dropping the last rolls back.
#[derive(Clone)]
pub struct Session {
    connection: SharedConnection,
    options: SessionOptions,
}

impl Session {
    /// See [`Database::session`](crate::Database::session).
    pub(crate) fn new(node: &Backend, options: SessionOptions) -> Result<Session> {
        let purpose = Purpose::Session {
            scope: Scope::Session,
            settings: options.settings,
            is_lossy: options.lossy_text,
        };
        let connection =
            SharedConnection::new(node, purpose, options.of_transaction(), options.after)?;
        Ok(Session { connection, options })
    }

    /// Gives a new session a value for `PRAGMA busy_timeout`. Unlike that statement, this opens no
    /// connection and takes no thread.
    #[doc(hidden)]
    pub fn set_busy_timeout(&self, timeout: Duration) {
        self.connection.try_call(|state| state.busy_timeout.replace(timeout));
    }

    /// Runs one statement of any kind.
    ///
    /// # Errors
    /// As [`Database::execute`](crate::Database::execute) and [`Database::query`](crate::Database::query), or in a
    /// transaction as [`Transaction::execute`] and [`Transaction::commit`]. `Sql` (`SQLITE_ERROR`)
    /// with SQLite's message for misuse such as COMMIT without BEGIN. Most errors leave the
    /// transaction open: check [`Session::in_transaction`].
    ///
    /// [`Transaction::execute`]: crate::Transaction::execute
    /// [`Transaction::commit`]: crate::Transaction::commit
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        self.run(Statement::new(sql, params), false).await.map(|(result, _)| result)
    }

    /// As [`Session::execute`], without a limit on the size of a query's result. The rows of a
    /// large result come from the stream instead, as in [`Transaction::query_stream`]. Later
    /// statements, COMMIT and ROLLBACK do not affect the stream.
    ///
    /// [`Transaction::query_stream`]: crate::Transaction::query_stream
    ///
    /// # Errors
    /// As [`Session::execute`].
    pub async fn execute_streaming(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<(TransactionResult, Option<RowStream>)> {
        self.run(Statement::new(sql, params), true).await
    }

    async fn run(&self, statement: Statement, streams: bool) -> Result<Streamed> {
        let trace = self.connection.node().trace(&statement.sql);
        // The rules for a device's statements, and its outbox, need the text as written.
        let may_rewrite = statement.params.is_empty() && !self.connection.node().is_dial_out();
        let rewritten = if may_rewrite { try_with_parameters(&statement.sql) } else { None };
        trace.finish(self.run_untraced(rewritten.unwrap_or(statement), streams).await)
    }

    async fn run_untraced(&self, statement: Statement, streams: bool) -> Result<Streamed> {
        let mode = self.options.transaction_mode;
        let mut stream = None;
        let run_here = |state: &mut State, limits: &Limits| {
            let result;
            (result, stream) = statements::execute(state, &statement, mode, streams, limits)?;
            Ok(result)
        };
        if let Some(result) = self.connection.run_at_once(&statement, run_here).await {
            return result.map(|result| (result, stream));
        }
        // This lets the pool learn which queries are quick enough to run inline.
        if let Some(query) = self.for_pool(&statement) {
            let node = self.connection.node();
            let options = self.options.of_read(Some(self.connection.closed().clone()));
            node.catch_up(&options, 0).await?;
            let options = ReadOptions {
                consistency: Some(Consistency::None),
                timeout: self.options.timeout.or(Some(FOREVER)),
                max_bytes: streams.then_some(MAX_UNSTREAMED_BYTES),
                ..options
            };
            match node.query_with(query, options).await {
                Err(error) if streams && error.code() == ErrorCode::BusyResultTooLarge => {}
                Err(error)
                    if self.options.lossy_text && error.code() == ErrorCode::SqlInvalidUtf8 => {}
                rows => return Ok((TransactionResult::of_rows(rows?), None)),
            }
        }
        let intent = statements::intent(&statement.sql, mode);
        self.connection
            .call_to(intent, move |state, limits| {
                statements::execute(state, &statement, mode, streams, limits)
            })
            .await
    }

    /// Runs several writes atomically.
    ///
    /// # Errors
    /// As [`Session::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let batch: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        let trace = self.connection.node().trace_batch(&batch);
        let execute = self.connection.call_to(Intent::Write, move |state, limits| {
            statements::write(state, limits, |state| state.run_batch(&batch, limits))
        });
        trace.finish(execute.await)
    }

    /// Runs `sql` once for each of `rows`, atomically. The result has the total number of changes,
    /// the last inserted rowid, and no rows.
    ///
    /// # Errors
    /// As [`Session::execute_batch`].
    pub async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        let sql = sql.into();
        let trace = self.connection.node().trace(&sql);
        let execute = self.connection.call_to(Intent::Write, move |state, limits| {
            statements::write(state, limits, |state| state.run_many(&sql, &rows, limits))
        });
        trace.finish(execute.await)
    }

    /// Like [`Database::try_query_blocking`](crate::Database::try_query_blocking), outside a transaction.
    /// On `None`, call [`Session::execute`].
    ///
    /// # Errors
    /// As [`Database::query`](crate::Database::query).
    pub fn try_query_blocking(
        &self,
        statement: &Statement,
        cancel: Cancel,
    ) -> Result<Option<TransactionResult>> {
        self.try_query(statement, Some(Cancel::child([&cancel, self.connection.closed()])), true)
    }

    /// As [`Session::try_query_blocking`], within the bounds of
    /// [`Database::try_query_inline`](crate::Database::try_query_inline).
    ///
    /// # Errors
    /// As [`Database::try_query_inline`](crate::Database::try_query_inline).
    pub fn try_query_inline(&self, statement: &Statement) -> Result<Option<TransactionResult>> {
        self.try_query(statement, None, false)
    }

    fn try_query(
        &self,
        statement: &Statement,
        cancel: Option<Cancel>,
        may_block: bool,
    ) -> Result<Option<TransactionResult>> {
        let Some(statement) = self.for_pool(statement) else { return Ok(None) };
        // It never waits, and the default timeout limits only waiting.
        let options = ReadOptions {
            timeout: self.options.timeout.or(Some(FOREVER)),
            ..self.options.of_read(cancel)
        };
        match self.connection.node().try_query(&statement, &options, may_block) {
            Err(error) if self.options.lossy_text && error.code() == ErrorCode::SqlInvalidUtf8 => {
                Ok(None)
            }
            rows => Ok(rows?.map(TransactionResult::of_rows)),
        }
    }

    /// Like [`Database::query_stream`](crate::Database::query_stream), outside a transaction. Returns
    /// `None` if the statement may need the session's own connection: call
    /// [`Session::execute_streaming`].
    ///
    /// # Errors
    /// As [`Database::query_stream`](crate::Database::query_stream), even with `lossy_text`.
    pub async fn query_stream(&self, statement: &Statement) -> Result<Option<RowStream>> {
        let Some(statement) = self.for_pool(statement) else { return Ok(None) };
        let node = self.connection.node();
        query_stream(node, statement, self.options.of_read(None), self.options.timeout.is_none())
            .await
            .map(Some)
    }

    /// `statement` with the session's settings, if it is a query that any connection answers alike.
    fn for_pool(&self, statement: &Statement) -> Option<Statement> {
        if self.in_transaction() {
            return None;
        }
        let status = self.connection.status();
        let node = self.connection.node();
        let is_own = status.has_temporary || status.has_extensions;
        let is_behind = node.position() < self.options.after;
        if is_own
            || is_behind
            || !is_query(&statement.sql)
            || reads_connection_state(&statement.sql)
        {
            return None;
        }
        let settings = self.connection.try_call(|state| {
            let settings =
                state.opened().map_or(self.options.settings, |connection| connection.settings());
            state.failed_commit.is_none().then_some(settings)
        })?;
        Some(statement.clone().with_settings(settings))
    }

    /// Returns a statement's parameters and columns without running it.
    ///
    /// # Errors
    /// `Sql` if the statement does not compile.
    pub async fn describe(&self, sql: impl Into<String>) -> Result<StatementInfo> {
        let sql = sql.into();
        self.connection
            .call(move |state, limits| {
                statements::reporting(state, |state| {
                    state.prepare(limits)?;
                    state.connection()?.describe(&sql, limits)
                })
            })
            .await
    }

    /// Adds a function of `arity` arguments, or of any number. If it `is_deterministic`, SQLite may
    /// reuse its results, and indexes may call it. It runs on the thread of the statement, and must
    /// not use this session.
    ///
    /// ```
    /// # use quorumlite::{Config, Node, Value};
    /// # #[tokio::main(flavor = "multi_thread")]
    /// # async fn main() -> quorumlite::Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// let session = node.session(Default::default())?;
    /// let bits = |values: Vec<Value>| Ok(values[0].as_i64().map(|n| i64::from(n.count_ones())).into());
    /// session.create_function("bits", Some(1), true, bits).await?;
    /// assert_eq!(session.execute("SELECT bits(7)", ()).await?.rows().values(), [[Value::Integer(3)]]);
    /// # node.close().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// `Sql` if the name is too long; `Closed`.
    pub async fn create_function(
        &self,
        name: impl Into<String>,
        arity: Option<u8>,
        is_deterministic: bool,
        compute: impl Fn(Vec<Value>) -> Result<Value> + Send + 'static,
    ) -> Result<()> {
        let name = name.into();
        self.connection
            .call(move |state, _| {
                state.extend(|connection| {
                    connection.create_function(&name, arity, is_deterministic, compute)
                })
            })
            .await
    }

    /// Adds an aggregate function. `begin` makes the state for each group.
    ///
    /// # Errors
    /// As [`Session::create_function`].
    pub async fn create_aggregate<A: Aggregate>(
        &self,
        name: impl Into<String>,
        arity: Option<u8>,
        begin: impl Fn() -> A + Send + 'static,
    ) -> Result<()> {
        let name = name.into();
        self.connection
            .call(move |state, _| {
                state.extend(|connection| connection.create_aggregate(&name, arity, begin))
            })
            .await
    }

    /// Adds a collation.
    ///
    /// # Errors
    /// As [`Session::create_function`].
    pub async fn create_collation(
        &self,
        name: impl Into<String>,
        compare: impl Fn(&str, &str) -> Ordering + Send + 'static,
    ) -> Result<()> {
        let name = name.into();
        self.connection
            .call(move |state, _| {
                state.extend(|connection| connection.create_collation(&name, compare))
            })
            .await
    }

    /// Loads an [SQLite extension](https://www.sqlite.org/loadext.html) into this session. This
    /// runs native code, so the library must be trusted.
    ///
    /// # Errors
    /// `Sql` (`SQLITE_ERROR`) if the library cannot be loaded.
    pub async fn load_extension(
        &self,
        path: impl Into<String>,
        entry_point: Option<String>,
    ) -> Result<()> {
        let path = path.into();
        self.connection
            .call(move |state, _| {
                state.extend(|connection| connection.load_extension(&path, entry_point.as_deref()))
            })
            .await
    }

    /// Whether the session has created a temporary object. Names may then resolve differently than
    /// in other sessions, which matters to pools.
    pub fn has_temporary(&self) -> bool {
        self.connection.status().has_temporary
    }

    /// For bindings: whether `sql` would begin by waiting for the write lock. It is false if that
    /// depends on an open transaction or on temporary tables.
    #[doc(hidden)]
    pub fn would_lock(&self, sql: &str) -> bool {
        let intent = statements::intent(sql, self.options.transaction_mode);
        intent == Intent::Write && !self.in_transaction() && !self.has_temporary()
    }

    /// Fails with `CONFIG_DEADLOCK` if a write to `database` would wait for this session.
    pub(crate) fn check_allows_write(&self, database: &Backend) -> Result<()> {
        self.connection.check_allows_write(database)
    }

    /// Whether a transaction is open. Some errors end one, such as that of INSERT OR ROLLBACK.
    pub fn in_transaction(&self) -> bool {
        self.connection.in_transaction()
    }

    /// The rowid of this session's last insert, or 0. After BEGIN CONCURRENT, reading it can
    /// cause a conflict: see [`TransactionResult`].
    pub fn last_insert_rowid(&self) -> i64 {
        self.connection.status().last_insert.map_or(0, |last| last.last_insert_rowid())
    }

    /// The rows that the last INSERT, UPDATE or DELETE of this session changed.
    pub fn changes(&self) -> u64 {
        self.connection.status().last_change.map_or(0, |last| last.rows_affected())
    }

    /// The total number of rows that this session has changed.
    pub fn total_changes(&self) -> u64 {
        self.connection.status().total_changes
    }

    /// A log index that covers all that was written and read through this node's handle. Another
    /// session, on any node, that was opened [`after`](SessionOptions::after) it sees at least
    /// that.
    pub fn index(&self) -> u64 {
        self.connection.node().position_upper_bound().max(self.options.after)
    }

    /// Cancels the running statement, and rolls back any transaction. Later calls fail with
    /// `Closed`. Idempotent.
    pub async fn close(&self) {
        self.connection.close().await;
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("in_transaction", &self.in_transaction())
            .finish_non_exhaustive()
    }
}
