//! [`Api`]: the functions of one copy of SQLite.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::null_mut;

use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::ffi::{
    self, sqlite3, sqlite3_context, sqlite3_file, sqlite3_module, sqlite3_stmt, sqlite3_value,
    sqlite3_vfs,
};

pub(crate) type EntryPoint =
    unsafe extern "C" fn(*mut sqlite3, *mut *mut c_char, *const *const c_void) -> c_int;
pub(crate) type FileControl =
    unsafe extern "C" fn(*mut sqlite3, *const c_char, c_int, *mut c_void) -> c_int;
pub(crate) type FindVfs = unsafe extern "C" fn(*const c_char) -> *mut sqlite3_vfs;
type Function = Option<unsafe extern "C" fn(*mut sqlite3_context, c_int, *mut *mut sqlite3_value)>;
type Destructor = ffi::sqlite3_destructor_type;

/// The first version with all the functions that are not optional.
const MIN_VERSION: c_int = 3_032_000;
const DB_NAME_VERSION: c_int = 3_039_000;
const IS_INTERRUPTED_VERSION: c_int = 3_041_000;

/// Lists the functions of SQLite that the VFS calls, with their positions in
/// `sqlite3_api_routines`. New versions only append to that table, which `sqlite3ext.h` defines.
macro_rules! functions {
    ($($name:ident = $position:literal,)*) => {
        fn position_of(name: &str) -> Option<usize> {
            match name {
                $(stringify!($name) => Some($position),)*
                _ => None,
            }
        }

        fn bundled_address_of(name: &str) -> Option<*const c_void> {
            match name {
                $(stringify!($name) => Some(ffi::$name as *const c_void),)*
                _ => None,
            }
        }
    };
}

functions! {
    sqlite3_close = 16,
    sqlite3_declare_vtab = 50,
    sqlite3_finalize = 57,
    sqlite3_get_autocommit = 60,
    sqlite3_interrupt = 64,
    sqlite3_last_insert_rowid = 65,
    sqlite3_libversion_number = 67,
    sqlite3_malloc = 68,
    sqlite3_open = 70,
    sqlite3_result_error = 80,
    sqlite3_result_int = 82,
    sqlite3_result_text = 85,
    sqlite3_value_bytes = 103,
    sqlite3_value_text = 109,
    sqlite3_prepare_v2 = 116,
    sqlite3_create_module_v2 = 119,
    sqlite3_file_control = 127,
    sqlite3_vfs_find = 141,
    sqlite3_vfs_register = 142,
    sqlite3_context_db_handle = 149,
    sqlite3_next_stmt = 152,
    sqlite3_sql = 153,
    sqlite3_create_function_v2 = 162,
    sqlite3_db_filename = 180,
    sqlite3_stmt_busy = 184,
    sqlite3_stmt_readonly = 185,
    sqlite3_uri_boolean = 187,
    sqlite3_auto_extension = 192,
    sqlite3_msize = 198,
    sqlite3_database_file_object = 251,
    sqlite3_db_name = 264,
    sqlite3_is_interrupted = 266,
}

