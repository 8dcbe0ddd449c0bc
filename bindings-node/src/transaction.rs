//! The calls on a [`NativeStatements`] that is a transaction. `ts/transaction.ts` runs the callback.
//!
//! A transaction is only this one native object. When garbage collected, it is rolled back.

use napi::Error;
use napi_derive::napi;
use quorumlite::Transaction;
use quorumlite_ffi::SqlHandle;

use crate::generated::TransactionOptions;
use crate::operation::{Call, Cancel};
use crate::statements::{NativeStatements, or_default};

impl NativeStatements {
    pub(crate) fn transaction(&self) -> napi::Result<&Transaction> {
        match &self.handle {
            SqlHandle::Transaction(tx) => Ok(tx),
            _ => Err(Error::from_reason("not a transaction")),
        }
    }
}

/// `options` may be omitted if it has only `read_only`: each of its fields is slow to read.
#[napi]
pub fn begin(
    on: NativeStatements,
    read_only: bool,
    options: Option<TransactionOptions>,
) -> napi::Result<Call<NativeStatements>> {
    let SqlHandle::Database(database) = &on.handle else {
        return Err(Error::from_reason("not a database"));
    };
    Ok(Call::now(|| {
        let mut options: quorumlite::TransactionOptions = or_default(options)?;
        options.read_only = read_only;
        NativeStatements::attempt(database.attempts(options).into(), on.bigint)
    }))
}

/// The next attempt after a conflict, or null if there is none.
#[napi]
pub fn retry(
    tx: NativeStatements,
    cancel: Cancel<'_>,
) -> napi::Result<Call<Option<NativeStatements>>> {
    let last = tx.transaction()?.clone();
    Ok(Call::abandoned(cancel, async move {
        let Some(attempts) = &tx.attempts else { return Ok(None) };
        let may_retry = attempts.prepare_retry(&last).await;
        may_retry.then(|| NativeStatements::attempt(attempts.clone(), tx.bigint)).transpose()
    }))
}

/// The name of its database.
#[napi]
pub fn database_of(tx: NativeStatements) -> napi::Result<String> {
    Ok(tx.transaction()?.database().to_owned())
}

/// Resolves to the number for `endSavepoint`.
#[napi]
pub fn begin_savepoint(tx: NativeStatements, cancel: Cancel<'_>) -> napi::Result<Call<f64>> {
    let tx = tx.transaction()?.clone();
    Ok(Call::abandoned(cancel, async move { Ok(tx.begin_savepoint().await? as f64) }))
}

#[napi]
pub fn end_savepoint(
    tx: NativeStatements,
    number: f64,
    keep: bool,
    cancel: Cancel<'_>,
) -> napi::Result<Call> {
    let tx = tx.transaction()?.clone();
    Ok(Call::abandoned(cancel, async move { tx.end_savepoint(number as u64, keep).await }))
}

/// A cancelled commit continues in the background.
#[napi]
pub fn commit(tx: NativeStatements, cancel: Cancel<'_>) -> napi::Result<Call> {
    let tx = tx.transaction()?.clone();
    Ok(Call::detached(cancel, async move { tx.commit().await.map(drop) }))
}

/// The log index of its commit.
#[napi]
pub fn index_of(tx: NativeStatements) -> napi::Result<Option<f64>> {
    Ok(tx.transaction()?.index().map(|index| index as f64))
}

#[napi]
pub fn rollback(tx: NativeStatements) -> napi::Result<Call> {
    let tx = tx.transaction()?.clone();
    Ok(Call::finishing(async move { tx.rollback().await }))
}
