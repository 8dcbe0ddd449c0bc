//! The VFS of connections on trial: the files are those of the database, and cannot be changed through it.
//!
//! An object of ours stands in front of each file of the VFS below. Reading goes through; writing does not,
//! whatever SQLite believes. Shared memory is a [`WalIndex`] of the connection's own, and its locks always
//! succeed, as the connection is alone with it, but for those of a recovery and of a checkpoint: these would
//! work on the files.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{Ordering, fence};

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::fork;
use quorumlite_base::host::memory_folder::MemoryFolder;
use rusqlite::{Connection, ffi};

use super::wal_index;
use super::wal_index::WalIndex;
use crate::runtime::context;
use crate::vfs::memory::vfs::vfs_of;

/// The places of the locks that a checkpoint and a recovery take.
const CHECKPOINT_LOCK: c_int = 1;
const RECOVERY_LOCK: c_int = 2;

/// This VFS, which is all that SQLite sees, and that of all other connections to the same files.
#[repr(C)]
struct Overlay {
    vfs: ffi::sqlite3_vfs,
    below: *mut ffi::sqlite3_vfs,
}

/// Whether SQLite wanted to write to a file on this thread since the last call: a transaction has changed more
/// than its page cache may hold.
pub(crate) fn was_refused() -> bool {
    context::with(|c| c.overlay_write_refused.take())
}

/// What SQLite sees of a file. Behind it lies the file of the VFS below.
#[repr(C)]
struct OverlayFile {
    methods: *const ffi::sqlite3_io_methods,
    /// Of the main file, from a `Box`; null for the write-ahead log.
    index: *mut WalIndex,
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    // No xFetch: nothing is mapped.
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

/// The name of the VFS for the database at `path`; it is registered on the first call.
pub fn name(path: &Path) -> Result<&'static CStr> {
    static ON_DISK: OnceLock<Option<&CStr>> = OnceLock::new();
    static IN_MEMORY: OnceLock<Option<&CStr>> = OnceLock::new();
    let (registered, name) = match MemoryFolder::holds(path) {
        true => (&IN_MEMORY, c"quorumlite-memory-overlay"),
        false => (&ON_DISK, c"quorumlite-overlay"),
    };
    let below = vfs_of(path)?;
    fork::once(registered, || register(name, below)).ok_or_else(|| {
        Error::new(
            ErrorKind::Unavailable,
            "SQLITE_VFS",
            "SQLite could not register the files of transactions: the process is out of memory",
        )
        .with_retryable(false)
    })
}

