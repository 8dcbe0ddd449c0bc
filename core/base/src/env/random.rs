//! The system's random numbers. Each function fails where the system has none.

pub use getrandom::Error;

/// Fills `bytes`.
#[inline]
pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(bytes)
}

/// Any 32 bits.
#[inline]
pub fn u32() -> Result<u32, Error> {
    getrandom::u32()
}

/// Any 64 bits.
#[inline]
pub fn u64() -> Result<u64, Error> {
    getrandom::u64()
}
