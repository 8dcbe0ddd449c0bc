//! [`ImageFile`]: reads the pages of the live database through SQLite's own file handle.

use std::ffi::c_int;
use std::path::PathBuf;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use rusqlite::{Connection, ffi};

use crate::exec::connection;
use crate::runtime::context;
use crate::runtime::error::bad_image;
use crate::runtime::internal::{node_error, sqlite_io_error};
use crate::state::meta::Applied;
use crate::vfs::checksums::Checksums;
use crate::vfs::connection_locks::checksums_of;
use crate::vfs::page_trailer::{self, PAGE};
use crate::vfs::paths::Files;

pub(crate) struct ImageFile {
    /// Only its file is used. Opened through SQLite, since opening and closing the file by any
    /// other means would drop the locks that SQLite holds on it in this process.
    pub(crate) conn: Mutex<Option<Connection>>,
    pub(crate) applied: Applied,
    pub(crate) len: u64,
    pub(crate) page_size: u32,
    /// `None` if the pages have none.
    pub(crate) checksums: Option<Arc<Checksums>>,
    pub(crate) wal: PathBuf,
    /// The image expires when the WAL exceeds this size.
    pub(crate) max_wal_bytes: u64,
    /// The file has changed since the image was taken.
    pub(crate) is_stale: AtomicBool,
}

impl ImageFile {
    pub(crate) fn open(files: &Files, applied: Applied, max_wal_bytes: u64) -> Result<ImageFile> {
        let conn = connection::open_reader(&files.main)?;
        let len = main_size(&conn)?;
        let mut header = [0; HEADER];
        read_main(&conn, 0, &mut header)?;
        let page_size = check_header(&header, len)?;
        let (wal, max_wal_bytes) = (files.wal.clone(), max_wal_bytes.max(len));
        let (conn, is_stale) = (Mutex::new(Some(conn)), AtomicBool::new(false));
        let checksums = checksums_of(&files.main).filter(|checksums| checksums.has_trailers());
        Ok(ImageFile { conn, applied, len, page_size, checksums, wal, max_wal_bytes, is_stale })
    }

    /// Invalidates the image before the file changes. Waits for a running read.
    pub(crate) fn end(&self) {
        let _no_reads = self.conn.lock();
        self.is_stale.store(true, Ordering::Release);
    }

    /// As [`ImageFile::end`], and closes the file.
    pub(crate) fn close(&self) {
        self.end();
        *self.conn.lock() = None;
    }

    /// The image's applied state.
    pub(crate) fn applied(&self) -> &Applied {
        &self.applied
    }
}

/// As [`read_main`], but skips the byte that is locked on Windows. `bytes` must be zeroed.
pub(crate) fn read_pages(conn: &Connection, offset: u64, bytes: &mut [u8]) -> Result<()> {
    #[cfg(windows)]
    {
        use crate::vfs::file_lock::LOCKED_BYTE;

        if (offset..offset + bytes.len() as u64).contains(&LOCKED_BYTE) {
            let (before, after) = bytes.split_at_mut((LOCKED_BYTE - offset) as usize);
            let parts = [(offset, before), (LOCKED_BYTE + 1, &mut after[1..])];
            let mut parts = parts.into_iter().filter(|(_, part)| !part.is_empty());
            return parts.try_for_each(|(offset, part)| read_main(conn, offset, part));
        }
    }
    read_main(conn, offset, bytes)
}

/// Verifies whole pages from `offset` in the main file, and reports a mismatch unless the page with
/// that number `is_obsolete`.
pub(crate) fn verify_trailers(
    checksums: &Checksums,
    offset: u64,
    bytes: &[u8],
    is_obsolete: impl Fn(u64) -> bool,
) -> Result<()> {
    for (page, index) in bytes.chunks(PAGE).zip(offset / PAGE as u64..) {
        if !page_trailer::is_valid_or_unwritten(page) && !is_obsolete(index + 1) {
            let code = checksums.mismatch("database", index * PAGE as u64);
            return Err(sqlite_io_error(&format!("reading page {}", index + 1), code));
        }
    }
    Ok(())
}

