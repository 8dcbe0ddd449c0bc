//! The `sqlite3_io_methods` (<https://www.sqlite.org/c3ref/io_methods.html>) of a replicated
//! database and of its private WAL and journal.
//!
//! SQLite calls the methods of one connection's files from one thread at a time, with valid
//! pointers and with buffers of the sizes that it states. All unsafe code here relies on that.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorumlite_base::sql::{after_blanks, starts_with};
use rusqlite::ffi::{self, sqlite3, sqlite3_file, sqlite3_int64, sqlite3_io_methods};

use crate::api::{Api, FileControl};
use crate::connection::Connection;
use crate::database_file::{Caller, DatabaseFile, Status};
use crate::errors::report;
use crate::interrupt;
use crate::prediction::Prediction;
use crate::spool::Spool;

thread_local! {
    /// While the busy handler runs, how long it has asked to sleep. That time is spent in the queue
    /// for the write lock instead, so that the wait ends as soon as the lock is granted.
    pub(crate) static DEFERRED_SLEEP: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// A `sqlite3_file` of this VFS.
#[repr(C)]
pub(crate) struct Handle {
    methods: *const sqlite3_io_methods,
    file: *mut File,
}

pub(crate) enum File {
    Database(Box<DatabaseFile>, Sqlite),
    /// The WAL of this database file, which SQLite closes first.
    Wal(*mut sqlite3_file),
    /// A rollback journal or a temporary file.
    Journal(Spool),
}

/// Adds our functions and our table to a connection, and returns a result code.
pub(crate) type Extend = unsafe fn(&'static Api, *mut sqlite3) -> c_int;

/// The SQLite connection that has opened a database file.
pub(crate) struct Sqlite {
    api: &'static Api,
    /// Where SQLite keeps the connection that is using the file. With a shared cache, that changes.
    db: *const *mut sqlite3,
    has_shared_cache: bool,
    /// Set while the connection should get our functions and our table, and lacks them.
    extend: Option<Extend>,
    /// Set until the connection has got our default for `secure_delete`.
    lacks_secure_delete: bool,
    /// Set until the file's first lock.
    is_new: bool,
    busy_handler: Option<(unsafe extern "C" fn(*mut c_void) -> c_int, *mut c_void)>,
}

impl Sqlite {
    pub(crate) fn new(api: &'static Api, has_shared_cache: bool, extend: Option<Extend>) -> Sqlite {
        let db = std::ptr::null();
        Sqlite {
            api,
            db,
            has_shared_cache,
            extend,
            lacks_secure_delete: true,
            is_new: true,
            busy_handler: None,
        }
    }

    fn running(&self) -> impl Iterator<Item = crate::api::Running<'_>> {
        // SAFETY: SQLite has provided the pointer, and `self` is borrowed only during its calls.
        unsafe { self.db.as_ref().map(|db| self.api.running(*db)) }.into_iter().flatten()
    }
}

impl Caller for Sqlite {
    fn predict(&self) -> Prediction {
        Prediction::new(self.running().next())
    }

    fn keeps_reading(&self) -> bool {
        self.has_shared_cache || self.running().nth(1).is_some()
    }

    fn is_rolling_back(&self) -> bool {
        let mut statements = self.running().filter_map(|running| str::from_utf8(running.sql).ok());
        statements.any(|sql| starts_with(after_blanks(sql), "ROLLBACK"))
    }

    fn has_attached(&self) -> bool {
        // SAFETY: SQLite has provided the pointer, and `self` is borrowed only during its calls.
        let known = unsafe { self.db.as_ref().and_then(|db| self.api.has_attached(*db)) };
        known.unwrap_or_else(crate::opened_files::are_several)
    }

    fn busy(&self) -> Option<Duration> {
        let (handler, argument) = self.busy_handler?;
        let outer = DEFERRED_SLEEP.replace(Some(Duration::ZERO));
        // SAFETY: SQLite has provided both, for use during its calls.
        let waits = unsafe { handler(argument) } != 0;
        DEFERRED_SLEEP.replace(outer).filter(|_| waits)
    }
}

impl Handle {
    /// Makes `target`, which has the size of a handle, one for `file`.
    ///
    /// # Safety
    /// `target` must be valid for writes.
    pub(crate) unsafe fn create(target: *mut sqlite3_file, file: File) {
        let handle = Handle { methods: &raw const METHODS, file: Box::into_raw(file.into()) };
        // SAFETY: see above.
        unsafe { target.cast::<Handle>().write(handle) }
    }

    /// Returns `None` unless `handle` is a database file of this VFS.
    ///
    /// # Safety
    /// `handle` must be an open file of the calling connection, to which no other reference exists.
    pub(crate) unsafe fn database<'a>(
        handle: *mut sqlite3_file,
    ) -> Option<(&'a mut DatabaseFile, &'a mut Sqlite)> {
        // SAFETY: every open file begins with its methods, and ours are only set by `create`.
        match unsafe { std::ptr::eq((*handle).pMethods, &raw const METHODS).then(|| file(handle))? }
        {
            File::Database(database, sqlite) => Some((database, sqlite)),
            _ => None,
        }
    }

    /// The main database of `db`, if it is replicated.
    ///
    /// # Safety
    /// `db` must be open and belong to the SQLite of `file_control`. Otherwise as
    /// [`Handle::database`].
    pub(crate) unsafe fn main_of<'a>(
        file_control: FileControl,
        db: *mut sqlite3,
    ) -> Option<&'a mut Connection> {
        // SAFETY: see above.
        let (database, _) = unsafe { Handle::database(main_file(file_control, db)?) }?;
        Some(&mut database.connection)
    }

    /// Records that `db` has our functions and our table.
    ///
    /// # Safety
    /// As for [`Handle::main_of`].
    pub(crate) unsafe fn note_extended(file_control: FileControl, db: *mut sqlite3) {
        // SAFETY: see above.
        let main = unsafe { main_file(file_control, db).and_then(|file| Handle::database(file)) };
        if let Some((_, sqlite)) = main {
            sqlite.extend = None;
        }
    }
}