fn register(name: &'static CStr, below: &CStr) -> Option<&'static CStr> {
    // SAFETY: finding a VFS has no precondition but that SQLite is initialized, which the name says.
    let below = unsafe { ffi::sqlite3_vfs_find(below.as_ptr()) };
    if below.is_null() {
        return None;
    }
    // SAFETY: a registered VFS is valid and immutable. Its other methods find their state in pAppData.
    let mut vfs = unsafe { *below };
    vfs.pNext = std::ptr::null_mut();
    vfs.zName = name.as_ptr();
    vfs.szOsFile = c_int::try_from(size_of::<OverlayFile>()).ok()?.checked_add(vfs.szOsFile)?;
    vfs.xOpen = Some(open);
    vfs.xDelete = Some(delete);
    // SQLite keeps the pointer for the life of the process.
    let vfs = Box::into_raw(Box::new(Overlay { vfs, below }));
    // SAFETY: `vfs` is a valid VFS that is never freed nor changed by us again.
    let code = unsafe { ffi::sqlite3_vfs_register(vfs.cast(), 0) };
    (code == ffi::SQLITE_OK).then_some(name)
}

/// The index of a connection that was opened with this VFS, and has no transaction open.
///
/// # Errors
/// This node's own.
pub(crate) fn index_of(conn: &mut Connection) -> Result<&mut WalIndex> {
    let file = wal_index::main_file(conn)?;
    // SAFETY: the main file of such a connection is a `OverlayFile` with an index, which lives until the connection
    // closes it. The connection is borrowed for as long, so SQLite does not use it meanwhile.
    Ok(unsafe { &mut *(*file.cast::<OverlayFile>()).index })
}

/// The file of the VFS below.
///
/// # Safety
/// `file` is as large as this VFS asks for.
unsafe fn inner_file(file: *mut ffi::sqlite3_file) -> *mut ffi::sqlite3_file {
    // SAFETY: promised by the caller; the size of a `OverlayFile` keeps the alignment.
    unsafe { file.cast::<OverlayFile>().add(1).cast() }
}

/// Calls a method of the file behind `file`.
macro_rules! below {
    ($file:expr, $method:ident($($argument:expr),*), $missing:expr) => {{
        // SAFETY: SQLite passes an open file of this VFS, and its own arguments.
        unsafe {
            let file = inner_file($file);
            match (*(*file).pMethods).$method {
                Some(method) => method(file $(, $argument)*),
                None => $missing,
            }
        }
    }};
}

unsafe extern "C" fn open(
    vfs: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: `vfs` is that of an `Overlay`, the one below is registered, the arguments are SQLite's own, and `file` has
    // room for a `OverlayFile` and for a file of the VFS below.
    unsafe {
        let below = (*vfs.cast::<Overlay>()).below;
        (*file).pMethods = std::ptr::null();
        let Some(open) = (*below).xOpen else { return ffi::SQLITE_CANTOPEN };
        let is_main = flags & ffi::SQLITE_OPEN_MAIN_DB != 0;
        if !is_main && flags & ffi::SQLITE_OPEN_WAL == 0 {
            // There is no other journal. What has no name is temporary, and like that of any connection.
            if !name.is_null() {
                return ffi::SQLITE_CANTOPEN;
            }
            return open(below, name, file, flags, flags_out);
        }
        let back = inner_file(file);
        (*back).pMethods = std::ptr::null();
        let code = open(below, name, back, flags, flags_out);
        if code != ffi::SQLITE_OK {
            if let Some(close) = (*back).pMethods.as_ref().and_then(|methods| methods.xClose) {
                close(back);
            }
            return code;
        }
        let index = match is_main {
            true => Box::into_raw(Box::<WalIndex>::default()),
            false => std::ptr::null_mut(),
        };
        file.cast::<OverlayFile>().write(OverlayFile { methods: &METHODS, index });
        ffi::SQLITE_OK
    }
}

unsafe extern "C" fn delete(_: *mut ffi::sqlite3_vfs, _: *const c_char, _: c_int) -> c_int {
    ffi::SQLITE_IOERR_DELETE
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    let code = below!(file, xClose(), ffi::SQLITE_IOERR_CLOSE);
    // SAFETY: the index came from a `Box`, and SQLite has unmapped it and will not use the file again.
    unsafe {
        let index =
            std::mem::replace(&mut (*file.cast::<OverlayFile>()).index, std::ptr::null_mut());
        if !index.is_null() {
            drop(Box::from_raw(index));
        }
    }
    code
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    data: *mut c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    below!(file, xRead(data, length, offset), ffi::SQLITE_IOERR_READ)
}

/// SQLite wants to write before a commit only where the page cache is full.
unsafe extern "C" fn write(_: *mut ffi::sqlite3_file, _: *const c_void, _: c_int, _: i64) -> c_int {
    context::with(|c| c.overlay_write_refused.set(true));
    ffi::SQLITE_IOERR_WRITE
}

unsafe extern "C" fn truncate(_: *mut ffi::sqlite3_file, _: i64) -> c_int {
    ffi::SQLITE_IOERR_TRUNCATE
}

unsafe extern "C" fn sync(_: *mut ffi::sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut i64) -> c_int {
    below!(file, xFileSize(size), ffi::SQLITE_IOERR_FSTAT)
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    if level > ffi::SQLITE_LOCK_SHARED {
        return ffi::SQLITE_BUSY;
    }
    below!(file, xLock(level), ffi::SQLITE_IOERR_LOCK)
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    below!(file, xUnlock(level), ffi::SQLITE_IOERR_UNLOCK)
}

unsafe extern "C" fn check_reserved_lock(
    file: *mut ffi::sqlite3_file,
    result: *mut c_int,
) -> c_int {
    below!(file, xCheckReservedLock(result), ffi::SQLITE_IOERR_CHECKRESERVEDLOCK)
}

/// None is of use here, and some change the file.
unsafe extern "C" fn file_control(_: *mut ffi::sqlite3_file, _: c_int, _: *mut c_void) -> c_int {
    ffi::SQLITE_NOTFOUND
}

unsafe extern "C" fn sector_size(file: *mut ffi::sqlite3_file) -> c_int {
    below!(file, xSectorSize(), 0)
}

unsafe extern "C" fn device_characteristics(file: *mut ffi::sqlite3_file) -> c_int {
    below!(file, xDeviceCharacteristics(), 0)
}

unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    region: c_int,
    size: c_int,
    _: c_int,
    place: *mut *mut c_void,
) -> c_int {
    let region = usize::try_from(region).unwrap_or(usize::MAX);
    if usize::try_from(size) != Ok(wal_index::REGION) || region > usize::from(u16::MAX) {
        return ffi::SQLITE_IOERR_SHMMAP;
    }
    // SAFETY: SQLite asks the main file for it, which has an index, and passes a place for the answer.
    unsafe {
        let Some(index) = (*file.cast::<OverlayFile>()).index.as_mut() else {
            return ffi::SQLITE_IOERR_SHMMAP;
        };
        *place = index.region(region);
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn shm_lock(
    _: *mut ffi::sqlite3_file,
    first: c_int,
    count: c_int,
    flags: c_int,
) -> c_int {
    let takes = ffi::SQLITE_SHM_LOCK | ffi::SQLITE_SHM_EXCLUSIVE;
    let includes = |place: c_int| (first..first.saturating_add(count)).contains(&place);
    if flags & takes == takes && (includes(CHECKPOINT_LOCK) || includes(RECOVERY_LOCK)) {
        return ffi::SQLITE_BUSY;
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn shm_barrier(_: *mut ffi::sqlite3_file) {
    fence(Ordering::SeqCst);
}

unsafe extern "C" fn shm_unmap(_: *mut ffi::sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}
