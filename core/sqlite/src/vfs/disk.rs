//! A VFS that is the default one with another clock: that of the command being applied.
//!
//! Replacing the clock below SQLite, not its date functions, covers every way to ask for the time
//! (CURRENT_TIMESTAMP, DEFAULTs, triggers, 'now') and keeps SQLite's own rules about which of them
//! an index or a generated column may use.

use std::ffi::{CStr, c_int, c_void};
use std::io;
use std::sync::OnceLock;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::descriptors::fill_standard;
use quorumlite_base::host::fork;
use quorumlite_base::host::fork::Whole;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use crate::runtime::{allocator, command_context};
use crate::vfs::connection_locks::ConnectionLock;
#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::wal_writes::WalBuffer;
use crate::vfs::wrapped_file::{Kind, WrappedMethods, file_state};
use crate::vfs::{
    connection_locks, disk_full, new_files, open_files, paths, temporary, wal_writes, wrapped_file,
};

const NAME: &CStr = c"quorumlite";

/// 1970-01-01 in milliseconds of the Julian day count that SQLite uses (day 2440587.5).
const UNIX_EPOCH_JULIAN_MS: i64 = 210_866_760_000_000;

/// 9999-12-31 23:59:59.999, the last instant that SQLite's date functions accept.
const LAST_JULIAN_MS: i64 = 464_269_060_799_999;

/// The VFS below ours, where it is not the default one: that which keeps the index of a write-ahead log
/// within this process. Its own lock on the file, and that of
/// [`FileLock`](crate::vfs::file_lock::FileLock), keep everybody else away. Windows has
/// no such VFS: there the index is a file, which nobody else comes to.
const BASE: Option<&CStr> = if cfg!(unix) { Some(c"unix-excl") } else { None };

/// The VFS below ours as it was when ours was registered; its real clock serves reads.
struct DefaultVfs(*mut ffi::sqlite3_vfs);

// SAFETY: a registered VFS is immutable and lives as long as the process; SQLite itself calls the
// default one from every thread.
unsafe impl Send for DefaultVfs {}
// SAFETY: as above.
unsafe impl Sync for DefaultVfs {}

static DEFAULT: OnceLock<Option<DefaultVfs>> = OnceLock::new();

/// Registers the VFS on the first call (not as the default: other users of SQLite in this process
/// keep theirs) and gives its name. Also puts the gate on local time in place.
pub fn name() -> quorumlite_base::error::Result<&'static CStr> {
    match fork::once(&DEFAULT, register) {
        Some(_) => Ok(NAME),
        None => Err(Error::new(
            ErrorKind::Unavailable,
            "SQLITE_VFS",
            "SQLite could not register its clock: the process is out of memory, or SQLite was \
             built without a default VFS",
        )
        .with_retryable(false)),
    }
}

fn register() -> Option<DefaultVfs> {
    // Before anything that initializes SQLite.
    allocator::install();
    // SAFETY: finding the default VFS has no precondition; it initializes SQLite if need be.
    let default = unsafe { ffi::sqlite3_vfs_find(BASE.map_or(std::ptr::null(), CStr::as_ptr)) };
    if default.is_null() {
        return None;
    }
    // SAFETY: `default` points to a registered, immutable VFS. Every field is kept but the list
    // pointer, the name, the clock, xOpen and the size of a file: the methods find their state in pAppData and in the file
    // objects, not in the address of the VFS.
    let mut vfs = unsafe { *default };
    vfs.pNext = std::ptr::null_mut();
    vfs.zName = NAME.as_ptr();
    vfs.xOpen = Some(open);
    vfs.szOsFile = wrapped_file::object_size(vfs.szOsFile);
    vfs.xCurrentTime = Some(current_time);
    if vfs.iVersion >= 2 {
        vfs.xCurrentTimeInt64 = Some(current_time_int64);
    }
    // SQLite keeps the pointer for the life of the process.
    let vfs = Box::into_raw(Box::new(vfs));
    // SAFETY: `vfs` is a valid VFS that is never freed nor changed by us again.
    let code = unsafe { ffi::sqlite3_vfs_register(vfs, 0) };
    if code != ffi::SQLITE_OK {
        return None;
    }
    guard_local_time();
    #[cfg(unix)]
    crate::runtime::fork::install();
    Some(DefaultVfs(default))
}

