//! [`Session`]: the public handle, which forwards to a local or a remote session.

use std::fmt;
use std::sync::Arc;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{StatementInfo, load_extension};

use super::local::LocalSession;
use super::options::SessionOptions;
use super::remote::{RemoteSession, Turn};
use crate::backend::{Backend, Route};
use crate::row_stream::RowStream;
use crate::transaction::TransactionResult;
use crate::transaction::wire::Parts;

/// A SQLite-style connection, from [`Node::session`](crate::Node::session).
///
/// It accepts BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE as SQL, and autocommits otherwise.
/// As in SQLite, a [`Transaction`] takes the write lock at its first write or at BEGIN IMMEDIATE, and
/// waits for it up to `PRAGMA busy_timeout`. BEGIN CONCURRENT is optimistic instead.
///
/// `last_insert_rowid()`, `changes()`, `total_changes()` and connection PRAGMAs are per session. So
/// are temporary tables, views and indexes: they are in memory, are not replicated, and cannot be
/// read by a write to a replicated table.
///
/// If another process owns the node and stops, the session continues under the next owner. An open
/// transaction may then fail with `Conflict`, and a session with temporary objects is closed.
///
/// Clones share the session, which runs one statement at a time. Dropping the last rolls back.
///
/// [`Transaction`]: crate::Transaction
#[derive(Clone)]
pub struct Session(Kind<LocalSession, Arc<RemoteSession>>, Arc<Mutex<Definitions>>);

/// The two sources of a session's callbacks.
#[derive(Default)]
struct Definitions {
    own: Callbacks,
    extensions: Callbacks,
}

#[derive(Clone)]
enum Kind<L, R> {
    Local(L),
    Remote(R),
}

impl Session {
    /// See [`Node::session`](crate::Node::session).
    pub(crate) fn new(node: &Backend, options: SessionOptions) -> Result<Session> {
        node.check_open()?;
        let kind = match node.route() {
            Route::Local(node) => Kind::Local(LocalSession::new(node, options)?),
            Route::Remote(node) => Kind::Remote(Arc::new(RemoteSession::new(node, options))),
        };
        Ok(Session(kind, Arc::default()))
    }

    /// Where the session's state is now.
    fn route(&self) -> Kind<&LocalSession, &RemoteSession> {
        match &self.0 {
            Kind::Local(local) => Kind::Local(local),
            Kind::Remote(remote) => remote.promoted().map_or(Kind::Remote(&**remote), Kind::Local),
        }
    }

