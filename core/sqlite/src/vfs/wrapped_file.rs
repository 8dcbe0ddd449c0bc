//! The layout of a file that the disk VFS has wrapped: the base VFS's file object, then a pointer
//! to our state.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicUsize, Ordering};

use rusqlite::ffi;

/// The methods of a file with ours in place of some of them, and those that it had. SQLite sees only the
/// first field, at the same address.
#[repr(C)]
pub struct WrappedMethods {
    pub(crate) methods: ffi::sqlite3_io_methods,
    pub original: *const ffi::sqlite3_io_methods,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Main,
    Log,
    Other,
}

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
