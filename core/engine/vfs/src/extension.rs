//! The ways into a copy of SQLite: as a loadable extension (<https://www.sqlite.org/loadext.html>),
//! through the functions that its library exports, or because it is the bundled one.
//!
//! They differ only in where they find SQLite's functions, and all end in [`install`]. None relies
//! on `sqlite3_auto_extension`, which Apple's SQLite refuses.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::mem::ManuallyDrop;
use std::path::Path;

#[cfg(unix)]
use libloading::os::unix::Library;
#[cfg(windows)]
use libloading::os::windows::Library;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::resolve;
use rusqlite::ffi::{self, sqlite3};

use crate::api::Api;
use crate::errors::report;
use crate::methods::{Handle, guard};
use crate::mount::Mount;
use crate::vfs::{Use, init_connection, path_of, register};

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
    guard(|| {
        // SAFETY: see above.
        let api = unsafe { Api::from_table(table) };
        let api = api.map_err(|error| report("".as_ref(), &error, ffi::SQLITE_ERROR))?;
        // SAFETY: see above, so `db` is open.
        let checked =
            Mount::prepare_extension().and_then(|()| unsafe { check_connection(&api, db) });
        if let Err(error) = checked.and_then(|()| install(api, Use::ByDefault)) {
            let text = api.allocate(&CString::new(error.message()).unwrap_or_default());
            // SAFETY: see above, so `message` is valid for writes.
            unsafe { *message = text };
            return Err(ffi::SQLITE_ERROR);
        }
        Err(ffi::SQLITE_OK_LOAD_PERMANENTLY)
    })
}

/// As [`register_in`], for callers that have only a C interface. Returns a result code of SQLite,
/// and prints the reason for any but `SQLITE_NOTFOUND`.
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

/// Does what loading the extension does, for the SQLite that `library` exports or links to. An
/// empty path stands for the program itself. Returns false if there is no such SQLite.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if that SQLite is too old, or the node's places cannot be read.
pub fn register_in(library: &Path) -> Result<bool> {
    let Some(sqlite) = Exports::of(library) else { return Ok(false) };
    let api = sqlite.api()?;
    Mount::prepare_extension()?;
    // SAFETY: this may be called at any time. If it fails, so does `install`.
    unsafe { (sqlite.initialize)() };
    install(api, Use::ByDefault).map(|()| true)
}

/// As [`register_in`], but before the program has begun, so it loads `library` if necessary. It
/// leaves SQLite uninitialized, because the program may still call `sqlite3_config`. A failure is
/// not reported.
pub fn register_at_start(library: &Path) -> bool {
    let Some(sqlite) = Exports::of(library) else { return false };
    let library = &sqlite.library;
    // SAFETY: those are the types of SQLite's functions. The option takes a pointer to the methods.
    let register = || unsafe {
        let config =
            library.get::<unsafe extern "C" fn(c_int, ...) -> c_int>(c"sqlite3_config").ok()?;
        let shutdown = library.get::<unsafe extern "C" fn() -> c_int>(c"sqlite3_shutdown").ok()?;
        let mut methods = std::mem::MaybeUninit::<ffi::sqlite3_mem_methods>::uninit();
        // This fails if SQLite is in use, as it is when it loads this library as an extension.
        if config(ffi::SQLITE_CONFIG_GETMALLOC, methods.as_mut_ptr()) == ffi::SQLITE_OK
            && let Ok(api) = sqlite.api()
            && Mount::prepare_extension().is_ok()
        {
            (sqlite.initialize)();
            _ = install(api, Use::InPlaceOfDefault);
            shutdown();
        }
        Some(())
    };
    register().is_some()
}

/// Registers the VFS with the bundled SQLite. Unless it `is_default`, a connection uses it only if
/// it is opened with its [`NAME`](crate::NAME). It serves the databases of every [`Mount`].
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if SQLite cannot be initialized.
pub fn register_bundled(is_default: bool) -> Result<()> {
    if is_default {
        Mount::prepare_extension()?;
    }
    // SAFETY: this may be called at any time. If it fails, so does `install`.
    unsafe { ffi::sqlite3_initialize() };
    install(Api::bundled()?, if is_default { Use::ByDefault } else { Use::ByName })
}

fn install(api: Api, using: Use) -> Result<()> {
    let code = register(api, using);
    if code != ffi::SQLITE_OK {
        let message = format!("SQLite has refused the VFS (code {code}): use another SQLite");
        return Err(Error::new(ErrorCode::ConfigDatabases, message));
    }
    if using == Use::ByDefault {
        api.call_for_new_connections(init_connection);
    }
    Ok(())
}

/// A library that exports SQLite's functions, or links to one that does. It is never unloaded.
struct Exports {
    library: ManuallyDrop<Library>,
    initialize: unsafe extern "C" fn() -> c_int,
}

impl Exports {
    fn of(path: &Path) -> Option<Exports> {
        let library = ManuallyDrop::new(load(path)?);
        // SAFETY: that is the type of the function.
        let initialize = *unsafe { library.get(c"sqlite3_initialize") }.ok()?;
        Some(Exports { library, initialize })
    }

    fn api(&self) -> Result<Api> {
        // SAFETY: a symbol of this type is only its address.
        let export = |name: &str| Some(*unsafe { self.library.get::<*const c_void>(name) }.ok()?);
        // SAFETY: the library has one SQLite, and is never unloaded.
        unsafe { Api::from_exports(export) }
    }
}

fn load(library: &Path) -> Option<Library> {
    #[cfg(unix)]
    if library == Path::new("") {
        return Some(Library::this());
    }
    // SAFETY: the process has loaded the library already, or it is SQLite, which has no
    // constructors.
    unsafe { Library::new(library) }.ok()
}
