//! Refuses a write that would wait for a transaction of its own caller.
//!
//! Only the caller's language knows which transactions enclose a call. In Rust, they are those
//! whose functions the current task is running. Each binding keeps such a list of its own.

use quorumlite_base::error::Result;

use super::handle::Transaction;
use crate::backend::Backend;

tokio::task_local! {
    static ENCLOSING: Vec<Transaction>;
}

/// Runs `work`, the function of `transaction`.
pub(crate) async fn within<T>(transaction: &Transaction, work: impl Future<Output = T>) -> T {
    let mut enclosing = ENCLOSING.try_with(Vec::clone).unwrap_or_default();
    enclosing.push(transaction.clone());
    ENCLOSING.scope(enclosing, work).await
}

/// Fails with `CONFIG_DEADLOCK` if an enclosing transaction has the write lock of `database`.
pub(crate) fn check_enclosing(database: &Backend) -> Result<()> {
    let check_all = |enclosing: &Vec<Transaction>| {
        enclosing.iter().try_for_each(|transaction| transaction.check_allows_write(database))
    };
    ENCLOSING.try_with(check_all).unwrap_or(Ok(()))
}
