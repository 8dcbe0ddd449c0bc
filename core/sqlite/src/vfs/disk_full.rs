//! Telling a full disk from a full table: SQLite says SQLITE_FULL for both.
//!
//! The first is this node's trouble and must stop it; the second (AUTOINCREMENT at its end) is the
//! same on every node, and taking it for the first would let one statement stop the whole cluster,
//! again after each restart. Only a write to a file can find the disk full, so the VFS watches them.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumlite_base::host::fork::Whole;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use crate::vfs::connection_locks::ConnectionLock;
use crate::vfs::wal_writes::WalBuffer;
use crate::vfs::{connection_locks, open_files, wal_writes};

thread_local! {
    static SEEN: Cell<bool> = const { Cell::new(false) };
    #[cfg(test)]
    static PRETEND: Cell<bool> = const { Cell::new(false) };
}

/// Whether a write of this thread found the disk full since [`forget`].
pub fn seen() -> bool {
    SEEN.get()
}

/// Begins to look anew on this thread.
pub fn forget() {
    SEEN.set(false);
}

/// Makes the writes of this thread find the disk full, or no longer so.
#[cfg(test)]
pub(crate) fn pretend(full: bool) {
    PRETEND.set(full);
}

/// The methods of a file with ours in place of some of them, and those that it had. SQLite sees only the
/// first field, at the same address.
#[repr(C)]
pub struct WrappedMethods {
    methods: ffi::sqlite3_io_methods,
    pub original: *const ffi::sqlite3_io_methods,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Main,
    Log,
    Other,
}

/// What is kept with an open file.
pub enum FileState {
    /// The main file of a database: what its connection has locked.
    Lock(ConnectionLock),
    /// A write-ahead log: its writes are gathered.
    Writes(WalBuffer),
    /// Any other file.
    Nothing,
}

/// One for each table of methods that the default VFS uses (a handful); they live as long as the
/// process.
struct Tables(Vec<&'static WrappedMethods>);

// SAFETY: tables of methods are immutable and live as long as the process.
unsafe impl Send for Tables {}

static TABLES: Mutex<Tables> = Mutex::new(Tables(Vec::new()));

/// The size of a file object of the default VFS; behind it [`wrap`] keeps what is ours.
static OBJECT: AtomicUsize = AtomicUsize::new(0);

/// How large a file object must be where one of the default VFS takes `size` bytes.
pub(crate) fn object_size(size: c_int) -> c_int {
    let aligned = usize::try_from(size).unwrap_or(0).next_multiple_of(align_of::<*mut c_void>());
    OBJECT.store(aligned, Ordering::Relaxed);
    c_int::try_from(aligned + size_of::<*mut c_void>()).unwrap_or(c_int::MAX)
}

/// Where the pointer to what is kept with a file lies.
///
/// # Safety
/// `file` has the size that [`object_size`] says.
pub(crate) unsafe fn file_state<T>(file: *mut ffi::sqlite3_file) -> *mut *mut T {
    // SAFETY: within the object, and aligned as SQLite aligns the object itself.
    unsafe { file.cast::<u8>().add(OBJECT.load(Ordering::Relaxed)).cast() }
}

/// Watches the writes to `file`, and puts the methods that go with `state` in place.
///
/// # Safety
/// `file` was opened by the default VFS just now, on this thread, and has the size that
/// [`object_size`] says.
pub unsafe fn wrap(file: *mut ffi::sqlite3_file, state: FileState) {
    // SAFETY: an open file has methods, valid as long as the process.
    let original = unsafe { (*file).pMethods };
    if original.is_null() {
        return;
    }
    let kind = match &state {
        FileState::Lock(_) => Kind::Main,
        FileState::Writes(_) => Kind::Log,
        FileState::Nothing => Kind::Other,
    };
    let whole = Whole::new();
    let mut tables = TABLES.lock();
    let known = |t: &&WrappedMethods| std::ptr::eq(t.original, original) && t.kind == kind;
    let known = tables.0.iter().copied().find(known);
    let wrapped = known.unwrap_or_else(|| {
        // SAFETY: as above.
        let methods = ffi::sqlite3_io_methods { xWrite: Some(write), ..unsafe { *original } };
        let methods = ffi::sqlite3_io_methods {
            xShmMap: methods.xShmMap.and(Some(open_files::shm_map)),
            ..methods
        };
        let methods = match kind {
            Kind::Main => connection_locks::methods(methods),
            Kind::Log => wal_writes::methods(methods),
            _ => methods,
        };
        let table: &'static WrappedMethods =
            Box::leak(Box::new(WrappedMethods { methods, original, kind }));
        tables.0.push(table);
        table
    });
    drop((tables, whole));
    // SAFETY: promised by the caller. The methods that look there are those of the same kind.
    unsafe {
        match state {
            FileState::Lock(lock) => {
                file_state::<ConnectionLock>(file).write(Box::into_raw(Box::new(lock)))
            }
            FileState::Writes(buffer) => {
                file_state::<WalBuffer>(file).write(Box::into_raw(Box::new(buffer)))
            }
            FileState::Nothing => {}
        }
    }
    // SAFETY: the table outlives the file. The pointer is that of the whole `WrappedMethods`, so that
    // `write` may look behind the methods.
    unsafe { (*file).pMethods = std::ptr::from_ref(wrapped).cast() };
}

/// Writes as the default VFS does.
///
/// # Safety
/// That of xWrite, for a file that [`wrap`] was given.
pub unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    #[cfg(test)]
    if PRETEND.get() {
        SEEN.set(true);
        return ffi::SQLITE_FULL;
    }
    // SAFETY: only files that `wrap` was given have this method, so their methods are the first
    // field of a `WrappedMethods`.
    let original = unsafe { &*(*(*file).pMethods.cast::<WrappedMethods>()).original };
    let Some(original_write) = original.xWrite else { return ffi::SQLITE_IOERR_WRITE };
    // SAFETY: the arguments are SQLite's own for this very file.
    let code = unsafe { original_write(file, data, length, offset) };
    if code & 0xff == ffi::SQLITE_FULL {
        SEEN.set(true);
    }
    code
}
