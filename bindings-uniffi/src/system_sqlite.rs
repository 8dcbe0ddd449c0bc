//! Puts the VFS under the system's SQLite, for Swift libraries such as GRDB.
//!
//! Apple's SQLite cannot load extensions, and its `sqlite3_auto_extension` only returns
//! `SQLITE_MISUSE`. So this does the work of both: it builds the table of functions that an
//! extension expects, and calls the extension for each connection. Linux takes the same path, which
//! tests it.

#![allow(unsafe_code)]

use std::ffi::{CString, c_char, c_int, c_void};
use std::ptr::null_mut;
use std::sync::{LazyLock, OnceLock};

use libloading::Library;
use quorumlite::pages::SQLITE_FUNCTIONS;
use quorumlite::{Error, ErrorCode, driver};

use crate::connection::DatabaseFile;
use crate::generated::Consistency;
use crate::node::NativeNode;
use crate::operation::Result;

type Db = *mut c_void;
type EntryPoint = unsafe extern "C" fn(Db, *mut *mut c_char, *const *const c_void) -> c_int;
type OnRow = unsafe extern "C" fn(*mut bool, c_int, *mut c_void, *mut c_void) -> c_int;
type Exec = unsafe extern "C" fn(Db, *const c_char, OnRow, *mut bool, *mut c_void) -> c_int;

const LIBRARY: &str =
    if cfg!(target_vendor = "apple") { "/usr/lib/libsqlite3.dylib" } else { "libsqlite3.so.0" };
const SQLITE_OK: c_int = 0;
const SQLITE_OK_LOAD_PERMANENTLY: c_int = 256;

/// More than any version of SQLite has, so that the VFS finds a null for a function that is not
/// listed.
const TABLE_SIZE: usize = 512;

/// What the VFS wants to be called for each new connection.
static ON_CONNECTION: OnceLock<EntryPoint> = OnceLock::new();
static SYSTEM: LazyLock<std::result::Result<SystemSqlite, String>> =
    LazyLock::new(|| SystemSqlite::load().map_err(|e| e.to_string()));

unsafe extern "C" {
    fn sqlite3_quorumlite_init(
        db: Db,
        message: *mut *mut c_char,
        table: *const *const c_void,
    ) -> c_int;
}

/// The system's SQLite, once it has the VFS.
struct SystemSqlite {
    table: [usize; TABLE_SIZE],
    exec: Exec,
}

impl SystemSqlite {
    fn load() -> std::result::Result<SystemSqlite, Box<dyn std::error::Error>> {
        extern "C" fn auto_extension(entry_point: EntryPoint) -> c_int {
            ON_CONNECTION.get_or_init(|| entry_point);
            SQLITE_OK
        }
        type Open = unsafe extern "C" fn(*const c_char, *mut Db) -> c_int;
        type Close = unsafe extern "C" fn(Db) -> c_int;
        // SAFETY: SQLite has no constructors and is never unloaded. Those are the types of its
        // functions, and the entry point gets an open connection.
        unsafe {
            let library: &Library = Box::leak(Box::new(Library::new(LIBRARY)?));
            let mut table = [0; TABLE_SIZE];
            for (name, position) in SQLITE_FUNCTIONS {
                let missing = |_| format!("it lacks {name}, so it is older than version 3.32");
                table[position] = match name {
                    "sqlite3_auto_extension" => auto_extension as *const () as usize,
                    _ => *library.get::<*const c_void>(name).map_err(missing)? as usize,
                };
            }
            for (name, position) in quorumlite::pages::OPTIONAL_SQLITE_FUNCTIONS {
                let found = library.get::<*const c_void>(name);
                table[position] = found.map_or(0, |found| *found as usize);
            }
            let open = *library.get::<Open>(c"sqlite3_open")?;
            let close = *library.get::<Close>(c"sqlite3_close")?;
            let mut db = null_mut();
            let mut message = null_mut();
            let mut code = open(c":memory:".as_ptr(), &raw mut db);
            if code == SQLITE_OK {
                code = sqlite3_quorumlite_init(db, &raw mut message, table.as_ptr().cast());
            }
            close(db);
            if code != SQLITE_OK_LOAD_PERMANENTLY {
                return Err(format!("it has refused the VFS (code {code})").into());
            }
            Ok(SystemSqlite { table, exec: *library.get::<Exec>(c"sqlite3_exec")? })
        }
    }

    fn get() -> quorumlite::Result<&'static SystemSqlite> {
        SYSTEM.as_ref().map_err(|reason| unusable(format!("cannot use {LIBRARY}: {reason}")))
    }
}

fn unusable(message: String) -> Error {
    Error::new(ErrorCode::ConfigDatabases, message)
}

#[uniffi::export]
impl NativeNode {
    /// Adds the VFS to the system's SQLite, for the rest of the process, and describes the
    /// database.
    pub fn system_file(&self, consistency: Option<Consistency>) -> Result<DatabaseFile> {
        let file = driver::file(&self.node, consistency.map(Into::into), None)?;
        SystemSqlite::get()?;
        Ok(DatabaseFile { path: file.path.to_string_lossy().into_owned(), pragma: file.pragma })
    }
}

/// Runs the PRAGMA of `file` and adds our SQL functions. `connection` must be the address of an
/// open connection of the system's SQLite, which no other thread is using.
///
/// # Errors
/// `Config` if the connection is not one to the file of an open node.
#[uniffi::export]
pub fn prepare_system_connection(file: DatabaseFile, connection: u64) -> Result<()> {
    unsafe extern "C" fn on_row(
        has_row: *mut bool,
        _: c_int,
        _: *mut c_void,
        _: *mut c_void,
    ) -> c_int {
        // SAFETY: this is the variable below.
        unsafe { *has_row = true };
        SQLITE_OK
    }
    let SystemSqlite { table, exec } = SystemSqlite::get()?;
    let db = connection as Db;
    let pragma = CString::new(file.pragma).unwrap_or_default();
    let mut has_vfs = false;
    // SAFETY: see above. SQLite refuses a null connection. Only our VFS answers the PRAGMA.
    let is_prepared = unsafe {
        exec(db, pragma.as_ptr(), on_row, &raw mut has_vfs, null_mut());
        let extend = ON_CONNECTION.get().filter(|_| has_vfs);
        extend.is_some_and(|extend| extend(db, null_mut(), table.as_ptr().cast()) == SQLITE_OK)
    };
    if is_prepared {
        return Ok(());
    }
    let advice = "after creating its DatabaseFile, and while the node is open";
    Err(unusable(format!("this connection is not replicated: open {} {advice}", file.path)).into())
}