/// The functions that this crate uses.
#[derive(Clone, Copy)]
pub(crate) struct Api {
    get_autocommit: unsafe extern "C" fn(*mut sqlite3) -> c_int,
    prepare: unsafe extern "C" fn(
        *mut sqlite3,
        *const c_char,
        c_int,
        *mut *mut sqlite3_stmt,
        *mut *const c_char,
    ) -> c_int,
    finalize: unsafe extern "C" fn(*mut sqlite3_stmt) -> c_int,
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    pub(crate) declare_vtab: unsafe extern "C" fn(*mut sqlite3, *const c_char) -> c_int,
    pub(crate) last_insert_rowid: unsafe extern "C" fn(*mut sqlite3) -> i64,
    pub(crate) context_db_handle: unsafe extern "C" fn(*mut sqlite3_context) -> *mut sqlite3,
    result_error: unsafe extern "C" fn(*mut sqlite3_context, *const c_char, c_int),
    pub(crate) result_int: unsafe extern "C" fn(*mut sqlite3_context, c_int),
    pub(crate) result_text:
        unsafe extern "C" fn(*mut sqlite3_context, *const c_char, c_int, Destructor),
    value_bytes: unsafe extern "C" fn(*mut sqlite3_value) -> c_int,
    value_text: unsafe extern "C" fn(*mut sqlite3_value) -> *const u8,
    pub(crate) create_module: unsafe extern "C" fn(
        *mut sqlite3,
        *const c_char,
        *const sqlite3_module,
        *mut c_void,
        Destructor,
    ) -> c_int,
    pub(crate) file_control: FileControl,
    pub(crate) db_filename: unsafe extern "C" fn(*mut sqlite3, *const c_char) -> *const c_char,
    pub(crate) create_function: unsafe extern "C" fn(
        *mut sqlite3,
        *const c_char,
        c_int,
        c_int,
        *mut c_void,
        Function,
        Function,
        Function,
        Destructor,
    ) -> c_int,
    auto_extension: Option<unsafe extern "C" fn(EntryPoint) -> c_int>,
    pub(crate) vfs_find: FindVfs,
    pub(crate) vfs_register: unsafe extern "C" fn(*mut sqlite3_vfs, c_int) -> c_int,
    next_stmt: unsafe extern "C" fn(*mut sqlite3, *mut sqlite3_stmt) -> *mut sqlite3_stmt,
    sql: unsafe extern "C" fn(*mut sqlite3_stmt) -> *const c_char,
    stmt_busy: unsafe extern "C" fn(*mut sqlite3_stmt) -> c_int,
    stmt_readonly: unsafe extern "C" fn(*mut sqlite3_stmt) -> c_int,
    pub(crate) uri_boolean: unsafe extern "C" fn(*const c_char, *const c_char, c_int) -> c_int,
    pub(crate) database_file_object: unsafe extern "C" fn(*const c_char) -> *mut sqlite3_file,
    db_name: Option<unsafe extern "C" fn(*mut sqlite3, c_int) -> *const c_char>,
    pub(crate) open: unsafe extern "C" fn(*const c_char, *mut *mut sqlite3) -> c_int,
    pub(crate) close: unsafe extern "C" fn(*mut sqlite3) -> c_int,
    pub(crate) msize: unsafe extern "C" fn(*mut c_void) -> u64,
    pub(crate) interrupt: unsafe extern "C" fn(*mut sqlite3),
    pub(crate) is_interrupted: Option<unsafe extern "C" fn(*mut sqlite3) -> c_int>,
}

/// A statement that has started and not finished.
pub(crate) struct Running<'a> {
    pub(crate) sql: &'a [u8],
    pub(crate) is_read_only: bool,
    /// It is part of a transaction that `BEGIN` or `SAVEPOINT` has opened.
    pub(crate) is_in_transaction: bool,
}

impl Api {
    /// The SQLite that has called an entry point with `table`.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if it is too old, or has passed no table.
    ///
    /// # Safety
    /// `table` must be null, or the `sqlite3_api_routines` that SQLite has passed.
    pub(crate) unsafe fn from_table(table: *const *const c_void) -> Result<Api> {
        if table.is_null() {
            return Err(unusable("was built without extensions"));
        }
        // SAFETY: see above. `new` asks only for the entries that this version has.
        unsafe { Api::new(|name| Some(table.add(position_of(name)?).read())) }
    }

    /// The SQLite of a library. `export` gives the address of each function that it exports.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if it is too old, or lacks a function.
    ///
    /// # Safety
    /// The addresses must be those of one SQLite, which is never unloaded.
    pub(crate) unsafe fn from_exports(
        export: impl Fn(&str) -> Option<*const c_void>,
    ) -> Result<Api> {
        // SAFETY: see above.
        let mut api = unsafe { Api::new(&export) }?;
        // A build without extensions gives no table to automatic ones, and Apple's refuses them.
        if export("sqlite3_load_extension").is_none() {
            api.auto_extension = None;
        }
        Ok(api)
    }

