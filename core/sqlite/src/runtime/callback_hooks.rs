//! Calls the current statement's callbacks from SQLite's authorizer and progress handler.

use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::ffi;

use crate::runtime::callback_registry::{Action, Authorization, not_in_writes};
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::limits::{INSTRUCTIONS_PER_TICK, PROGRESS_INSTRUCTIONS};
use crate::runtime::{callback_registry, context};

impl CallbackScope {
    pub(crate) fn current() -> Option<Rc<CallbackScope>> {
        context::with(|c| c.callbacks.borrow().clone())
    }

    /// Whether this thread is running a statement with callbacks.
    pub(crate) fn is_active() -> bool {
        context::with(|c| c.callbacks.borrow().is_some())
    }

    /// Consults the application's authorizer about an action that the node allows.
    pub(crate) fn authorize(action: &Action<'_>) -> c_int {
        let Some(calling) = CallbackScope::current() else { return ffi::SQLITE_OK };
        let Some(authorize) = &calling.all.authorizer else { return ffi::SQLITE_OK };
        match invoke(|| Ok(authorize(action))).unwrap_or(Authorization::Deny) {
            Authorization::Allow => return ffi::SQLITE_OK,
            Authorization::Ignore if calling.purpose != Purpose::SpeculativeWrite => {
                calling.masked.set(true);
                return ffi::SQLITE_IGNORE;
            }
            Authorization::Ignore => calling.fail(not_in_writes("what the authorizer ignores")),
            Authorization::Deny => calling.stopped.set(true),
        }
        ffi::SQLITE_DENY
    }

    /// Called on each progress tick. Returns whether the application's handler interrupts.
    pub(crate) fn interrupts() -> bool {
        let Some(calling) = CallbackScope::current() else { return false };
        let Some((every, should_continue)) = &calling.all.progress else { return false };
        let tick = match calling.purpose {
            Purpose::Read => PROGRESS_INSTRUCTIONS,
            _ => INSTRUCTIONS_PER_TICK,
        };
        let instructions = calling.instructions.take().saturating_add(tick.unsigned_abs());
        if instructions < every.get() {
            calling.instructions.set(instructions);
            return false;
        }
        invoke(|| if should_continue() { Ok(()) } else { Err(interrupted()) }).is_err()
    }

    /// Lets the statement fail with `error`, for a reason that only this node has.
    pub(crate) fn refuse(error: Error) {
        if let Some(calling) = CallbackScope::current() {
            calling.fail(error);
        }
    }

    pub(crate) fn fail(&self, error: Error) {
        self.stopped.set(true);
        self.failure.borrow_mut().get_or_insert(error);
    }
}

/// Calls the application, unless that has failed already in this statement.
pub(crate) fn invoke<T>(callback: impl FnOnce() -> Result<T>) -> rusqlite::Result<T> {
    let failed = || rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), None);
    let calling =
        CallbackScope::current().filter(|c| c.failure.borrow().is_none()).ok_or_else(failed)?;
    let panicked =
        |_| Err(callback_registry::failure("a callback of the application has panicked"));
    catch_unwind(AssertUnwindSafe(callback)).unwrap_or_else(panicked).map_err(|error| {
        calling.fail(error);
        failed()
    })
}

pub(crate) fn interrupted() -> Error {
    Error::new(ErrorKind::Sql, "SQLITE_INTERRUPT", "interrupted")
        .with_sqlite_code(ffi::SQLITE_INTERRUPT)
}
