//! [`NativeAttempts`], [`NativeTransaction`] and [`NativeTransactionResult`]: the core's transactions for
//! JavaScript. `ts/transaction.ts` runs the callback.

use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::{Attempts, Transaction, TransactionResult};

use crate::config::seconds;
use crate::convert::{Parameters, statement};
use crate::operation::{Cancel, OnCancel, ended, start};
use crate::outcome::{Success, given};
use crate::rows::rows;
use crate::stream::NativeStream;
use crate::value::Integer;

/// The options of `transaction`, described in `ts/types.ts`.
#[napi(object, object_to_js = false)]
pub struct TransactionOptions {
    pub retries: Option<u32>,
    pub read_only: Option<bool>,
    pub mode: Option<String>,
    pub consistency: Option<String>,
    pub timeout: Option<f64>,
    pub idle_timeout: Option<f64>,
    pub total_timeout: Option<f64>,
    pub key: Option<String>,
}

impl TryFrom<TransactionOptions> for quorumlite::TransactionOptions {
    type Error = quorumlite::Error;

    fn try_from(o: TransactionOptions) -> quorumlite::Result<Self> {
        let default = quorumlite::TransactionOptions::default();
        Ok(quorumlite::TransactionOptions {
            retries: o.retries.unwrap_or(default.retries),
            mode: o.mode.map_or(Ok(default.mode), |mode| mode.parse())?,
            read_only: o.read_only.unwrap_or(default.read_only),
            consistency: o.consistency.map(|level| level.parse()).transpose()?,
            timeout: seconds("timeout", o.timeout)?,
            idle_timeout: seconds("idleTimeout", o.idle_timeout)?.unwrap_or(default.idle_timeout),
            total_timeout: seconds("totalTimeout", o.total_timeout)?
                .unwrap_or(default.total_timeout),
            key: o.key,
            ..default
        })
    }
}

/// Tracks the retries of a transaction.
#[napi]
pub struct NativeAttempts {
    attempts: Arc<Attempts>,
    bigint: bool,
}

impl NativeAttempts {
    /// With `bigint`, all integers are returned as BigInts.
    pub(crate) fn new(attempts: Attempts, bigint: bool) -> Self {
        NativeAttempts { attempts: Arc::new(attempts), bigint }
    }
}

#[napi]
impl NativeAttempts {
    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn begin<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        match self.attempts.begin() {
            Ok(tx) => given(env, NativeTransaction { tx, bigint: self.bigint }),
            Err(e) => ended(env, e),
        }
    }

    /// Whether to retry after the transaction `last`.
    #[napi]
    pub fn prepare_retry<'e>(
        &self,
        env: &'e Env,
        last: &NativeTransaction,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (attempts, last) = (self.attempts.clone(), last.tx.clone());
        start(env, self.bigint, cancel, OnCancel::Abandon, async move {
            Ok(Success::Bool(attempts.prepare_retry(&last).await))
        })
    }
}

/// The native side of a transaction. When garbage collected, it is rolled back.
#[napi]
pub struct NativeTransaction {
    pub(crate) tx: Transaction,
    pub(crate) bigint: bool,
}

impl NativeTransaction {
    /// Starts a statement. Cancelling it abandons the transaction.
    fn run<'e, F>(&self, env: &'e Env, cancel: Cancel<'_>, work: F) -> Result<Object<'e>>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        start(env, self.bigint, cancel, OnCancel::Abandon, work)
    }
}

#[napi]
impl NativeTransaction {
    /// See `Transaction.query` in `ts/transaction.ts`; likewise for the methods below.
    #[napi]
    pub fn query<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (tx, statement) = (self.tx.clone(), statement(sql, params));
        self.run(env, cancel, async move {
            tx.query(statement.sql, statement.params).await.map(Success::Rows)
        })
    }

    #[napi]
    pub fn query_stream<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (tx, s) = (self.tx.clone(), statement(sql, params));
        self.run(env, cancel, async move {
            tx.query_stream(s.sql, s.params).await.map(NativeStream::success)
        })
    }

    #[napi]
    pub fn execute<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (tx, statement) = (self.tx.clone(), statement(sql, params));
        self.run(env, cancel, async move {
            tx.execute(statement.sql, statement.params).await.map(NativeTransactionResult::success)
        })
    }

    /// `sqls` and `params` have the same length.
    #[napi]
    pub fn execute_batch<'e>(
        &self,
        env: &'e Env,
        sqls: Vec<String>,
        params: Vec<Parameters>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let tx = self.tx.clone();
        let statements: Vec<_> =
            sqls.into_iter().zip(params).map(|(s, p)| statement(s, p)).collect();
        self.run(env, cancel, async move {
            tx.execute_batch(statements).await.map(NativeTransactionResult::batch_success)
        })
    }

    /// Returns the number for `endSavepoint`.
    #[napi]
    pub fn begin_savepoint<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let tx = self.tx.clone();
        self.run(env, cancel, async move { tx.begin_savepoint().await.map(Success::Number) })
    }

    #[napi]
    pub fn end_savepoint<'e>(
        &self,
        env: &'e Env,
        number: f64,
        keep: bool,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let tx = self.tx.clone();
        self.run(env, cancel, async move {
            tx.end_savepoint(number as u64, keep).await.map(|()| Success::Done)
        })
    }

    /// A cancelled commit continues in the background.
    #[napi]
    pub fn commit<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let tx = self.tx.clone();
        start(env, self.bigint, cancel, OnCancel::Detach, async move {
            tx.commit().await.map(|_| Success::Done)
        })
    }

    #[napi(getter)]
    pub fn index(&self) -> Option<f64> {
        self.tx.index().map(|index| index as f64)
    }

    #[napi]
    pub fn rollback<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let tx = self.tx.clone();
        start(env, self.bigint, None, OnCancel::Detach, async move {
            tx.rollback().await;
            Ok(Success::Done)
        })
    }
}

/// The result of a write in a transaction. Counters read before the commit are verified at commit.
#[napi]
pub struct NativeTransactionResult {
    result: TransactionResult,
    bigint: bool,
}

impl NativeTransactionResult {
    /// With `bigint`, all integers are returned as BigInts.
    pub(crate) fn new(result: TransactionResult, bigint: bool) -> Self {
        NativeTransactionResult { result, bigint }
    }

    pub(crate) fn success(result: TransactionResult) -> Success {
        Success::custom(move |env, bigint| given(env, Self::new(result, bigint)))
    }

    pub(crate) fn batch_success(results: Vec<TransactionResult>) -> Success {
        Success::custom(move |env, bigint| {
            given(env, results.into_iter().map(|r| Self::new(r, bigint)).collect::<Vec<_>>())
        })
    }
}

#[napi]
impl NativeTransactionResult {
    /// Rows that the statement itself inserted, updated or deleted.
    #[napi]
    pub fn rows_affected(&self) -> f64 {
        self.result.rows_affected() as f64
    }

    /// The rowid of the last row that the statement inserted; 0 if it inserted none.
    #[napi]
    pub fn last_insert_rowid(&self) -> Integer {
        Integer(self.result.last_insert_rowid(), self.bigint)
    }

    /// Takes the RETURNING rows. They are not kept, because the garbage collector cannot see their
    /// size.
    #[napi]
    pub fn rows<'e>(&mut self, env: &'e Env) -> Result<Object<'e>> {
        rows(env, self.result.take_rows(), self.bigint)
    }
}