/// The size of SQLite's header, <https://www.sqlite.org/fileformat2.html#the_database_header>.
pub(crate) const HEADER: usize = 100;

/// Checks the header of a database file of `len` bytes and gives its page size.
pub(crate) fn check_header(header: &[u8; HEADER], len: u64) -> Result<u32> {
    if !header.starts_with(b"SQLite format 3\0") {
        return Err(bad_image("it is not an SQLite database"));
    }
    let page_size = match u16::from_be_bytes([header[16], header[17]]) {
        1 => 65_536,
        n => u32::from(n),
    };
    if !page_size.is_power_of_two() || page_size < 512 {
        return Err(bad_image("its page size is wrong"));
    }
    if header[18] != 2 || header[19] != 2 {
        return Err(bad_image("it is not in WAL mode"));
    }
    let pages = u32::from_be_bytes([header[28], header[29], header[30], header[31]]);
    if u64::from(pages) * u64::from(page_size) != len {
        return Err(bad_image("its size does not match its header"));
    }
    Ok(page_size)
}

pub(crate) fn main_size(conn: &Connection) -> Result<u64> {
    let mut size = 0;
    with_file(conn, ffi::SQLITE_FCNTL_FILE_POINTER, |file, methods| {
        // SAFETY: `file` is open and these are its methods, see `with_file`.
        methods.xFileSize.map(|f| unsafe { f(file, &mut size) })
    })?;
    u64::try_from(size).map_err(|_| node_error("SQLITE_MISUSE", "a file of negative size"))
}

/// Fills `bytes` from the main database file of `conn`, without verifying them.
fn read_main(conn: &Connection, offset: u64, bytes: &mut [u8]) -> Result<()> {
    let _raw = context::scoped(|c| &c.raw_reads, true);
    read_file(conn, ffi::SQLITE_FCNTL_FILE_POINTER, offset, bytes)
}

/// Reads the main file (`SQLITE_FCNTL_FILE_POINTER`) or the WAL (`SQLITE_FCNTL_JOURNAL_POINTER`).
pub(crate) fn read_file(
    conn: &Connection,
    pointer: c_int,
    offset: u64,
    bytes: &mut [u8],
) -> Result<()> {
    let (Ok(offset), Ok(len)) = (i64::try_from(offset), c_int::try_from(bytes.len())) else {
        return Err(node_error("SQLITE_MISUSE", "reading beyond what SQLite can address"));
    };
    with_file(conn, pointer, |file, methods| {
        // SAFETY: `file` is open and these are its methods, see `with_file`; the buffer has
        // `len` bytes.
        methods.xRead.map(|f| unsafe { f(file, bytes.as_mut_ptr().cast(), len, offset) })
    })
}

fn with_file(
    conn: &Connection,
    pointer: c_int,
    f: impl FnOnce(*mut ffi::sqlite3_file, &ffi::sqlite3_io_methods) -> Option<c_int>,
) -> Result<()> {
    let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
    // SAFETY: the handle is that of an open connection that the caller has to itself. `pointer`
    // stores a `sqlite3_file*` through its argument; the file stays open, with the same
    // methods, for as long as the connection.
    let (rc, methods) = unsafe {
        let rc = ffi::sqlite3_file_control(
            conn.handle(),
            c"main".as_ptr(),
            pointer,
            (&raw mut file).cast(),
        );
        (rc, if file.is_null() { None } else { (*file).pMethods.as_ref() })
    };
    let rc = match (rc, methods) {
        (ffi::SQLITE_OK, Some(methods)) => f(file, methods).unwrap_or(ffi::SQLITE_MISUSE),
        (ffi::SQLITE_OK, None) => ffi::SQLITE_MISUSE,
        (rc, _) => rc,
    };
    if rc == ffi::SQLITE_OK {
        Ok(())
    } else {
        Err(sqlite_io_error("reading the database file", rc))
    }
}