    /// The SQLite that is compiled into this library.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if the program was linked with one that is too old.
    pub(crate) fn bundled() -> Result<Api> {
        // SAFETY: those are the functions of one SQLite.
        unsafe { Api::new(bundled_address_of) }
    }

    /// # Safety
    /// `find` must give the address of the function with each name, or null, or `None`.
    unsafe fn new(find: impl Fn(&str) -> Option<*const c_void>) -> Result<Api> {
        unsafe fn function<F>(address: Option<*const c_void>, name: &str) -> Result<F> {
            let address = address.filter(|address| !address.is_null());
            let address = address.ok_or_else(|| unusable(&format!("lacks {name}")))?;
            // SAFETY: `F` is the type of a pointer to that function.
            Ok(unsafe { std::mem::transmute_copy(&address) })
        }
        macro_rules! get {
            ($name:literal) => {
                function(find($name), $name)
            };
        }
        // SAFETY: see above. Each field has the type of its function.
        unsafe {
            let version: unsafe extern "C" fn() -> c_int = get!("sqlite3_libversion_number")?;
            if version() < MIN_VERSION {
                return Err(unusable("is older than 3.32"));
            }
            let has_db_name = version() >= DB_NAME_VERSION;
            let has_is_interrupted = version() >= IS_INTERRUPTED_VERSION;
            Ok(Api {
                db_name: has_db_name.then(|| get!("sqlite3_db_name").ok()).flatten(),
                is_interrupted: has_is_interrupted
                    .then(|| get!("sqlite3_is_interrupted").ok())
                    .flatten(),
                open: get!("sqlite3_open")?,
                close: get!("sqlite3_close")?,
                msize: get!("sqlite3_msize")?,
                interrupt: get!("sqlite3_interrupt")?,
                get_autocommit: get!("sqlite3_get_autocommit")?,
                prepare: get!("sqlite3_prepare_v2")?,
                finalize: get!("sqlite3_finalize")?,
                malloc: get!("sqlite3_malloc")?,
                declare_vtab: get!("sqlite3_declare_vtab")?,
                last_insert_rowid: get!("sqlite3_last_insert_rowid")?,
                context_db_handle: get!("sqlite3_context_db_handle")?,
                result_error: get!("sqlite3_result_error")?,
                result_int: get!("sqlite3_result_int")?,
                result_text: get!("sqlite3_result_text")?,
                value_bytes: get!("sqlite3_value_bytes")?,
                value_text: get!("sqlite3_value_text")?,
                create_module: get!("sqlite3_create_module_v2")?,
                file_control: get!("sqlite3_file_control")?,
                create_function: get!("sqlite3_create_function_v2")?,
                db_filename: get!("sqlite3_db_filename")?,
                auto_extension: get!("sqlite3_auto_extension").ok(),
                vfs_find: get!("sqlite3_vfs_find")?,
                vfs_register: get!("sqlite3_vfs_register")?,
                next_stmt: get!("sqlite3_next_stmt")?,
                sql: get!("sqlite3_sql")?,
                stmt_busy: get!("sqlite3_stmt_busy")?,
                stmt_readonly: get!("sqlite3_stmt_readonly")?,
                uri_boolean: get!("sqlite3_uri_boolean")?,
                database_file_object: get!("sqlite3_database_file_object")?,
            })
        }
    }

    /// Asks SQLite to call `entry_point` for each new connection. Not every SQLite will.
    pub(crate) fn call_for_new_connections(&self, entry_point: EntryPoint) {
        if let Some(auto_extension) = self.auto_extension {
            // SAFETY: the function is an entry point, and this library is never unloaded.
            unsafe { auto_extension(entry_point) };
        }
    }

