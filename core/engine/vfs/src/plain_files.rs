//! Tells the node about the databases outside its places, which the next VFS handles.
//!
//! Such a file may be a replicated one that was just renamed, and that the node must complete
//! before it is read. And if the application writes to it, the node warns that it is not
//! replicated, or adopts it once it is renamed into a place.
//!
//! In a folder of `run --files`, such a database and its journals are replicated as ordinary files.
//! Each commit then waits for that, because SQLite does not sync the last step of all commits.

use std::ffi::{CStr, c_char, c_int, c_void};

use rusqlite::ffi::{self, sqlite3_file, sqlite3_int64, sqlite3_io_methods};

use crate::errors::SQLITE_IOERR_COMMIT_UNKNOWN;
use crate::folders::ReplicatedFolders;
use crate::methods::guard;
use crate::mount::Mount;
use crate::path_bytes::path_of;

/// Follows the next VFS's data in a `sqlite3_file`, whose `pMethods` points here.
#[repr(C)]
struct Watch {
    methods: sqlite3_io_methods,
    original: *const sqlite3_io_methods,
    /// SQLite keeps it until the file is closed.
    name: *const c_char,
    is_wal: bool,
}

/// The size of a `sqlite3_file` with a watch, if the next VFS needs `next_size` bytes.
pub(crate) fn size_with_watch(next_size: c_int) -> usize {
    offset_of_watch(next_size) + size_of::<Watch>()
}

fn offset_of_watch(next_size: c_int) -> usize {
    (next_size as usize).next_multiple_of(align_of::<Watch>())
}

/// Reports a database that the next VFS has just opened, and arranges to report the first write to
/// it or to its WAL, and to replicate its commits.
///
/// # Safety
/// The arguments must be those of a successful `xOpen`, and `file` must have [`size_with_watch`]
/// bytes.
pub(crate) unsafe fn watch(
    file: *mut sqlite3_file,
    next_size: c_int,
    name: *const c_char,
    flags: c_int,
) {
    let is_wal = flags & ffi::SQLITE_OPEN_WAL != 0;
    let is_database = flags & ffi::SQLITE_OPEN_MAIN_DB != 0;
    if name.is_null() || !is_wal && !is_database || Mount::with_places().is_empty() {
        return;
    }
    // SAFETY: see above. SQLite aligns a file to 8 bytes, and version 3 has all methods.
    unsafe {
        let original = (*file).pMethods;
        // Another copy of this library has version 2, and knows its files by their methods.
        if original.is_null() || (*original).iVersion != 3 {
            return;
        }
        if is_database {
            report(CStr::from_ptr(name), false, false);
        }
        let mut methods = sqlite3_io_methods { xWrite: Some(first_write), ..*original };
        if is_database && ReplicatedFolders::of_process().is_some() {
            methods.xFileControl = Some(file_control);
        }
        let watch = file.byte_add(offset_of_watch(next_size)).cast::<Watch>();
        watch.write(Watch { methods, original, name, is_wal });
        (*file).pMethods = watch.cast();
    }
}

unsafe extern "C" fn first_write(
    file: *mut sqlite3_file,
    bytes: *const c_void,
    len: c_int,
    offset: sqlite3_int64,
) -> c_int {
    // SAFETY: only the methods of a `Watch` have this function. The arguments are passed on
    // unchanged.
    unsafe {
        let watch = (*file).pMethods.cast::<Watch>().cast_mut();
        let Watch { original, name, is_wal, .. } = watch.read();
        report(CStr::from_ptr(name), is_wal, true);
        let Some(write) = (*original).xWrite else { return ffi::SQLITE_IOERR_WRITE };
        let code = with_methods(file, original, || write(file, bytes, len, offset));
        // Only now, because another watch below this one has just done the same.
        (*watch).methods.xWrite = (*original).xWrite;
        code
    }
}

/// Runs `call` while `file` has its `original` methods. Those may belong to another [`Watch`], if
/// this VFS is in the chain twice, and that one also finds itself through the file.
///
/// # Safety
/// `file` must be open, and in a call of one of its methods.
unsafe fn with_methods(
    file: *mut sqlite3_file,
    original: *const sqlite3_io_methods,
    call: impl FnOnce() -> c_int,
) -> c_int {
    // SAFETY: see above. SQLite uses a file on one thread at a time.
    unsafe {
        let watch = (*file).pMethods;
        (*file).pMethods = original;
        let code = call();
        (*file).pMethods = watch;
        code
    }
}

unsafe extern "C" fn file_control(
    file: *mut sqlite3_file,
    op: c_int,
    argument: *mut c_void,
) -> c_int {
    // SAFETY: only the methods of a `Watch` have this function. The arguments are passed on
    // unchanged.
    unsafe {
        let Watch { original, name, .. } = (*file).pMethods.cast::<Watch>().read();
        if op == ffi::SQLITE_FCNTL_COMMIT_PHASETWO && !replicate_commit(CStr::from_ptr(name)) {
            return SQLITE_IOERR_COMMIT_UNKNOWN;
        }
        let Some(control) = (*original).xFileControl else { return ffi::SQLITE_NOTFOUND };
        with_methods(file, original, || control(file, op, argument))
    }
}

/// Returns false if the database `name` is in a replicated folder, and its commit may be lost.
fn replicate_commit(name: &CStr) -> bool {
    let Some((folders, path)) = ReplicatedFolders::of_process().zip(path_of(name.to_bytes()))
    else {
        return true;
    };
    !folders.contains(path) || folders.replicate(path, false)
}

fn report(name: &CStr, is_wal: bool, is_written: bool) {
    let Ok(name) = name.to_str() else { return };
    let path = name.strip_suffix("-wal").filter(|_| is_wal).unwrap_or(name);
    guard(|| {
        for mount in Mount::with_places() {
            // The file must stay usable without the node.
            _ = mount.report_plain_file(path, is_written);
        }
        Ok(())
    });
}
