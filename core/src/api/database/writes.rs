//! Writes outside a transaction: statements, batches, queued writes and scripts.

use std::fs::File;
use std::io::{Cursor, Read};
use std::path::PathBuf;

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Params, Statement};
use quorumlite_cluster::check_size;
use quorumlite_sqlite::unreadable_script;

use super::Database;
use crate::api::bulk;
use crate::api::script::{ScriptSummary, execute_script};
use crate::api::transaction::check_enclosing;
use crate::handle::write_queue::QueuedWrite;
use crate::options::WriteOptions;

impl Database {
    /// Runs one SQL statement that writes. Any node accepts it. On return, the write is on the
    /// disks of a majority of the voters. It is retried across a failover and never applied twice.
    /// With [`Config::offline_writes`](crate::Config::offline_writes), it is only in the outbox then.
    ///
    /// `params` is `()`, [`params!`](crate::params) for `?`, or
    /// [`named_params!`](crate::named_params) for `:name`.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let result = node.execute("INSERT INTO person(name) VALUES (?)", params!["ann"]).await?;
    /// assert_eq!((result.rows_affected, result.last_insert_rowid), (1, 1));
    ///
    /// let duplicate = node.execute("INSERT INTO person(name) VALUES ('ann')", ()).await;
    /// assert_eq!(duplicate.unwrap_err().kind(), ErrorKind::Constraint);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// - `Sql` if the statement or its parameters are invalid.
    /// - `Constraint` if the data violates a constraint.
    /// - `Forbidden` if the statement needs a [session](Database::session), such as ATTACH or BEGIN.
    /// - `Busy` if a transaction held the write lock for too long, or the statement exceeds 16 MiB.
    /// - `Config` (`CONFIG_DEADLOCK`) if it is called by the function of a
    ///   [transaction](Database::transaction) that holds the write lock.
    /// - `Unavailable` if there is no leader or no quorum.
    /// - `Timeout` if the deadline passed. Check [`maybe_applied`](crate::Error::maybe_applied)
    ///   before you retry, or use an [idempotency key](WriteOptions::key).
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<ExecuteResult> {
        self.execute_with(Statement::new(sql, params), WriteOptions::default()).await
    }

    /// Like [`Database::execute`], with a timeout or an idempotency key.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let insert = Statement::new("INSERT INTO person(name) VALUES (?)", params!["ann"]);
    /// let options = WriteOptions { key: Some("signup-17".into()), ..Default::default() };
    /// let first = node.execute_with(insert.clone(), options.clone()).await?;
    /// // Repeating the call writes nothing and returns the first result.
    /// assert_eq!(node.execute_with(insert, options).await?, first);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::execute`], and `Config` if the key is invalid (`CONFIG_INVALID`) or belongs to
    /// another write (`CONFIG_KEY_REUSED`).
    pub async fn execute_with(
        &self,
        statement: Statement,
        options: WriteOptions,
    ) -> Result<ExecuteResult> {
        let trace = self.backend.trace(&statement.sql);
        let write = async {
            check_enclosing(&self.backend)?;
            bulk::execute(&self.backend, statement, options).await
        };
        trace.finish(write.await)
    }

