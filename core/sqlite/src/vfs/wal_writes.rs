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
use crate::vfs::disk_full::Watched;
use crate::vfs::{background, disk_full};

/// The length of a frame's header.
const HEADER: usize = 24;

/// What SQLite is given to write at once: the default VFS takes less than 128 KiB.
const AT_ONCE: usize = 64 << 10;

/// What waits is written once it is longer than this, in bytes: large transactions gain nothing.
const MOST: usize = 256 << 10;

/// What waits to be written to one file.
#[derive(Default)]
pub struct Waiting {
    bytes: Vec<u8>,
    /// Where in the file it belongs.
    at: i64,
    /// The position in `bytes` reserved for the header of the last page, until that header arrives.
    missing_header: Option<usize>,
    /// The end of the last unbuffered write. A page that starts there already has its header.
    written_to: i64,
}

impl Waiting {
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

/// What waits for `file`, which [`disk_full::watch`] was told to be a write-ahead log.
///
/// # Safety
/// `file` is such a file, is open, and nobody else uses it during this call, nor during the life of
/// the answer: SQLite uses a file from one thread at a time.
unsafe fn waiting<'a>(file: *mut ffi::sqlite3_file) -> &'a mut Waiting {
    // SAFETY: `watch` put the box there, and `close` takes it away.
    unsafe { &mut **disk_full::kept_with::<Waiting>(file) }
}

/// The methods of the default VFS.
///
/// # Safety
/// As [`waiting`].
unsafe fn original<'a>(file: *mut ffi::sqlite3_file) -> &'a ffi::sqlite3_io_methods {
    // SAFETY: the methods of such a file are the first field of a `Watched`.
    unsafe { &*(*(*file).pMethods.cast::<Watched>()).original }
}

/// Writes what waits. What cannot be written is forgotten: the caller hears of it, and SQLite then
/// rolls its transaction back.
///
/// # Safety
/// As [`waiting`].
unsafe fn flush(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: promised by the caller.
    let waiting = unsafe { waiting(file) };
    if waiting.bytes.is_empty() {
        return ffi::SQLITE_OK;
    }
    // SAFETY: promised by the caller.
    #[cfg(unix)]
    if !unsafe { descriptors::is_ours(file) } {
        // It would be written over another file.
        waiting.bytes.clear();
        waiting.missing_header = None;
        return ffi::SQLITE_IOERR_WRITE;
    }
    let mut code = ffi::SQLITE_OK;
    let end = waiting.bytes.len();
    let gap = waiting.missing_header.take().map_or(end..end, |at| at..at + HEADER);
    for range in [0..gap.start, gap.end..end] {
        let mut at = waiting.at + range.start as i64;
        for part in waiting.bytes[range].chunks(AT_ONCE) {
            if code == ffi::SQLITE_OK {
                // SAFETY: the bytes live until the call returns.
                code = unsafe {
                    disk_full::write(file, part.as_ptr().cast(), part.len() as c_int, at)
                };
            }
            at += part.len() as i64;
        }
    }
    waiting.bytes.clear();
    code
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite passes one of our files, and `length` readable bytes.
    let (waiting, bytes) = unsafe {
        let length = usize::try_from(length).unwrap_or(0);
        (waiting(file), slice::from_raw_parts(data.cast::<u8>(), length))
    };
    if let Some(at) = waiting.missing_header
        && bytes.len() == HEADER
        && offset == waiting.at + at as i64
    {
        waiting.bytes[at..at + HEADER].copy_from_slice(bytes);
        waiting.missing_header = None;
        let is_due = bytes[4..8] != [0; 4] || waiting.bytes.len() > MOST;
        // SAFETY: as above.
        return if is_due { unsafe { flush(file) } } else { ffi::SQLITE_OK };
    }
    let starts_frame = bytes.len() >= 512 && offset != waiting.written_to;
    let frame = offset - HEADER as i64;
    if !starts_frame || waiting.missing_header.is_some() || frame != waiting.end() {
        // SAFETY: as above.
        let code = unsafe { flush(file) };
        if code != ffi::SQLITE_OK {
            return code;
        }
        waiting.at = frame;
    }
    if !starts_frame {
        waiting.written_to = offset + i64::from(length);
        // SAFETY: the arguments are SQLite's own.
        return unsafe { disk_full::write(file, data, length, offset) };
    }
    waiting.missing_header = Some(waiting.bytes.len());
    waiting.bytes.extend_from_slice(&[0; HEADER]);
    waiting.bytes.extend_from_slice(bytes);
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
        let slot = disk_full::kept_with::<Waiting>(file);
        drop(Box::from_raw(*slot));
        *slot = std::ptr::null_mut();
        match original(file).xClose {
            Some(close) => close(file),
            None => ffi::SQLITE_IOERR_CLOSE,
        }
    }
}
