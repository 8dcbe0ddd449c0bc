//! The table `quorumlite_conditions`, through which any driver adds a lock's guard or a feed's
//! acknowledgement to its transaction.
//!
//! It is an eponymous virtual table (<https://www.sqlite.org/vtab.html>), because SQLite tells
//! those about savepoints, which a VFS never sees. A row is checked when it is inserted, and again
//! by the leader at the commit. Reading the table gives an error.
//!
//! SQLite calls the methods with a table that `connect` has made, on one thread at a time. All
//! unsafe code here relies on that.

use std::ffi::{CString, c_char, c_int, c_void};

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::Condition;
use rusqlite::ffi::{self, sqlite3, sqlite3_module, sqlite3_value, sqlite3_vtab};

use crate::api::Api;
use crate::connection::Connection;
use crate::errors::capture;
use crate::methods::{Handle, guard};

/// The name of the table.
pub const CONDITIONS_TABLE: &str = "quorumlite_conditions";

/// The statement that adds `condition` to a transaction. It has no parameters, so any ORM can run
/// it.
pub fn condition_statement(Condition { name, token, position }: &Condition) -> String {
    let position = position.map_or("NULL".to_owned(), |position| position.to_string());
    let name = name.replace('\'', "''");
    format!(
        "INSERT INTO {CONDITIONS_TABLE}(name, token, position) VALUES ('{name}', {token}, \
         {position})"
    )
}

#[repr(C)]
struct Table {
    base: sqlite3_vtab,
    api: &'static Api,
    db: *mut sqlite3,
    conditions: Vec<Condition>,
    /// The number of each savepoint, and how many conditions preceded it.
    savepoints: Vec<(c_int, usize)>,
}

static MODULE: sqlite3_module = sqlite3_module {
    iVersion: 2,
    xConnect: Some(connect),
    xBestIndex: Some(refuse_to_read),
    xDisconnect: Some(disconnect),
    xUpdate: Some(update),
    xBegin: Some(reset),
    xSync: Some(sync),
    xCommit: Some(reset),
    xRollback: Some(reset),
    xSavepoint: Some(savepoint),
    xRelease: Some(release),
    xRollbackTo: Some(roll_back_to),
    // SAFETY: the other fields are optional functions.
    ..unsafe { std::mem::zeroed() }
};

/// # Safety
/// `db` must be an open connection of the SQLite of `api`, which no other thread is using.
pub(crate) unsafe fn install(api: &'static Api, db: *mut sqlite3) -> c_int {
    let data = std::ptr::from_ref(api).cast_mut().cast();
    // SAFETY: see above.
    unsafe {
        (api.create_module)(db, c"quorumlite_conditions".as_ptr(), &raw const MODULE, data, None)
    }
}

impl Table {
    /// # Safety
    /// See the top of the file.
    unsafe fn of<'a>(table: *mut sqlite3_vtab) -> &'a mut Table {
        // SAFETY: see above.
        unsafe { &mut *table.cast() }
    }

    fn connection(&mut self) -> Option<&mut Connection> {
        // SAFETY: the connection is open, and its file is not in a call of its own.
        unsafe { Handle::main_of(self.api.file_control, self.db) }
    }

    fn add(&mut self, condition: Option<Condition>) -> Result<()> {
        let misuse = |message| Error::invalid(format!("{CONDITIONS_TABLE} {message}"));
        let condition = condition
            .ok_or_else(|| misuse("takes only the statements that a lock or a feed provides"))?;
        let repeats = |earlier: &Condition| {
            earlier.name == condition.name && earlier.position >= condition.position
        };
        if let Some(position) = condition.position.filter(|_| self.conditions.iter().any(repeats)) {
            let message = format!(
                "cannot acknowledge position {position} of the feed {:?}: it is already \
                 acknowledged",
                condition.name
            );
            return Err(Error::new(ErrorCode::ConflictFeed, message).with_retryable(false));
        }
        let connection =
            self.connection().ok_or_else(|| misuse("needs a replicated main database"))?;
        connection.check(condition.clone())?;
        self.conditions.push(condition);
        Ok(())
    }

