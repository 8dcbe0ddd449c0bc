//! The methods of a [`NativeStatements`] that is a transaction. `ts/transaction.ts` runs the callback.
//!
//! A transaction is only this one native object, because each costs about as much as a query. When
//! garbage collected, it is rolled back.

use std::sync::Arc;

use napi::Error;
use napi_derive::napi;
use quorumlite::{Attempts, Result, Transaction};
use quorumlite_ffi::SqlHandle;

use crate::operation::{Call, Cancel};
use crate::statements::NativeStatements;

impl NativeStatements {
    /// Begins the next attempt.
    pub(crate) fn attempt(attempts: Arc<Attempts>, bigint: bool) -> Result<Self> {
        let handle = Arc::new(SqlHandle::Transaction(attempts.begin()?));
        Ok(NativeStatements { handle, attempts: Some(attempts), bigint })
    }

    pub(crate) fn transaction(&self) -> napi::Result<&Transaction> {
        match &*self.handle {
            SqlHandle::Transaction(tx) => Ok(tx),
            _ => Err(Error::from_reason("not a transaction")),
        }
    }
}

#[napi]
impl NativeStatements {
    /// The next attempt after a conflict, or null if there is none.
    #[napi]
    pub fn retry(&self, cancel: Cancel<'_>) -> napi::Result<Call<Option<NativeStatements>>> {
        let last = self.transaction()?.clone();
        let attempts = self.attempts.clone();
        let bigint = self.bigint;
        Ok(Call::abandoned(cancel, async move {
            let Some(attempts) = attempts else { return Ok(None) };
            let may_retry = attempts.prepare_retry(&last).await;
            may_retry.then(|| NativeStatements::attempt(attempts, bigint)).transpose()
        }))
    }

    /// The name of its database.
    #[napi(getter)]
    pub fn database(&self) -> napi::Result<String> {
        Ok(self.transaction()?.database().to_owned())
    }

    /// Resolves to the number for `endSavepoint`.
    #[napi]
    pub fn begin_savepoint(&self, cancel: Cancel<'_>) -> napi::Result<Call<f64>> {
        let tx = self.transaction()?.clone();
        Ok(Call::abandoned(cancel, async move { Ok(tx.begin_savepoint().await? as f64) }))
    }

    #[napi]
    pub fn end_savepoint(&self, number: f64, keep: bool, cancel: Cancel<'_>) -> napi::Result<Call> {
        let tx = self.transaction()?.clone();
        Ok(Call::abandoned(cancel, async move { tx.end_savepoint(number as u64, keep).await }))
    }

    /// A cancelled commit continues in the background.
    #[napi]
    pub fn commit(&self, cancel: Cancel<'_>) -> napi::Result<Call> {
        let tx = self.transaction()?.clone();
        Ok(Call::detached(cancel, async move { tx.commit().await.map(drop) }))
    }

    #[napi(getter)]
    pub fn index(&self) -> napi::Result<Option<f64>> {
        Ok(self.transaction()?.index().map(|index| index as f64))
    }

    #[napi]
    pub fn rollback(&self) -> napi::Result<Call> {
        let tx = self.transaction()?.clone();
        Ok(Call::finishing(async move { tx.rollback().await }))
    }
}
