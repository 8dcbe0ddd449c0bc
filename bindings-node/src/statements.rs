//! [`NativeStatements`]: the SQL methods of databases, transactions and sessions. See
//! `ts/statements.ts`.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::{Attempts, Result};
use quorumlite_ffi::SqlHandle;

use crate::convert::{NativeParameters, Sql, parameter_rows, statement, statements};
use crate::generated::{ReadOptions, WriteOptions};
use crate::operation::{Call, Cancel, Reply, block};
use crate::results::executed;
use crate::rows::rows;
use crate::stream::NativeStream;
use crate::ts;

/// The core's `SqlHandle` for JavaScript. `transaction.rs` has further methods.
#[napi]
pub struct NativeStatements {
    pub(crate) handle: Arc<SqlHandle>,
    /// Set for a transaction that may be retried.
    pub(crate) attempts: Option<Arc<Attempts>>,
    pub(crate) bigint: bool,
}

impl NativeStatements {
    pub(crate) fn new(handle: SqlHandle, bigint: bool) -> Self {
        NativeStatements { handle: Arc::new(handle), attempts: None, bigint }
    }

    /// A cancelled write of a database continues. Any other abandons its transaction.
    fn write<T: Reply>(
        &self,
        cancel: Cancel<'_>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Call<T> {
        let is_database = matches!(*self.handle, SqlHandle::Database(_));
        Call::pending(cancel, !is_database, work)
    }
}

pub(crate) fn or_default<T: Default>(
    given: Option<impl TryInto<T, Error = quorumlite::Error>>,
) -> Result<T> {
    given.map_or_else(|| Ok(T::default()), TryInto::try_into)
}

// A single statement comes as three arguments, which are cheaper to read than the elements of a
// `Sql`.
#[napi]
impl NativeStatements {
    #[napi]
    pub fn query(
        &self,
        sql: String,
        names: Option<Vec<String>>,
        values: NativeParameters,
        options: Option<ReadOptions>,
        cancel: Cancel<'_>,
    ) -> Call<ts::NativeRows> {
        let handle = self.handle.clone();
        let bigint = self.bigint;
        let statement = statement(sql, names, values);
        Call::abandoned(cancel, async move {
            Ok(rows(handle.query(statement, or_default(options)?).await?, bigint))
        })
    }

    #[napi]
    pub fn query_sync(
        &self,
        sql: String,
        names: Option<Vec<String>>,
        values: NativeParameters,
        options: Option<ReadOptions>,
    ) -> Call<ts::NativeRows> {
        Call::now(|| {
            let query = self.handle.query(statement(sql, names, values), or_default(options)?);
            Ok(rows(block(query)?, self.bigint))
        })
    }

    #[napi]
    pub fn query_stream(
        &self,
        sql: Sql,
        options: Option<ReadOptions>,
        cancel: Cancel<'_>,
    ) -> Call<NativeStream> {
        let handle = self.handle.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move {
            Ok(NativeStream::new(handle.query_stream(sql.0, or_default(options)?).await?, bigint))
        })
    }

    #[napi]
    pub fn execute(
        &self,
        sql: String,
        names: Option<Vec<String>>,
        values: NativeParameters,
        options: Option<WriteOptions>,
        cancel: Cancel<'_>,
    ) -> Call<ts::NativeResult> {
        let handle = self.handle.clone();
        let bigint = self.bigint;
        let statement = statement(sql, names, values);
        self.write(cancel, async move {
            Ok(executed(handle.execute(statement, or_default(options)?).await?, bigint))
        })
    }

    #[napi]
    pub fn execute_batch(
        &self,
        batch: Vec<Sql>,
        options: Option<WriteOptions>,
        cancel: Cancel<'_>,
    ) -> Call<Vec<ts::NativeResult>> {
        let handle = self.handle.clone();
        let bigint = self.bigint;
        self.write(cancel, async move {
            let results = handle.execute_batch(statements(batch), or_default(options)?).await?;
            Ok(Vec::from_iter(results.into_iter().map(|result| executed(result, bigint))))
        })
    }

    /// The `sql` of each of `rows` is ignored.
    #[napi]
    pub fn execute_many(
        &self,
        sql: String,
        rows: Vec<Sql>,
        options: Option<WriteOptions>,
        cancel: Cancel<'_>,
    ) -> Call<ts::NativeResult> {
        let handle = self.handle.clone();
        let bigint = self.bigint;
        self.write(cancel, async move {
            let result = handle.execute_many(sql, parameter_rows(rows), or_default(options)?);
            Ok(executed(result.await?, bigint))
        })
    }
}
