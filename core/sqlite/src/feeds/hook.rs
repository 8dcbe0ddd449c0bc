//! SQLite's pre-update hook (<https://www.sqlite.org/c3ref/preupdate_blobwrite.html>).
//!
//! With a hook, `DELETE FROM t` visits every row and so uses more of the step budget. Only the
//! replicated state may therefore decide whether a connection has one.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::{ptr, slice};

use quorumlite_base::error::Result;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ffi};

use crate::runtime::internal::INTERNAL_PREFIX;
use crate::runtime::internal::sqlite_io_error;
use crate::runtime::{context, error};

type Handle = *mut ffi::sqlite3;
type ValueOut = *mut *mut ffi::sqlite3_value;
type Callback =
    unsafe extern "C" fn(*mut c_void, Handle, c_int, *const c_char, *const c_char, i64, i64);
type Observer<'a> = &'a dyn Fn(&RowChange<'_>);

/// Declares SQLite's functions. Builds without them refuse databases with feeds before any call.
macro_rules! functions {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)*) => {$(
        #[cfg(preupdate_hook)]
        unsafe extern "C" {
            fn $name($(_: $argument),*) -> $result;
        }
        #[cfg(not(preupdate_hook))]
        unsafe fn $name($(_: $argument),*) -> $result {
            unreachable!("this build has no pre-update hook")
        }
    )*};
}

functions! {
    fn sqlite3_preupdate_hook(Handle, Option<Callback>, *mut c_void) -> *mut c_void;
    fn sqlite3_preupdate_old(Handle, c_int, ValueOut) -> c_int;
    fn sqlite3_preupdate_new(Handle, c_int, ValueOut) -> c_int;
}

/// Whether one connection has the hook. It ignores changes outside [`Hook::observe`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Hook {
    is_installed: bool,
}

impl Hook {
    /// Installs or removes the hook, and returns whether that changed anything.
    pub(crate) fn set(&mut self, conn: &Connection, installed: bool) -> bool {
        if std::mem::replace(&mut self.is_installed, installed) == installed {
            return false;
        }
        let callback = installed.then_some(on_change as Callback);
        // SAFETY: the handle is open, and the callback accepts a null observer.
        unsafe { sqlite3_preupdate_hook(conn.handle(), callback, ptr::null_mut()) };
        // SQLite does not recompile statements for this.
        conn.flush_prepared_statement_cache();
        true
    }

    /// Reports the changes that `work` makes to `observer`, if the hook is installed.
    pub(super) fn observe<T>(
        self,
        conn: &Connection,
        mut observer: Observer<'_>,
        work: impl FnOnce() -> T,
    ) -> T {
        let _guard = self.is_installed.then(|| {
            let observer = ptr::from_mut(&mut observer).cast();
            // SAFETY: the handle is open, and the guard removes the pointer before it dangles.
            unsafe { sqlite3_preupdate_hook(conn.handle(), Some(on_change), observer) };
            ObserverGuard(conn)
        });
        work()
    }
}

struct ObserverGuard<'a>(&'a Connection);

impl Drop for ObserverGuard<'_> {
    fn drop(&mut self) {
        // SAFETY: the handle is open, and the callback accepts a null observer.
        unsafe { sqlite3_preupdate_hook(self.0.handle(), Some(on_change), ptr::null_mut()) };
    }
}

/// A row that is about to change. It exists only during the callback.
pub(super) struct RowChange<'a> {
    handle: Handle,
    pub table: &'a str,
    /// `None` for an insert. Rowids are 0 in a WITHOUT ROWID table.
    pub old_rowid: Option<i64>,
    /// `None` for a delete.
    pub new_rowid: Option<i64>,
}

impl RowChange<'_> {
    /// The old or new value of a stored column. Read each only once, as reading may convert it.
    pub(super) fn value(&self, is_new: bool, column: c_int) -> Result<ValueRef<'_>> {
        let mut value = ptr::null_mut();
        let no_memory = || sqlite_io_error("cannot read a changed row", ffi::SQLITE_NOMEM);
        // SAFETY: the callback is running, and SQLite keeps values and their content until it
        // returns. Both pointers are checked for null.
        unsafe {
            error::check(match is_new {
                true => sqlite3_preupdate_new(self.handle, column, &mut value),
                false => sqlite3_preupdate_old(self.handle, column, &mut value),
            })?;
            if value.is_null() {
                return Err(no_memory());
            }
            let content = || {
                let start = ffi::sqlite3_value_blob(value).cast::<u8>();
                match usize::try_from(ffi::sqlite3_value_bytes(value)).unwrap_or(0) {
                    0 => Ok(&b""[..]),
                    _ if start.is_null() => Err(no_memory()),
                    length => Ok(slice::from_raw_parts(start, length)),
                }
            };
            Ok(match ffi::sqlite3_value_type(value) {
                ffi::SQLITE_INTEGER => ValueRef::Integer(ffi::sqlite3_value_int64(value)),
                ffi::SQLITE_FLOAT => ValueRef::Real(ffi::sqlite3_value_double(value)),
                ffi::SQLITE_TEXT => ValueRef::Text(content()?),
                ffi::SQLITE_BLOB => ValueRef::Blob(content()?),
                _ => ValueRef::Null,
            })
        }
    }
}

unsafe extern "C" fn on_change(
    observer: *mut c_void,
    handle: Handle,
    operation: c_int,
    _database: *const c_char,
    table: *const c_char,
    old_rowid: i64,
    new_rowid: i64,
) {
    // SAFETY: the pointer is null, or was set by a call of `observe` that is running on this thread.
    let Some(observer) = (unsafe { observer.cast::<Observer<'_>>().as_ref() }) else { return };
    // SAFETY: SQLite passes a C string that is valid during this call.
    let table = unsafe { CStr::from_ptr(table) };
    // An acknowledgement deletes as many internal rows as the application has made commits.
    if table.to_bytes().starts_with(INTERNAL_PREFIX.as_bytes()) {
        return;
    }
    // SQLite copies the row for us. That must not count toward the statement's limits, because
    // speculative execution makes no such copy.
    let _untracked = context::scoped(|c| &c.untracked_depth, 1);
    observer(&RowChange {
        handle,
        table: &table.to_string_lossy(),
        old_rowid: (operation != ffi::SQLITE_INSERT).then_some(old_rowid),
        new_rowid: (operation != ffi::SQLITE_DELETE).then_some(new_rowid),
    });
}