    /// Runs several statements as one atomic write, and returns a result for each.
    ///
    /// A batch may have any size. Beyond 16 MiB or 100,000 statements it runs as a transaction that
    /// holds the write lock, and has no default time limit. Repeating such a batch with its
    /// idempotency key fails with `ALREADY_COMMITTED` instead of returning the first results.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let insert = "INSERT INTO person(name) VALUES (?)";
    /// let batch = [(insert, params!["ann"]), (insert, params!["bob"])];
    /// let results = node.execute_batch(batch).await?;
    /// assert_eq!(results[1].last_insert_rowid, 2);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::execute`]; the message names the statement that failed, counted from 1.
    /// `Conflict` if a large batch lost the write lock, in which case nothing was applied.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<ExecuteResult>> {
        let statements = statements.into_iter().map(Into::into).collect();
        self.execute_batch_with(statements, WriteOptions::default()).await
    }

    /// Like [`Database::execute_batch`], with options.
    ///
    /// # Errors
    /// As [`Database::execute_batch`] and [`Database::execute_with`].
    pub async fn execute_batch_with(
        &self,
        statements: Vec<Statement>,
        options: WriteOptions,
    ) -> Result<Vec<ExecuteResult>> {
        let trace = self.backend.trace_batch(&statements);
        trace.finish(self.write_batch(statements, options).await)
    }

    /// Runs `sql` once for each of `rows`, as one atomic write of any size. The result has the
    /// total number of changes, the last inserted rowid, and no rows.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let people = vec![params!["ann"], params!["bob"]];
    /// let result = node.execute_many("INSERT INTO person(name) VALUES (?)", people).await?;
    /// assert_eq!(result.rows_affected, 2);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Database::execute_batch`].
    pub async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<ExecuteResult> {
        self.execute_many_with(sql, rows, WriteOptions::default()).await
    }

    /// Like [`Database::execute_many`], with options.
    ///
    /// # Errors
    /// As [`Database::execute_batch_with`].
    pub async fn execute_many_with(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
        options: WriteOptions,
    ) -> Result<ExecuteResult> {
        let sql: String = sql.into();
        let trace = self.backend.trace(&sql);
        let statements = rows.into_iter().map(|params| Statement::new(&sql, params)).collect();
        let results = trace.finish(self.write_batch(statements, options).await)?;
        let mut total = ExecuteResult { index: self.backend.position(), ..Default::default() };
        for result in results {
            total.index = result.index;
            total.outbox_id = result.outbox_id;
            total.rows_affected += result.rows_affected;
            total.indirect_changes += result.indirect_changes;
            if result.last_insert_rowid != 0 {
                total.last_insert_rowid = result.last_insert_rowid;
            }
        }
        Ok(total)
    }

    async fn write_batch(
        &self,
        statements: Vec<Statement>,
        options: WriteOptions,
    ) -> Result<Vec<ExecuteResult>> {
        check_enclosing(&self.backend)?;
        let bytes = statements.iter().map(Statement::size).sum();
        if statements.len() > 1 && check_size(bytes, statements.len()).is_err() {
            return bulk::execute_batch(&self.backend, statements, options).await;
        }
        self.backend.write(statements, options).await
    }

    /// Runs independent writes in order, each with an optional
    /// [idempotency key](WriteOptions::key). Groups of up to 512 writes or 1 MiB share one log
    /// entry, and `timeout` applies to each group.
    ///
    /// Returns the result of each write, with the errors of [`Database::execute`]. If the cluster does
    /// not answer a group, later groups are not sent and have no results.
    ///
    /// # Errors
    /// `Closed`, `Forbidden`, or `Config` for an invalid key. Nothing was sent then.
    #[doc(hidden)]
    pub fn execute_each(
        &self,
        writes: Vec<(Statement, Option<String>)>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Vec<Result<ExecuteResult>>>> + Send {
        boxed(async move {
            check_enclosing(&self.backend)?;
            bulk::execute_each(&self.backend, writes, timeout).await
        })
    }

    /// Queues a write without waiting for its result. [`QueuedWrite::wait`] returns the result, and
    /// [`Database::flush`] waits for all. Queued writes are sent in groups but succeed or fail
    /// independently. Each is applied exactly once, in call order, and is retried across failovers.
    ///
    /// The queue is in memory: unsent writes are lost if the process exits, and reads do not see
    /// them. The next `flush` or `close` reports the failures that no caller has waited for.
    ///
    /// This waits while the queue holds 16,384 writes or 16 MiB.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// for name in ["ann", "bob"] {
    ///     node.enqueue("INSERT INTO person(name) VALUES (?)", params![name]).await?;
    /// }
    /// node.flush(None).await?;
    /// assert_eq!(node.query("SELECT * FROM person", ()).await?.len(), 2);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Busy` (`BUSY_LIMIT`) if the queue stayed full, so the write was not queued; `Closed`.
    pub async fn enqueue(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<QueuedWrite> {
        self.enqueue_with(Statement::new(sql, params), WriteOptions::default()).await
    }

    /// Like [`Database::enqueue`], with options; the timeout limits the wait for queue capacity. The
    /// call fixes the write's order, not the first poll, and needs no runtime unless the queue is
    /// full. Dropping the future while it waits discards the write.
    ///
    /// # Errors
    /// As [`Database::enqueue`], and `Config` (`CONFIG_INVALID`) if the key is invalid.
    pub fn enqueue_with(
        &self,
        statement: Statement,
        options: WriteOptions,
    ) -> impl Future<Output = Result<QueuedWrite>> + Send + use<> {
        let deadline = self.backend.deadline(options.timeout);
        let entering = self.backend.enqueue(statement, options.key.as_deref());
        async move { entering?.admitted(deadline).await }
    }

    /// Waits until every write queued so far for this database has finished. If some have failed
    /// and nobody has waited for those, this fails once, with their number and the first one's error.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT`) if some are still pending, which does not cancel them; `Closed`.
    pub async fn flush(&self, timeout: Option<Duration>) -> Result<()> {
        self.backend.check_open()?;
        self.backend
            .queue()
            .flush(&self.backend.sql().database, self.backend.deadline(timeout))
            .await
    }

    /// Runs a SQL script, such as a `.dump`. Unless it has its own BEGIN and COMMIT, it is one
    /// transaction. The timeout applies to each statement, and is 60 seconds by default.
    ///
    /// It runs on a connection of its own, as in a [`Session`](crate::Session), and each
    /// transaction holds the write lock. As in SQLite's shell, strings may have double quotes.
    /// `PRAGMA foreign_keys` works anywhere; after BEGIN it lasts until the end of that
    /// transaction. Foreign keys are not checked for the rows of a dump by Python's `iterdump`.
    /// Unless the script turns them on itself, other rows may precede their parents within a
    /// transaction, and a table that is dropped and created again keeps the rows that refer to it.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// let script = "CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new'), ('sale');";
    /// let summary = node.execute_script(script, WriteOptions::default()).await?;
    /// assert_eq!((summary.statements, summary.rows_affected), (2, 2));
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// The error of the first failed statement, with its line. `Sql` (`SQL_INVALID`) if the script
    /// ends inside a transaction, or `options` has a key.
    pub async fn execute_script(
        &self,
        script: impl Into<String>,
        options: WriteOptions,
    ) -> Result<ScriptSummary> {
        let script: String = script.into();
        let trace = self.backend.trace(&script);
        trace.finish(self.execute_script_from(Cursor::new(script), options).await)
    }

    /// Like [`Database::execute_script`], but reads a file of any size.
    ///
    /// # Errors
    /// As [`Database::execute_script_from`].
    pub async fn execute_script_file(
        &self,
        path: impl Into<PathBuf>,
        options: WriteOptions,
    ) -> Result<ScriptSummary> {
        let path: PathBuf = path.into();
        let file = blocking(move || {
            File::open(&path).map_err(|e| unreadable_script(e).context(path.display()))
        });
        self.execute_script_from(file.await?, options).await
    }

    /// Like [`Database::execute_script`], but reads a stream, which may be compressed with gzip. Beyond
    /// 8 MiB it is read while its transaction is open, so it must not pause for a minute.
    ///
    /// # Errors
    /// As [`Database::execute_script`], and `Unavailable` (`DISK_ERROR`) if reading fails.
    pub async fn execute_script_from<R: Read + Send + 'static>(
        &self,
        script: R,
        options: WriteOptions,
    ) -> Result<ScriptSummary> {
        check_enclosing(&self.backend)?;
        execute_script(&self.backend, script, options).await
    }
}
