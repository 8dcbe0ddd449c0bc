//! [`RawCall`]: a safe interface for functions that replace SQLite's built-in ones.
//!
//! These need what rusqlite does not offer: SQLite's own type conversions, results that borrow from
//! an argument, and control over the user data pointer. Other functions use [`super::calls`].

use std::ffi::{CStr, c_int, c_void};
use std::{ptr, slice};

use quorumlite_base::error::Result;
use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, ffi};

use crate::runtime::{budget, error};

/// Constant data and the body that receives it. The user data pointer points to the data.
///
/// The body returns `None` to stop early. The result is then NULL, or the error that it has set.
#[repr(C)]
pub(super) struct Function<T>(pub T, pub fn(&RawCall<'_>, T) -> Option<()>);

/// Registers a scalar function on `conn`.
pub(super) fn define<T: Copy + Sync>(
    conn: &Connection,
    name: &CStr,
    arguments: c_int,
    flags: FunctionFlags,
    function: &'static Function<T>,
) -> Result<()> {
    let data = ptr::from_ref(function).cast_mut().cast();
    // SAFETY: the handle is open, SQLite copies the name, and the user data is static.
    error::check(unsafe {
        let (db, name, flags) = (conn.handle(), name.as_ptr(), flags.bits());
        ffi::sqlite3_create_function_v2(
            db,
            name,
            arguments,
            flags,
            data,
            Some(dispatch::<T>),
            None,
            None,
            None,
        )
    })
}

unsafe extern "C" fn dispatch<T: Copy>(
    context: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: SQLite passes a running call, whose user data `define` has set to a `Function<T>`.
    let (call, Function(data, body)) = unsafe {
        (
            RawCall::new(context, count, values),
            &*ffi::sqlite3_user_data(context).cast::<Function<T>>(),
        )
    };
    body(&call, *data);
}

/// The type of a result that consists of bytes.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Blob,
}

/// A running call of an SQL function. Arguments are numbered from 0.
pub(super) struct RawCall<'a> {
    context: *mut ffi::sqlite3_context,
    values: &'a [*mut ffi::sqlite3_value],
}

