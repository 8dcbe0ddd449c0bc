//! [`NativeAttempts`] and [`NativeTransaction`]: the core's transactions. Each language has its own
//! loop that retries the callback.

use std::sync::Arc;

use quorumlite::{Attempts, Transaction};
use quorumlite_ffi::SqlHandle;

use crate::cancellation::Cancellation;
use crate::generated::TransactionOptions;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};
use crate::targets::Registration;

/// The native handle that retries a transaction.
#[derive(uniffi::Object)]
pub struct NativeAttempts {
    attempts: Arc<Attempts>,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<dyn Send + Sync>,
}

impl NativeAttempts {
    pub(crate) fn new(attempts: Attempts, node: Arc<dyn Send + Sync>) -> Arc<Self> {
        Arc::new(NativeAttempts { attempts: Arc::new(attempts), _node: node })
    }
}

#[uniffi::export]
impl NativeAttempts {
    /// Begins the next attempt.
    pub fn begin(&self) -> Result<Arc<NativeTransaction>> {
        Ok(NativeTransaction::new(self.attempts.begin()?))
    }

    /// Whether to retry after the attempt `last`. Backs off briefly.
    pub async fn prepare_retry(&self, last: Arc<NativeTransaction>) -> Result<bool> {
        let attempts = self.attempts.clone();
        detachable(async move { Ok(attempts.prepare_retry(&last.tx).await) }).await
    }
}

/// The native handle of a transaction. Dropping it rolls back.
#[derive(uniffi::Object)]
pub struct NativeTransaction {
    pub(crate) tx: Transaction,
    registration: Registration,
}

impl NativeTransaction {
    pub(crate) fn new(tx: Transaction) -> Arc<Self> {
        Arc::new(NativeTransaction { tx, registration: Registration::default() })
    }
}

#[uniffi::export]
impl NativeTransaction {
    /// The name of its database.
    pub fn database(&self) -> String {
        self.tx.database().to_owned()
    }

    /// Creates a savepoint for `end_savepoint`, and returns its number.
    pub async fn begin_savepoint(&self, cancellation: Arc<Cancellation>) -> Result<Option<u64>> {
        let tx = self.tx.clone();
        cancellation.run(cancellable(async move { tx.begin_savepoint().await })).await
    }

    /// Releases or rolls back a savepoint. After an error the transaction cannot commit.
    pub async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        let tx = self.tx.clone();
        detachable(async move { tx.end_savepoint(number, keep).await }).await
    }

    /// The key for SQL calls.
    pub fn sql_key(&self) -> u64 {
        self.registration.key(SqlHandle::Transaction(self.tx.clone()).into())
    }

    /// The log index of its commit, once it has committed.
    pub fn index(&self) -> Option<u64> {
        self.tx.index()
    }
}

#[uniffi::export]
impl NativeNode {
    /// Fails if a write would wait for `enclosing`, a transaction of the caller.
    pub fn check_write_within(&self, enclosing: Arc<NativeTransaction>) -> Result<()> {
        Ok(self.node.check_write_within(&enclosing.tx)?)
    }

    /// Creates the retry state of a transaction.
    pub fn attempts(self: Arc<Self>, options: TransactionOptions) -> Result<Arc<NativeAttempts>> {
        let attempts = self.node.attempts(options.try_into()?);
        Ok(NativeAttempts::new(attempts, self))
    }
}
