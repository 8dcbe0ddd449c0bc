//! [`NativeStatements`]: what the SQL of a database, a transaction or a session runs on. See
//! `ts/statements.ts`. `single.rs` and `transaction.rs` have further calls.

use std::ops::Deref;
use std::ptr;
use std::sync::Arc;

use napi::bindgen_prelude::{External, FromNapiValue, ToNapiValue};
use napi::{check_status, sys};
use napi_derive::napi;
use quorumlite::{Attempts, Result};
use quorumlite_ffi::SqlHandle;

use crate::convert::{ParameterRun, Sql, parameter_rows, statements};
use crate::generated::{ReadOptions, WriteOptions};
use crate::operation::{Call, Cancel};
use crate::results::executed;
use crate::stream::NativeStream;
use crate::ts;

/// The core's `SqlHandle` for JavaScript. It is an opaque value there: making an instance of a
/// class, or calling its method, costs several property accesses through Node-API.
#[derive(Clone)]
pub struct NativeStatements(Arc<Statements>);

pub struct Statements {
    pub(crate) handle: SqlHandle,
    /// Set for a transaction that may be retried.
    pub(crate) attempts: Option<Arc<Attempts>>,
    pub(crate) bigint: bool,
}

impl NativeStatements {
    pub(crate) fn new(handle: SqlHandle, bigint: bool) -> Self {
        NativeStatements(Arc::new(Statements { handle, attempts: None, bigint }))
    }

    /// Begins the next attempt of a transaction.
    pub(crate) fn attempt(attempts: Arc<Attempts>, bigint: bool) -> Result<Self> {
        let handle = SqlHandle::Transaction(attempts.begin()?);
        Ok(NativeStatements(Arc::new(Statements { handle, attempts: Some(attempts), bigint })))
    }

    /// A cancelled write of a database continues. Any other abandons its transaction.
    pub(crate) fn abandons_writes(&self) -> bool {
        !matches!(self.handle, SqlHandle::Database(_))
    }
}

impl Deref for NativeStatements {
    type Target = Statements;

    fn deref(&self) -> &Statements {
        &self.0
    }
}

impl ToNapiValue for NativeStatements {
    unsafe fn to_napi_value(env: sys::napi_env, own: Self) -> napi::Result<sys::napi_value> {
        // SAFETY: `env` is the one that this function was called with.
        unsafe { External::to_napi_value(env, External::new(own)) }
    }
}

impl FromNapiValue for NativeStatements {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> napi::Result<Self> {
        let mut data = ptr::null_mut();
        // SAFETY: both are those that this function was called with. `inner_from_raw` looks the
        // pointer up among the live externals of this type, and nothing borrows those mutably.
        let own = unsafe {
            check_status!(sys::napi_get_value_external(env, v, &mut data))?;
            External::<Self>::inner_from_raw(data)
        };
        own.cloned().ok_or_else(|| napi::Error::from_reason("not a handle for statements"))
    }
}

pub(crate) fn or_default<T: Default>(
    given: Option<impl TryInto<T, Error = quorumlite::Error>>,
) -> Result<T> {
    given.map_or_else(|| Ok(T::default()), TryInto::try_into)
}

#[napi]
pub fn query_stream(
    on: NativeStatements,
    sql: Sql,
    options: Option<ReadOptions>,
    cancel: Cancel<'_>,
) -> Call<NativeStream> {
    Call::abandoned(cancel, async move {
        let stream = on.handle.query_stream(sql.0, or_default(options)?).await?;
        Ok(NativeStream::new(stream, on.bigint))
    })
}

#[napi]
pub fn execute_batch(
    on: NativeStatements,
    batch: Vec<Sql>,
    options: Option<WriteOptions>,
    cancel: Cancel<'_>,
) -> Call<Vec<ts::NativeResult>> {
    Call::pending(cancel, on.abandons_writes(), async move {
        let results = on.handle.execute_batch(statements(batch), or_default(options)?).await?;
        Ok(Vec::from_iter(results.into_iter().map(|result| executed(result, on.bigint))))
    })
}

#[napi]
pub fn execute_many(
    on: NativeStatements,
    sql: String,
    runs: Vec<ParameterRun>,
    options: Option<WriteOptions>,
    cancel: Cancel<'_>,
) -> Call<ts::NativeResult> {
    Call::pending(cancel, on.abandons_writes(), async move {
        let result = on.handle.execute_many(sql, parameter_rows(runs), or_default(options)?);
        Ok(executed(result.await?, on.bigint))
    })
}
