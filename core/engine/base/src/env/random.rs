//! Random numbers from the OS. Each function fails if the OS cannot provide them.

pub use getrandom::Error;

/// Fills `bytes`.
#[inline]
pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(bytes)
}

/// A random `u32`.
#[inline]
pub fn u32() -> Result<u32, Error> {
    getrandom::u32()
}

/// A random `u64`.
#[inline]
pub fn u64() -> Result<u64, Error> {
    getrandom::u64()
}
