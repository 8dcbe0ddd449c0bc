//! Writing a transaction's frames to SQLite's write-ahead log at once.
//!
//! SQLite writes each frame in two parts, its page and then its header: six system calls for a
//! transaction of three pages, which is most of what a small transaction costs. Frames are of no use
//! to anybody before the last one of their transaction, which the header tells (its "database size"
//! is not 0, <https://www.sqlite.org/fileformat2.html#walformat>): they wait here for that one. SQLite
//! tells other connections of a transaction only after its last frame was written.
//!
//! Whatever else is done with the file comes after what waits.

use std::ffi::{c_int, c_void};
use std::slice;

use rusqlite::ffi;

#[cfg(unix)]
use crate::vfs::descriptors;
use crate::vfs::wrapped_file::WrappedMethods;
use crate::vfs::{background, disk_full, wrapped_file};

/// The length of a frame's header.
const HEADER: usize = 24;

/// What SQLite is given to write at once: the default VFS takes less than 128 KiB.
const AT_ONCE: usize = 64 << 10;

/// What waits is written once it is longer than this, in bytes: large transactions gain nothing.
const MOST: usize = 256 << 10;

/// What waits to be written to one file.
#[derive(Default)]
pub struct WalBuffer {
    bytes: Vec<u8>,
    /// Where in the file it belongs.
    at: i64,
    /// The position in `bytes` reserved for the header of the last page, until that header arrives.
    missing_header: Option<usize>,
    /// The end of the last unbuffered write. A page that starts there already has its header.
    written_to: i64,
}

impl WalBuffer {
    fn end(&self) -> i64 {
        self.at + self.bytes.len() as i64
    }
}

/// `methods` with ours in the place of those that see or change what is in the file.
pub(crate) fn methods(methods: ffi::sqlite3_io_methods) -> ffi::sqlite3_io_methods {
    ffi::sqlite3_io_methods {
        xWrite: Some(write),
        xRead: Some(read),
        xTruncate: Some(truncate),
        xSync: Some(sync),
        xFileSize: Some(file_size),
        xClose: Some(close),
        ..methods
    }
}

/// What waits for `file`, which [`disk::wrap`] was told to be a write-ahead log.
///
/// # Safety
/// `file` is such a file, is open, and nobody else uses it during this call, nor during the life of
/// the answer: SQLite uses a file from one thread at a time.
unsafe fn buffer<'a>(file: *mut ffi::sqlite3_file) -> &'a mut WalBuffer {
    // SAFETY: `wrap` put the box there, and `close` takes it away.
    unsafe { &mut **wrapped_file::file_state::<WalBuffer>(file) }
}

/// The methods of the default VFS.
///
/// # Safety
/// As [`buffer`].
unsafe fn original<'a>(file: *mut ffi::sqlite3_file) -> &'a ffi::sqlite3_io_methods {
    // SAFETY: the methods of such a file are the first field of a `WrappedMethods`.
    unsafe { &*(*(*file).pMethods.cast::<WrappedMethods>()).original }
}

/// Writes what waits. What cannot be written is forgotten: the caller hears of it, and SQLite then
/// rolls its transaction back.
///
/// # Safety
/// As [`buffer`].
unsafe fn flush(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: promised by the caller.
    let buffer = unsafe { buffer(file) };
    if buffer.bytes.is_empty() {
        return ffi::SQLITE_OK;
    }
    // SAFETY: promised by the caller.
    #[cfg(unix)]
    if !unsafe { descriptors::is_ours(file) } {
        // It would be written over another file.
        buffer.bytes.clear();
        buffer.missing_header = None;
        return ffi::SQLITE_IOERR_WRITE;
    }
    let mut code = ffi::SQLITE_OK;
    let end = buffer.bytes.len();
    let gap = buffer.missing_header.take().map_or(end..end, |at| at..at + HEADER);
    for range in [0..gap.start, gap.end..end] {
        let mut at = buffer.at + range.start as i64;
        for part in buffer.bytes[range].chunks(AT_ONCE) {
            if code == ffi::SQLITE_OK {
                // SAFETY: the bytes live until the call returns.
                code = unsafe {
                    disk_full::write(file, part.as_ptr().cast(), part.len() as c_int, at)
                };
            }
            at += part.len() as i64;
        }
    }
    buffer.bytes.clear();
    code
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite passes one of our files, and `length` readable bytes.
    let (buffer, bytes) = unsafe {
        let length = usize::try_from(length).unwrap_or(0);
        (buffer(file), slice::from_raw_parts(data.cast::<u8>(), length))
    };
    if let Some(at) = buffer.missing_header
        && bytes.len() == HEADER
        && offset == buffer.at + at as i64
    {
        buffer.bytes[at..at + HEADER].copy_from_slice(bytes);
        buffer.missing_header = None;
        let is_due = bytes[4..8] != [0; 4] || buffer.bytes.len() > MOST;
        // SAFETY: as above.
        return if is_due { unsafe { flush(file) } } else { ffi::SQLITE_OK };
    }
    let starts_frame = bytes.len() >= 512 && offset != buffer.written_to;
    let frame = offset - HEADER as i64;
    if !starts_frame || buffer.missing_header.is_some() || frame != buffer.end() {
        // SAFETY: as above.
        let code = unsafe { flush(file) };
        if code != ffi::SQLITE_OK {
            return code;
        }
        buffer.at = frame;
    }
    if !starts_frame {
        buffer.written_to = offset + i64::from(length);
        // SAFETY: the arguments are SQLite's own.
        return unsafe { disk_full::write(file, data, length, offset) };
    }
    buffer.missing_header = Some(buffer.bytes.len());
    buffer.bytes.extend_from_slice(&[0; HEADER]);
    buffer.bytes.extend_from_slice(bytes);
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    data: *mut c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite passes one of our files and its own arguments.
    unsafe {
        let code = flush(file);
        match original(file).xRead {
            Some(read) if code == ffi::SQLITE_OK => read(file, data, length, offset),
            Some(_) => code,
            None => ffi::SQLITE_IOERR_READ,
        }
    }
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, size: i64) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe {
        let code = flush(file);
        match original(file).xTruncate {
            Some(truncate) if code == ffi::SQLITE_OK => truncate(file, size),
            Some(_) => code,
            None => ffi::SQLITE_IOERR_TRUNCATE,
        }
    }
}

unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    // SAFETY: SQLite passes one of our files.
    unsafe {
        let code = match flush(file) {
            ffi::SQLITE_OK => background::before_sync(file),
            code => code,
        };
        match original(file).xSync {
            Some(sync) if code == ffi::SQLITE_OK => sync(file, flags),
            Some(_) => code,
            None => ffi::SQLITE_IOERR_FSYNC,
        }
    }
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut i64) -> c_int {
    // SAFETY: SQLite passes one of our files and a place for the answer.
    unsafe {
        let code = flush(file);
        match original(file).xFileSize {
            Some(file_size) if code == ffi::SQLITE_OK => file_size(file, size),
            Some(_) => code,
            None => ffi::SQLITE_IOERR_FSTAT,
        }
    }
}

/// What still waits belongs to a transaction without an end: nobody misses it.
unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: SQLite passes one of our files and will not use it again; the box is taken away once.
    unsafe {
        #[cfg(unix)]
        descriptors::forget(file);
        let slot = wrapped_file::file_state::<WalBuffer>(file);
        drop(Box::from_raw(*slot));
        *slot = std::ptr::null_mut();
        match original(file).xClose {
            Some(close) => close(file),
            None => ffi::SQLITE_IOERR_CLOSE,
        }
    }
}
