//! [`Background`]: what a checkpoint writes goes to the disk in small pieces.
//!
//! SQLite would hand over megabytes with one sync, and the syncs of the log, with every write, would wait behind them.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::io;

use quorumlite_base::host::write_back::Trickle;
use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::Scoped;
use crate::vfs::disk_full;

/// While it lives, nobody waits for what this thread writes and syncs.
pub(crate) struct Background {
    _scope: Scoped<Option<Trickle>>,
}

impl Background {
    pub(crate) fn begin() -> Background {
        Background { _scope: context::scoped(|c| &c.write_pacing, Some(Trickle::begin())) }
    }
}

/// xWrite of a main file.
///
/// # Safety
/// As [`disk_full::write`].
pub(crate) unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: promised by the caller.
    let code = unsafe { disk_full::write(file, data, length, offset) };
    let Some(mut trickle) =
        context::with(|c| c.write_pacing.get()).filter(|_| code == ffi::SQLITE_OK)
    else {
        return code;
    };
    let is_due = trickle.wrote(length.unsigned_abs().into());
    context::with(|c| c.write_pacing.set(Some(trickle)));
    if !is_due {
        return ffi::SQLITE_OK;
    }
    // SAFETY: as above.
    unsafe { send(file, Trickle::send_all) }
}

/// To be called before a write-ahead log is synced. Gives a code of SQLite's.
///
/// # Safety
/// The default VFS has opened `file`.
pub(crate) unsafe fn before_sync(file: *mut ffi::sqlite3_file) -> c_int {
    let Some(trickle) = context::with(|c| c.write_pacing.get()) else { return ffi::SQLITE_OK };
    // SAFETY: promised by the caller.
    unsafe { send(file, |file| trickle.send_range(file, file.metadata()?.len())) }
}

/// A failure here is one of the sync, which would not tell it again.
#[cfg(unix)]
unsafe fn send(file: *mut ffi::sqlite3_file, how: impl FnOnce(&File) -> io::Result<()>) -> c_int {
    // SAFETY: promised by the callers.
    match unsafe { super::descriptors::borrow(file, how) } {
        None | Some(Ok(())) => ffi::SQLITE_OK,
        Some(Err(e)) if e.kind() == io::ErrorKind::StorageFull => ffi::SQLITE_FULL,
        Some(Err(_)) => ffi::SQLITE_IOERR_FSYNC,
    }
}

#[cfg(not(unix))]
unsafe fn send(_: *mut ffi::sqlite3_file, _: impl FnOnce(&File) -> io::Result<()>) -> c_int {
    ffi::SQLITE_OK
}
