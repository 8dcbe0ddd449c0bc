//! [`ScratchFile`]: a temporary file for our own data, in the same place as SQLite's.

use std::ffi::{CStr, c_int};
use std::ptr;

use rusqlite::ffi;

use super::file::{File, InnerFile, and_then};

/// SQLite's VFSs expect no transfer to exceed the largest page.
const MAX_TRANSFER: usize = 64 << 10;

/// Deleted when dropped. Methods return SQLite result codes.
pub(crate) struct ScratchFile(InnerFile);

// SAFETY: SQLite's files may move between threads, and this one has a single owner.
unsafe impl Send for ScratchFile {}

impl ScratchFile {
    /// Opens an empty file of the VFS named `vfs`, next to the running statement's database.
    pub(crate) fn open(vfs: &CStr) -> Result<ScratchFile, c_int> {
        const FLAGS: c_int = ffi::SQLITE_OPEN_TEMP_JOURNAL
            | ffi::SQLITE_OPEN_READWRITE
            | ffi::SQLITE_OPEN_CREATE
            | ffi::SQLITE_OPEN_EXCLUSIVE
            | ffi::SQLITE_OPEN_DELETEONCLOSE;
        // SAFETY: a VFS that is found is registered, and SQLite's sorter passes the same arguments.
        unsafe {
            let vfs = ffi::sqlite3_vfs_find(vfs.as_ptr());
            if vfs.is_null() {
                return Err(ffi::SQLITE_CANTOPEN);
            }
            InnerFile::open(vfs, ptr::null(), FLAGS, &mut 0, || ()).map(ScratchFile)
        }
    }

    pub(crate) fn read(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        let parts = buffer.chunks_mut(MAX_TRANSFER).zip((offset..).step_by(MAX_TRANSFER));
        parts.fold(ffi::SQLITE_OK, |code, (part, at)| and_then(code, || self.0.read(part, at)))
    }

    pub(crate) fn write(&mut self, bytes: &[u8], offset: i64) -> c_int {
        let parts = bytes.chunks(MAX_TRANSFER).zip((offset..).step_by(MAX_TRANSFER));
        parts.fold(ffi::SQLITE_OK, |code, (part, at)| and_then(code, || self.0.write(part, at)))
    }
}
