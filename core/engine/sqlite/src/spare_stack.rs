//! A second stack that a thread keeps for its reads. The threads of the JVM and of Swift have
//! small stacks, and mapping a new one takes longer than a point read.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Only touched pages use memory.
const SIZE: usize = 4 << 20;
/// The inaccessible region below the stack: a multiple of every page size.
const GUARD: usize = 64 << 10;

thread_local! {
    static IDLE: Cell<Option<Mapping>> = const { Cell::new(None) };
    /// The lowest address of the spare stack that this thread entered last and has not left.
    static ACTIVE: Cell<Option<usize>> = const { Cell::new(None) };
}

struct Mapping(*mut libc::c_void);

impl Mapping {
    fn new() -> Option<Mapping> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANON;
        // SAFETY: a new anonymous mapping aliases nothing.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), GUARD + SIZE, access, flags, -1, 0) };
        if start == libc::MAP_FAILED {
            return None;
        }
        let mapping = Mapping(start);
        // SAFETY: the range is the unused start of that mapping.
        (unsafe { libc::mprotect(start, GUARD, libc::PROT_NONE) } == 0).then_some(mapping)
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: this owns the mapping, and `run` has left it.
        unsafe { libc::munmap(self.0, GUARD + SIZE) };
    }
}

/// The bytes that are left, if the caller runs on a spare stack. stacker does not know of those.
#[inline]
pub(super) fn remaining() -> Option<usize> {
    let base = ACTIVE.get()?;
    psm::stack_pointer().addr().checked_sub(base).filter(|left| *left <= SIZE)
}

/// Runs `work` on this thread's spare stack. A nested call gets another one.
pub(super) fn run<T>(work: impl FnOnce() -> T) -> T {
    let Some(mapping) = IDLE.try_with(Cell::take).ok().flatten().or_else(Mapping::new) else {
        return stacker::grow(SIZE, work);
    };
    let base = mapping.0.cast::<u8>().wrapping_add(GUARD);
    let outer = ACTIVE.replace(Some(base.addr()));
    // SAFETY: the region is page-aligned, writable and used by nothing else. No panic leaves it.
    let result = unsafe { psm::on_stack(base, SIZE, || catch_unwind(AssertUnwindSafe(work))) };
    ACTIVE.set(outer);
    _ = IDLE.try_with(|idle| idle.set(Some(mapping)));
    result.unwrap_or_else(|panic| resume_unwind(panic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stack_is_kept_after_a_panic_and_is_not_shared_with_nested_calls() {
        let first = run(|| ACTIVE.get());
        assert!(catch_unwind(|| run(|| resume_unwind(Box::new(())))).is_err());
        assert_eq!(remaining(), None);
        run(|| {
            assert_eq!(ACTIVE.get(), first);
            assert_ne!(run(|| ACTIVE.get()), first);
            assert_eq!(stacker::grow(SIZE, remaining), None);
            assert!(remaining().is_some_and(|left| left > SIZE / 2));
        });
    }
}
