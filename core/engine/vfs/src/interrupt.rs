//! Finds out whether the application has called `sqlite3_interrupt`, while a statement waits for
//! the node. SQLite itself looks only between the steps of a statement.
//!
//! `sqlite3_is_interrupted` exists from version 3.41 on, but Debian 12 and Ubuntu 22.04 have older
//! ones. In all of those, `sqlite3_interrupt` sets one `int` in the connection's structure and does
//! nothing else. Its position depends on the build, so it is found with a connection of our own.

use std::cell::OnceCell;
use std::ffi::c_int;
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, Ordering};

use quorumlite_base::error::{Effect, Error, ErrorCode};
use rusqlite::ffi::{self, sqlite3};

use crate::api::Api;

/// Returns whether a connection must stop waiting for its node. It is called about ten times a
/// second, on the waiting thread.
pub type Interruption = Box<dyn Fn() -> bool>;

static COUNT_SIGNALS: OnceLock<fn() -> usize> = OnceLock::new();

/// For a language that handles Ctrl-C only once SQLite has returned. A wait that can have no effect
/// ends when the result of `count` changes on its thread. Only the first call counts.
#[doc(hidden)]
pub fn interrupt_on_signals(count: fn() -> usize) {
    _ = COUNT_SIGNALS.set(count);
}

/// See [`interrupt_on_signals`].
pub(crate) fn signal_count() -> usize {
    COUNT_SIGNALS.get().map_or(0, |count| count())
}

/// The error of a wait that was interrupted, and whose request may have had `effect`.
pub(crate) fn interrupted(effect: Effect) -> Error {
    if effect == Effect::None {
        return Error::new(ErrorCode::Cancelled, "the statement was interrupted");
    }
    let message = "the commit was interrupted while it waited for a majority of the voters, and \
                   may still take effect";
    Error::new(ErrorCode::TimeoutMaybeApplied, message).with_effect(effect)
}

/// The interruption by `sqlite3_interrupt`.
///
/// # Safety
/// Whenever the result is called, `db` must point to an open connection of the SQLite of `api`.
pub(crate) unsafe fn by_application(api: &'static Api, db: *const *mut sqlite3) -> Interruption {
    let position = OnceCell::new();
    Box::new(move || {
        // SAFETY: see above. The flag is at the same position in every connection, and SQLite
        // accesses it atomically.
        unsafe {
            if let Some(is_interrupted) = api.is_interrupted {
                return is_interrupted(*db) != 0;
            }
            let Some(at) = *position.get_or_init(|| find_flag(api)) else { return false };
            AtomicI32::from_ptr((*db).cast::<c_int>().add(at)).load(Ordering::Relaxed) != 0
        }
    })
}

/// The position of the flag in a connection, if that is taken as an array of `int`. `None` unless
/// an interrupt changes exactly one of them.
fn find_flag(api: &Api) -> Option<usize> {
    let mut db = null_mut();
    // SAFETY: no other thread knows the connection, and it is closed even after an error. It is
    // one allocation of SQLite's, of which `sqlite3_msize` returns the size.
    unsafe {
        let is_open = (api.open)(c":memory:".as_ptr(), &raw mut db) == ffi::SQLITE_OK;
        let length = if is_open { (api.msize)(db.cast()) as usize / size_of::<c_int>() } else { 0 };
        let copy =
            || Vec::from_iter((0..length).map(|at| db.cast::<c_int>().add(at).read_volatile()));
        let before = copy();
        if is_open {
            (api.interrupt)(db);
        }
        let after = copy();
        (api.close)(db);
        let mut changed = (0..length).filter(|at| before[*at] != after[*at]);
        changed.next().filter(|_| changed.next().is_none())
    }
}
