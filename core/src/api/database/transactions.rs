//! Interactive transactions and SQLite-style sessions.

use quorumlite_base::error::Result;

use super::Database;
use crate::api::session::{Session, SessionOptions};
use crate::api::transaction::{Attempts, Transaction};
use crate::connection::TransactionOptions;

impl Database {
    /// Runs `work` in a [`Transaction`] and commits, or rolls back if `work` fails. **`work` may
    /// run more than once**: a conflict retries it, up to 10 times, so its side effects must be
    /// safe to repeat. If `work` commits or rolls back itself, its value is returned unchanged.
    ///
    /// ```
    /// # use quorumlite::{Config, Node, params};
    /// # #[tokio::main(flavor = "multi_thread")]
    /// # async fn main() -> quorumlite::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let node = Node::open(Config::new(dir.path())).await?;
    /// # node.execute("CREATE TABLE account(name TEXT PRIMARY KEY, balance INTEGER)", ()).await?;
    /// # node.execute("INSERT INTO account VALUES ('ann', 100)", ()).await?;
    /// let name = String::from("ann");
    /// let left = node
    ///     .transaction(|tx| {
    ///         let name = name.clone();
    ///         async move {
    ///             let sql = "SELECT balance FROM account WHERE name = ?";
    ///             let rows = tx.query(sql, params![name.as_str()]).await?;
    ///             let left = rows.get(0).and_then(|row| row[0].as_i64()).unwrap_or(0) - 30;
    ///             if left >= 0 {
    ///                 let sql = "UPDATE account SET balance = ? WHERE name = ?";
    ///                 tx.execute(sql, params![left, name]).await?;
    ///             }
    ///             Ok(left)
    ///         }
    ///     })
    ///     .await?;
    /// assert_eq!(left, 70);
    /// # node.close().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `work`, and of [`Transaction::commit`].
    pub async fn transaction<T, F, Fut>(&self, work: F) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        self.transaction_with(TransactionOptions::default(), work).await
    }

    /// Like [`Database::transaction`], with options.
    ///
    /// # Errors
    /// As [`Database::transaction`], and `AlreadyCommitted` if a transaction with the same idempotency
    /// key has already committed.
    pub async fn transaction_with<T, F, Fut>(
        &self,
        options: TransactionOptions,
        work: F,
    ) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        self.attempts(options).run(work).await
    }

    /// Returns the retry policy of [`Database::transaction`], for callers that write their own loop.
    pub fn attempts(&self, options: TransactionOptions) -> Attempts {
        Attempts::new(&self.backend, options)
    }

    /// Begins a [`Transaction`], which holds no resources before its first statement. A failover, or
    /// a concurrent write in the optimistic mode, can make it fail with `Conflict`. Run it again
    /// then; [`Database::transaction`] does that automatically.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let tx = node.begin(TransactionOptions::default())?;
    /// tx.execute("INSERT INTO person(name) VALUES (?)", params!["ann"]).await?;
    /// tx.commit().await?;
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Closed`; `Config` for an invalid idempotency key, or within the function of a transaction
    /// that holds the write lock (`CONFIG_DEADLOCK`).
    pub fn begin(&self, options: TransactionOptions) -> Result<Transaction> {
        self.attempts(options).begin()
    }

    /// For bindings, which know the transactions that enclose a call: fails with `CONFIG_DEADLOCK`
    /// if a write to this database would wait for `enclosing`.
    #[doc(hidden)]
    pub fn check_write_within(&self, enclosing: &Transaction) -> Result<()> {
        enclosing.check_allows_write(&self.backend)
    }

    /// As [`Database::check_write_within`], for the open transaction of a session.
    #[doc(hidden)]
    pub fn check_write_within_session(&self, enclosing: &Session) -> Result<()> {
        enclosing.check_allows_write(&self.backend)
    }

    /// Opens a [`Session`], a SQLite-style connection. There is no limit on their number.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let session = node.session(SessionOptions::default())?;
    /// session.execute("BEGIN", ()).await?;
    /// session.execute("INSERT INTO person(name) VALUES (?)", params!["ann"]).await?;
    /// session.execute("COMMIT", ()).await?;
    /// assert_eq!(session.last_insert_rowid(), 1);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Closed`.
    pub fn session(&self, options: SessionOptions) -> Result<Session> {
        Session::new(&self.backend, options)
    }
}
