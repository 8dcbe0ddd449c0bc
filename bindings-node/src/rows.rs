//! Converts rows to JavaScript. Large results go in chunks, so the event loop can run in between.

use std::cell::RefCell;
use std::vec;

use napi::Result;
use napi_derive::napi;
use quorumlite::{Rows, Value};

use crate::array::FlatArray;
use crate::outcome::Lazy;
use crate::ts;
use crate::value::JsSqlValue;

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

/// A `NativeRows` of `ts/native-types.ts`.
pub(crate) fn rows(rows: Rows, bigint: bool) -> Lazy {
    Lazy::array(move |array| push_rows(array, rows, bigint))
}

/// Appends the elements of a `NativeRows`.
pub(crate) fn push_rows(array: &mut FlatArray<'_>, rows: Rows, bigint: bool) -> Result<()> {
    array.push(header(&rows))?;
    if chunk(rows.values()) < rows.len() {
        return array.push(NativeChunks { rest: rows.into_values().into_iter().into(), bigint });
    }
    array.push(())?;
    push_values(array, rows.values(), bigint)
}

/// Each column's name and declared type, each followed by a NUL, which neither can contain.
fn header(rows: &Rows) -> Option<String> {
    if rows.columns().is_empty() {
        return None;
    }
    let mut header = String::with_capacity(128);
    for (name, declared) in rows.columns().iter().zip(rows.declared_types()) {
        header.extend([name.as_str(), "\0", declared.unwrap_or_default(), "\0"]);
    }
    Some(header)
}

fn push_values(array: &mut FlatArray<'_>, rows: &[Vec<Value>], bigint: bool) -> Result<()> {
    rows.iter().flatten().try_for_each(|value| array.push(JsSqlValue(value, bigint)))
}

/// The rows of a large result that were not taken yet.
#[napi]
pub struct NativeChunks {
    rest: RefCell<vec::IntoIter<Vec<Value>>>,
    bigint: bool,
}

#[napi]
impl NativeChunks {
    /// The values of the next rows; none at the end.
    #[napi]
    pub fn take(&self) -> ts::NativeValues {
        let mut rest = self.rest.take();
        let count = chunk(rest.as_slice());
        let next: Vec<_> = rest.by_ref().take(count).collect();
        if rest.len() > 0 {
            self.rest.replace(rest);
        }
        let bigint = self.bigint;
        Lazy::array(move |array| push_values(array, &next, bigint))
    }
}
