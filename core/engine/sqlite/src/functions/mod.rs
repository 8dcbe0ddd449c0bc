//! The SQL functions that the bundled SQLite gets, besides those that every driver has from the
//! VFS.
//!
//! Apart from sqlite-vec, add only functions that SQLite itself documents, with the same results.
//! An index on any other would make plain SQLite's `integrity_check` fail.

mod calls;
mod math;
mod percentile;
mod random;

use std::ffi::{c_char, c_int, c_void};
use std::ptr::{null, null_mut};

use quorumlite_base::error::Result;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::{Connection, ffi};
use sqlite_vec as _;

use self::calls::failure;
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
    math::install(sqlite).map_err(convert)?;
    percentile::install(sqlite).map_err(convert)?;
    random::install(sqlite).map_err(convert)?;
    install_internal(sqlite).map_err(convert)?;
    install_vectors(sqlite)
}

fn install_internal(sqlite: &Connection) -> rusqlite::Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
    sqlite.create_scalar_function(SET_ROWID, 1, flags, |call| set_rowid(call))?;
    // The authorizer refuses it with a reason. This also covers the schema of a file from
    // elsewhere.
    for arguments in [1, 2] {
        // The type of the closure's argument differs between the versions of rusqlite.
        sqlite.create_scalar_function("fts3_tokenizer", arguments, flags, |_| {
            Err::<bool, _>(failure(ffi::SQLITE_AUTH))
        })?;
    }
    Ok(())
}

fn install_vectors(sqlite: &Connection) -> Result<()> {
    let mut message = null_mut();
    // SAFETY: the connection is open, and a statically linked extension needs no table of
    // functions.
    let code = unsafe {
        let code = sqlite3_vec_init(sqlite.handle(), &raw mut message, null());
        ffi::sqlite3_free(message.cast());
        code
    };
    if code != ffi::SQLITE_OK {
        return Err(from_code(code, "cannot add sqlite-vec".into()));
    }
    Ok(())
}

/// Sets `last_insert_rowid()`, which an optimistic session must have on the leader too.
fn set_rowid(context: &Context<'_>) -> rusqlite::Result<bool> {
    // SAFETY: the connection is open, and calling this function.
    unsafe {
        ffi::sqlite3_set_last_insert_rowid(context.get_connection()?.handle(), context.get(0)?)
    };
    Ok(true)
}
