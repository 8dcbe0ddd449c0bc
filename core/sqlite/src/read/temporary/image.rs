//! [`Image`]: a copy of the temporary database of a connection, page by page.

use std::ffi::CStr;

use quorumlite_base::error::Result;
use rusqlite::{Connection, ffi};

use crate::runtime::{error, internal};

/// The default is an empty database.
#[derive(Default)]
pub(crate) struct Image {
    copy: Option<Connection>,
    pub(crate) pages: u32,
}

impl Image {
    /// The size of the temporary database of `conn`, in pages.
    pub(crate) fn page_count(conn: &Connection) -> Result<u32> {
        internal::with(conn, "PRAGMA temp.page_count", |s| s.query_row([], |row| row.get(0)))
    }

    /// Copies the temporary database without reading the main one.
    pub(crate) fn of(conn: &Connection) -> Result<Image> {
        let copy = Connection::open_in_memory().map_err(error::internal)?;
        let pages = copy_pages((conn, c"temp"), (&copy, c"main"))?;
        Ok(Image { copy: (pages > 0).then_some(copy), pages })
    }

    /// Restores the copy into a connection without temporary objects.
    pub(crate) fn restore_into(&self, conn: &Connection) -> Result<()> {
        let Some(copy) = &self.copy else { return Ok(()) };
        copy_pages((copy, c"main"), (conn, c"temp")).map(drop)
    }
}

/// Returns the number of pages copied (<https://www.sqlite.org/backup.html>).
fn copy_pages(from: (&Connection, &CStr), to: (&Connection, &CStr)) -> Result<u32> {
    // SAFETY: both handles are open and exclusive to this thread, and the names are C strings. The
    // backup is not used after it is finished.
    let (code, pages) = unsafe {
        let (source, target) = (from.0.handle(), to.0.handle());
        let backup = ffi::sqlite3_backup_init(target, to.1.as_ptr(), source, from.1.as_ptr());
        if backup.is_null() {
            (ffi::sqlite3_extended_errcode(target), 0)
        } else {
            let code = ffi::sqlite3_backup_step(backup, -1);
            let pages = ffi::sqlite3_backup_pagecount(backup);
            ffi::sqlite3_backup_finish(backup);
            (code, pages)
        }
    };
    if code == ffi::SQLITE_DONE {
        return Ok(pages.unsigned_abs());
    }
    let failure = rusqlite::Error::SqliteFailure(ffi::Error::new(code), None);
    Err(error::internal(failure).context("copying the temporary tables of a session"))
}
