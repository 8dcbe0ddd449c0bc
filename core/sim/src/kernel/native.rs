//! Access to the C library's own functions, bypassing the interception in `calls.rs`.

use std::ffi::{CStr, c_int, c_long, c_void};
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use libc::timespec;

/// Looks up the real C library function with this name and type.
macro_rules! real {
    ($name:literal: $type:ty) => {{
        static FOUND: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
        std::mem::transmute::<*mut c_void, $type>(find($name, &FOUND))
    }};
}
pub(super) use real;

pub(super) fn find(name: &CStr, found: &AtomicPtr<c_void>) -> *mut c_void {
    if found.load(Ordering::Relaxed).is_null() {
        // SAFETY: the name is a C string.
        found.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) }, Ordering::Relaxed);
    }
    found.load(Ordering::Relaxed)
}

pub(super) fn real_syscall() -> unsafe extern "C" fn(c_long, ...) -> c_long {
    // SAFETY: that is its type.
    unsafe { real!(c"syscall": unsafe extern "C" fn(c_long, ...) -> c_long) }
}

pub(super) fn real_futex(word: &AtomicU32, operation: c_int, value: u32) {
    let operation = operation | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: `word` is valid, and neither operation reads further arguments.
    unsafe { real_syscall()(libc::SYS_futex, word.as_ptr(), operation, value, null::<timespec>()) };
}
