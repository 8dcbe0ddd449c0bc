//! [`OpenFile`]: a [`MemoryFile`] as one connection has it open (<https://www.sqlite.org/c3ref/io_methods.html>).

use std::ffi::{c_int, c_void};
use std::sync::Arc;

use quorumlite_base::host::memory_file::MemoryFile;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use super::index::{Index, IndexUser};
use super::quota::TempQuota;
use crate::runtime::context;
use crate::vfs::connection_locks::{ConnectionLock, FileLocks};
use crate::vfs::file::{File, InnerFile, unsigned};
use crate::vfs::page_trailer;

/// What the connections to one file share.
#[derive(Default)]
struct Shared {
    locks: Arc<Mutex<FileLocks>>,
    index: Arc<Mutex<Index>>,
}

pub(super) struct OpenFile {
    file: Arc<MemoryFile>,
    lock: ConnectionLock,
    index: Arc<Mutex<Index>>,
    /// Set while SQLite has the WAL index mapped.
    user: Option<IndexUser>,
    /// Set for temporary files.
    quota: Option<TempQuota>,
    /// Set for a main file: whether its pages get checksums. Only a copy on disk verifies them.
    has_trailers: Option<bool>,
}

impl OpenFile {
    /// `None` if `file` holds shared state that is not SQLite's.
    pub(super) fn new(file: Arc<MemoryFile>, quota: Option<TempQuota>) -> Option<OpenFile> {
        let Shared { locks, index } = file.shared()?;
        let (lock, index) = (ConnectionLock::on(locks.clone()), index.clone());
        Some(OpenFile { file, lock, index, user: None, quota, has_trailers: None })
    }

    /// Marks this as the main file of a database.
    pub(super) fn into_main(self) -> OpenFile {
        let mut header = [0; 32];
        let has_trailers = match self.file.read_at(&mut header, 0) {
            0 => context::with(|c| c.stamps_new_files.get()),
            _ => page_trailer::is_reserved(&header),
        };
        OpenFile { has_trailers: Some(has_trailers), ..self }
    }

    fn user(&mut self) -> &mut IndexUser {
        self.user.get_or_insert_with(|| IndexUser::new(self.index.clone()))
    }
}

// SAFETY: the index keeps its regions while it has a user.
unsafe impl File for OpenFile {
    fn inner(&mut self) -> Option<&mut InnerFile> {
        None
    }

    fn read(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        let is_filled = self.file.read_at(buffer, offset.cast_unsigned()) == buffer.len();
        if is_filled { ffi::SQLITE_OK } else { ffi::SQLITE_IOERR_SHORT_READ }
    }

    fn write(&mut self, bytes: &[u8], offset: i64) -> c_int {
        let offset = offset.cast_unsigned();
        if let Some(Err(code)) =
            self.quota.as_mut().map(|quota| quota.grow_to(offset + bytes.len() as u64))
        {
            return code;
        }
        if offset == 0 && self.has_trailers.is_some() {
            self.has_trailers = Some(page_trailer::is_reserved(bytes));
        }
        let stamped =
            self.has_trailers.filter(|has| *has).and_then(|_| page_trailer::stamped(bytes));
        let bytes = stamped.as_ref().map_or(bytes, |page| &page[..]);
        self.file.write_at(bytes, offset).map_or(ffi::SQLITE_IOERR_NOMEM, |()| ffi::SQLITE_OK)
    }

    fn truncate(&mut self, size: i64) -> c_int {
        self.file.set_len(size.cast_unsigned());
        ffi::SQLITE_OK
    }

    fn sync(&mut self, _: c_int) -> c_int {
        ffi::SQLITE_OK
    }

    fn size(&mut self, size: &mut i64) -> c_int {
        *size = self.file.len().cast_signed();
        ffi::SQLITE_OK
    }

    fn lock(&mut self, level: c_int) -> c_int {
        if self.lock.lock(level) { ffi::SQLITE_OK } else { ffi::SQLITE_BUSY }
    }

    fn unlock(&mut self, level: c_int) -> c_int {
        self.lock.unlock(level);
        ffi::SQLITE_OK
    }

    fn check_reserved_lock(&mut self, reserved: &mut c_int) -> c_int {
        *reserved = self.lock.is_reserved().into();
        ffi::SQLITE_OK
    }

    /// The same as for a disk, so that SQLite behaves the same.
    fn device_characteristics(&mut self) -> c_int {
        ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
    }

    fn shm_map(
        &mut self,
        region: c_int,
        size: c_int,
        extend: bool,
        out: &mut *mut c_void,
    ) -> c_int {
        *out = self.user().region(unsigned(region), unsigned(size), extend);
        ffi::SQLITE_OK
    }

    fn shm_lock(&mut self, first: c_int, count: c_int, flags: c_int) -> c_int {
        let locks = unsigned(first)..unsigned(first) + unsigned(count);
        if flags & ffi::SQLITE_SHM_UNLOCK != 0 {
            self.user().unlock(locks);
        } else if !self.user().lock(locks, flags & ffi::SQLITE_SHM_EXCLUSIVE != 0) {
            return ffi::SQLITE_BUSY;
        }
        ffi::SQLITE_OK
    }

    fn shm_unmap(&mut self, _: c_int) -> c_int {
        self.user = None;
        ffi::SQLITE_OK
    }
}