    /// Where the next call runs. A remote session waits for earlier calls, and may then be local.
    async fn turn(&self) -> Kind<&LocalSession, Turn<'_>> {
        match self.route() {
            Kind::Local(local) => Kind::Local(local),
            Kind::Remote(remote) => {
                let turn = Turn::new(remote).await;
                remote.promoted().map_or(Kind::Remote(turn), Kind::Local)
            }
        }
    }

    /// Runs one statement of any kind.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute) and [`Node::query`](crate::Node::query), or in a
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
        match self.turn().await {
            Kind::Local(local) => local.execute(sql, params).await,
            Kind::Remote(turn) => {
                turn.execute(Statement::new(sql, params), false).await.map(|(result, _)| result)
            }
        }
    }

    /// As [`Session::execute`], without a limit on the size of a query's result. The rows of a large
    /// result come from the stream instead, as in [`Transaction::query_stream`]. Later statements,
    /// COMMIT and ROLLBACK do not affect the stream.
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
        match self.turn().await {
            Kind::Local(local) => local.execute_streaming(sql, params).await,
            Kind::Remote(turn) => turn.execute(Statement::new(sql, params), true).await,
        }
    }

    /// Runs several writes atomically.
    ///
    /// # Errors
    /// As [`Session::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        match self.turn().await {
            Kind::Local(local) => local.execute_batch(statements).await,
            Kind::Remote(turn) => turn.execute_batch(Parts::of_batch(statements)).await,
        }
    }

    /// Runs `sql` once for each of `rows`, atomically. The result has the total number of changes,
    /// the last inserted rowid, and no rows. In a transaction this is several times faster than
    /// [`Session::execute_batch`].
    ///
    /// # Errors
    /// As [`Session::execute_batch`].
    pub async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        match self.turn().await {
            Kind::Local(local) => local.execute_many(sql, rows).await,
            Kind::Remote(turn) => {
                let results = turn.execute_batch(Parts::of_many(sql.into(), rows)).await?;
                Ok(TransactionResult::total(&results))
            }
        }
    }

    /// Like [`Node::try_query_blocking`](crate::Node::try_query_blocking), outside a transaction.
    /// On `None`, call [`Session::execute`].
    ///
    /// # Errors
    /// As [`Node::query`](crate::Node::query).
    pub fn try_query_blocking(
        &self,
        statement: &Statement,
        cancel: Cancel,
    ) -> Result<Option<TransactionResult>> {
        match self.route() {
            Kind::Local(local) => local.try_query_blocking(statement, cancel),
            Kind::Remote(remote) => remote.try_query(statement, Some(&cancel)),
        }
    }

    /// As [`Session::try_query_blocking`], within the bounds of
    /// [`Node::try_query_inline`](crate::Node::try_query_inline).
    ///
    /// # Errors
    /// As [`Node::try_query_inline`](crate::Node::try_query_inline).
    pub fn try_query_inline(&self, statement: &Statement) -> Result<Option<TransactionResult>> {
        match self.route() {
            Kind::Local(local) => local.try_query_inline(statement),
            Kind::Remote(remote) => remote.try_query(statement, None),
        }
    }

    /// Like [`Node::query_stream`](crate::Node::query_stream), outside a transaction. Returns
    /// `None` if the statement needs the session's callbacks or state: call [`Session::execute`].
    ///
    /// Checkpoints and backups do not end the stream. Unless the session has a
    /// timeout, each batch may take as long as the stream may be idle.
    ///
    /// # Errors
    /// As [`Node::query_stream`](crate::Node::query_stream).
    pub async fn query_stream(&self, statement: &Statement) -> Result<Option<RowStream>> {
        match self.turn().await {
            Kind::Local(local) => local.query_stream(statement).await,
            Kind::Remote(turn) => turn.query_stream(statement).await,
        }
    }

    /// Returns a statement's parameters and columns without running it.
    ///
    /// # Errors
    /// `Sql` if the statement does not compile.
    pub async fn describe(&self, sql: impl Into<String>) -> Result<StatementInfo> {
        match self.turn().await {
            Kind::Local(local) => local.describe(sql).await,
            Kind::Remote(turn) => turn.describe(sql.into(), false).await,
        }
    }

    /// Like [`Session::describe`], but reuses earlier results while the schema version is
    /// unchanged. Many query builders prepare every statement again, and describing one costs about
    /// 30 small reads.
    ///
    /// At [`Consistency::Acknowledged`], only a cache miss contacts the leader. A cached result may
    /// predate another node's schema change until this session next reads. In a transaction that
    /// has not changed the schema, it describes the replica's schema rather than the snapshot's.
    ///
    /// # Errors
    /// As [`Session::describe`].
    ///
    /// [`Consistency::Acknowledged`]: crate::Consistency::Acknowledged
    pub async fn describe_cached(&self, sql: &str) -> Result<Arc<StatementInfo>> {
        match self.turn().await {
            Kind::Local(local) => local.describe_cached(sql).await,
            Kind::Remote(turn) => turn.describe(sql.into(), true).await.map(Arc::new),
        }
    }

    /// Replaces the [`Callbacks`] for subsequent statements.
    pub fn set_callbacks(&self, callbacks: Callbacks) {
        self.redefine(|all| all.own = callbacks);
    }

    /// Loads an [SQLite extension](https://www.sqlite.org/loadext.html) into this process, for this
    /// session's reads. This runs native code, so the library must be trusted.
    ///
    /// Its functions and collations work like [`Callbacks`], but are refused in writes. They cannot
    /// see the database, and its virtual tables are unavailable. sqlite-vec (a file named `vec0`) is
    /// built in and replicated, so loading it does nothing.
    ///
    /// # Errors
    /// `Sql` (`SQLITE_ERROR`) if the library cannot be loaded, or has no function or collation.
    pub fn load_extension(&self, path: &str, entry_point: Option<&str>) -> Result<()> {
        let loaded = load_extension(path, entry_point)?;
        self.redefine(|all| all.extensions = loaded.or(&all.extensions));
        Ok(())
    }

    fn redefine(&self, change: impl FnOnce(&mut Definitions)) {
        let mut all = self.1.lock();
        change(&mut all);
        let callbacks = all.own.clone().or(&all.extensions);
        match self.route() {
            Kind::Local(local) => local.set_callbacks(callbacks),
            Kind::Remote(remote) => remote.set_callbacks(callbacks),
        }
    }

    /// Whether a transaction is open. Some errors end one, such as that of INSERT OR ROLLBACK.
    pub fn in_transaction(&self) -> bool {
        match self.route() {
            Kind::Local(local) => local.in_transaction(),
            Kind::Remote(remote) => remote.in_transaction(),
        }
    }

    /// Whether the session has temporary tables or views, or a rollback could restore some. Names
    /// may then resolve differently than in other sessions, which matters to pools and metadata
    /// caches.
    pub fn has_temporary(&self) -> bool {
        match self.route() {
            Kind::Local(local) => local.has_temporary(),
            Kind::Remote(remote) => remote.has_temporary(),
        }
    }

    /// The rowid of this session's last insert, or 0. After BEGIN CONCURRENT, reading it can
    /// cause a conflict: see [`TransactionResult`].
    pub fn last_insert_rowid(&self) -> i64 {
        match self.route() {
            Kind::Local(local) => local.last_insert_rowid(),
            Kind::Remote(remote) => remote.counters.lock().last_insert_rowid(),
        }
    }

    /// The rows that the last INSERT, UPDATE or DELETE of this session changed.
    pub fn changes(&self) -> u64 {
        match self.route() {
            Kind::Local(local) => local.changes(),
            Kind::Remote(remote) => remote.counters.lock().changes(),
        }
    }

    /// The total number of rows that this session has changed.
    pub fn total_changes(&self) -> u64 {
        match self.route() {
            Kind::Local(local) => local.total_changes(),
            Kind::Remote(remote) => remote.counters.lock().total_changes(),
        }
    }

    /// A log index that covers all that was written and read through this node's handle. Another
    /// session, on any node, that was opened [`after`](SessionOptions::after) it sees at least
    /// that.
    pub fn index(&self) -> u64 {
        match self.route() {
            Kind::Local(local) => local.index(),
            Kind::Remote(remote) => remote.index(),
        }
    }

    /// Rolls back any transaction and cancels the running statement, unless that is an autocommit
    /// write. Later calls fail with `Closed`. Idempotent.
    pub async fn close(&self) {
        if let Kind::Remote(remote) = &self.0 {
            remote.closed.cancel();
        }
        match self.turn().await {
            Kind::Local(local) => local.close().await,
            Kind::Remote(turn) => turn.close().await,
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("in_transaction", &self.in_transaction())
            .finish_non_exhaustive()
    }
}
