//! Windows gives the handles of what a process prints to no other file, and has no small limit to their number: of
//! `../descriptors.rs` only the names are left.

use std::io;

pub fn fill_standard() -> io::Result<()> {
    Ok(())
}

pub fn are_free(_: usize) -> bool {
    true
}

pub fn open_above<T>(open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    open()
}

pub fn above_standard<T>(opened: T) -> io::Result<T> {
    Ok(opened)
}