/// # Safety
/// `db` must be open and belong to the SQLite of `file_control`.
unsafe fn main_file(file_control: FileControl, db: *mut sqlite3) -> Option<*mut sqlite3_file> {
    // SAFETY: see above.
    unsafe { file_of(file_control, db, c"main") }
}

/// The file of the database that `db` calls `schema`.
///
/// # Safety
/// As for [`main_file`].
pub(crate) unsafe fn file_of(
    file_control: FileControl,
    db: *mut sqlite3,
    schema: &CStr,
) -> Option<*mut sqlite3_file> {
    let mut file: *mut sqlite3_file = std::ptr::null_mut();
    let operation = ffi::SQLITE_FCNTL_FILE_POINTER;
    // SAFETY: see above. The operation takes a pointer to the pointer.
    unsafe { file_control(db, schema.as_ptr(), operation, (&raw mut file).cast()) };
    (!file.is_null()).then_some(file)
}

/// Adds our functions and our table to the connection whose main database is `handle`, if its
/// SQLite runs no automatic extensions. A connection accepts none while it opens the file, so this
/// happens at its first lock or PRAGMA. SQLite takes that lock to read the schema, before it looks
/// up the names in a statement.
///
/// # Safety
/// SQLite must be calling `handle` for a statement, and no reference to its file may exist.
unsafe fn extend_if_needed(handle: *mut sqlite3_file) {
    // SAFETY: see above. The connection is open, and this thread holds its mutex.
    unsafe {
        if let Some((_, sqlite)) = Handle::database(handle)
            && let Some(extend) = sqlite.extend.take()
            && let (api, Some(&db)) = (sqlite.api, sqlite.db.as_ref())
            && main_file(api.file_control, db) == Some(handle)
        {
            // After a failure, a statement that needs them says that they are missing.
            extend(api, db);
        }
    }
}

/// Gives an attached database the options of the main one, at its first lock. ATTACH takes that to
/// read the schema, so a PRAGMA on the attached database comes later.
///
/// # Safety
/// As for [`extend_if_needed`].
unsafe fn inherit_if_attached(handle: *mut sqlite3_file) {
    // SAFETY: see above. The connection is open, this thread holds its mutex, and the two files
    // differ.
    unsafe {
        if let Some((attached, sqlite)) = Handle::database(handle)
            && std::mem::take(&mut sqlite.is_new)
            && let Some(&db) = sqlite.db.as_ref()
            && let Some(main) = main_file(sqlite.api.file_control, db)
            && main != handle
            && let Some((main, _)) = Handle::database(main)
        {
            attached.connection.inherit(&main.connection);
        }
    }
}

