//! Running a callback until its transaction goes through.

use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};

use super::handle::Transaction;
use super::options::{TransactionMode, TransactionOptions};
use crate::node::Node;

/// After so many conflicts the others have to wait.
const PATIENCE: u32 = 2;
/// The longest pause after the first conflict; it doubles with each further one, up to the last.
const PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(64);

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
        mut work: F,
    ) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        let attempts = self.attempts(options);
        loop {
            let transaction = attempts.begin()?;
            let result = match work(transaction.clone()).await {
                Ok(value) if transaction.is_over() => Ok(value),
                Ok(value) => transaction.commit().await.map(|_| value),
                Err(error) => {
                    transaction.rollback().await;
                    Err(error)
                }
            };
            match result {
                Err(error) if is_conflict(&error) && attempts.again(&transaction).await => {}
                result => return result,
            }
        }
    }

    /// See [`Attempts`].
    pub fn attempts(&self, options: TransactionOptions) -> Attempts {
        Attempts {
            node: self.clone(),
            options,
            conflicts: AtomicU32::new(0),
            after: AtomicU64::new(0),
        }
    }
}

/// Begins a transaction again after each conflict, as [`Node::transaction`] does: for loops of one's own, in
/// another language, say. Where one ends with a `Conflict`, [`Attempts::again`] says whether to go on.
pub struct Attempts {
    node: Node,
    options: TransactionOptions,
    conflicts: AtomicU32,
    /// Where in the log the last conflict was found: the next attempt must see what was in its way.
    after: AtomicU64,
}

impl Attempts {
    /// Begins the next attempt.
    ///
    /// # Errors
    /// `Closed`.
    pub fn begin(&self) -> Result<Transaction> {
        let mut options = self.options.clone();
        if self.conflicts.load(Ordering::Relaxed) >= PATIENCE {
            options.mode = TransactionMode::Immediate;
        }
        self.node.begin_for(options, self.after.load(Ordering::Relaxed), Duration::MAX)
    }

    /// Whether to try again after `ended`, which is the last one that was begun: it has met a conflict, and
    /// there are retries left. Waits a moment, so that those who met do not meet again.
    pub async fn again(&self, ended: &Transaction) -> bool {
        let Some(index) = ended.conflict() else { return false };
        let conflicts = self.conflicts.fetch_add(1, Ordering::Relaxed);
        if conflicts >= self.options.retries {
            return false;
        }
        self.after.fetch_max(index, Ordering::Relaxed);
        env::sleep(pause(conflicts)).await;
        true
    }
}

impl fmt::Debug for Attempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempts").field("conflicts", &self.conflicts).finish_non_exhaustive()
    }
}

pub(super) fn is_conflict(error: &Error) -> bool {
    error.kind() == ErrorKind::Conflict && error.retryable()
}

/// Those who met must not meet again.
fn pause(conflicts: u32) -> Duration {
    let longest = PAUSE.saturating_mul(2 << conflicts.min(16)).min(LONGEST_PAUSE);
    let random = env::random::u32().unwrap_or_default();
    longest.mul_f64(f64::from(random) / f64::from(u32::MAX))
}
