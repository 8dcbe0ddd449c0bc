//! [`NativeAttempts`] and [`NativeTransaction`]: the core's transactions for JavaScript.
//! `ts/transaction.ts` runs the callback.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::{Attempts, Transaction};
use quorumlite_ffi::SqlHandle;

use crate::operation::{Call, Cancel};
use crate::statements::NativeStatements;

/// Tracks the retries of a transaction.
#[napi]
pub struct NativeAttempts {
    pub(crate) attempts: Arc<Attempts>,
    pub(crate) bigint: bool,
}

#[napi]
impl NativeAttempts {
    #[napi]
    pub fn begin(&self) -> Call<NativeTransaction> {
        Call::now(|| Ok(NativeTransaction { tx: self.attempts.begin()?, bigint: self.bigint }))
    }

    /// Whether to retry after the transaction `last`.
    #[napi]
    pub fn prepare_retry(&self, last: &NativeTransaction, cancel: Cancel<'_>) -> Call<bool> {
        let attempts = self.attempts.clone();
        let last = last.tx.clone();
        Call::abandoned(cancel, async move { Ok(attempts.prepare_retry(&last).await) })
    }
}

/// The native side of a transaction. When garbage collected, it is rolled back.
#[napi]
pub struct NativeTransaction {
    pub(crate) tx: Transaction,
    pub(crate) bigint: bool,
}

#[napi]
impl NativeTransaction {
    #[napi]
    pub fn statements(&self) -> NativeStatements {
        NativeStatements::new(SqlHandle::Transaction(self.tx.clone()), self.bigint)
    }

    /// The name of its database.
    #[napi(getter)]
    pub fn database(&self) -> String {
        self.tx.database().to_owned()
    }

    /// Resolves to the number for `endSavepoint`.
    #[napi]
    pub fn begin_savepoint(&self, cancel: Cancel<'_>) -> Call<f64> {
        let tx = self.tx.clone();
        Call::abandoned(cancel, async move { Ok(tx.begin_savepoint().await? as f64) })
    }

    #[napi]
    pub fn end_savepoint(&self, number: f64, keep: bool, cancel: Cancel<'_>) -> Call {
        let tx = self.tx.clone();
        Call::abandoned(cancel, async move { tx.end_savepoint(number as u64, keep).await })
    }

    /// A cancelled commit continues in the background.
    #[napi]
    pub fn commit(&self, cancel: Cancel<'_>) -> Call {
        let tx = self.tx.clone();
        Call::detached(cancel, async move { tx.commit().await.map(drop) })
    }

    #[napi(getter)]
    pub fn index(&self) -> Option<f64> {
        self.tx.index().map(|index| index as f64)
    }

    #[napi]
    pub fn rollback(&self) -> Call {
        let tx = self.tx.clone();
        Call::finishing(async move { tx.rollback().await })
    }
}
