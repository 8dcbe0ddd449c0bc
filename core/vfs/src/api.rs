//! [`Api`]: the functions of one copy of SQLite.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::null_mut;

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

/// The first version with all of these functions.
pub(crate) const MIN_VERSION: c_int = 3_032_000;

/// The functions of SQLite that the VFS calls, with their positions in `sqlite3_api_routines`. New
/// versions only append to that table, which `sqlite3ext.h` defines.
pub const SQLITE_FUNCTIONS: [(&str, usize); 27] = [
    ("sqlite3_close", 16),
    ("sqlite3_declare_vtab", 50),
    ("sqlite3_get_autocommit", 60),
    ("sqlite3_interrupt", 64),
    ("sqlite3_last_insert_rowid", 65),
    ("sqlite3_libversion_number", 67),
    ("sqlite3_malloc", 68),
    ("sqlite3_open", 70),
    ("sqlite3_result_error", 80),
    ("sqlite3_result_int", 82),
    ("sqlite3_result_text", 85),
    ("sqlite3_value_bytes", 103),
    ("sqlite3_value_text", 109),
    ("sqlite3_create_module_v2", 119),
    ("sqlite3_file_control", 127),
    ("sqlite3_vfs_find", 141),
    ("sqlite3_vfs_register", 142),
    ("sqlite3_next_stmt", 152),
    ("sqlite3_sql", 153),
    ("sqlite3_create_function_v2", 162),
    ("sqlite3_db_filename", 180),
    ("sqlite3_stmt_busy", 184),
    ("sqlite3_stmt_readonly", 185),
    ("sqlite3_uri_boolean", 187),
    ("sqlite3_auto_extension", 192),
    ("sqlite3_msize", 198),
    ("sqlite3_database_file_object", 251),
];

/// The functions that only newer versions have, with their positions in `sqlite3_api_routines`.
pub const OPTIONAL_SQLITE_FUNCTIONS: [(&str, usize); 2] =
    [("sqlite3_db_name", 264), ("sqlite3_is_interrupted", 266)];
const DB_NAME_VERSION: c_int = 3_039_000;
const IS_INTERRUPTED_VERSION: c_int = 3_041_000;

/// A copy of the entries of `sqlite3_api_routines` that this crate uses.
#[derive(Clone, Copy)]
pub(crate) struct Api {
    get_autocommit: unsafe extern "C" fn(*mut sqlite3) -> c_int,
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    pub(crate) declare_vtab: unsafe extern "C" fn(*mut sqlite3, *const c_char) -> c_int,
    pub(crate) last_insert_rowid: unsafe extern "C" fn(*mut sqlite3) -> i64,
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
    pub(crate) auto_extension: unsafe extern "C" fn(EntryPoint) -> c_int,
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
    /// Returns `None` if that SQLite is too old, or has no table because it was built without
    /// extensions.
    ///
    /// # Safety
    /// `table` must be the `sqlite3_api_routines` that SQLite has passed to an extension.
    pub(crate) unsafe fn from_table(table: *const *const c_void) -> Option<Api> {
        unsafe fn entry<F>(table: *const *const c_void, name: &str) -> Option<F> {
            let mut all = SQLITE_FUNCTIONS.into_iter().chain(OPTIONAL_SQLITE_FUNCTIONS);
            let (_, position) = all.find(|(known, _)| *known == name)?;
            // SAFETY: the table has a pointer to a function of the type `F` there, or null.
            unsafe { table.add(position).cast::<Option<F>>().read() }
        }
        (!table.is_null()).then_some(())?;
        // SAFETY: every version has the first entry, and the check shows that it has the others.
        unsafe {
            let version: unsafe extern "C" fn() -> c_int =
                entry(table, "sqlite3_libversion_number")?;
            (version() >= MIN_VERSION).then_some(())?;
            let has_db_name = version() >= DB_NAME_VERSION;
            let has_is_interrupted = version() >= IS_INTERRUPTED_VERSION;
            Some(Api {
                db_name: has_db_name.then(|| entry(table, "sqlite3_db_name")).flatten(),
                is_interrupted: has_is_interrupted
                    .then(|| entry(table, "sqlite3_is_interrupted"))
                    .flatten(),
                open: entry(table, "sqlite3_open")?,
                close: entry(table, "sqlite3_close")?,
                msize: entry(table, "sqlite3_msize")?,
                interrupt: entry(table, "sqlite3_interrupt")?,
                get_autocommit: entry(table, "sqlite3_get_autocommit")?,
                malloc: entry(table, "sqlite3_malloc")?,
                declare_vtab: entry(table, "sqlite3_declare_vtab")?,
                last_insert_rowid: entry(table, "sqlite3_last_insert_rowid")?,
                result_error: entry(table, "sqlite3_result_error")?,
                result_int: entry(table, "sqlite3_result_int")?,
                result_text: entry(table, "sqlite3_result_text")?,
                value_bytes: entry(table, "sqlite3_value_bytes")?,
                value_text: entry(table, "sqlite3_value_text")?,
                create_module: entry(table, "sqlite3_create_module_v2")?,
                file_control: entry(table, "sqlite3_file_control")?,
                create_function: entry(table, "sqlite3_create_function_v2")?,
                db_filename: entry(table, "sqlite3_db_filename")?,
                auto_extension: entry(table, "sqlite3_auto_extension")?,
                vfs_find: entry(table, "sqlite3_vfs_find")?,
                vfs_register: entry(table, "sqlite3_vfs_register")?,
                next_stmt: entry(table, "sqlite3_next_stmt")?,
                sql: entry(table, "sqlite3_sql")?,
                stmt_busy: entry(table, "sqlite3_stmt_busy")?,
                stmt_readonly: entry(table, "sqlite3_stmt_readonly")?,
                uri_boolean: entry(table, "sqlite3_uri_boolean")?,
                database_file_object: entry(table, "sqlite3_database_file_object")?,
            })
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
