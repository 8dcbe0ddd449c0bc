//! `random()` and `randomblob()`. They replace SQLite's own, whose generator cannot take the
//! recorded seed of one statement.

use quorumlite_vfs::fill_random;
use rusqlite::functions::Context;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result, ffi};

use super::calls::{VOLATILE, failure};
use crate::memory;

pub(super) fn install(sqlite: &Connection) -> Result<()> {
    sqlite.create_scalar_function("random", 0, VOLATILE, |_| random())?;
    sqlite.create_scalar_function("randomblob", 1, VOLATILE, |call| random_blob(call))
}

/// As in SQLite, never `i64::MIN`, on which `abs()` overflows.
fn random() -> Result<i64> {
    let mut bytes = [0; 8];
    fill(&mut bytes)?;
    Ok(i64::from_le_bytes(bytes).max(-i64::MAX))
}

/// As in SQLite, the result has at least one byte.
fn random_blob(call: &Context<'_>) -> Result<Vec<u8>> {
    let wanted = match call.get_raw(0) {
        ValueRef::Null => 0,
        ValueRef::Integer(length) => length,
        ValueRef::Real(length) => length as i64,
        ValueRef::Text(digits) | ValueRef::Blob(digits) => {
            String::from_utf8_lossy(digits).trim().parse().unwrap_or(0)
        }
    };
    let length = wanted.max(1) as usize;
    if !memory::allows(length) {
        return Err(failure(ffi::SQLITE_TOOBIG));
    }
    let mut bytes = vec![0; length];
    fill(&mut bytes)?;
    Ok(bytes)
}

fn fill(bytes: &mut [u8]) -> Result<()> {
    if fill_random(bytes) { Ok(()) } else { Err(failure(ffi::SQLITE_IOERR)) }
}
