//! The API for programs without Tokio. SQL runs on the thread that calls.
//!
//! ```
//! use quorumlite::blocking::Connection;
//! use quorumlite::{Config, params};
//!
//! # fn main() -> quorumlite::Result<()> {
//! let db = Connection::open(Config::new(":memory:"))?;
//! db.execute("CREATE TABLE person(name TEXT)", ())?;
//! db.transaction(|tx| tx.execute("INSERT INTO person VALUES (?)", params!["ann"]))?;
//! assert_eq!(db.query_value("SELECT count(*) FROM person", ())?, Some(1));
//! db.close()
//! # }
//! ```
//!
//! As in SQLite, a call blocks for as long as the local disk hangs. Waits for other nodes and for the
//! write lock have their timeouts. Do not use or drop a [`Connection`] in asynchronous code.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;

use quorumlite_base::env::runtime::{Runtime, runtime};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_cluster::config::Config;
use serde::de::DeserializeOwned;

use crate::api::database::Database;
use crate::api::node::Node;
use crate::api::session::SessionOptions;
use crate::api::sql_handle::{Executed, SqlHandle};
use crate::connection::TransactionOptions;
use crate::host::block_on;
use crate::options::{ReadOptions, WriteOptions};

/// A [`Database`], a [`Transaction`](crate::Transaction) or a [`Session`](crate::Session) whose calls
/// block. They have the results and the errors of those types' methods. Threads can share it.
///
/// Dropping the last connection to a node closes that.
#[derive(Debug, Clone)]
pub struct Connection {
    handle: SqlHandle,
    host: Arc<Host>,
}

/// A node, and the runtime on which its Raft runs.
#[derive(Debug)]
struct Host {
    node: Node,
    runtime: Runtime,
}

#[allow(clippy::missing_errors_doc, reason = "the asynchronous methods document them")]
impl Connection {
    /// Opens a node as [`Node::open`] does, and connects to its default database.
    pub fn open(config: Config) -> Result<Connection> {
        let runtime = runtime()?;
        let node = wait(&runtime, Node::open(config))?;
        let handle = SqlHandle::Database(node.clone().into());
        Ok(Connection { handle, host: Arc::new(Host { node, runtime }) })
    }

    /// The node, whose other calls [`Connection::wait`] can run.
    pub fn node(&self) -> &Node {
        &self.host.node
    }

    /// Runs any call of the asynchronous API, such as `db.wait(db.node().migrate(migrations))`.
    pub fn wait<T>(&self, call: impl Future<Output = T>) -> T {
        // Otherwise each layer below would copy the future.
        wait(&self.host.runtime, pin!(call))
    }

    /// Connects to another database of the node, as [`Node::database`] does.
    pub fn database(&self, name: &str) -> Result<Connection> {
        let database = self.wait(self.node().database(name))?;
        Ok(self.with(SqlHandle::Database(database)))
    }

    /// See [`Database::query`].
    pub fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        self.wait(self.handle.query(Statement::new(sql, params), ReadOptions::default()))
    }

    /// See [`Database::query_with`]. A transaction or a session refuses it with `CONFIG_INVALID`.
    pub fn query_with(&self, statement: Statement, options: ReadOptions) -> Result<Rows> {
        self.wait(self.whole_database()?.query_with(statement, options))
    }

    /// See [`Database::query_one`].
    pub fn query_one<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        self.query_first(Statement::new(sql, params))?.first_row()
    }

    /// See [`Database::query_value`].
    pub fn query_value<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        self.query_first(Statement::new(sql, params))?.first_value()
    }

    fn query_first(&self, statement: Statement) -> Result<Rows> {
        self.wait(self.handle.query(statement.for_first_row(), ReadOptions::default()))
    }

    /// See [`Database::query_stream`]. Each item is a batch of rows, and an error is the last.
    pub fn query_stream(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<impl Iterator<Item = Result<Rows>>> {
        let statement = Statement::new(sql, params);
        let mut stream = self.wait(self.handle.query_stream(statement, ReadOptions::default()))?;
        Ok(std::iter::from_fn(move || self.wait(futures_util::StreamExt::next(&mut stream))))
    }

    /// See [`Database::execute`].
    pub fn execute(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Executed> {
        self.wait(self.handle.execute(Statement::new(sql, params), WriteOptions::default()))
    }

    /// See [`Database::execute_with`]. A transaction or a session refuses it with `CONFIG_INVALID`.
    pub fn execute_with(&self, statement: Statement, options: WriteOptions) -> Result<Executed> {
        self.wait(self.whole_database()?.execute_with(statement, options)).map(Into::into)
    }

    /// See [`Database::execute_batch`].
    pub fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<Executed>> {
        let statements = statements.into_iter().map(Into::into).collect();
        self.wait(self.handle.execute_batch(statements, WriteOptions::default()))
    }

    /// See [`Database::execute_many`].
    pub fn execute_many(&self, sql: impl Into<String>, rows: Vec<Params>) -> Result<Executed> {
        self.wait(self.handle.execute_many(sql.into(), rows, WriteOptions::default()))
    }

    /// See [`Database::transaction`]: **`work` may run more than once**. A transaction or a session
    /// refuses it with `CONFIG_INVALID`.
    pub fn transaction<T>(&self, work: impl FnMut(&Connection) -> Result<T>) -> Result<T> {
        self.transaction_with(TransactionOptions::default(), work)
    }

    /// Like [`Connection::transaction`], with options.
    pub fn transaction_with<T>(
        &self,
        options: TransactionOptions,
        work: impl FnMut(&Connection) -> Result<T>,
    ) -> Result<T> {
        let work = &RefCell::new(work);
        // `work` runs while its future is polled, so that it counts as inside the transaction.
        let attempt = |tx| async move { work.borrow_mut()(&self.with(SqlHandle::Transaction(tx))) };
        self.wait(self.whole_database()?.transaction_with(options, attempt))
    }

    /// See [`Database::session`]. A transaction or a session refuses it with `CONFIG_INVALID`.
    pub fn session(&self, options: SessionOptions) -> Result<Connection> {
        let session = self.whole_database()?.session(options)?;
        Ok(self.with(SqlHandle::Session(session)))
    }

    /// Closes a session, or rolls a transaction back. For a database, it closes the node and so all
    /// of its connections: see [`Node::close`].
    pub fn close(&self) -> Result<()> {
        match &self.handle {
            SqlHandle::Database(_) => return self.wait(self.node().close()),
            SqlHandle::Transaction(transaction) => self.wait(transaction.rollback()),
            SqlHandle::Session(session) => self.wait(session.close()),
        }
        Ok(())
    }

    fn with(&self, handle: SqlHandle) -> Connection {
        Connection { handle, host: self.host.clone() }
    }

    fn whole_database(&self) -> Result<&Database> {
        match &self.handle {
            SqlHandle::Database(database) => Ok(database),
            SqlHandle::Transaction(_) | SqlHandle::Session(_) => Err(Error::invalid(
                "this call is not available within a transaction or a session: make it on the \
                 connection that has begun that",
            )),
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Err(error) = wait(&self.runtime, self.node.close()) {
            tracing::warn!(%error, "a node that was dropped has not closed cleanly");
        }
    }
}

fn wait<T>(runtime: &Runtime, call: impl Future<Output = T>) -> T {
    let _context = runtime.enter();
    block_on(call, None).expect("nothing stops it")
}
