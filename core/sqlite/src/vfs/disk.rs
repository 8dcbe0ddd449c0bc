//! The VFS for databases on disk: the default one with wrapped files and the current command's
//! clock.
//!
//! Replacing the clock instead of the date functions covers CURRENT_TIMESTAMP, DEFAULTs, triggers
//! and 'now', and keeps SQLite's rules for indexes and generated columns.

use std::ffi::{CStr, c_int, c_void};
use std::sync::OnceLock;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::descriptors::fill_standard;
use quorumlite_base::host::fork;
use rusqlite::ffi;

use crate::runtime::{allocator, command_context};
use crate::vfs::disk_file::DiskFile;
use crate::vfs::file::{InnerFile, Slot};
use crate::vfs::{new_files, open_files, paths, temporary};

const NAME: &CStr = c"quorumlite-disk";

/// 1970-01-01 in milliseconds of the Julian day count that SQLite uses (day 2440587.5).
const UNIX_EPOCH_JULIAN_MS: i64 = 210_866_760_000_000;

/// 9999-12-31 23:59:59.999, the last instant that SQLite's date functions accept.
const LAST_JULIAN_MS: i64 = 464_269_060_799_999;

/// The base VFS, if not the default. `unix-excl` keeps the WAL index in process memory; its lock
/// and the [`FileLock`](crate::vfs::file_lock::FileLock) exclude other users. Windows has no such
/// VFS, so there the index is a file that only this node opens.
const BASE: Option<&CStr> = if cfg!(unix) { Some(c"unix-excl") } else { None };

/// The base VFS as it was when ours was registered; its real clock serves reads.
struct DefaultVfs(*mut ffi::sqlite3_vfs);

// SAFETY: a registered VFS is immutable and lives as long as the process; SQLite itself calls the
// default one from every thread.
unsafe impl Send for DefaultVfs {}
// SAFETY: as above.
unsafe impl Sync for DefaultVfs {}

static DEFAULT: OnceLock<Option<DefaultVfs>> = OnceLock::new();

/// Returns the VFS's name. The first call registers it and hooks local time. It does not become the
/// default, so other SQLite users in this process are unaffected.
pub(crate) fn name() -> quorumlite_base::error::Result<&'static CStr> {
    match fork::once(&DEFAULT, register) {
        Some(_) => Ok(NAME),
        None => Err(Error::new(
            ErrorKind::Unavailable,
            "SQLITE_VFS",
            "SQLite could not register the disk VFS: the process is out of memory, or SQLite was \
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
    vfs.szOsFile = Slot::<DiskFile>::SIZE;
    vfs.xCurrentTime = Some(current_time);
    vfs.xCurrentTimeInt64 = Some(current_time_int64);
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

/// Opens a file of the base VFS as a [`DiskFile`]. A new file's name is durable on return.
unsafe extern "C" fn open(
    _: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    let Some(Some(DefaultVfs(default))) = DEFAULT.get() else { return ffi::SQLITE_CANTOPEN };
    // If the file got a standard stream's descriptor, output could land in it before SQLite moves it.
    let _ = fill_standard();
    // SAFETY: SQLite passes a C string, or null for a temporary file.
    let path = (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) });
    let folder = new_files::folder_of_new(path, flags);
    // SAFETY: the arguments come from SQLite, and the names of temporary files are static.
    let open =
        |name| unsafe { InnerFile::open(*default, name, flags, flags_out, open_files::note_last) };
    let failed = |reason, code| {
        open_files::note(reason);
        code
    };
    let inner = if name.is_null() { temporary::open(open) } else { open(name) };
    let opened = inner.and_then(|inner| {
        if let Some(folder) = folder {
            paths::sync_dir(&folder)
                .map_err(|e| failed(e.os_error(), ffi::SQLITE_IOERR_DIR_FSYNC))?;
        }
        // SAFETY: the default VFS has just opened it.
        unsafe { DiskFile::new(inner, path, flags) }
            .map_err(|e| failed(e.raw_os_error(), ffi::SQLITE_IOERR_FSTAT))
    });
    // SAFETY: `register` has set the size.
    unsafe { Slot::fill(file, opened) }
}

fn command_time() -> Option<i64> {
    let milliseconds = command_context::timestamp_us()?.div_euclid(1000);
    Some(milliseconds.saturating_add(UNIX_EPOCH_JULIAN_MS).clamp(0, LAST_JULIAN_MS))
}

/// Milliseconds of the Julian day count.
unsafe extern "C" fn current_time_int64(_: *mut ffi::sqlite3_vfs, now: *mut i64) -> c_int {
    if let Some(time) = command_time() {
        // SAFETY: SQLite passes a valid output pointer.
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
        // SAFETY: SQLite passes a valid output pointer.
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

/// SQLite's error message when [`local_time`] fails.
pub(crate) const LOCAL_TIME_REFUSED: &str = "local time unavailable";

type LocalTime = unsafe extern "C" fn(*const c_void, *mut c_void) -> c_int;

/// Hooks SQLite's local time through a test control, available unless SQLITE_UNTESTABLE is set. The
/// hook is process-wide, so outside a command [`local_time`] behaves like SQLite's default.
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

/// Refuses local time during a command, and uses the system's otherwise.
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
