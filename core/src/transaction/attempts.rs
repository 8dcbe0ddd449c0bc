//! Running a callback until its transaction goes through.

use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::handle::{Transaction, is_conflict};
use super::options::{TransactionMode, TransactionOptions};
use crate::local::LocalNode;

/// After so many conflicts the others have to wait.
const PATIENCE: u32 = 2;
/// The longest pause after the first conflict; it doubles with each further one, up to the last.
const PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(64);

/// The retry policy of [`Node::transaction`](crate::Node::transaction), for callers that write
/// their own loop. After a `Conflict`, [`Attempts::again`] decides whether to retry.
pub struct Attempts {
    node: LocalNode,
    options: TransactionOptions,
    conflicts: AtomicU32,
    /// Where in the log the last conflict was found: the next attempt must see what was in its way.
    after: AtomicU64,
}

impl Attempts {
    /// See [`Node::attempts`](crate::Node::attempts).
    pub(crate) fn new(node: &LocalNode, options: TransactionOptions) -> Attempts {
        Attempts {
            node: node.clone(),
            options,
            conflicts: AtomicU32::new(0),
            after: AtomicU64::new(0),
        }
    }

    /// See [`Node::transaction`](crate::Node::transaction).
    pub(crate) async fn run<T, F, Fut>(&self, mut work: F) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        loop {
            let transaction = self.begin()?;
            let result = match work(transaction.clone()).await {
                Ok(value) if transaction.is_over() => Ok(value),
                Ok(value) => transaction.commit().await.map(|_| value),
                Err(error) => {
                    transaction.rollback().await;
                    Err(error)
                }
            };
            match result {
                Err(error) if is_conflict(&error) && self.again(&transaction).await => {}
                result => return result,
            }
        }
    }

    /// Begins the next attempt.
    ///
    /// # Errors
    /// `Closed`.
    pub fn begin(&self) -> Result<Transaction> {
        let mut options = self.options.clone();
        if self.conflicts.load(Ordering::Relaxed) >= PATIENCE {
            options.mode = TransactionMode::Immediate;
        }
        Transaction::new(&self.node, options, self.after.load(Ordering::Relaxed), Duration::MAX)
    }

    /// Whether to retry after `ended`, the latest attempt: true if it had a conflict and retries
    /// remain. Backs off briefly first.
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

/// Those who met must not meet again.
fn pause(conflicts: u32) -> Duration {
    let longest = PAUSE.saturating_mul(2 << conflicts.min(16)).min(LONGEST_PAUSE);
    let random = env::random::u32().unwrap_or_default();
    longest.mul_f64(f64::from(random) / f64::from(u32::MAX))
}
