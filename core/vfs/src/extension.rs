//! The ways into a copy of SQLite: as a loadable extension (<https://www.sqlite.org/loadext.html>),
//! through the functions that its library exports, or because it is the bundled one.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::path::Path;
use std::ptr::null_mut;

use quorumlite_base::error::{Error, Result};
use rusqlite::ffi::{self, sqlite3};

use crate::api::{Api, EntryPoint};
use crate::methods::guard;
use crate::mount::Mount;
use crate::vfs::{api_of, extend, register};

/// The functions with which an entry point can be run in a copy of SQLite.
struct Exports {
    auto_extension: unsafe extern "C" fn(EntryPoint) -> c_int,
    cancel_auto_extension: unsafe extern "C" fn(EntryPoint) -> c_int,
    open: unsafe extern "C" fn(*const c_char, *mut *mut sqlite3) -> c_int,
    close: unsafe extern "C" fn(*mut sqlite3) -> c_int,
}

/// Makes the VFS the default of the calling SQLite, for the nodes that this process has open, and
/// for the one that the environment names.
///
/// # Safety
/// Only SQLite may call this, when it loads the library as an extension.
#[unsafe(no_mangle)]
unsafe extern "C" fn sqlite3_quorumlite_init(
    db: *mut sqlite3,
    message: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: see above.
    match unsafe { init_default(db, message, table) } {
        ffi::SQLITE_OK => ffi::SQLITE_OK_LOAD_PERMANENTLY,
        code => code,
    }
}

/// As [`register_in`], for callers that have only a C interface. Returns a result code of SQLite.
///
/// # Safety
/// `library` must be a C string.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorumlite_register_in(library: *const c_char) -> c_int {
    // SAFETY: see above.
    let library = unsafe { CStr::from_ptr(library) }.to_string_lossy();
    guard(|| match register_in(Path::new(&*library)) {
        Ok(true) => Ok(()),
        Ok(false) => Err(ffi::SQLITE_NOTFOUND),
        Err(error) => Err(crate::errors::report("".as_ref(), &error, ffi::SQLITE_ERROR)),
    })
}

unsafe extern "C" fn init_default(
    _: *mut sqlite3,
    message: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    guard(|| {
        // SAFETY: SQLite calls this as an entry point.
        let api = unsafe { Api::from_table(table) }.ok_or_else(|| {
            let error =
                Error::config("CONFIG_DATABASES", "SQLite 3.32 or later is needed: upgrade it");
            crate::errors::report("".as_ref(), &error, ffi::SQLITE_ERROR)
        })?;
        Mount::require_any().map_err(|error| {
            // SAFETY: as above, so `message` is valid for writes.
            unsafe { *message = api.allocate(&CString::new(error.message()).unwrap_or_default()) };
            ffi::SQLITE_ERROR
        })?;
        // SAFETY: the function is an entry point, and the library is never unloaded.
        Err(register(api, true).max(unsafe { (api.auto_extension)(init_connection) }))
    })
}

unsafe extern "C" fn init_connection(
    db: *mut sqlite3,
    _: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: SQLite calls this as an entry point, for each new connection.
    unsafe {
        let api = Api::from_table(table).and_then(|api| api_of(api.vfs_find));
        api.map_or(ffi::SQLITE_OK, |api| extend(api, db))
    }
}

unsafe extern "C" fn init_named(
    _: *mut sqlite3,
    _: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: SQLite calls this as an entry point.
    unsafe { Api::from_table(table) }.map_or(ffi::SQLITE_ERROR, |api| register(api, false))
}

/// Does what loading the extension does, for the SQLite that `library` exports or links to. An empty
/// path stands for the program itself. Returns false if there is no such SQLite.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if that SQLite is too old, or the environment names no node.
pub fn register_in(library: &Path) -> Result<bool> {
    #[cfg(unix)]
    use libloading::os::unix::Library;
    #[cfg(windows)]
    use libloading::os::windows::Library;
    // SAFETY: the process has loaded the library already, and those are the types of SQLite's functions.
    let exports = || unsafe {
        #[cfg(unix)]
        let library =
            if library == Path::new("") { Library::this() } else { Library::new(library).ok()? };
        #[cfg(windows)]
        let library = Library::new(library).ok()?;
        let library = std::mem::ManuallyDrop::new(library);
        Some(Exports {
            auto_extension: *library.get(c"sqlite3_auto_extension").ok()?,
            cancel_auto_extension: *library.get(c"sqlite3_cancel_auto_extension").ok()?,
            open: *library.get(c"sqlite3_open").ok()?,
            close: *library.get(c"sqlite3_close").ok()?,
        })
    };
    let Some(exports) = exports() else { return Ok(false) };
    Mount::require_any()?;
    exports.run(init_default).map(|()| true)
}

/// Registers the VFS with the bundled SQLite. A connection uses it if it is opened with its
/// [`NAME`](crate::NAME), for the databases of every [`Mount`].
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if SQLite cannot be initialized.
pub fn register_bundled() -> Result<()> {
    let as_entry_point = |function: unsafe extern "C" fn(Option<_>) -> c_int| {
        // SAFETY: the types differ only in that of the table, which both take as a pointer.
        unsafe {
            std::mem::transmute::<*const (), unsafe extern "C" fn(EntryPoint) -> c_int>(
                function as _,
            )
        }
    };
    let exports = Exports {
        auto_extension: as_entry_point(ffi::sqlite3_auto_extension),
        cancel_auto_extension: as_entry_point(ffi::sqlite3_cancel_auto_extension),
        open: ffi::sqlite3_open,
        close: ffi::sqlite3_close,
    };
    exports.run(init_named)
}

impl Exports {
    /// Opens a connection, for which SQLite calls `entry_point` with its table of functions.
    fn run(&self, entry_point: EntryPoint) -> Result<()> {
        let mut db = null_mut();
        // SAFETY: the functions belong to one SQLite, and the connection is closed even after an error.
        let code = unsafe {
            (self.auto_extension)(entry_point);
            let code = (self.open)(c":memory:".as_ptr(), &raw mut db);
            (self.cancel_auto_extension)(entry_point);
            (self.close)(db);
            code
        };
        let failed = || {
            Error::config("CONFIG_DATABASES", format!("SQLite has refused the VFS (code {code})"))
        };
        (code == ffi::SQLITE_OK).then_some(()).ok_or_else(failed)
    }
}
