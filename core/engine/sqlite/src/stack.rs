//! Gives SQLite enough stack on any thread.

/// The stack needed to compile a write: a few frames per nested trigger up to the depth limit, and
/// up to 91 KB for each of a thousand views or CTEs nested in deep expressions. Only touched pages
/// use memory.
const DEEP_STACK: usize = 128 << 20;

/// Runs `work` with [`DEEP_STACK`] available.
///
/// # Errors
/// The process lacks the address space.
pub(crate) fn with_deep_stack<T>(work: impl FnOnce() -> T) -> rusqlite::Result<T> {
    if remaining().is_some_and(|left| left >= DEEP_STACK * 3 / 4) {
        return Ok(work());
    }
    // Probe first, since stacker cannot report failure. The memory is never touched.
    let mut probe = Vec::<u8>::new();
    if probe.try_reserve_exact(DEEP_STACK + (1 << 20)).is_err() {
        let message = format!(
            "the process lacks {} MiB of address space for the stack that compiles a statement: \
             raise its limit (ulimit -v)",
            DEEP_STACK >> 20
        );
        let code = rusqlite::ffi::Error::new(rusqlite::ffi::SQLITE_NOMEM);
        return Err(rusqlite::Error::SqliteFailure(code, Some(message)));
    }
    drop(std::hint::black_box(probe));
    Ok(stacker::grow(DEEP_STACK, work))
}

/// A read with fewer bytes of stack left gets another stack. Unoptimized SQLite needs more.
const STACK: usize = if cfg!(debug_assertions) { 3 << 20 } else { 1 << 20 };

/// Runs `work` with enough stack for stepping a compiled statement: 1 MiB in an optimized build.
pub fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    if remaining().is_some_and(|left| left >= STACK) {
        return work();
    }
    #[cfg(unix)]
    return crate::spare_stack::run(work);
    #[cfg(not(unix))]
    stacker::grow(4 << 20, work)
}

/// The bytes left on the current stack, if that is known.
#[inline]
pub(crate) fn remaining() -> Option<usize> {
    #[cfg(unix)]
    if let Some(left) = crate::spare_stack::remaining() {
        return Some(left);
    }
    stacker::remaining_stack()
}
