//! Helpers for SQL functions that use rusqlite's interface.

use std::borrow::Cow;

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result, ffi};

use crate::{error, memory};

/// Flags of a function that may appear in DEFAULTs, triggers and views, and runs for each row.
pub(super) const VOLATILE: FunctionFlags =
    FunctionFlags::SQLITE_UTF8.union(FunctionFlags::SQLITE_INNOCUOUS);
/// Flags of a function that may also appear in indexes and generated columns.
pub(super) const DETERMINISTIC: FunctionFlags = VOLATILE.union(FunctionFlags::SQLITE_DETERMINISTIC);

/// The arguments of a call.
pub(super) struct Arguments<'a>(pub(super) &'a Context<'a>);

/// Registers a deterministic function.
pub(super) fn define(
    conn: &Connection,
    name: &str,
    arguments: i32,
    function: fn(&Arguments<'_>) -> Result<Value>,
) -> quorumlite_base::error::Result<()> {
    conn.create_scalar_function(name, arguments, DETERMINISTIC, move |context| {
        function(&Arguments(context))
    })
    .map_err(error::convert)
}

/// An error with an SQLite result code. The message defaults to SQLite's text for `code`.
pub(super) fn failure(code: i32, message: Option<String>) -> Error {
    Error::SqliteFailure(ffi::Error::new(code), message)
}

/// The error for an invalid argument.
pub(super) fn invalid_argument(message: impl Into<String>) -> Error {
    failure(ffi::SQLITE_ERROR, Some(message.into()))
}

/// Checks that a result of `length` bytes may be made.
pub(super) fn reserve(length: usize) -> Result<()> {
    memory::allows(length).then_some(()).ok_or_else(|| failure(ffi::SQLITE_TOOBIG, None))
}

/// Counts `bytes` that a function keeps between calls.
pub(super) fn keep(bytes: usize) -> Result<()> {
    memory::take(bytes as i64).then_some(()).ok_or_else(|| failure(ffi::SQLITE_NOMEM, None))
}

pub(super) fn argument<'a>(context: &'a Context<'_>, i: usize) -> ValueRef<'a> {
    context.get_raw(i)
}

impl Arguments<'_> {
    pub(super) fn value(&self, i: usize) -> ValueRef<'_> {
        argument(self.0, i)
    }

    /// The argument's bytes, with numbers formatted as in Python; `None` for NULL.
    pub(super) fn bytes(&self, i: usize) -> Option<Cow<'_, [u8]>> {
        Some(match self.value(i) {
            ValueRef::Null => return None,
            ValueRef::Integer(i) => Cow::Owned(i.to_string().into_bytes()),
            ValueRef::Real(x) => Cow::Owned(real(x).into_bytes()),
            ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Cow::Borrowed(bytes),
        })
    }

    /// Like [`Arguments::bytes`], with invalid UTF-8 replaced.
    pub(super) fn text(&self, i: usize) -> Option<Cow<'_, str>> {
        Some(match self.bytes(i)? {
            Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
            Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
        })
    }

    /// The argument as an integer; 0 if it is not numeric, `None` for NULL.
    pub(super) fn integer(&self, i: usize) -> Option<i64> {
        match self.value(i) {
            ValueRef::Null => None,
            ValueRef::Integer(i) => Some(i),
            ValueRef::Real(x) => Some(x as i64),
            _ => Some(self.text(i)?.trim().parse().unwrap_or(0)),
        }
    }
}

/// Python's `str()` of a float: the shortest digits that round-trip.
fn real(x: f64) -> String {
    let text = format!("{x:?}");
    let Some((digits, exponent)) = text.split_once('e') else { return text };
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |e| ('-', e));
    format!("{digits}e{sign}{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::real;

    #[test]
    fn floats_are_written_as_python_does() {
        for (x, text) in [
            (2.0, "2.0"),
            (0.1 + 0.2, "0.30000000000000004"),
            (1e15, "1000000000000000.0"),
            (1e16, "1e+16"),
            (-1.5e300, "-1.5e+300"),
            (1e-4, "0.0001"),
            (1.25e-5, "1.25e-05"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(real(x), text);
        }
    }
}
