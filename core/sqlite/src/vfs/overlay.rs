//! The overlay VFS: a read-only view of the database's files, for speculative execution and
//! snapshot readers.
//!
//! Reads pass through to the underlying VFS. WAL frames that SQLite spills from a full page cache
//! go to a temporary file, and other writes fail. Shared memory is a private
//! [`WalIndex`]. Its locks always succeed, except those for recovery and checkpoints, which would
//! change the files.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::Path;
use std::sync::OnceLock;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::fork;
use quorumlite_base::host::memory_folder::MemoryFolder;
use rusqlite::{Connection, ffi};

use super::file::{File, InnerFile, Slot};
use super::scratch::ScratchFile;
use super::wal_index;
use super::wal_index::WalIndex;
use crate::runtime::budget;
use crate::vfs::memory::vfs::vfs_of;

/// The indexes of the checkpoint and recovery locks.
const CHECKPOINT_LOCK: c_int = 1;
const RECOVERY_LOCK: c_int = 2;

/// This VFS, followed by the underlying one that other connections use.
#[repr(C)]
struct Overlay {
    vfs: ffi::sqlite3_vfs,
    below: *mut ffi::sqlite3_vfs,
}

/// A read-only view of the database file or its write-ahead log.
struct OverlayFile {
    inner: InnerFile,
    /// Used only for the database file.
    index: WalIndex,
    /// Only for the WAL: the name of the underlying VFS.
    spill_vfs: Option<&'static CStr>,
    /// Replaces the WAL from this offset on. The connection cannot move to another snapshot then.
    spilled: Option<(i64, ScratchFile)>,
}

/// The size of a WAL frame's header, which SQLite writes separately from its page.
const FRAME_HEADER: usize = 24;

/// The name of the VFS for the database at `path`; it is registered on the first call.
pub(crate) fn name(path: &Path) -> Result<&'static CStr> {
    static ON_DISK: OnceLock<Option<&CStr>> = OnceLock::new();
    static IN_MEMORY: OnceLock<Option<&CStr>> = OnceLock::new();
    let (registered, name) = match MemoryFolder::is_memory_path(path) {
        true => (&IN_MEMORY, c"quorumlite-memory-overlay"),
        false => (&ON_DISK, c"quorumlite-overlay"),
    };
    let below = vfs_of(path)?;
    fork::once(registered, || register(name, below)).ok_or_else(|| {
        Error::new(
            ErrorKind::Unavailable,
            "SQLITE_VFS",
            "SQLite could not register the overlay VFS: the process is out of memory",
        )
        .with_retryable(false)
    })
}