    fn fail(&mut self, error: &Error) -> c_int {
        capture(error);
        let message = format!("{} ({})", error.message(), error.code());
        self.base.zErrMsg = self.api.allocate(&CString::new(message).unwrap_or_default());
        ffi::SQLITE_ERROR
    }
}

unsafe extern "C" fn connect(
    db: *mut sqlite3,
    api: *mut c_void,
    _: c_int,
    _: *const *const c_char,
    table: *mut *mut sqlite3_vtab,
    _: *mut *mut c_char,
) -> c_int {
    // SAFETY: `api` comes from `install`, and SQLite fills in the base.
    unsafe {
        let api = &*api.cast::<Api>();
        let code = (api.declare_vtab)(db, c"CREATE TABLE x(name, token, position)".as_ptr());
        if code == ffi::SQLITE_OK {
            let new = Table {
                base: std::mem::zeroed(),
                api,
                db,
                conditions: Vec::new(),
                savepoints: Vec::new(),
            };
            *table = Box::into_raw(Box::new(new)).cast();
        }
        code
    }
}

unsafe extern "C" fn disconnect(table: *mut sqlite3_vtab) -> c_int {
    // SAFETY: `connect` has allocated it.
    drop(unsafe { Box::from_raw(table.cast::<Table>()) });
    ffi::SQLITE_OK
}

unsafe extern "C" fn refuse_to_read(
    table: *mut sqlite3_vtab,
    _: *mut ffi::sqlite3_index_info,
) -> c_int {
    // SAFETY: see the top of the file.
    let table = unsafe { Table::of(table) };
    table.base.zErrMsg = table.api.allocate(c"quorumlite_conditions cannot be read");
    ffi::SQLITE_ERROR
}

/// Only an INSERT can get here, with two rowids and the three columns.
unsafe extern "C" fn update(
    table: *mut sqlite3_vtab,
    _: c_int,
    values: *mut *mut sqlite3_value,
    rowid: *mut i64,
) -> c_int {
    // SAFETY: see above, and the top of the file.
    guard(|| unsafe {
        let table = Table::of(table);
        let text = |column: usize| str::from_utf8(table.api.text(*values.add(2 + column))?).ok();
        let parse = || {
            let position = text(2).map(str::parse).transpose().ok()?;
            Some(Condition { name: text(0)?.to_owned(), token: text(1)?.parse().ok()?, position })
        };
        let condition = parse();
        *rowid = (table.api.last_insert_rowid)(table.db);
        table.add(condition).map_err(|error| table.fail(&error))
    })
}

/// SQLite calls this just before it commits the pages.
unsafe extern "C" fn sync(table: *mut sqlite3_vtab) -> c_int {
    // SAFETY: see the top of the file.
    let table = unsafe { Table::of(table) };
    let conditions = table.conditions.clone();
    if let Some(connection) = table.connection() {
        connection.set_conditions(conditions);
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn reset(table: *mut sqlite3_vtab) -> c_int {
    // SAFETY: see the top of the file.
    let table = unsafe { Table::of(table) };
    (table.conditions, table.savepoints) = Default::default();
    if let Some(connection) = table.connection() {
        connection.set_conditions(Vec::new());
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn savepoint(table: *mut sqlite3_vtab, number: c_int) -> c_int {
    // SAFETY: see the top of the file.
    let table = unsafe { Table::of(table) };
    table.savepoints.retain(|(other, _)| *other < number);
    table.savepoints.push((number, table.conditions.len()));
    ffi::SQLITE_OK
}

unsafe extern "C" fn release(table: *mut sqlite3_vtab, number: c_int) -> c_int {
    // SAFETY: see the top of the file.
    unsafe { Table::of(table) }.savepoints.retain(|(other, _)| *other < number);
    ffi::SQLITE_OK
}

/// A savepoint that is not known here was made before the first condition.
unsafe extern "C" fn roll_back_to(table: *mut sqlite3_vtab, number: c_int) -> c_int {
    // SAFETY: see the top of the file.
    let table = unsafe { Table::of(table) };
    table.savepoints.retain(|(other, _)| *other <= number);
    let kept = table.savepoints.last().filter(|(last, _)| *last == number);
    table.conditions.truncate(kept.map_or(0, |(_, count)| *count));
    ffi::SQLITE_OK
}
