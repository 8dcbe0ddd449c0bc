//! Interactive transactions and SQLite-style sessions.

use std::time::Duration;

use quorumlite_base::error::Result;

use super::Node;
use crate::session::{Session, SessionOptions};
use crate::transaction::{Attempts, Transaction, TransactionOptions};

impl Node {
    /// Runs `work` in a [`Transaction`] and commits it; an error of `work` rolls it back. **`work` may run more
    /// than once**: on a conflict all of it runs again, up to 10 times. So it should do nothing outside of the
    /// transaction that must not be repeated, and takes a copy of what it needs each time. Where it has committed
    /// or rolled back by itself, its value is returned as it is.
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

    /// As [`Node::transaction`], with options.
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

    /// See [`Attempts`].
    pub fn attempts(&self, options: TransactionOptions) -> Attempts {
        Attempts::new(&self.local, options)
    }

    /// Begins a transaction: see [`Transaction`]. Costs nothing before its first statement. Where the commit
    /// fails with `Conflict`, run all of it again, or use [`Node::transaction`], which does.
    ///
    /// # Errors
    /// `Closed`; `Config` for an idempotency key that is none.
    pub fn begin(&self, options: TransactionOptions) -> Result<Transaction> {
        Transaction::new(&self.local, options, 0, Duration::MAX)
    }

    /// Opens a session: see [`Session`]. There may be any number of them.
    ///
    /// # Errors
    /// `Closed`.
    pub fn session(&self, options: SessionOptions) -> Result<Session> {
        Session::new(&self.local, options)
    }
}
