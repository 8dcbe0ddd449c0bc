//! The SQL functions that the bundled SQLite gets, besides those that every driver has from the VFS.

mod aggregates;
mod calls;
mod math;
mod percentile;
mod texts;
mod variance;

use std::ffi::{c_char, c_int, c_void};
use std::ptr::{null, null_mut};

use quorumlite_base::error::Result;
use quorumlite_vfs::fill_random;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::{Connection, ffi};
use sqlite_vec as _;

use self::calls::{Arguments, VOLATILE, failure, reserve};
use crate::error::{convert, from_code};

/// The name of [`set_rowid`] in SQL.
pub(crate) const SET_ROWID: &str = "quorumlite_set_rowid";

// The crate declares this entry point without its parameters.
unsafe extern "C" {
    fn sqlite3_vec_init(
        db: *mut ffi::sqlite3,
        message: *mut *mut c_char,
        api: *const c_void,
    ) -> c_int;
}

pub(crate) fn install(sqlite: &Connection) -> Result<()> {
    texts::install(sqlite)?;
    aggregates::install(sqlite)?;
    variance::install(sqlite)?;
    math::install(sqlite)?;
    percentile::install(sqlite)?;
    // SQLite's own generator cannot take the recorded seed of one statement.
    sqlite.create_scalar_function("random", 0, VOLATILE, |_| random()).map_err(convert)?;
    sqlite
        .create_scalar_function("randomblob", 1, VOLATILE, |it| random_blob(it))
        .map_err(convert)?;
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
    sqlite.create_scalar_function(SET_ROWID, 1, flags, |it| set_rowid(it)).map_err(convert)?;
    // The authorizer refuses it with a reason. This also covers the schema of a file from elsewhere.
    for arguments in [1, 2] {
        let refuse = |_: &mut Context<'_>| Err::<bool, _>(failure(ffi::SQLITE_AUTH, None));
        sqlite
            .create_scalar_function("fts3_tokenizer", arguments, flags, refuse)
            .map_err(convert)?;
    }
    let mut message = null_mut();
    // SAFETY: the connection is open, and a statically linked extension needs no table of functions.
    let code = unsafe {
        let code = sqlite3_vec_init(sqlite.handle(), &raw mut message, null());
        ffi::sqlite3_free(message.cast());
        code
    };
    (code == ffi::SQLITE_OK)
        .then_some(())
        .ok_or_else(|| from_code(code, "cannot add sqlite-vec".into()))
}

/// Sets `last_insert_rowid()`, which an optimistic session must have on the leader too.
fn set_rowid(context: &Context<'_>) -> rusqlite::Result<bool> {
    // SAFETY: the connection is open, and calling this function.
    unsafe {
        ffi::sqlite3_set_last_insert_rowid(context.get_connection()?.handle(), context.get(0)?)
    };
    Ok(true)
}

/// As in SQLite, never `i64::MIN`, on which `abs()` overflows.
fn random() -> rusqlite::Result<i64> {
    fill([0; 8]).map(|bytes| i64::from_le_bytes(bytes).max(-i64::MAX))
}

fn random_blob(context: &Context<'_>) -> rusqlite::Result<Vec<u8>> {
    let length = Arguments(context).integer(0).unwrap_or(0).max(1) as usize;
    reserve(length).and_then(|()| fill(vec![0; length]))
}

fn fill<T: AsMut<[u8]>>(mut bytes: T) -> rusqlite::Result<T> {
    fill_random(bytes.as_mut()).then_some(bytes).ok_or_else(|| failure(ffi::SQLITE_IOERR, None))
}
