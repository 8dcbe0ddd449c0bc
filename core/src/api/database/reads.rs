//! Reads outside a transaction.

use futures_util::FutureExt;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_cluster::WritePosition;
use serde::de::DeserializeOwned;

use super::Database;
use crate::api::watch::{Watch, WrittenTables, written_tables};
use crate::connection::query_stream;
use crate::connection::row_stream::RowStream;
use crate::options::ReadOptions;

impl Database {
    /// Runs one SQL statement that only reads, and returns all its rows.
    ///
    /// It uses the node's [consistency level](crate::Consistency). By default, the result on a
    /// member includes every acknowledged write, which needs a majority of the cluster.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// # node.execute("INSERT INTO person(name) VALUES ('ann')", ()).await?;
    /// let sql = "SELECT id, name FROM person WHERE name = :name";
    /// let rows = node.query(sql, named_params! { "name": "ann" }).await?;
    /// let row = rows.get(0).expect("ann exists");
    /// assert_eq!(row[0].as_i64(), Some(1));
    /// assert_eq!(row.get("name").and_then(Value::as_str), Some("ann"));
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// - `Sql` if the statement or its parameters are invalid.
    /// - `Forbidden` if the statement writes.
    /// - `Busy` (`BUSY_RESULT_TOO_LARGE`) if the result exceeds 64 MiB: use [`Database::query_stream`].
    /// - `Unavailable` if the consistency level needs a leader or a quorum, and there is none.
    /// - `Timeout` if the deadline passed.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        self.query_with(Statement::new(sql, params), ReadOptions::default()).await
    }

    /// Like [`Database::query`], with options. Dropping the future cancels the read.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// let consistency = Some(Consistency::Linearizable);
    /// let options = ReadOptions { consistency, ..Default::default() };
    /// let rows = node.query_with("SELECT count(*) FROM person".into(), options).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Database::query`], and `Unavailable` (`STALE`) if the local data is older than
    /// [`ReadOptions::max_staleness`].
    pub fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<Rows>> + Send {
        let trace = self.backend.trace(&statement.sql);
        self.backend.query_with(statement, options).map(|rows| trace.finish(rows))
    }

    /// Runs a query, and returns its first row as [`Row::deserialize`](crate::Row::deserialize)
    /// converts it, or `None` if there is no row. The query stops at that row.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// #[derive(serde::Deserialize)]
    /// struct Person {
    ///     name: String,
    /// }
    ///
    /// let ann: Option<Person> = node.query_one("SELECT 'ann' AS name", ()).await?;
    /// assert_eq!(ann.expect("there is a row").name, "ann");
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::query`] and [`Row::deserialize`](crate::Row::deserialize).
    pub async fn query_one<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        let statement = Statement::new(sql, params).for_first_row();
        self.query_with(statement, ReadOptions::default()).await?.first_row()
    }

    /// Like [`Database::query_one`], but returns the first column of that row. It is `None` also if
    /// that is NULL.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// assert_eq!(node.query_value("SELECT 6 * ?", params![7]).await?, Some(42));
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::query_one`].
    pub async fn query_value<T: DeserializeOwned>(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Option<T>> {
        let statement = Statement::new(sql, params).for_first_row();
        self.query_with(statement, ReadOptions::default()).await?.first_value()
    }

    /// Streams a result of any size in batches, all from one snapshot.
    ///
    /// An open stream delays WAL checkpoints, so the WAL grows with concurrent writes:
    /// avoid long pauses (see [`ReadOptions::idle_timeout`]). It ends when dropped or closed, or
    /// when the node closes.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// # node.execute("INSERT INTO person(name) VALUES ('ann')", ()).await?;
    /// let stream = node.query_stream("SELECT * FROM person".into(), Default::default()).await?;
    /// while let Some(rows) = stream.next_batch().await? {
    ///     println!("{:?}", rows.values());
    /// }
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::query`], and `Busy` (`BUSY_LIMIT`) if this process keeps too many streams and
    /// transactions open until the timeout.
    pub fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        let trace = self.backend.trace(&statement.sql);
        query_stream(&self.backend, statement, options, false).map(|stream| trace.finish(stream))
    }

    /// Starts a live query, which yields its result at once and again whenever a write on any node
    /// has changed it. A slow consumer gets only the newest result. Results include this handle's
    /// earlier writes. See `docs/guides/changes.md#live-queries`.
    ///
    /// ```
    /// # use quorumlite::{Config, Node, params};
    /// # #[tokio::main(flavor = "multi_thread")]
    /// # async fn main() -> quorumlite::Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// node.execute("CREATE TABLE todo(owner INTEGER, title TEXT)", ()).await?;
    /// let todos = node.watch("SELECT title FROM todo WHERE owner = ?", params![7]).await?;
    /// assert_eq!(todos.next(None).await?.map(|rows| rows.len()), Some(0));
    ///
    /// node.execute("INSERT INTO todo VALUES (?, ?)", params![7, "buy milk"]).await?;
    /// assert_eq!(todos.next(None).await?.map(|rows| rows.len()), Some(1));
    /// # node.close().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Database::query`].
    pub async fn watch(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Watch> {
        Watch::open(&self.backend, &self.dispatcher, Statement::new(sql, params)).await
    }

    /// For drivers: the tables that any node has written after the position `after`, or from now
    /// on without one. It includes this handle's finished writes. With `wait`, it waits until there
    /// is such a table. Cancel safe.
    ///
    /// # Errors
    /// As [`Database::query`]. The call can be repeated with the same position.
    pub async fn written_tables(
        &self,
        after: Option<WritePosition>,
        wait: bool,
    ) -> Result<WrittenTables> {
        written_tables(&self.backend, after, wait).await
    }

    /// Runs a read on the calling thread, without a runtime, if it needs no waiting: at `none`, at
    /// `session` on a node that has caught up, at `acknowledged` under a read lease, and in the
    /// owner's process at any level on a single node. A connection must be idle. A commit during
    /// the read can also cause `None`. Then call [`Database::query_with`].
    ///
    /// # Errors
    /// As [`Database::query`].
    pub fn try_query_blocking(
        &self,
        statement: &Statement,
        options: &ReadOptions,
    ) -> Result<Option<Rows>> {
        self.backend.try_query(statement, options, true)
    }

    /// Like [`Database::try_query_blocking`], for an event loop's thread: runs only SQL that finished
    /// quickly last time, and gives up after 0.5 ms. Also returns `None` if the statement fails.
    ///
    /// # Errors
    /// Those of [`Database::query`] that are not about the statement.
    pub fn try_query_inline(
        &self,
        statement: &Statement,
        options: &ReadOptions,
    ) -> Result<Option<Rows>> {
        self.backend.try_query(statement, options, false)
    }
}