/// Opens as the default VFS does, and watches the file's writes. Those to a write-ahead log wait for
/// the end of their transaction. The name of a new file is durable on return.
unsafe extern "C" fn open(
    _: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    let Some(Some(DefaultVfs(default))) = DEFAULT.get() else { return ffi::SQLITE_CANTOPEN };
    // SAFETY: the arguments are SQLite's own, for a VFS that has all that the default one has.
    unsafe {
        let Some(open) = (**default).xOpen else { return ffi::SQLITE_CANTOPEN };
        // SQLite gives a file another number if it gets one of these, and until then what is printed is in it.
        let _ = fill_standard();
        let folder = new_files::folder_of_new(name, flags);
        let code = open_named(name, |name| open(*default, name, file, flags, flags_out));
        if code != ffi::SQLITE_OK {
            open_files::note_last();
            return code;
        }
        let synced = folder.map_or(Ok(()), |folder| paths::sync_dir(&folder));
        let state = match synced {
            Err(e) => Err((e.os_error(), ffi::SQLITE_IOERR_DIR_FSYNC)),
            Ok(()) => {
                initial_state(name, flags).map_err(|e| (e.raw_os_error(), ffi::SQLITE_IOERR_FSTAT))
            }
        };
        match state {
            Ok(state) => {
                #[cfg(unix)]
                if !matches!(state, FileState::Nothing) && !name.is_null() {
                    descriptors::note(file, CStr::from_ptr(name));
                }
                wrap(file, state);
            }
            Err((reason, code)) => {
                open_files::note(reason);
                if let Some(methods) = (*file).pMethods.as_ref()
                    && let Some(close) = methods.xClose
                {
                    close(file);
                }
                // So that SQLite does not close it again.
                (*file).pMethods = std::ptr::null();
                return code;
            }
        }
        ffi::SQLITE_OK
    }
}

/// What is kept with a file that was opened just now.
///
/// # Safety
/// `name` is null or what SQLite gave to xOpen.
unsafe fn initial_state(name: ffi::sqlite3_filename, flags: c_int) -> io::Result<FileState> {
    if flags & ffi::SQLITE_OPEN_WAL != 0 {
        return Ok(FileState::Writes(WalBuffer::default()));
    }
    if flags & ffi::SQLITE_OPEN_MAIN_DB != 0 && !name.is_null() {
        // SAFETY: promised by the caller.
        return ConnectionLock::of(unsafe { CStr::from_ptr(name) }).map(FileState::Lock);
    }
    Ok(FileState::Nothing)
}

/// Temporary files have no name.
fn open_named(
    name: ffi::sqlite3_filename,
    open: impl FnOnce(ffi::sqlite3_filename) -> c_int,
) -> c_int {
    if name.is_null() { temporary::open(open) } else { open(name) }
}

fn command_time() -> Option<i64> {
    let milliseconds = command_context::timestamp_us()?.div_euclid(1000);
    Some(milliseconds.saturating_add(UNIX_EPOCH_JULIAN_MS).clamp(0, LAST_JULIAN_MS))
}

/// Milliseconds of the Julian day count.
unsafe extern "C" fn current_time_int64(_: *mut ffi::sqlite3_vfs, now: *mut i64) -> c_int {
    if let Some(time) = command_time() {
        // SAFETY: SQLite passes a valid place for the answer.
        unsafe { *now = time };
        return ffi::SQLITE_OK;
    }
    let Some(Some(DefaultVfs(default))) = DEFAULT.get() else { return ffi::SQLITE_ERROR };
    // SAFETY: the default VFS lives as long as the process, and gets its own address as SQLite
    // would give it.
    unsafe {
        match (**default).xCurrentTimeInt64 {
            Some(clock) => clock(*default, now),
            None => ffi::SQLITE_ERROR,
        }
    }
}

/// Days of the Julian day count.
unsafe extern "C" fn current_time(_: *mut ffi::sqlite3_vfs, now: *mut f64) -> c_int {
    if let Some(time) = command_time() {
        // SAFETY: SQLite passes a valid place for the answer.
        unsafe { *now = time as f64 / 86_400_000.0 };
        return ffi::SQLITE_OK;
    }
    let Some(Some(DefaultVfs(default))) = DEFAULT.get() else { return ffi::SQLITE_ERROR };
    // SAFETY: as in `current_time_int64`.
    unsafe {
        match (**default).xCurrentTime {
            Some(clock) => clock(*default, now),
            None => ffi::SQLITE_ERROR,
        }
    }
}