fn register(name: &'static CStr, below: &CStr) -> Option<&'static CStr> {
    // SAFETY: SQLite is initialized, since the VFS named `below` is registered.
    let below = unsafe { ffi::sqlite3_vfs_find(below.as_ptr()) };
    if below.is_null() {
        return None;
    }
    // SAFETY: a registered VFS is valid and immutable. Its other methods find their state in pAppData.
    let mut vfs = unsafe { *below };
    vfs.pNext = std::ptr::null_mut();
    vfs.zName = name.as_ptr();
    vfs.szOsFile = vfs.szOsFile.max(Slot::<OverlayFile>::SIZE);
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
/// A local failure.
pub(crate) fn index_of(conn: &mut Connection) -> Result<&mut WalIndex> {
    let file = wal_index::main_file(conn)?;
    // SAFETY: the main file of such a connection is a `OverlayFile` with an index, which lives until the connection
    // closes it. The connection is borrowed for as long, so SQLite does not use it meanwhile.
    Ok(unsafe { &mut (*file.cast::<Slot<OverlayFile>>()).file.index })
}

unsafe extern "C" fn open(
    vfs: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: `vfs` belongs to an `Overlay`, the base VFS is registered, the arguments come from
    // SQLite, and `file` is large enough for a file of either VFS.
    unsafe {
        let below = (*vfs.cast::<Overlay>()).below;
        let inner = if flags & (ffi::SQLITE_OPEN_MAIN_DB | ffi::SQLITE_OPEN_WAL) != 0 {
            InnerFile::open(below, name, flags, flags_out, || ())
        } else if let Some(open) = (*below).xOpen.filter(|_| name.is_null()) {
            // Temporary files are writable, as on any connection.
            return open(below, name, file, flags, flags_out);
        } else {
            Err(ffi::SQLITE_CANTOPEN)
        };
        let spill_vfs = (flags & ffi::SQLITE_OPEN_WAL != 0).then(|| CStr::from_ptr((*below).zName));
        let index = WalIndex::default();
        Slot::fill(file, inner.map(|inner| OverlayFile { inner, index, spill_vfs, spilled: None }))
    }
}

extern "C" fn delete(_: *mut ffi::sqlite3_vfs, _: *const c_char, _: c_int) -> c_int {
    ffi::SQLITE_IOERR_DELETE
}

// SAFETY: `shm_map` checks the size, and the index keeps its regions until it is dropped.
unsafe impl File for OverlayFile {
    fn inner(&mut self) -> Option<&mut InnerFile> {
        Some(&mut self.inner)
    }

    fn read(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        match &mut self.spilled {
            Some((start, file)) if offset >= *start => file.read(buffer, offset - *start),
            _ => self.inner.read(buffer, offset),
        }
    }

    /// SQLite first writes the frame after the snapshot's last, or the WAL header if it needs none
    /// of them. Since 3.55 a frame's page precedes its header (`findings/sqlite-wal-write-order.sh`).
    fn write(&mut self, bytes: &[u8], offset: i64) -> c_int {
        if let (None, Some(vfs)) = (&self.spilled, self.spill_vfs) {
            let is_page = offset > 0 && bytes.len() > FRAME_HEADER;
            let start = if is_page { offset - FRAME_HEADER as i64 } else { offset };
            match ScratchFile::open(vfs) {
                Ok(file) => self.spilled = Some((start, file)),
                Err(code) => return code,
            }
        }
        if bytes.len() == FRAME_HEADER {
            budget::credit_page();
        }
        match &mut self.spilled {
            Some((start, file)) if offset >= *start => file.write(bytes, offset - *start),
            _ => ffi::SQLITE_IOERR_WRITE,
        }
    }

    fn truncate(&mut self, _: i64) -> c_int {
        ffi::SQLITE_IOERR_TRUNCATE
    }

    fn sync(&mut self, _: c_int) -> c_int {
        ffi::SQLITE_OK
    }

    fn lock(&mut self, level: c_int) -> c_int {
        if level > ffi::SQLITE_LOCK_SHARED { ffi::SQLITE_BUSY } else { self.inner.lock(level) }
    }

    fn shm_map(&mut self, region: c_int, size: c_int, _: bool, out: &mut *mut c_void) -> c_int {
        let (Ok(region), Ok(wal_index::REGION)) = (u16::try_from(region), usize::try_from(size))
        else {
            return ffi::SQLITE_IOERR_SHMMAP;
        };
        *out = self.index.region(region.into());
        ffi::SQLITE_OK
    }

    fn shm_lock(&mut self, first: c_int, count: c_int, flags: c_int) -> c_int {
        let exclusive = ffi::SQLITE_SHM_LOCK | ffi::SQLITE_SHM_EXCLUSIVE;
        let includes = |lock: c_int| (first..first.saturating_add(count)).contains(&lock);
        if flags & exclusive == exclusive && (includes(CHECKPOINT_LOCK) || includes(RECOVERY_LOCK))
        {
            return ffi::SQLITE_BUSY;
        }
        ffi::SQLITE_OK
    }

    fn shm_unmap(&mut self, _: c_int) -> c_int {
        ffi::SQLITE_OK
    }
}