/// Makes `secure_delete` the default of the connection that uses `handle`, at its first lock or
/// PRAGMA. Devices copy whole pages, and would otherwise get deleted rows. The application's own
/// PRAGMA takes effect after this.
///
/// # Safety
/// As for [`extend_if_needed`].
unsafe fn secure_delete_by_default(handle: *mut sqlite3_file) {
    // SAFETY: see above. The connection is open, and this thread holds its mutex.
    unsafe {
        let Some((_, sqlite)) = Handle::database(handle) else { return };
        let (api, Some(&db)) = (sqlite.api, sqlite.db.as_ref()) else { return };
        if !std::mem::take(&mut sqlite.lacks_secure_delete) {
            return;
        }
        // An attached database inherits the setting of the main one, which may be the application's.
        let main = main_file(api.file_control, db).filter(|main| *main != handle);
        let main = main.and_then(|main| Handle::database(main));
        if main.is_some_and(|(_, main)| !main.lacks_secure_delete) {
            return;
        }
        // An authorizer or the lock on a shared cache may refuse it, perhaps only this time.
        if !api.enable_secure_delete(db)
            && let Some((_, sqlite)) = Handle::database(handle)
        {
            sqlite.lacks_secure_delete = true;
        }
    }
}

/// # Safety
/// `handle` must have been set by [`Handle::create`], and no other reference to its file may exist.
unsafe fn file<'a>(handle: *mut sqlite3_file) -> &'a mut File {
    // SAFETY: see above.
    unsafe { &mut *(*handle.cast::<Handle>()).file }
}

/// Returns the result code of `work`. A panic must not unwind into SQLite.
pub(crate) fn guard(work: impl FnOnce() -> Status) -> c_int {
    let status = catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(ffi::SQLITE_IOERR));
    status.err().unwrap_or(ffi::SQLITE_OK)
}

/// Runs `work` if `handle` is a database file. The other files need no locks and no syncs.
///
/// # Safety
/// As for [`Handle::database`].
unsafe fn on_database(
    handle: *mut sqlite3_file,
    work: impl FnOnce(&mut DatabaseFile, &mut Sqlite) -> Status,
) -> c_int {
    guard(|| {
        // SAFETY: see above.
        unsafe { Handle::database(handle) }.map_or(Ok(()), |(file, sqlite)| work(file, sqlite))
    })
}

/// The database file of a [`File::Wal`].
///
/// # Safety
/// SQLite must be calling that WAL. Its database file outlives it, and is then not in a call of its
/// own.
unsafe fn owner_of_wal<'a>(database: *mut sqlite3_file) -> Result<&'a mut DatabaseFile, c_int> {
    // SAFETY: see above.
    unsafe { Handle::database(database) }.map(|(file, _)| file).ok_or(ffi::SQLITE_IOERR)
}

