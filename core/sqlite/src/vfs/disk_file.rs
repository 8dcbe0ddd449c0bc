//! [`DiskFile`]: a file of SQLite's default VFS, with our locking, buffering, checksums and error
//! tracking.

use std::ffi::{CStr, CString, c_int, c_void};
use std::io;
use std::sync::Arc;

use rusqlite::ffi;

use super::checksums::Checksums;
use super::connection_locks::ConnectionLock;
#[cfg(unix)]
use super::descriptors::Descriptor;
use super::file::{File, InnerFile, and_then};
use super::growth::GrowthLimit;
use super::wal_frames::{FrameTracker, WalFrames};
use super::wal_writes::WalBuffer;
use super::{background, disk_full, open_files};

/// Fields drop in order. The descriptor and the lock must be released before the file is closed,
/// because whoever opens the database after its last connection has to claim it again.
pub(super) struct DiskFile {
    descriptor: Option<Descriptor>,
    kind: Kind,
    /// `None` for journals and temporary files.
    checksums: Option<Arc<Checksums>>,
    frames: FrameTracker,
    inner: InnerFile,
    limit: Option<GrowthLimit>,
}

enum Kind {
    Database(ConnectionLock),
    /// Frames still buffered at close belong to an unfinished transaction, and are discarded.
    Wal(WalBuffer),
    Other,
}

/// Windows has no descriptors to track.
#[cfg(not(unix))]
enum Descriptor {}

#[cfg(not(unix))]
impl Descriptor {
    unsafe fn track(_: &mut InnerFile, _: &CStr) -> Option<Self> {
        None
    }

    fn is_ours(&self) -> bool {
        match *self {}
    }

    fn file(&self) -> &std::fs::File {
        match *self {}
    }
}

impl DiskFile {
    /// # Safety
    /// The default VFS has opened `inner`.
    pub(super) unsafe fn new(
        mut inner: InnerFile,
        name: Option<&CStr>,
        flags: c_int,
    ) -> io::Result<Self> {
        let limit = GrowthLimit::of(name, flags);
        let kind = match name {
            _ if flags & ffi::SQLITE_OPEN_WAL != 0 => Kind::Wal(WalBuffer::default()),
            Some(name) if flags & ffi::SQLITE_OPEN_MAIN_DB != 0 => {
                Kind::Database(ConnectionLock::of(name)?)
            }
            _ => Kind::Other,
        };
        let checksums = match (&kind, name) {
            (Kind::Database(lock), _) if !lock.checksums().detect(&mut inner) => {
                return Err(io::Error::last_os_error());
            }
            (Kind::Database(lock), _) => Some(lock.checksums()),
            (Kind::Wal(_), Some(name)) => {
                let main = name.to_bytes().strip_suffix(b"-wal").unwrap_or_default();
                Some(ConnectionLock::of(&CString::new(main)?)?.checksums())
            }
            _ => None,
        };
        let name = name.filter(|_| !matches!(kind, Kind::Other));
        // SAFETY: the file is the default VFS's, and is dropped after the descriptor.
        let descriptor = name.and_then(|name| unsafe { Descriptor::track(&mut inner, name) });
        Ok(DiskFile { descriptor, kind, checksums, frames: FrameTracker::default(), inner, limit })
    }

    fn read_verified(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        let Some(checksums) = &self.checksums else { return self.inner.read(buffer, offset) };
        let is_wal = matches!(self.kind, Kind::Wal(_));
        // A read outside a snapshot, such as a connection's first, may overlap a write.
        for _ in 0..3 {
            let code = self.inner.read(buffer, offset);
            if !matches!(code, ffi::SQLITE_OK | ffi::SQLITE_IOERR_SHORT_READ)
                || !is_wal && checksums.accepts(buffer, code != ffi::SQLITE_OK)
            {
                return code;
            }
            if is_wal && let Some(is_first) = self.frames.read(&checksums.wal, buffer, offset) {
                if is_first {
                    checksums.see_first_page(buffer);
                }
                return code;
            }
        }
        if !self.descriptor.as_ref().is_none_or(Descriptor::is_ours) {
            return ffi::SQLITE_IOERR_READ;
        }
        checksums.mismatch(if is_wal { "WAL" } else { "database" }, offset.cast_unsigned())
    }

    /// The shared checksums, if this file is a WAL.
    fn wal(&self) -> Option<&WalFrames> {
        self.checksums.as_ref().filter(|_| matches!(self.kind, Kind::Wal(_))).map(|c| &c.wal)
    }

    /// Call this before the file is written or truncated at `offset`.
    fn before_change(&self, offset: i64) -> c_int {
        self.wal().filter(|_| offset == 0).map_or(ffi::SQLITE_OK, WalFrames::restart)
    }

