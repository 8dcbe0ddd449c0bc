//! Puts the VFS under the system's SQLite, for Swift libraries such as GRDB.

#![allow(unsafe_code)]

use std::ffi::{CString, c_char, c_int, c_void};
use std::path::Path;
use std::ptr::null_mut;
use std::sync::LazyLock;

use libloading::Library;
use quorumlite::{Error, ErrorCode, driver};

use crate::connection::DatabaseFile;
use crate::generated::Consistency;
use crate::node::NativeNode;
use crate::operation::Result;

type Db = *mut c_void;
type OnRow = unsafe extern "C" fn(*mut bool, c_int, *mut c_void, *mut c_void) -> c_int;
type Exec = unsafe extern "C" fn(Db, *const c_char, OnRow, *mut bool, *mut c_void) -> c_int;

const LIBRARY: &str =
    if cfg!(target_vendor = "apple") { "/usr/lib/libsqlite3.dylib" } else { "libsqlite3.so.0" };
const SQLITE_OK: c_int = 0;

/// The `sqlite3_exec` of the system's SQLite, once that has the VFS.
static EXEC: LazyLock<std::result::Result<Exec, String>> =
    LazyLock::new(|| load().map_err(|e| e.to_string()));

fn load() -> std::result::Result<Exec, Box<dyn std::error::Error>> {
    // SAFETY: SQLite has no constructors and is never unloaded. That is the type of its function.
    let exec = unsafe {
        let library: &Library = Box::leak(Box::new(Library::new(LIBRARY)?));
        *library.get::<Exec>(c"sqlite3_exec")?
    };
    let is_sqlite = quorumlite::driver::register_in(Path::new(LIBRARY))?;
    if is_sqlite { Ok(exec) } else { Err("it is not SQLite".into()) }
}

fn system_exec() -> quorumlite::Result<Exec> {
    EXEC.clone().map_err(|reason| unusable(format!("cannot use {LIBRARY}: {reason}")))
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
        system_exec()?;
        Ok(DatabaseFile { path: file.path.to_string_lossy().into_owned(), pragma: file.pragma })
    }
}

/// Runs the PRAGMA of `file`, which also adds our SQL functions. `connection` must be the address
/// of an open connection of the system's SQLite, which no other thread is using.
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
    let exec = system_exec()?;
    let db = connection as Db;
    let pragma = CString::new(file.pragma).unwrap_or_default();
    let mut has_vfs = false;
    // SAFETY: see above. SQLite refuses a null connection. Only our VFS answers the PRAGMA.
    unsafe { exec(db, pragma.as_ptr(), on_row, &raw mut has_vfs, null_mut()) };
    if has_vfs {
        return Ok(());
    }
    let advice = "after creating its DatabaseFile, and while the node is open";
    Err(unusable(format!("this connection is not replicated: open {} {advice}", file.path)).into())
}
