//! Telling that the process has too many files open: SQLite only says that it cannot open one.

use std::ffi::{c_int, c_void};
use std::io;

use quorumlite_base::host::disk::is_too_many_files;
use rusqlite::ffi;

use crate::runtime::context;
use crate::vfs::wrapped_file::WrappedMethods;

/// Remembers why a file could not be opened just now, on this thread.
pub fn note(reason: Option<i32>) {
    context::with(|c| c.too_many_files.set(reason.is_some_and(is_too_many_files)));
}

/// As [`note`], with the reason that the operating system gave last: what SQLite itself would tell.
pub(crate) fn note_last() {
    note(io::Error::last_os_error().raw_os_error());
}

/// Maps shared memory as the default VFS does; the first time opens a file for it.
///
/// # Safety
/// That of xShmMap, for a file whose methods are those of a [`WrappedMethods`] that had this one.
pub unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    region: c_int,
    size: c_int,
    extend: c_int,
    place: *mut *mut c_void,
) -> c_int {
    // SAFETY: promised by the caller.
    let original = unsafe { &*(*(*file).pMethods.cast::<WrappedMethods>()).original };
    let Some(map) = original.xShmMap else { return ffi::SQLITE_IOERR_SHMMAP };
    // SAFETY: the arguments are SQLite's own for this very file.
    let code = unsafe { map(file, region, size, extend, place) };
    if code != ffi::SQLITE_OK {
        note_last();
    }
    code
}
