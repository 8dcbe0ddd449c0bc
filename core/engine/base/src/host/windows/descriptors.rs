//! No-op version of `../descriptors.rs`: Windows does not reuse standard handles and has no low
//! handle limit.

use std::io;

pub fn limit() -> Option<usize> {
    None
}

pub fn fill_standard() -> io::Result<()> {
    Ok(())
}

pub fn open_above<T>(open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    open()
}

pub fn above_standard<T>(opened: T) -> io::Result<T> {
    Ok(opened)
}
