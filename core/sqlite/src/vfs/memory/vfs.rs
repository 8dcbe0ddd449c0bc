//! The VFS for in-memory nodes.
//!
//! It is a separate VFS because temporary files have no path to decide by. Real paths go to
//! SQLite's default VFS, for importing files. The clock is that of [`disk`].

use std::ffi::{CStr, c_char, c_int};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::host::{files, fork};
use rusqlite::ffi;

use super::file::OpenFile;
use super::quota::TempQuota;
use crate::vfs::file::Slot;
use crate::vfs::{disk, new_files};

const NAME: &CStr = c"quorumlite-memory";

/// The VFS of real files.
struct Real(*mut ffi::sqlite3_vfs);

// SAFETY: a registered VFS is immutable and lives as long as the process; SQLite uses it from every thread.
unsafe impl Send for Real {}
// SAFETY: as above.
unsafe impl Sync for Real {}

static REAL: OnceLock<Option<Real>> = OnceLock::new();

/// Registers the VFS on the first call, and gives its name.
pub(crate) fn name() -> Result<&'static CStr> {
    let clock = disk::name()?;
    match fork::once(&REAL, || register(clock)) {
        Some(_) => Ok(NAME),
        None => Err(Error::new(
            ErrorKind::Unavailable,
            "SQLITE_VFS",
            "SQLite could not register the in-memory VFS: the process is out of memory",
        )
        .with_retryable(false)),
    }
}

fn register(clock: &CStr) -> Option<Real> {
    // SAFETY: finding a VFS has no precondition, and one that is registered is valid and immutable. Those methods of
    // the clock's that are kept do not look at the address of their VFS.
    let (mut vfs, real, real_size) = unsafe {
        let real = ffi::sqlite3_vfs_find(std::ptr::null());
        (*ffi::sqlite3_vfs_find(clock.as_ptr()).as_ref()?, real, real.as_ref()?.szOsFile)
    };
    vfs.pNext = std::ptr::null_mut();
    vfs.zName = NAME.as_ptr();
    vfs.szOsFile = Slot::<OpenFile>::SIZE.max(real_size);
    vfs.xOpen = Some(open);
    vfs.xDelete = Some(delete);
    vfs.xAccess = Some(access);
    vfs.xFullPathname = Some(full_pathname);
    // SQLite keeps the pointer for the life of the process.
    let vfs = Box::into_raw(Box::new(vfs));
    // SAFETY: `vfs` is a valid VFS that is never freed nor changed by us again.
    let code = unsafe { ffi::sqlite3_vfs_register(vfs, 0) };
    (code == ffi::SQLITE_OK).then_some(Real(real))
}

/// Evaluates to the path if `name` is in memory. Otherwise returns the default VFS's result.
macro_rules! in_memory_or {
    ($method:ident($name:expr $(, $argument:expr)*)) => {{
        // SAFETY: SQLite passes a terminated name, which lives during the call.
        let path = new_files::path(unsafe { CStr::from_ptr($name) });
        let Some(path) = path.filter(|path| MemoryFolder::is_memory_path(path)) else {
            let Some(Some(Real(real))) = REAL.get() else { return ffi::SQLITE_IOERR };
            // SAFETY: the VFS is registered, the arguments come from SQLite, and our `szOsFile` is
            // at least as large as its own.
            return unsafe {
                (**real).$method.map_or(ffi::SQLITE_IOERR, |method| method(*real, $name $(, $argument)*))
            };
        };
        path
    }};
}

unsafe extern "C" fn open(
    _: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    let opened = if name.is_null() {
        let is_journal = flags & ffi::SQLITE_OPEN_SUBJOURNAL != 0;
        OpenFile::new(
            Arc::default(),
            Some(if is_journal { TempQuota::of_journal() } else { TempQuota::new() }),
        )
    } else {
        open_named(in_memory_or!(xOpen(name, file, flags, flags_out)), flags)
    };
    // SAFETY: `file` has this VFS's size and 8-byte alignment; `flags_out` is valid or null.
    unsafe {
        if let Some(flags_out) = flags_out.as_mut() {
            *flags_out = flags;
        }
        Slot::fill(file, opened.ok_or(ffi::SQLITE_CANTOPEN))
    }
}

fn open_named(path: &Path, flags: c_int) -> Option<OpenFile> {
    let folder = MemoryFolder::containing(path)?;
    let creates = flags & ffi::SQLITE_OPEN_CREATE != 0;
    OpenFile::new(if creates { folder.make(path) } else { folder.open(path).ok()? }, None)
        .map(|file| if flags & ffi::SQLITE_OPEN_MAIN_DB != 0 { file.into_main() } else { file })
}

unsafe extern "C" fn delete(_: *mut ffi::sqlite3_vfs, name: *const c_char, sync: c_int) -> c_int {
    let path = in_memory_or!(xDelete(name, sync));
    files::remove_file(path).map_or(ffi::SQLITE_IOERR_DELETE_NOENT, |()| ffi::SQLITE_OK)
}

unsafe extern "C" fn access(
    _: *mut ffi::sqlite3_vfs,
    name: *const c_char,
    flags: c_int,
    answer: *mut c_int,
) -> c_int {
    let path = in_memory_or!(xAccess(name, flags, answer));
    // SQLite treats an empty journal as missing.
    let is_accessible =
        files::len(path).is_ok_and(|len| len > 0 || flags != ffi::SQLITE_ACCESS_EXISTS);
    // SAFETY: SQLite passes a valid output pointer.
    unsafe { *answer = c_int::from(is_accessible) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn full_pathname(
    _: *mut ffi::sqlite3_vfs,
    name: *const c_char,
    capacity: c_int,
    full: *mut c_char,
) -> c_int {
    let length = in_memory_or!(xFullPathname(name, capacity, full)).as_os_str().len();
    if c_int::try_from(length).is_ok_and(|length| length < capacity) {
        // SAFETY: the name has `length + 1` bytes with its NUL, and they fit in `capacity`.
        unsafe { std::ptr::copy_nonoverlapping(name, full, length + 1) };
        return ffi::SQLITE_OK;
    }
    ffi::SQLITE_CANTOPEN
}

/// The name of the VFS through which the database at `path` is used.
///
/// # Errors
/// It cannot be registered.
pub(crate) fn vfs_of(path: &Path) -> quorumlite_base::error::Result<&'static CStr> {
    if MemoryFolder::is_memory_path(path) { name() } else { disk::name() }
}