impl RawCall<'_> {
    /// # Safety
    /// SQLite passed these arguments to a function, and the value does not outlive that call.
    pub(super) unsafe fn new(
        context: *mut ffi::sqlite3_context,
        count: c_int,
        values: *mut *mut ffi::sqlite3_value,
    ) -> Self {
        let values = match usize::try_from(count) {
            // SAFETY: SQLite passes an array of `count` values.
            Ok(count @ 1..) => unsafe { slice::from_raw_parts(values, count) },
            _ => &[],
        };
        RawCall { context, values }
    }

    pub(super) fn as_ptr(&self) -> *mut ffi::sqlite3_context {
        self.context
    }

    pub(super) fn count(&self) -> usize {
        self.values.len()
    }

    /// The argument and its type code; `None` if it is NULL or absent.
    fn value(&self, i: usize) -> Option<(*mut ffi::sqlite3_value, c_int)> {
        let value = *self.values.get(i)?;
        // SAFETY: the value is an argument of the running call.
        let kind = unsafe { ffi::sqlite3_value_type(value) };
        (kind != ffi::SQLITE_NULL).then_some((value, kind))
    }

    pub(super) fn is_null(&self, i: usize) -> bool {
        self.value(i).is_none()
    }

    pub(super) fn is_blob(&self, i: usize) -> bool {
        matches!(self.value(i), Some((_, ffi::SQLITE_BLOB)))
    }

    /// Whether the argument was bound by [`run_with_pointer`] with this pointer type.
    pub(super) fn is_pointer(&self, i: usize, kind: &CStr) -> bool {
        // SAFETY: the value is an argument of the running call.
        let pointer = |value| unsafe { ffi::sqlite3_value_pointer(value, kind.as_ptr()) };
        self.values.get(i).is_some_and(|value| !pointer(*value).is_null())
    }

    /// The argument converted to an integer; `None` for NULL.
    pub(super) fn integer(&self, i: usize) -> Option<i64> {
        // SAFETY: the value is an argument of the running call, and is not modified.
        self.value(i).map(|(value, _)| unsafe { ffi::sqlite3_value_int64(value) })
    }

    /// The bytes of a BLOB, or the text of any other value. `None` for NULL, and if the conversion
    /// runs out of memory, which SQLite reports by itself.
    pub(super) fn bytes(&self, i: usize) -> Option<&[u8]> {
        let (value, kind) = self.value(i)?;
        // SAFETY: the value is an argument of the running call. Its bytes only move when it is
        // converted to another representation, and each value is always read in the same one.
        unsafe {
            let bytes = match kind {
                ffi::SQLITE_BLOB => ffi::sqlite3_value_blob(value).cast(),
                _ => ffi::sqlite3_value_text(value),
            };
            let length = usize::try_from(ffi::sqlite3_value_bytes(value)).ok()?;
            if bytes.is_null() {
                return (kind == ffi::SQLITE_BLOB && length == 0).then_some(&[]);
            }
            Some(slice::from_raw_parts(bytes, length))
        }
    }

    /// One of the connection's `SQLITE_LIMIT_*` values.
    pub(super) fn limit(&self, limit: c_int) -> usize {
        // SAFETY: the connection of a running call is open; -1 leaves the limit unchanged.
        let value =
            unsafe { ffi::sqlite3_limit(ffi::sqlite3_context_db_handle(self.context), limit, -1) };
        usize::try_from(value).unwrap_or(0)
    }

    /// Charges for scanning `bytes` bytes. Fails the call if the statement must stop.
    pub(super) fn charge(&self, bytes: usize) -> Option<()> {
        if budget::charge_work(bytes as u64 / budget::BYTES_PER_STEP) {
            Some(())
        } else {
            self.fail(ffi::SQLITE_INTERRUPT)
        }
    }

    /// Fails the call with an SQLite result code. Returns `None`.
    pub(super) fn fail(&self, code: c_int) -> Option<()> {
        // SAFETY: the call is running.
        unsafe {
            match code {
                ffi::SQLITE_NOMEM => ffi::sqlite3_result_error_nomem(self.context),
                ffi::SQLITE_TOOBIG => ffi::sqlite3_result_error_toobig(self.context),
                _ => ffi::sqlite3_result_error_code(self.context, code),
            }
        }
        None
    }

    /// Fails the call with `SQLITE_ERROR` and a message. Returns `None`.
    pub(super) fn reject(&self, message: &CStr) -> Option<()> {
        // SAFETY: the call is running, and SQLite copies the message.
        unsafe { ffi::sqlite3_result_error(self.context, message.as_ptr(), -1) };
        None
    }

    pub(super) fn return_integer(&self, value: i64) -> Option<()> {
        // SAFETY: the call is running.
        unsafe { ffi::sqlite3_result_int64(self.context, value) };
        Some(())
    }

    pub(super) fn return_copy(&self, kind: Kind, bytes: &[u8]) -> Option<()> {
        // SAFETY: SQLite copies the slice.
        unsafe { self.set_bytes(kind, bytes.as_ptr(), bytes.len(), ffi::SQLITE_TRANSIENT()) };
        Some(())
    }

    /// Returns `length` bytes written by `fill`. They come from SQLite's allocator, so they count
    /// towards the statement's memory limit and budget before any work is done.
    pub(super) fn return_new(
        &self,
        kind: Kind,
        length: usize,
        fill: impl FnOnce(&mut [u8]) -> Option<()>,
    ) -> Option<()> {
        if length > self.limit(ffi::SQLITE_LIMIT_LENGTH) {
            return self.fail(ffi::SQLITE_TOOBIG);
        }
        // SAFETY: the allocation is checked and initialized, then either freed or passed to SQLite.
        unsafe {
            let memory = ffi::sqlite3_malloc64(length as u64 + 1).cast::<u8>();
            if memory.is_null() {
                return self.fail(ffi::SQLITE_NOMEM);
            }
            memory.write_bytes(0, length + 1);
            let filled = fill(slice::from_raw_parts_mut(memory, length));
            match filled {
                Some(()) => self.set_bytes(kind, memory, length, Some(ffi::sqlite3_free)),
                None => ffi::sqlite3_free(memory.cast()),
            }
            filled
        }
    }

    /// # Safety
    /// `bytes` points to `length` initialized bytes, and `free` is the right destructor for them.
    unsafe fn set_bytes(
        &self,
        kind: Kind,
        bytes: *const u8,
        length: usize,
        free: ffi::sqlite3_destructor_type,
    ) {
        let (context, length, utf8) = (self.context, length as u64, ffi::SQLITE_UTF8 as u8);
        // SAFETY: the call is running; the caller guarantees the rest.
        unsafe {
            match kind {
                Kind::Text => ffi::sqlite3_result_text64(context, bytes.cast(), length, free, utf8),
                Kind::Blob => ffi::sqlite3_result_blob64(context, bytes.cast(), length, free),
            }
        }
    }
}

/// Runs `sql` up to its first row, with `pointer` of type `kind` as its only parameter
/// (<https://www.sqlite.org/bindptr.html>).
///
/// # Safety
/// `pointer` is valid for whatever the functions in `sql` do with a pointer of that type.
pub(super) unsafe fn run_with_pointer(
    conn: &Connection,
    sql: &CStr,
    pointer: *mut c_void,
    kind: &'static CStr,
) -> Result<()> {
    let mut statement = ptr::null_mut();
    // SAFETY: the handle is open, and a statement that was prepared is always finalized.
    error::check(unsafe {
        match ffi::sqlite3_prepare_v2(
            conn.handle(),
            sql.as_ptr(),
            -1,
            &raw mut statement,
            ptr::null_mut(),
        ) {
            ffi::SQLITE_OK => {
                ffi::sqlite3_bind_pointer(statement, 1, pointer, kind.as_ptr(), None);
                ffi::sqlite3_step(statement);
                ffi::sqlite3_finalize(statement)
            }
            failed => failed,
        }
    })
}