    /// Turns `secure_delete` on for all databases of `db`, and returns whether that has worked.
    /// SQLite applies this PRAGMA when it compiles it, so it never runs, and no trace shows it.
    ///
    /// # Safety
    /// `db` must be an open connection of this SQLite, which no other thread is using. SQLite calls
    /// the VFS, so no reference to one of its files may exist.
    pub(crate) unsafe fn enable_secure_delete(&self, db: *mut sqlite3) -> bool {
        let sql = c"PRAGMA secure_delete = ON";
        let mut statement = null_mut();
        // SAFETY: see above. SQLite accepts null for a statement that it could not compile.
        unsafe {
            let code = (self.prepare)(db, sql.as_ptr(), -1, &raw mut statement, null_mut());
            (self.finalize)(statement);
            code == ffi::SQLITE_OK
        }
    }

    /// The running statements of `db`, the most recently prepared first.
    ///
    /// # Safety
    /// `db` must be a connection of this SQLite that is calling the VFS for as long as `'a` lasts.
    pub(crate) unsafe fn running<'a>(
        &'a self,
        db: *mut sqlite3,
    ) -> impl Iterator<Item = Running<'a>> {
        // SAFETY: during that call, the connection's statements and their texts do not change.
        let next = move |after| unsafe {
            Some((self.next_stmt)(db, after)).filter(|next| !next.is_null())
        };
        // SAFETY: as above.
        let describe = move |statement| unsafe {
            ((self.stmt_busy)(statement) != 0).then(|| {
                let sql = (self.sql)(statement);
                Running {
                    sql: if sql.is_null() { &[] } else { CStr::from_ptr(sql).to_bytes() },
                    is_read_only: (self.stmt_readonly)(statement) != 0,
                    is_in_transaction: (self.get_autocommit)(db) == 0,
                }
            })
        };
        std::iter::successors(next(null_mut()), move |after| next(*after)).filter_map(describe)
    }

    /// Whether `db` has a database besides `main` and `temp`. `None` before SQLite 3.39.
    ///
    /// # Safety
    /// `db` must be a connection of this SQLite that is calling the VFS.
    pub(crate) unsafe fn has_attached(&self, db: *mut sqlite3) -> Option<bool> {
        // SAFETY: see above.
        self.db_name.map(|db_name| unsafe { !db_name(db, 2).is_null() })
    }

    /// The bytes of `value` as text, or `None` for NULL.
    ///
    /// # Safety
    /// `value` must be an argument of the running call into this library, which `'a` must not
    /// outlast.
    pub(crate) unsafe fn text<'a>(&self, value: *mut sqlite3_value) -> Option<&'a [u8]> {
        // SAFETY: see above.
        unsafe {
            let text = Some((self.value_text)(value)).filter(|text| !text.is_null())?;
            Some(std::slice::from_raw_parts(text, (self.value_bytes)(value) as usize))
        }
    }

    /// Makes the running function fail.
    ///
    /// # Safety
    /// `context` must be that of the running function.
    pub(crate) unsafe fn fail(&self, context: *mut sqlite3_context, message: &str) {
        // SAFETY: see above. SQLite copies the message.
        unsafe { (self.result_error)(context, message.as_ptr().cast(), message.len() as c_int) }
    }

    /// A copy of `text` that SQLite will free, or null if there is no memory.
    pub(crate) fn allocate(&self, text: &CStr) -> *mut c_char {
        let bytes = text.to_bytes_with_nul();
        // SAFETY: the copy has the size that was allocated.
        unsafe {
            let copy = (self.malloc)(bytes.len() as c_int).cast::<u8>();
            if !copy.is_null() {
                copy.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
            }
            copy.cast()
        }
    }
}

fn unusable(reason: &str) -> Error {
    let message = format!("this SQLite {reason}: use another, or the HTTP API");
    Error::new(ErrorCode::ConfigDatabases, message)
}
