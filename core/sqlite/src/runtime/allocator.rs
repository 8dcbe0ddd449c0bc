//! SQLite's allocator, which charges each allocation to the current statement ([`memory`]).
//!
//! Like SQLite's default, it uses the system allocator with an 8-byte header. It always reports the
//! requested size rather than the usable one, so that all platforms count the same.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_uint, c_void};
use std::sync::OnceLock;

use quorumlite_base::host::fork;
use rusqlite::ffi;

use crate::runtime::{accounts, context, memory};

/// Precedes each allocation.
#[repr(C, align(8))]
struct Header {
    bytes: c_int,
    /// The account that was charged.
    account: u32,
}

type FetchPage =
    unsafe extern "C" fn(*mut ffi::sqlite3_pcache, c_uint, c_int) -> *mut ffi::sqlite3_pcache_page;

/// The page cache's original `xFetch`; `None` if the allocator could not be installed.
static FETCH_PAGE: OnceLock<Option<FetchPage>> = OnceLock::new();

/// Installs the allocator. Call it before any use of SQLite: if SQLite is already initialized,
/// statements have no memory limit.
///
/// SQLite's memory statistics are disabled because they take a global lock per allocation.
pub(crate) fn install() {
    fork::once(&FETCH_PAGE, || {
        // SAFETY: all fields of both may be null.
        let (mut methods, mut cache): (ffi::sqlite3_mem_methods, ffi::sqlite3_pcache_methods2) =
            unsafe { (std::mem::zeroed(), std::mem::zeroed()) };
        // SAFETY: each option takes a pointer to the structure that it fills.
        let codes = unsafe {
            [
                ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, &raw mut methods),
                ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETPCACHE2, &raw mut cache),
            ]
        };
        if codes != [ffi::SQLITE_OK; 2] {
            return None;
        }
        let original = cache.xFetch?;
        cache.xFetch = Some(fetch_page);
        methods.xMalloc = Some(allocate);
        methods.xFree = Some(release);
        methods.xRealloc = Some(resize);
        methods.xSize = Some(size);
        // SAFETY: MALLOC and PCACHE2 take methods, which SQLite copies; it refuses once it is initialized, and
        // then never calls ours. MEMSTATUS takes an int, BENIGN_MALLOC_HOOKS two functions.
        let codes = unsafe {
            ffi::sqlite3_config(ffi::SQLITE_CONFIG_MEMSTATUS, 0 as c_int);
            let (begin, end): (extern "C" fn(), extern "C" fn()) = (begin_untracked, end_untracked);
            ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_BENIGN_MALLOC_HOOKS, begin, end);
            [
                ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, &raw mut methods),
                ffi::sqlite3_config(ffi::SQLITE_CONFIG_PCACHE2, &raw mut cache),
            ]
        };
        let is_installed = codes == [ffi::SQLITE_OK; 2];
        if !is_installed {
            tracing::warn!(
                "statement memory limits are disabled because this process used SQLite before \
                 Quorumlite: open the node first"
            );
        }
        is_installed.then_some(original)
    });
}

/// Whether memory limits work in this process. Without them its results could differ from its
/// peers'.
pub(crate) fn is_bounded() -> bool {
    install();
    FETCH_PAGE.get().is_some_and(Option::is_some)
}

extern "C" fn begin_untracked() {
    context::with(|c| c.untracked_depth.update(|depth| depth + 1));
}

extern "C" fn end_untracked() {
    context::with(|c| c.untracked_depth.update(|depth| depth.saturating_sub(1)));
}

unsafe extern "C" fn fetch_page(
    cache: *mut ffi::sqlite3_pcache,
    key: c_uint,
    create: c_int,
) -> *mut ffi::sqlite3_pcache_page {
    let Some(Some(original)) = FETCH_PAGE.get() else { return std::ptr::null_mut() };
    context::with(|c| {
        let calls = &c.untracked_depth;
        calls.set(calls.get() + 1);
        // SAFETY: the arguments come from SQLite.
        let page = unsafe { original(cache, key, create) };
        calls.set(calls.get() - 1);
        page
    })
}

/// Charges `bytes` and returns the account ID; `None` if refused.
fn take(bytes: c_int) -> Option<u32> {
    if context::with(|c| c.untracked_depth.get()) > 0 {
        Some(accounts::UNTRACKED)
    } else {
        memory::take(bytes)
    }
}

fn layout(bytes: c_int) -> Option<Layout> {
    let bytes = usize::try_from(bytes).ok()?.checked_add(size_of::<Header>())?;
    Layout::from_size_align(bytes, align_of::<Header>()).ok()
}

