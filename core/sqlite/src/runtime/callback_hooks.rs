//! Calls the current statement's callbacks from SQLite's authorizer and progress handler.

use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::locale::ThreadLocale;
use rusqlite::ffi;

use crate::runtime::callback_registry::{Action, Authorization, forbidden_in_write};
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
        let Some(scope) = CallbackScope::current() else { return ffi::SQLITE_OK };
        let Some(authorize) = &scope.all.authorizer else { return ffi::SQLITE_OK };
        match invoke(|| Ok(authorize(action))).unwrap_or(Authorization::Deny) {
            Authorization::Allow => return ffi::SQLITE_OK,
            Authorization::Ignore if scope.purpose != Purpose::SpeculativeWrite => {
                scope.masked.set(true);
                return ffi::SQLITE_IGNORE;
            }
            Authorization::Ignore => scope.fail(forbidden_in_write("what the authorizer ignores")),
            Authorization::Deny => scope.stopped.set(true),
        }
        ffi::SQLITE_DENY
    }

    /// Called on each progress tick. Returns whether the application's handler interrupts.
    pub(crate) fn interrupts() -> bool {
        let Some(scope) = CallbackScope::current() else { return false };
        let Some((every, should_continue)) = &scope.all.progress else { return false };
        let tick = match scope.purpose {
            Purpose::Read => PROGRESS_INSTRUCTIONS,
            _ => INSTRUCTIONS_PER_TICK,
        };
        let instructions = scope.instructions.take().saturating_add(tick.unsigned_abs());
        if instructions < every.get() {
            scope.instructions.set(instructions);
            return false;
        }
        invoke(|| if should_continue() { Ok(()) } else { Err(interrupted()) }).is_err()
    }

    /// Fails the statement with a node-local `error`.
    pub(crate) fn refuse(error: Error) {
        if let Some(scope) = CallbackScope::current() {
            scope.fail(error);
        }
    }

    pub(crate) fn fail(&self, error: Error) {
        self.stopped.set(true);
        self.failure.borrow_mut().get_or_insert(error);
    }
}

/// Runs an application callback, unless one has already failed in this statement.
pub(crate) fn invoke<T>(callback: impl FnOnce() -> Result<T>) -> rusqlite::Result<T> {
    let failed = || rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), None);
    let scope =
        CallbackScope::current().filter(|c| c.failure.borrow().is_none()).ok_or_else(failed)?;
    let _locale = ThreadLocale::of_process();
    let panicked = |_| Err(callback_registry::failure("an application callback panicked"));
    catch_unwind(AssertUnwindSafe(callback)).unwrap_or_else(panicked).map_err(|error| {
        scope.fail(error);
        failed()
    })
}

pub(crate) fn interrupted() -> Error {
    Error::new(ErrorKind::Sql, "SQLITE_INTERRUPT", "interrupted")
        .with_sqlite_code(ffi::SQLITE_INTERRUPT)
}