    fn flush(&mut self) -> c_int {
        let Kind::Wal(buffer) = &mut self.kind else { return ffi::SQLITE_OK };
        let code = buffer
            .flush(&mut |bytes, at| write_checked(&mut self.inner, &self.descriptor, bytes, at));
        if code != ffi::SQLITE_OK {
            // The uncommitted frames are lost, which is not damage.
            self.frames = FrameTracker::default();
        }
        code
    }
}

/// Writes unless the descriptor now refers to another file.
fn write_checked(
    file: &mut InnerFile,
    descriptor: &Option<Descriptor>,
    bytes: &[u8],
    at: i64,
) -> c_int {
    if descriptor.as_ref().is_none_or(Descriptor::is_ours) {
        disk_full::write(file, bytes, at)
    } else {
        ffi::SQLITE_IOERR_WRITE
    }
}

// SAFETY: the default VFS provides the shared memory.
unsafe impl File for DiskFile {
    const EXPOSES_INNER: bool = true;

    fn inner(&mut self) -> Option<&mut InnerFile> {
        Some(&mut self.inner)
    }

    fn read(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        and_then(self.flush(), || self.read_verified(buffer, offset))
    }

    fn write(&mut self, bytes: &[u8], offset: i64) -> c_int {
        if self.limit.as_mut().is_some_and(|limit| !limit.allows(&mut self.inner, bytes, offset)) {
            // No frames may stay buffered, because the WAL is truncated next.
            return and_then(self.flush(), disk_full::refuse);
        }
        let prepared = self.before_change(offset);
        if prepared != ffi::SQLITE_OK {
            return prepared;
        }
        let DiskFile { descriptor, kind, checksums, frames, inner, .. } = self;
        if let Kind::Wal(buffer) = kind {
            let code = buffer
                .write(bytes, offset, &mut |bytes, at| write_checked(inner, descriptor, bytes, at));
            if let (ffi::SQLITE_OK, Some(checksums)) = (code, checksums.as_ref()) {
                frames.wrote(&checksums.wal, bytes, offset);
            }
            return code;
        }
        let stamped = checksums.as_ref().and_then(|checksums| checksums.stamp(bytes, offset));
        let bytes = stamped.as_ref().map_or(bytes, |page| &page[..]);
        let code = disk_full::write(inner, bytes, offset);
        match descriptor {
            Some(database) => {
                and_then(code, || background::after_write(database.file(), bytes.len()))
            }
            None => code,
        }
    }

    fn truncate(&mut self, size: i64) -> c_int {
        let code = and_then(self.flush(), || self.before_change(size));
        and_then(code, || self.inner.truncate(size))
    }

    fn sync(&mut self, flags: c_int) -> c_int {
        let mut code = self.flush();
        if let (Kind::Wal(_), Some(wal)) = (&self.kind, &self.descriptor) {
            code = and_then(code, || background::before_sync(wal.file()));
        }
        let committed = self.wal().map(WalFrames::committed);
        code = and_then(code, || self.inner.sync(flags));
        if let (ffi::SQLITE_OK, Some(wal), Some(committed)) = (code, self.wal(), committed) {
            wal.synced(committed);
        }
        match (code, &self.kind, &self.descriptor) {
            // SQLite discards the WAL after this sync, so the pages must be in the right file.
            (ffi::SQLITE_OK, Kind::Database(_), Some(database)) if !database.is_ours() => {
                ffi::SQLITE_IOERR_FSYNC
            }
            (code, ..) => code,
        }
    }

    fn size(&mut self, size: &mut i64) -> c_int {
        and_then(self.flush(), || self.inner.size(size))
    }

    fn lock(&mut self, level: c_int) -> c_int {
        let Kind::Database(lock) = &mut self.kind else { return self.inner.lock(level) };
        and_then(lock.claim(&mut self.inner), || {
            if lock.lock(level) { ffi::SQLITE_OK } else { ffi::SQLITE_BUSY }
        })
    }

    fn unlock(&mut self, level: c_int) -> c_int {
        let Kind::Database(lock) = &mut self.kind else { return self.inner.unlock(level) };
        lock.unlock(level);
        ffi::SQLITE_OK
    }

    fn check_reserved_lock(&mut self, reserved: &mut c_int) -> c_int {
        let Kind::Database(lock) = &self.kind else {
            return self.inner.check_reserved_lock(reserved);
        };
        *reserved = lock.is_reserved().into();
        ffi::SQLITE_OK
    }

    /// SQLite would otherwise read parts of overflow pages, which cannot be verified.
    fn device_characteristics(&mut self) -> c_int {
        self.inner.device_characteristics() & !ffi::SQLITE_IOCAP_SUBPAGE_READ
    }

    fn shm_map(
        &mut self,
        region: c_int,
        size: c_int,
        extend: bool,
        out: &mut *mut c_void,
    ) -> c_int {
        let code = self.inner.shm_map(region, size, extend, out);
        if code != ffi::SQLITE_OK {
            // The first call may open a file.
            open_files::note_last();
        }
        code
    }
}
