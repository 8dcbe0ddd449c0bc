//! The ways into a copy of SQLite: as a loadable extension (<https://www.sqlite.org/loadext.html>),
//! through the functions that its library exports, or because it is the bundled one.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::mem::ManuallyDrop;
use std::path::Path;
use std::ptr::null_mut;

#[cfg(unix)]
use libloading::os::unix::Library;
#[cfg(windows)]
use libloading::os::windows::Library;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::resolve;
use rusqlite::ffi::{self, sqlite3};

use crate::api::{Api, EntryPoint};
use crate::errors::report;
use crate::methods::{Handle, guard};
use crate::mount::Mount;
use crate::vfs::{Use, init_connection, path_of, register};

/// The functions with which an entry point can be run in a copy of SQLite.
struct Exports {
    initialize: unsafe extern "C" fn() -> c_int,
    auto_extension: unsafe extern "C" fn(EntryPoint) -> c_int,
    cancel_auto_extension: unsafe extern "C" fn(EntryPoint) -> c_int,
    open: unsafe extern "C" fn(*const c_char, *mut *mut sqlite3) -> c_int,
    close: unsafe extern "C" fn(*mut sqlite3) -> c_int,
}

/// Makes the VFS the default of the calling SQLite, for the nodes that this process has open, and
/// for the one that the environment names. Without any, it looks for a node beside each database.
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
        Err(error) => Err(report("".as_ref(), &error, ffi::SQLITE_ERROR)),
    })
}

unsafe extern "C" fn init_default(
    db: *mut sqlite3,
    message: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    guard(|| {
        // SAFETY: SQLite calls this as an entry point.
        let api = unsafe { Api::from_table(table) }.ok_or_else(|| {
            let message = "this SQLite is older than 3.32, or was built without extensions: use \
                           another, or the HTTP API";
            report("".as_ref(), &Error::new(ErrorCode::ConfigDatabases, message), ffi::SQLITE_ERROR)
        })?;
        // SAFETY: as above, so `db` is open and `message` is valid for writes.
        Mount::prepare_extension().and_then(|()| unsafe { check_connection(&api, db) }).map_err(
            |error| {
                // SAFETY: as above.
                unsafe {
                    *message = api.allocate(&CString::new(error.message()).unwrap_or_default())
                };
                ffi::SQLITE_ERROR
            },
        )?;
        // SAFETY: the function is an entry point, and the library is never unloaded.
        Err(register(api, Use::ByDefault).max(unsafe { (api.auto_extension)(init_connection) }))
    })
}

/// A connection keeps the VFS with which it was opened.
///
/// # Safety
/// `db` must be an open connection of the SQLite of `api`, which no other thread is using.
unsafe fn check_connection(api: &Api, db: *mut sqlite3) -> Result<()> {
    // SAFETY: see above. The name is a C string or null.
    let name = unsafe {
        let name = (api.db_filename)(db, c"main".as_ptr());
        (!name.is_null() && Handle::main_of(api.file_control, db).is_none())
            .then(|| CStr::from_ptr(name))
    };
    let path = name.filter(|name| !name.is_empty()).and_then(|name| path_of(name.to_bytes()));
    let Some(path) = path.filter(|path| !matches!(Mount::discover(path, &resolve(path)), Ok(None)))
    else {
        return Ok(());
    };
    let message = format!(
        "{} was opened before the extension was loaded, so this connection is not replicated: \
         load the extension on a connection to :memory:, and then open the file",
        path.display()
    );
    Err(Error::new(ErrorCode::ConfigDatabases, message))
}

unsafe extern "C" fn init_in_place(
    _: *mut sqlite3,
    _: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: SQLite calls this as an entry point.
    unsafe { Api::from_table(table) }
        .map_or(ffi::SQLITE_ERROR, |api| register(api, Use::InPlaceOfDefault))
}

unsafe extern "C" fn init_named(
    _: *mut sqlite3,
    _: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: SQLite calls this as an entry point.
    unsafe { Api::from_table(table) }.map_or(ffi::SQLITE_ERROR, |api| register(api, Use::ByName))
}

