//! Limits the memory and the stack of one statement, by wrapping SQLite's allocator.
//!
//! A statement beyond its limit is interrupted. Its allocations fail only at twice the limit,
//! because not every extension survives that. They also fail when the stack is nearly used up,
//! which ends the recursion through deeply nested views.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;

use quorumlite_base::host::fork;
use rusqlite::ffi;

use crate::stack;

/// The limit for SQL from the network, in bytes.
pub(crate) const LIMIT: i64 = 256 << 20;
/// An allocation fails with fewer bytes of stack left.
const MIN_STACK: usize = 512 << 10;

/// What the running statement of this thread may still allocate.
#[derive(Clone, Copy, Default)]
struct Account {
    is_open: bool,
    /// In bytes; `None` without a limit.
    left: Option<i64>,
    is_exceeded: bool,
}

thread_local! {
    static ACCOUNT: Cell<Account> = const { Cell::new(Account { is_open: false, left: None, is_exceeded: false }) };
}

struct Original {
    allocate: unsafe extern "C" fn(c_int) -> *mut c_void,
    release: unsafe extern "C" fn(*mut c_void),
    resize: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

static ORIGINAL: OnceLock<Original> = OnceLock::new();

/// Returns false if SQLite is already in use, and so keeps its allocator.
pub(crate) fn install() -> bool {
    // SAFETY: the fields may be null, and each option takes the argument that it gets here. SQLite
    // copies the methods. Its statistics are turned off because they take a lock for each
    // allocation.
    unsafe {
        let mut methods: ffi::sqlite3_mem_methods = std::mem::zeroed();
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, &raw mut methods);
        let (Some(allocate), Some(release), Some(resize), Some(size)) = (
            methods.xMalloc.replace(self::allocate),
            methods.xFree.replace(self::release),
            methods.xRealloc.replace(self::resize),
            methods.xSize,
        ) else {
            return false;
        };
        fork::once(&ORIGINAL, || Original { allocate, release, resize, size });
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MEMSTATUS, 0 as c_int);
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, &raw mut methods) == ffi::SQLITE_OK
    }
}

/// Runs `work`, which may allocate `limit` bytes. Also returns whether it has exceeded a limit.
pub(crate) fn with_limit<T>(limit: Option<i64>, work: impl FnOnce() -> T) -> (T, bool) {
    let outer = ACCOUNT.replace(Account { is_open: true, left: limit, is_exceeded: false });
    (work(), ACCOUNT.replace(outer).is_exceeded)
}

pub(crate) fn is_exceeded() -> bool {
    ACCOUNT.get().is_exceeded
}

/// Returns whether a limit was exceeded, and forgets that.
pub(crate) fn forgive() -> bool {
    ACCOUNT.replace(Account { is_exceeded: false, ..ACCOUNT.get() }).is_exceeded
}

/// Whether the statement may allocate `bytes` at once.
pub(crate) fn allows(bytes: usize) -> bool {
    bytes as u64 <= ACCOUNT.get().left.map_or(i32::MAX as u64, |_| LIMIT as u64)
}

/// Counts `bytes`, which are negative if they are released. Returns false if they must be refused.
pub(crate) fn take(bytes: i64) -> bool {
    let mut account = ACCOUNT.get();
    if !account.is_open {
        return true;
    }
    let left = account.left.map(|left| left - bytes);
    let is_refused = bytes > 0
        && (left.is_some_and(|left| left < -LIMIT)
            || stack::remaining().is_some_and(|left| left < MIN_STACK));
    account.is_exceeded |= is_refused || left.is_some_and(|left| left < 0);
    ACCOUNT.set(if is_refused { account } else { Account { left, ..account } });
    !is_refused
}

unsafe extern "C" fn allocate(bytes: c_int) -> *mut c_void {
    match ORIGINAL.get() {
        // SAFETY: the argument comes from SQLite.
        Some(original) if take(bytes.into()) => unsafe { (original.allocate)(bytes) },
        _ => std::ptr::null_mut(),
    }
}

unsafe extern "C" fn release(allocation: *mut c_void) {
    let Some(original) = ORIGINAL.get() else { return };
    // SAFETY: SQLite passes a live allocation.
    unsafe {
        if ACCOUNT.get().left.is_some() {
            take(-i64::from((original.size)(allocation)));
        }
        (original.release)(allocation);
    }
}

unsafe extern "C" fn resize(allocation: *mut c_void, bytes: c_int) -> *mut c_void {
    let Some(original) = ORIGINAL.get() else { return std::ptr::null_mut() };
    // SAFETY: as above.
    unsafe {
        let growth = bytes - (original.size)(allocation);
        if take(growth.into()) {
            (original.resize)(allocation, bytes)
        } else {
            std::ptr::null_mut()
        }
    }
}
