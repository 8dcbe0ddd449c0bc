//! [`OpenFile`]: a [`MemoryFile`] as one connection has it open (<https://www.sqlite.org/c3ref/io_methods.html>).

use std::ffi::{c_int, c_void};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};

use quorumlite_base::host::memory_file::MemoryFile;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use super::index::{Index, IndexUser};
use super::quota::TempQuota;
use crate::vfs::connection_locks::{ConnectionLock, FileLocks};

/// What the connections to one file share.
#[derive(Default)]
struct Shared {
    locks: Arc<Mutex<FileLocks>>,
    index: Arc<Mutex<Index>>,
}

/// See the module's documentation. It lies where SQLite has made room for it, and SQLite knows its first field.
#[repr(C)]
pub(super) struct OpenFile {
    methods: *const ffi::sqlite3_io_methods,
    file: Arc<MemoryFile>,
    lock: ConnectionLock,
    index: Arc<Mutex<Index>>,
    /// From when SQLite asks for the index until it lets go of it.
    user: Option<IndexUser>,
    /// Of a temporary file.
    quota: Option<TempQuota>,
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    // No xFetch: pieces go when the file is cut.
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

impl OpenFile {
    /// None where `file` is used by others than SQLite.
    pub(super) fn new(file: Arc<MemoryFile>, quota: Option<TempQuota>) -> Option<OpenFile> {
        let Shared { locks, index } = file.shared()?;
        let (lock, index) = (ConnectionLock::on(locks.clone()), index.clone());
        Some(OpenFile { methods: &METHODS, file, lock, index, user: None, quota })
    }

    fn user(&mut self) -> &mut IndexUser {
        self.user.get_or_insert_with(|| IndexUser::new(self.index.clone()))
    }
}

/// # Safety
/// `file` has these [`METHODS`], and nobody else uses it during the life of the answer: SQLite uses a file from one
/// thread at a time.
unsafe fn ours<'a>(file: *mut ffi::sqlite3_file) -> &'a mut OpenFile {
    // SAFETY: only an `OpenFile` has them.
    unsafe { &mut *file.cast::<OpenFile>() }
}

/// Of a length or a number, which SQLite never gives below 0.
fn unsigned(number: c_int) -> usize {
    usize::try_from(number).unwrap_or(0)
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: SQLite passes one of our files and will not use it again.
    unsafe { file.cast::<OpenFile>().drop_in_place() };
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    data: *mut c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite passes one of our files, and room for `length` bytes, which are written and not read.
    let (open, buf) =
        unsafe { (ours(file), slice::from_raw_parts_mut(data.cast(), unsigned(length))) };
    let is_filled = open.file.read_at(buf, offset.cast_unsigned()) == buf.len();
    if is_filled { ffi::SQLITE_OK } else { ffi::SQLITE_IOERR_SHORT_READ }
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite passes one of our files, and `length` readable bytes.
    let (open, bytes) =
        unsafe { (ours(file), slice::from_raw_parts(data.cast(), unsigned(length))) };
    let offset = offset.cast_unsigned();
    if let Some(Err(code)) =
        open.quota.as_mut().map(|quota| quota.grow_to(offset + bytes.len() as u64))
    {
        return code;
    }
    open.file.write_at(bytes, offset).map_or(ffi::SQLITE_IOERR_NOMEM, |()| ffi::SQLITE_OK)
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, size: i64) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe { ours(file) }.file.set_len(size.cast_unsigned());
    ffi::SQLITE_OK
}

unsafe extern "C" fn sync(_: *mut ffi::sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut i64) -> c_int {
    // SAFETY: SQLite passes one of our files and a place for the answer.
    unsafe { *size = ours(file).file.len().cast_signed() };
    ffi::SQLITE_OK
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    if unsafe { ours(file) }.lock.lock(level) { ffi::SQLITE_OK } else { ffi::SQLITE_BUSY }
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe { ours(file) }.lock.unlock(level);
    ffi::SQLITE_OK
}

unsafe extern "C" fn check_reserved_lock(
    file: *mut ffi::sqlite3_file,
    reserved: *mut c_int,
) -> c_int {
    // SAFETY: SQLite passes one of our files and a place for the answer.
    unsafe { *reserved = c_int::from(ours(file).lock.is_reserved()) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn file_control(_: *mut ffi::sqlite3_file, _: c_int, _: *mut c_void) -> c_int {
    ffi::SQLITE_NOTFOUND
}

/// This and the next are what SQLite takes a disk to have, so that it does the same here.
unsafe extern "C" fn sector_size(_: *mut ffi::sqlite3_file) -> c_int {
    4096
}

unsafe extern "C" fn device_characteristics(_: *mut ffi::sqlite3_file) -> c_int {
    ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE | ffi::SQLITE_IOCAP_SUBPAGE_READ
}

unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    region: c_int,
    size: c_int,
    extend: c_int,
    place: *mut *mut c_void,
) -> c_int {
    // SAFETY: SQLite passes one of our files and a place for the answer.
    unsafe { *place = ours(file).user().region(unsigned(region), unsigned(size), extend != 0) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn shm_lock(
    file: *mut ffi::sqlite3_file,
    first: c_int,
    count: c_int,
    flags: c_int,
) -> c_int {
    // SAFETY: SQLite passes one of our files.
    let user = unsafe { ours(file) }.user();
    let locks = unsigned(first)..unsigned(first) + unsigned(count);
    if flags & ffi::SQLITE_SHM_UNLOCK != 0 {
        user.unlock(locks);
    } else if !user.lock(locks, flags & ffi::SQLITE_SHM_EXCLUSIVE != 0) {
        return ffi::SQLITE_BUSY;
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn shm_barrier(_: *mut ffi::sqlite3_file) {
    fence(Ordering::SeqCst);
}

unsafe extern "C" fn shm_unmap(file: *mut ffi::sqlite3_file, _: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe { ours(file) }.user = None;
    ffi::SQLITE_OK
}