/// Does what loading the extension does, for the SQLite that `library` exports or links to. An
/// empty path stands for the program itself. Returns false if there is no such SQLite.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if that SQLite is too old, or the node's places cannot be read.
pub fn register_in(library: &Path) -> Result<bool> {
    let Some(exports) = load(library).and_then(|loaded| Exports::of(&loaded)) else {
        return Ok(false);
    };
    Mount::prepare_extension()?;
    exports.run(init_default).map(|()| true)
}

/// As [`register_in`], but before the program has begun, so it loads `library` if necessary. It
/// leaves SQLite uninitialized, because the program may still call `sqlite3_config`. A failure is
/// not reported.
pub fn register_at_start(library: &Path) -> bool {
    let Some(library) = load(library) else { return false };
    // SAFETY: those are the types of SQLite's functions. The option takes a pointer to the methods.
    let register = || unsafe {
        let exports = Exports::of(&library)?;
        let config =
            library.get::<unsafe extern "C" fn(c_int, ...) -> c_int>(c"sqlite3_config").ok()?;
        let shutdown = library.get::<unsafe extern "C" fn() -> c_int>(c"sqlite3_shutdown").ok()?;
        let mut methods = std::mem::MaybeUninit::<ffi::sqlite3_mem_methods>::uninit();
        // This fails if SQLite is in use, as it is when it loads this library as an extension.
        if config(ffi::SQLITE_CONFIG_GETMALLOC, methods.as_mut_ptr()) == ffi::SQLITE_OK
            && Mount::prepare_extension().is_ok()
        {
            _ = exports.run(init_in_place);
            shutdown();
        }
        Some(())
    };
    register().is_some()
}

/// The library is never unloaded.
fn load(library: &Path) -> Option<ManuallyDrop<Library>> {
    #[cfg(unix)]
    if library == Path::new("") {
        return Some(ManuallyDrop::new(Library::this()));
    }
    // SAFETY: the process has loaded the library already, or it is SQLite, which has no
    // constructors.
    unsafe { Library::new(library) }.ok().map(ManuallyDrop::new)
}

/// Registers the VFS with the bundled SQLite. Unless it `is_default`, a connection uses it only if
/// it is opened with its [`NAME`](crate::NAME). It serves the databases of every [`Mount`].
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if SQLite cannot be initialized.
pub fn register_bundled(is_default: bool) -> Result<()> {
    let as_entry_point = |function: unsafe extern "C" fn(Option<_>) -> c_int| {
        // SAFETY: the types differ only in that of the table, which both take as a pointer.
        unsafe {
            std::mem::transmute::<*const (), unsafe extern "C" fn(EntryPoint) -> c_int>(
                function as _,
            )
        }
    };
    let exports = Exports {
        initialize: ffi::sqlite3_initialize,
        auto_extension: as_entry_point(ffi::sqlite3_auto_extension),
        cancel_auto_extension: as_entry_point(ffi::sqlite3_cancel_auto_extension),
        open: ffi::sqlite3_open,
        close: ffi::sqlite3_close,
    };
    exports.run(if is_default { init_default } else { init_named })
}

impl Exports {
    fn of(library: &Library) -> Option<Exports> {
        // SAFETY: those are the types of SQLite's functions.
        unsafe {
            Some(Exports {
                initialize: *library.get(c"sqlite3_initialize").ok()?,
                auto_extension: *library.get(c"sqlite3_auto_extension").ok()?,
                cancel_auto_extension: *library.get(c"sqlite3_cancel_auto_extension").ok()?,
                open: *library.get(c"sqlite3_open").ok()?,
                close: *library.get(c"sqlite3_close").ok()?,
            })
        }
    }

    /// Opens a connection, for which SQLite calls `entry_point` with its table of functions.
    fn run(&self, entry_point: EntryPoint) -> Result<()> {
        let mut db = null_mut();
        // SAFETY: the functions belong to one SQLite, and the connection is closed even after an
        // error.
        let code = unsafe {
            (self.initialize)();
            (self.auto_extension)(entry_point);
            let code = (self.open)(c":memory:".as_ptr(), &raw mut db);
            (self.cancel_auto_extension)(entry_point);
            (self.close)(db);
            code
        };
        let failed = || {
            Error::new(
                ErrorCode::ConfigDatabases,
                format!("SQLite has refused the VFS (code {code})"),
            )
        };
        (code == ffi::SQLITE_OK).then_some(()).ok_or_else(failed)
    }
}
