//! [`MainFile`]: reads a snapshot in large blocks, past SQLite's page cache.
//!
//! While a read transaction has an empty WAL or none, its locks keep the database file from
//! changing, and that file is its snapshot. The VFS shows each snapshot in that way. The reads use
//! SQLite's own descriptor, because closing another would release the locks of the whole process.

use std::ffi::c_int;
use std::marker::PhantomData;
use std::ptr::null_mut;

use quorumlite_base::error::Result;
use rusqlite::ffi::{self, sqlite3_file};

use crate::error::from_code;

/// SQLite itself never asks a VFS for more than its largest page.
const MAX_READ_BYTES: usize = 64 << 10;
/// SQLite locks the bytes from this offset, and stores nothing in their page. On Windows, those
/// cannot be read.
const LOCK_OFFSET: u64 = 1 << 30;

/// The file of a connection's main database.
pub(crate) struct MainFile<'a> {
    file: *mut sqlite3_file,
    page_size: usize,
    connection: PhantomData<&'a rusqlite::Connection>,
}

impl<'a> MainFile<'a> {
    /// `sqlite` must have begun to read in a transaction. Returns `None` if a WAL may have a part of
    /// its snapshot.
    pub(crate) fn of(sqlite: &'a rusqlite::Connection, page_size: u32) -> Option<MainFile<'a>> {
        if let Some(journal) = open_file(sqlite, ffi::SQLITE_FCNTL_JOURNAL_POINTER) {
            let mut bytes = -1;
            // SAFETY: the file is open.
            unsafe { (*(*journal).pMethods).xFileSize?(journal, &raw mut bytes) };
            if bytes != 0 {
                return None;
            }
        }
        let file = open_file(sqlite, ffi::SQLITE_FCNTL_FILE_POINTER)?;
        Some(MainFile { file, page_size: page_size as usize, connection: PhantomData })
    }

    /// Fills `pages` from `offset`, which is a multiple of 64 KiB.
    pub(crate) fn read(&self, offset: u64, pages: &mut [u8]) -> Result<()> {
        for (offset, block) in
            (offset..).step_by(MAX_READ_BYTES).zip(pages.chunks_mut(MAX_READ_BYTES))
        {
            let skipped = if offset == LOCK_OFFSET { self.page_size } else { 0 };
            let (lock_page, block) = block.split_at_mut(skipped);
            lock_page.fill(0);
            self.read_block(offset + skipped as u64, block)?;
        }
        Ok(())
    }

    fn read_block(&self, offset: u64, block: &mut [u8]) -> Result<()> {
        let (start, len) = (block.as_mut_ptr().cast(), block.len() as c_int);
        // SAFETY: the file is open for as long as its connection, and `start` has `len` bytes.
        let code = unsafe {
            let read = (*(*self.file).pMethods).xRead;
            read.map_or(ffi::SQLITE_IOERR_READ, |read| read(self.file, start, len, offset as i64))
        };
        match code {
            // As for SQLite, the missing end of the last page is zeros.
            ffi::SQLITE_OK | ffi::SQLITE_IOERR_SHORT_READ => Ok(()),
            code => Err(from_code(code, ffi::Error::new(code).to_string())),
        }
    }
}

/// The file that the `operation` of `sqlite3_file_control` names, if it is open.
fn open_file(sqlite: &rusqlite::Connection, operation: c_int) -> Option<*mut sqlite3_file> {
    let mut file = null_mut::<sqlite3_file>();
    // SAFETY: the connection is open, and the operation stores a pointer to one of its files.
    unsafe {
        let argument = (&raw mut file).cast();
        ffi::sqlite3_file_control(sqlite.handle(), c"main".as_ptr(), operation, argument);
        (!file.is_null() && !(*file).pMethods.is_null()).then_some(file)
    }
}
