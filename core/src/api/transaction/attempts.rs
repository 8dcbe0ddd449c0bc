//! [`Attempts`]: retries a transaction after conflicts.

use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::enclosing::{check_enclosing, within};
use super::handle::Transaction;
use crate::backend::Backend;
use crate::connection::{TransactionMode, TransactionOptions, is_conflict};

/// After this many conflicts, attempts take the write lock.
const OPTIMISTIC_ATTEMPTS: u32 = 2;
/// Jitter keeps conflicting transactions from colliding again.
const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(2), Duration::from_millis(64)).with_jitter(1.0);

/// The retry policy of [`Database::transaction`](crate::Database::transaction), for callers that write
/// their own loop. After a `Conflict`, [`Attempts::prepare_retry`] decides whether to retry.
pub struct Attempts {
    node: Backend,
    options: TransactionOptions,
    conflicts: AtomicU32,
    /// The log index of the last conflict, which the next attempt's snapshot must include.
    after: AtomicU64,
}

impl Attempts {
    /// See [`Database::attempts`](crate::Database::attempts).
    pub(crate) fn new(node: &Backend, options: TransactionOptions) -> Attempts {
        Attempts {
            node: node.clone(),
            options,
            conflicts: AtomicU32::new(0),
            after: AtomicU64::new(0),
        }
    }

    /// See [`Database::transaction`](crate::Database::transaction).
    pub(crate) async fn run<T, F, Fut>(&self, mut work: F) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        loop {
            let transaction = self.begin()?;
            let result = match within(&transaction, work(transaction.clone())).await {
                Ok(value) if transaction.is_over() => Ok(value),
                Ok(value) => transaction.commit().await.map(|_| value),
                Err(error) => {
                    transaction.rollback().await;
                    Err(error)
                }
            };
            match result {
                Err(error) if is_conflict(&error) && self.prepare_retry(&transaction).await => {}
                result => return result,
            }
        }
    }

    /// Begins the next attempt.
    ///
    /// # Errors
    /// As [`Database::begin`](crate::Database::begin).
    pub fn begin(&self) -> Result<Transaction> {
        if !self.options.read_only {
            check_enclosing(&self.node)?;
        }
        let mut options = self.options.clone();
        if self.conflicts.load(Ordering::Relaxed) >= OPTIMISTIC_ATTEMPTS {
            options.mode = Some(TransactionMode::Immediate);
        }
        Transaction::new(&self.node, options, self.after.load(Ordering::Relaxed))
    }

    /// Whether to retry after `ended`, the latest attempt: true if it had a conflict and retries
    /// remain. Backs off briefly first.
    pub async fn prepare_retry(&self, ended: &Transaction) -> bool {
        let Some(index) = ended.conflict() else { return false };
        let conflicts = self.conflicts.fetch_add(1, Ordering::Relaxed);
        if conflicts >= self.options.retries {
            return false;
        }
        self.after.fetch_max(index, Ordering::Relaxed);
        env::sleep(BACKOFF.pause(conflicts)).await;
        true
    }
}

impl fmt::Debug for Attempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempts").field("conflicts", &self.conflicts).finish_non_exhaustive()
    }
}