unsafe extern "C" fn allocate(bytes: c_int) -> *mut c_void {
    let Some((account, layout)) = take(bytes).zip(layout(bytes)) else {
        return std::ptr::null_mut();
    };
    // SAFETY: the layout is not empty, and has room for the header.
    unsafe {
        let header = System.alloc(layout).cast::<Header>();
        if header.is_null() {
            memory::mark_exhausted();
            memory::refund(bytes, account);
            return std::ptr::null_mut();
        }
        header.write(Header { bytes, account });
        header.add(1).cast()
    }
}

unsafe extern "C" fn release(allocation: *mut c_void) {
    if allocation.is_null() {
        return;
    }
    // SAFETY: the allocation came from `allocate` or `resize`, which put the header before it.
    unsafe {
        let header = allocation.cast::<Header>().sub(1);
        let Header { bytes, account } = header.read();
        memory::refund(bytes, account);
        if let Some(layout) = layout(bytes) {
            System.dealloc(header.cast(), layout);
        }
    }
}

/// Counts both allocations while one may be copied into the other.
unsafe extern "C" fn resize(allocation: *mut c_void, bytes: c_int) -> *mut c_void {
    if allocation.is_null() {
        // SAFETY: the arguments come from SQLite.
        return unsafe { allocate(bytes) };
    }
    // SAFETY: as in `release`; an allocation that cannot be resized stays as it is.
    unsafe {
        let header = allocation.cast::<Header>().sub(1);
        let before = header.read();
        let (Some(old), Some(new)) = (layout(before.bytes), layout(bytes)) else {
            return std::ptr::null_mut();
        };
        let Some(account) = take(bytes) else { return std::ptr::null_mut() };
        let resized = System.realloc(header.cast(), old, new.size()).cast::<Header>();
        if resized.is_null() {
            memory::mark_exhausted();
            memory::refund(bytes, account);
            return std::ptr::null_mut();
        }
        memory::refund(before.bytes, before.account);
        resized.write(Header { bytes, account });
        resized.add(1).cast()
    }
}

unsafe extern "C" fn size(allocation: *mut c_void) -> c_int {
    if allocation.is_null() {
        return 0;
    }
    // SAFETY: as in `release`.
    unsafe { (*allocation.cast::<Header>().sub(1)).bytes }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rusqlite::{Connection, ffi};

    use crate::build;
    use crate::runtime::memory::MemoryLimit;
    use crate::vfs::disk;

    const FIRST: &str = "QUORUMLITE_TEST_FIRST_USE";

    /// The ways in which a process may first use SQLite.
    fn first_uses() -> [(&'static str, fn()); 2] {
        [("greet a peer", || _ = build::fingerprint()), ("open a database", || _ = disk::name())]
    }

    /// The next test runs this in fresh processes.
    #[test]
    fn child_that_uses_sqlite_for_the_first_time() {
        let Ok(first) = std::env::var(FIRST) else { return };
        let uses = first_uses();
        let (_, act) = uses.iter().find(|(name, _)| *name == first).unwrap();
        act();
        let conn = Connection::open_in_memory().unwrap();
        let memory_limit = MemoryLimit::running(false);
        let sql = "SELECT json_array(hex(v), hex(v), hex(v)) FROM (SELECT zeroblob(50000000) AS v)";
        assert!(conn.query_row(sql, [], |row| row.get::<_, String>(0)).is_err());
        assert!(memory_limit.was_refused());
    }

    #[test]
    fn memory_limits_work_after_any_first_use() {
        for (first, _) in first_uses() {
            let child = Command::new(std::env::current_exe().unwrap())
                .args(["child_that_uses_sqlite_for_the_first_time", "--test-threads=1"])
                .env(FIRST, first)
                .output()
                .unwrap();
            let stdout = String::from_utf8_lossy(&child.stdout);
            assert!(child.status.success() && stdout.contains("1 passed"), "{first}: {stdout}");
        }
    }

    /// Otherwise values would be reallocated, and refused, at platform-dependent sizes.
    #[test]
    fn an_allocation_has_the_requested_size() {
        super::install();
        for bytes in [1, 100, 113, 5000, 1 << 20] {
            // SAFETY: the allocations are not shared, and the old pointer is not used again.
            unsafe {
                let allocation = ffi::sqlite3_malloc(bytes);
                assert_eq!(ffi::sqlite3_msize(allocation), bytes as u64);
                let rounded = bytes as u64 * 3 / 8 * 8 + 8;
                let allocation = ffi::sqlite3_realloc64(allocation, rounded);
                assert_eq!(ffi::sqlite3_msize(allocation), rounded);
                ffi::sqlite3_free(allocation);
            }
        }
    }
}
