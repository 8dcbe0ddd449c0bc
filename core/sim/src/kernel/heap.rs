//! Heap accounting per simulated process. SQLite's allocations are not included.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::scheduler::{Process, this_process};

/// More processes than any run has.
const PROCESSES: usize = 1024;

static HELD: [AtomicUsize; PROCESSES] = [const { AtomicUsize::new(0) }; PROCESSES];

/// The size of the live allocations made by `process`.
pub fn heap_bytes(process: Process) -> usize {
    HELD[process.0 % PROCESSES].load(Relaxed)
}

/// Prefixes each allocation with its owner.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The layout including the owner prefix, and the offset of the block in it.
fn with_owner(layout: Layout) -> (Layout, usize) {
    Layout::new::<usize>().extend(layout).unwrap_or_else(|_| std::process::abort())
}

// SAFETY: each block lies within one of the system's, aligned as `Layout::extend` says, and is
// freed with the same layout.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (whole, offset) = with_owner(layout);
        let owner = this_process().0 % PROCESSES;
        // SAFETY: the layout is not empty, and begins with a `usize`.
        unsafe {
            let block = System.alloc(whole);
            if block.is_null() {
                return block;
            }
            block.cast::<usize>().write(owner);
            HELD[owner].fetch_add(layout.size(), Relaxed);
            block.add(offset)
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let (whole, offset) = with_owner(layout);
        // SAFETY: `alloc` returned this block for the same layout.
        unsafe {
            let block = block.sub(offset);
            HELD[block.cast::<usize>().read()].fetch_sub(layout.size(), Relaxed);
            System.dealloc(block, whole);
        }
    }
}