/// What SQLite says when [`local_time`] refuses.
pub(crate) const LOCAL_TIME_REFUSED: &str = "local time unavailable";

type LocalTime = unsafe extern "C" fn(*const c_void, *mut c_void) -> c_int;

/// Lets SQLite ask us for the local time. The switch is one of SQLite's test controls, is part of
/// every build without SQLITE_UNTESTABLE, and holds for the whole process: outside of a command
/// [`local_time`] answers what SQLite itself would.
fn guard_local_time() {
    let replacement: LocalTime = local_time;
    // SAFETY: the control takes an int and, for 2, a function of this type.
    unsafe {
        ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_LOCALTIME_FAULT, 2 as c_int, replacement)
    };
}

#[cfg(not(windows))]
unsafe extern "C" {
    fn localtime_r(time: *const c_void, tm: *mut c_void) -> *mut c_void;
}

#[cfg(windows)]
unsafe extern "C" {
    fn _localtime64_s(tm: *mut c_void, time: *const c_void) -> c_int;
}

/// Local time is the node's own affair: refused while a command is applied, the system's otherwise.
unsafe extern "C" fn local_time(time: *const c_void, tm: *mut c_void) -> c_int {
    if command_context::is_active() {
        return 1;
    }
    // SAFETY: SQLite passes a `const time_t*` and a `struct tm*`, which we only hand on.
    #[cfg(not(windows))]
    unsafe {
        c_int::from(localtime_r(time, tm).is_null())
    }
    // SAFETY: as above; time_t has 64 bits in the C runtime that SQLite is built for.
    #[cfg(windows)]
    unsafe {
        _localtime64_s(tm, time)
    }
}

/// What is kept with an open file.
pub enum FileState {
    /// The main file of a database: what its connection has locked.
    Lock(ConnectionLock),
    /// A write-ahead log: its writes are gathered.
    Writes(WalBuffer),
    /// Any other file.
    Nothing,
}

/// One for each table of methods that the default VFS uses (a handful); they live as long as the
/// process.
struct Tables(Vec<&'static WrappedMethods>);

// SAFETY: tables of methods are immutable and live as long as the process.
unsafe impl Send for Tables {}

static TABLES: Mutex<Tables> = Mutex::new(Tables(Vec::new()));

/// Watches the writes to `file`, and puts the methods that go with `state` in place.
///
/// # Safety
/// `file` was opened by the default VFS just now, on this thread, and has the size that
/// [`object_size`] says.
pub unsafe fn wrap(file: *mut ffi::sqlite3_file, state: FileState) {
    // SAFETY: an open file has methods, valid as long as the process.
    let original = unsafe { (*file).pMethods };
    if original.is_null() {
        return;
    }
    let kind = match &state {
        FileState::Lock(_) => Kind::Main,
        FileState::Writes(_) => Kind::Log,
        FileState::Nothing => Kind::Other,
    };
    let whole = Whole::new();
    let mut tables = TABLES.lock();
    let known = |t: &&WrappedMethods| std::ptr::eq(t.original, original) && t.kind == kind;
    let known = tables.0.iter().copied().find(known);
    let wrapped = known.unwrap_or_else(|| {
        // SAFETY: as above.
        let methods =
            ffi::sqlite3_io_methods { xWrite: Some(disk_full::write), ..unsafe { *original } };
        let methods = ffi::sqlite3_io_methods {
            xShmMap: methods.xShmMap.and(Some(open_files::shm_map)),
            ..methods
        };
        let methods = match kind {
            Kind::Main => connection_locks::methods(methods),
            Kind::Log => wal_writes::methods(methods),
            _ => methods,
        };
        let table: &'static WrappedMethods =
            Box::leak(Box::new(WrappedMethods { methods, original, kind }));
        tables.0.push(table);
        table
    });
    drop((tables, whole));
    // SAFETY: promised by the caller. The methods that look there are those of the same kind.
    unsafe {
        match state {
            FileState::Lock(lock) => {
                file_state::<ConnectionLock>(file).write(Box::into_raw(Box::new(lock)))
            }
            FileState::Writes(buffer) => {
                file_state::<WalBuffer>(file).write(Box::into_raw(Box::new(buffer)))
            }
            FileState::Nothing => {}
        }
    }
    // SAFETY: the table outlives the file. The pointer is that of the whole `WrappedMethods`, so that
    // `write` may look behind the methods.
    unsafe { (*file).pMethods = std::ptr::from_ref(wrapped).cast() };
}
