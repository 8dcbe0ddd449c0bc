//! Keeps a forked child from inheriting locked SQLite mutexes.

use std::ffi::c_int;

use quorumlite_base::host::fork;
use quorumlite_base::host::fork::Locks;
use rusqlite::ffi;

/// The static mutexes that SQLite itself uses.
const MUTEXES: [c_int; 7] = [
    ffi::SQLITE_MUTEX_STATIC_MAIN,
    ffi::SQLITE_MUTEX_STATIC_MEM,
    ffi::SQLITE_MUTEX_STATIC_OPEN,
    ffi::SQLITE_MUTEX_STATIC_PRNG,
    ffi::SQLITE_MUTEX_STATIC_LRU,
    ffi::SQLITE_MUTEX_STATIC_PMEM,
    ffi::SQLITE_MUTEX_STATIC_VFS1,
];

/// Makes forks wait until the mutexes are free. SQLite must be initialized.
pub(crate) fn install() {
    fork::wait_for(Locks { try_all, release: || release(MUTEXES.len()) });
}

/// Takes all or none, since other threads lock them in any order.
fn try_all() -> bool {
    for (held, id) in MUTEXES.into_iter().enumerate() {
        // SAFETY: static mutexes are looked up, not made, and live as long as the process.
        if unsafe { ffi::sqlite3_mutex_try(ffi::sqlite3_mutex_alloc(id)) } != ffi::SQLITE_OK {
            release(held);
            return false;
        }
    }
    true
}

fn release(held: usize) {
    for id in MUTEXES.into_iter().take(held) {
        // SAFETY: as above; this thread holds the mutex, or inherited it through `fork`.
        unsafe { ffi::sqlite3_mutex_leave(ffi::sqlite3_mutex_alloc(id)) };
    }
}
