//! Converts rows to JavaScript. Large results go in chunks, so the event loop can run in between.

use std::cell::RefCell;
use std::{ptr, vec};

use napi::bindgen_prelude::{Object, ToNapiValue, Unknown};
use napi::{Env, JsValue, Result, check_status, sys};
use napi_derive::napi;
use quorumlite::{Rows, Value};

use crate::value::JsSqlValue;

/// The number of rows per handle scope.
const ROWS_PER_SCOPE: usize = 64;
/// The number of values per chunk: about a millisecond of work.
const CHUNK_VALUES: usize = 8192;
/// This many bytes of TEXT or BLOB cost as much as one value.
const BYTES_PER_VALUE: usize = 128;

/// The number of rows in the next chunk: at least one.
fn chunk(rows: &[Vec<Value>]) -> usize {
    let weight = |value: &Value| match value {
        Value::Text(text) => 1 + text.len() / BYTES_PER_VALUE,
        Value::Blob(bytes) => 1 + bytes.len() / BYTES_PER_VALUE,
        _ => 1,
    };
    let mut sum = 0;
    let last = rows.iter().position(|row| {
        sum += row.iter().map(weight).sum::<usize>();
        sum >= CHUNK_VALUES
    });
    last.map_or(rows.len(), |last| last + 1)
}

/// `{ columns, declaredTypes, rows }`, with each row an array. A large result is in `chunks`
/// instead.
pub(crate) fn rows(env: &Env, rows: Rows, bigint: bool) -> Result<Object<'_>> {
    let mut o = Object::new(env)?;
    o.set("columns", rows.columns().to_vec())?;
    o.set("declaredTypes", rows.declared_types().collect::<Vec<_>>())?;
    let mut array = env.create_array(0)?;
    if chunk(rows.values()) < rows.len() {
        o.set(
            "chunks",
            NativeChunks { rest: RefCell::new(rows.into_values().into_iter()), bigint },
        )?;
    } else {
        for (i, values) in (0..u32::MAX).zip(rows.values()) {
            array
                .set(i, values.iter().map(|value| JsSqlValue(value, bigint)).collect::<Vec<_>>())?;
        }
    }
    o.set("rows", array)?;
    Ok(o)
}

/// The rows of a large result that were not taken yet.
#[napi]
pub struct NativeChunks {
    rest: RefCell<vec::IntoIter<Vec<Value>>>,
    bigint: bool,
}

#[napi]
impl NativeChunks {
    /// Calls `add` on `into` with the values of each row of the next chunk; returns whether there are more.
    #[napi]
    pub fn take(&self, env: &Env, add: Unknown<'_>, into: Unknown<'_>) -> Result<bool> {
        let mut rest = self.rest.take();
        let count = chunk(rest.as_slice());
        let next: Vec<_> = rest.by_ref().take(count).collect();
        add_rows(env, &add, &into, &next, self.bigint)?;
        let more = rest.len() > 0;
        if more {
            self.rest.replace(rest);
        }
        Ok(more)
    }
}

/// Calls `add` on `into` with the values of each row: one call makes an object faster than one for each property.
pub(crate) fn add_rows(
    env: &Env,
    add: &Unknown<'_>,
    into: &Unknown<'_>,
    rows: &[Vec<Value>],
    bigint: bool,
) -> Result<()> {
    let mut arguments = Vec::with_capacity(rows.first().map_or(0, Vec::len));
    let mut add_all = |rows: &[Vec<Value>]| {
        rows.iter().try_for_each(|row| call(env, add, into, row, bigint, &mut arguments))
    };
    if rows.len() <= ROWS_PER_SCOPE {
        return add_all(rows);
    }
    rows.chunks(ROWS_PER_SCOPE).try_for_each(|some| env.run_in_scope(|| add_all(some)))
}

fn call(
    env: &Env,
    function: &Unknown<'_>,
    this: &Unknown<'_>,
    row: &[Value],
    bigint: bool,
    arguments: &mut Vec<sys::napi_value>,
) -> Result<()> {
    arguments.clear();
    for value in row {
        // SAFETY: `env` is the current environment.
        arguments.push(unsafe { JsSqlValue::to_napi_value(env.raw(), JsSqlValue(value, bigint))? });
    }
    let (count, first, mut result) = (arguments.len(), arguments.as_ptr(), ptr::null_mut());
    // SAFETY: all are live values of this environment, and `first` points to `count` of them.
    // Calling a non-function returns an error.
    let status = unsafe {
        sys::napi_call_function(env.raw(), this.raw(), function.raw(), count, first, &mut result)
    };
    check_status!(status)
}
