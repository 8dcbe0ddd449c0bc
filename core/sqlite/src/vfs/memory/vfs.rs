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
            "SQLite could not register the files of nodes in memory: the process is out of memory",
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

/// The path that `name` is, or else returns what a method of the VFS of real files says to it.
macro_rules! in_memory_or {
    ($method:ident($name:expr $(, $argument:expr)*)) => {{
        // SAFETY: SQLite passes a terminated name, which lives during the call.
        let path = new_files::path(unsafe { CStr::from_ptr($name) });
        let Some(path) = path.filter(|path| MemoryFolder::holds(path)) else {
            let Some(Some(Real(real))) = REAL.get() else { return ffi::SQLITE_IOERR };
            // SAFETY: that VFS is registered, and the arguments are SQLite's own; a file of ours is as large as its.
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
    // SAFETY: SQLite passes room for a file of this VFS, aligned to eight bytes, and maybe a place for the flags.
    unsafe {
        if let Some(flags_out) = flags_out.as_mut() {
            *flags_out = flags;
        }
        Slot::fill(file, opened.ok_or(ffi::SQLITE_CANTOPEN))
    }
}

fn open_named(path: &Path, flags: c_int) -> Option<OpenFile> {
    let folder = MemoryFolder::around(path)?;
    let creates = flags & ffi::SQLITE_OPEN_CREATE != 0;
    OpenFile::new(if creates { folder.make(path) } else { folder.open(path).ok()? }, None)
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
    // For SQLite an empty journal is none.
    let is_so = files::len(path).is_ok_and(|len| len > 0 || flags != ffi::SQLITE_ACCESS_EXISTS);
    // SAFETY: SQLite passes a place for the answer.
    unsafe { *answer = c_int::from(is_so) };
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
        // SAFETY: the name has so many bytes with its end, and SQLite passes room for them.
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
    if MemoryFolder::holds(path) { name() } else { disk::name() }
}
