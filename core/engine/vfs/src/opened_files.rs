//! Whether this process has opened more than one database file. An old SQLite cannot say whether a
//! connection has attached another file, so this is the only way to rule that out.

use std::ffi::CStr;
use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// A hash of the first path, or 0.
static FIRST: AtomicU64 = AtomicU64::new(0);
static ARE_SEVERAL: AtomicBool = AtomicBool::new(false);

pub(crate) fn record(path: &CStr) {
    let mut hasher = DefaultHasher::new();
    hasher.write(path.to_bytes());
    let hash = hasher.finish().max(1);
    if FIRST.compare_exchange(0, hash, SeqCst, SeqCst).is_err_and(|first| first != hash) {
        ARE_SEVERAL.store(true, SeqCst);
    }
}

pub(crate) fn are_several() -> bool {
    ARE_SEVERAL.load(SeqCst)
}