static METHODS: sqlite3_io_methods = sqlite3_io_methods {
    iVersion: 2,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(lock),
    xUnlock: Some(unlock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(device_characteristics),
    xShmMap: Some(shm_map),
    xShmLock: Some(shm_lock),
    xShmBarrier: Some(shm_barrier),
    xShmUnmap: Some(shm_unmap),
    xFetch: None,
    xUnfetch: None,
};

unsafe extern "C" fn close(handle: *mut sqlite3_file) -> c_int {
    // SAFETY: `create` has allocated the file, and SQLite closes it once.
    guard(|| match *unsafe { Box::from_raw((*handle.cast::<Handle>()).file) } {
        // SAFETY: the database file outlives its WAL.
        File::Wal(database) => unsafe { Handle::database(database) }
            .map(|(database, _)| database.close_wal())
            .ok_or(ffi::SQLITE_IOERR_CLOSE),
        _ => Ok(()),
    })
}

unsafe extern "C" fn read(
    handle: *mut sqlite3_file,
    buffer: *mut c_void,
    len: c_int,
    offset: sqlite3_int64,
) -> c_int {
    // SAFETY: see the top of the file. The buffer is initialized first, as a slice must be.
    let (file, buffer) = unsafe {
        buffer.write_bytes(0, len as usize);
        (file(handle), std::slice::from_raw_parts_mut(buffer.cast::<u8>(), len as usize))
    };
    guard(|| match file {
        File::Database(database, _) => database.read(offset as u64, buffer),
        // SAFETY: SQLite is calling this WAL.
        File::Wal(database) => unsafe { owner_of_wal(*database) }?.read_wal(offset as u64, buffer),
        File::Journal(spool) => match spool.read(offset as u64, buffer) {
            Ok(is_complete) => is_complete.then_some(()).ok_or(ffi::SQLITE_IOERR_SHORT_READ),
            Err(error) => Err(report("".as_ref(), &error, ffi::SQLITE_IOERR_READ)),
        },
    })
}

unsafe extern "C" fn write(
    handle: *mut sqlite3_file,
    bytes: *const c_void,
    len: c_int,
    offset: sqlite3_int64,
) -> c_int {
    // SAFETY: see the top of the file.
    let (file, bytes) =
        unsafe { (file(handle), std::slice::from_raw_parts(bytes.cast(), len as usize)) };
    guard(|| match file {
        File::Database(database, _) => database.write(offset as u64, bytes),
        File::Wal(database) => {
            // SAFETY: the database file outlives its WAL.
            let (database, sqlite) =
                unsafe { Handle::database(*database) }.ok_or(ffi::SQLITE_IOERR)?;
            database.write_wal(offset as u64, bytes, sqlite)
        }
        File::Journal(spool) => (spool.write(offset as u64, bytes))
            .map_err(|error| report("".as_ref(), &error, ffi::SQLITE_IOERR_WRITE)),
    })
}

unsafe extern "C" fn truncate(handle: *mut sqlite3_file, size: sqlite3_int64) -> c_int {
    guard(|| {
        // SAFETY: see the top of the file.
        match unsafe { file(handle) } {
            File::Database(database, _) => database.truncate(size as u64),
            // SAFETY: SQLite is calling this WAL.
            File::Wal(database) => unsafe { owner_of_wal(*database) }?.wal()?.truncate(size as u64),
            File::Journal(spool) => spool.truncate(size as u64),
        }
        Ok(())
    })
}

unsafe extern "C" fn sync(_: *mut sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn file_size(handle: *mut sqlite3_file, size: *mut sqlite3_int64) -> c_int {
    // SAFETY: see the top of the file.
    guard(|| unsafe {
        *size = match file(handle) {
            File::Database(database, _) => database.file_size()?,
            File::Wal(database) => owner_of_wal(*database)?.wal()?.len(),
            File::Journal(spool) => spool.len(),
        } as sqlite3_int64;
        Ok(())
    })
}

unsafe extern "C" fn lock(handle: *mut sqlite3_file, level: c_int) -> c_int {
    // SAFETY: see the top of the file.
    unsafe {
        inherit_if_attached(handle);
        extend_if_needed(handle);
        secure_delete_by_default(handle);
        on_database(handle, |database, sqlite| database.lock(level, sqlite))
    }
}

unsafe extern "C" fn unlock(handle: *mut sqlite3_file, level: c_int) -> c_int {
    let unlock = |database: &mut DatabaseFile, _: &mut Sqlite| {
        database.unlock(level);
        Ok(())
    };
    // SAFETY: see the top of the file.
    unsafe { on_database(handle, unlock) }
}

unsafe extern "C" fn check_reserved_lock(_: *mut sqlite3_file, is_reserved: *mut c_int) -> c_int {
    // SAFETY: see the top of the file.
    unsafe { *is_reserved = 0 };
    ffi::SQLITE_OK
}

/// See <https://www.sqlite.org/c3ref/c_fcntl_begin_atomic_write.html> for the types of `argument`.
unsafe extern "C" fn file_control(
    handle: *mut sqlite3_file,
    op: c_int,
    argument: *mut c_void,
) -> c_int {
    // SAFETY: see the top of the file. Each operation has the argument that SQLite documents.
    guard(|| unsafe {
        if op == ffi::SQLITE_FCNTL_PRAGMA {
            extend_if_needed(handle);
            secure_delete_by_default(handle);
        }
        let (database, sqlite) = Handle::database(handle).ok_or(ffi::SQLITE_NOTFOUND)?;
        match op {
            ffi::SQLITE_FCNTL_SYNC => return database.sync(sqlite),
            ffi::SQLITE_FCNTL_COMMIT_PHASETWO => return database.finish_commit(),
            // `PRAGMA mmap_size` would have no result otherwise.
            ffi::SQLITE_FCNTL_MMAP_SIZE => *argument.cast::<sqlite3_int64>() = 0,
            // Drivers set these, and fail if that does.
            ffi::SQLITE_FCNTL_PERSIST_WAL | ffi::SQLITE_FCNTL_CHUNK_SIZE => {}
            ffi::SQLITE_FCNTL_PDB => {
                sqlite.db = argument.cast();
                database.connection.interruption =
                    Some(interrupt::by_application(sqlite.api, sqlite.db));
            }
            ffi::SQLITE_FCNTL_BUSYHANDLER => {
                let handler = argument.cast::<Option<_>>().read();
                sqlite.busy_handler =
                    handler.zip(Some(argument.cast::<*mut c_void>().add(1).read()));
            }
            ffi::SQLITE_FCNTL_PRAGMA => {
                let [answer, name, value] = &mut *argument.cast::<[*mut c_char; 3]>();
                let is_named =
                    |word: &[u8]| CStr::from_ptr(*name).to_bytes().eq_ignore_ascii_case(word);
                if is_named(b"wal_checkpoint") {
                    database.prepare_checkpoint();
                }
                let value = (!value.is_null()).then(|| CStr::from_ptr(*value));
                let options = value.filter(|_| CStr::from_ptr(*name) == c"quorumlite_options");
                let text = match options.map(|text| text.to_str().ok()?.parse().ok()) {
                    Some(options) => {
                        database.connection.set_driver_options(options.ok_or(ffi::SQLITE_ERROR)?);
                        c"ok"
                    }
                    None if is_named(b"locking_mode") => {
                        database.connection.set_locking_mode(value).ok_or(ffi::SQLITE_NOTFOUND)?
                    }
                    None => return Err(ffi::SQLITE_NOTFOUND),
                };
                *answer = sqlite.api.allocate(text);
            }
            _ => return Err(ffi::SQLITE_NOTFOUND),
        }
        Ok(())
    })
}

unsafe extern "C" fn sector_size(_: *mut sqlite3_file) -> c_int {
    512
}

/// With these, SQLite neither pads its WAL nor syncs between its writes. It asks again for each
/// overflow page, and with `SUBPAGE_READ` reads that straight into the value.
unsafe extern "C" fn device_characteristics(handle: *mut sqlite3_file) -> c_int {
    // SAFETY: see the top of the file.
    let database = unsafe { Handle::database(handle) };
    let skips_cache = database.is_some_and(|(database, _)| database.reads_in_bulk());
    let reading = if skips_cache { ffi::SQLITE_IOCAP_SUBPAGE_READ } else { 0 };
    reading
        | ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
        | ffi::SQLITE_IOCAP_SEQUENTIAL
        | ffi::SQLITE_IOCAP_SAFE_APPEND
}

unsafe extern "C" fn shm_map(
    handle: *mut sqlite3_file,
    region: c_int,
    _: c_int,
    _: c_int,
    address: *mut *mut c_void,
) -> c_int {
    // SAFETY: see the top of the file.
    unsafe {
        on_database(handle, |database, _| {
            let wal = database.wal.as_mut().ok_or(ffi::SQLITE_IOERR_SHMMAP)?;
            *address = wal.region(region as usize).cast_mut().cast();
            Ok(())
        })
    }
}

unsafe extern "C" fn shm_lock(
    handle: *mut sqlite3_file,
    lock: c_int,
    _: c_int,
    flags: c_int,
) -> c_int {
    // SAFETY: see the top of the file.
    unsafe { on_database(handle, |database, sqlite| database.lock_index(lock, flags, sqlite)) }
}

unsafe extern "C" fn shm_barrier(_: *mut sqlite3_file) {}

/// The index is freed when the WAL closes.
unsafe extern "C" fn shm_unmap(_: *mut sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}
