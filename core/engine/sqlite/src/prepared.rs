//! [`Prepared`]: a compiled statement. Unlike rusqlite's it does not borrow its connection, so it
//! can stay open between calls, and keep what is known about it.
//!
//! Its connection must be open and used by one thread at a time. All unsafe code here relies on
//! that.

use std::ffi::{CStr, c_char, c_int};
use std::ptr::null_mut;
use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{DeclaredTypes, Rows};
use quorumlite_base::value::Value;
use quorumlite_vfs::Native;
use rusqlite::ffi::{self, sqlite3, sqlite3_stmt};

use crate::access::Access;
use crate::deferred::PLACEHOLDERS;
use crate::error::{from_code, last_error};
use crate::guards::redaction::Redaction;
use crate::program::Length;
use crate::sql::{Pragma, Verb, begins_with};

/// A function of SQLite that describes a column.
pub(crate) type ColumnText = unsafe extern "C" fn(*mut sqlite3_stmt, c_int) -> *const c_char;

pub(crate) struct Prepared {
    handle: *mut sqlite3_stmt,
    pub(crate) access: Arc<Access>,
    pub(crate) verb: Verb,
    /// The names with their prefixes; `None` for `?`.
    pub(crate) parameters: Vec<Option<String>>,
    pub(crate) redaction: Redaction,
    /// The columns, and how often SQLite had compiled the statement again when they were read.
    head: Option<(Rows, c_int)>,
    pub(crate) facts: Facts,
}

/// How SQLite gets a text or a BLOB that is bound.
#[derive(Clone, Copy)]
pub(crate) enum Binding {
    Copy,
    InPlace,
}

/// What has been found out about a statement, in one `generation` of the schema.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts {
    pub(crate) generation: Option<c_int>,
    pub(crate) uses_vectors: Option<bool>,
    pub(crate) length: Option<Length>,
}

impl Prepared {
    /// Compiles one statement. `access` is called afterwards.
    ///
    /// # Safety
    /// `db` must outlive the result.
    pub(crate) unsafe fn new(
        db: *mut sqlite3,
        sql: &str,
        access: impl FnOnce() -> Access,
    ) -> Result<Prepared> {
        let length = c_int::try_from(sql.len())
            .map_err(|_| from_code(ffi::SQLITE_TOOBIG, "statement too long".into()))?;
        let mut handle = null_mut();
        // SAFETY: see above.
        unsafe {
            let code = ffi::sqlite3_prepare_v3(
                db,
                sql.as_ptr().cast(),
                length,
                0,
                &raw mut handle,
                null_mut(),
            );
            let access = access();
            if code != ffi::SQLITE_OK {
                return Err(last_error(db));
            }
            // For triggers only, SQLite calls a CREATE or DROP read-only if it has nothing to do.
            let only_reads =
                ffi::sqlite3_stmt_readonly(handle) != 0 && !begins_with(sql, &["CREATE", "DROP"]);
            let is_read_only = only_reads || ffi::sqlite3_stmt_isexplain(handle) != 0;
            let control =
                access.control.clone().filter(|_| ffi::sqlite3_stmt_isexplain(handle) == 0);
            let pragma = Pragma::compiled_by(sql);
            let numbers = 1..=ffi::sqlite3_bind_parameter_count(handle);
            let parameters = numbers
                .map(|number| text(ffi::sqlite3_bind_parameter_name(handle, number)))
                .collect();
            Ok(Prepared {
                handle,
                access: Access { is_read_only, control, pragma, ..access }.into(),
                verb: Verb::of(sql),
                parameters,
                redaction: Redaction {
                    is_bytecode: ffi::sqlite3_stmt_isexplain(handle) == 1,
                    hides_paths: false,
                },
                head: None,
                facts: Facts::default(),
            })
        }
    }

    /// Binds `value` to the parameter with the zero-based `index`.
    ///
    /// # Safety
    /// With [`Binding::InPlace`], `value` must not change or end before the next
    /// [`reset`](Prepared::reset), or else the statement must never run again.
    pub(crate) unsafe fn bind(
        &mut self,
        index: usize,
        value: &Value,
        binding: Binding,
    ) -> Result<()> {
        let handle = self.handle;
        let number = index as c_int + 1;
        // SQLite gets no pointer to keep that has no memory behind it.
        let destructor = |length: usize| match binding {
            Binding::InPlace if length > 0 => ffi::SQLITE_STATIC(),
            _ => ffi::SQLITE_TRANSIENT(),
        };
        // SAFETY: see above and the top of the file. The pointer of an empty slice is not null,
        // which would bind NULL.
        self.check(unsafe {
            match value {
                Value::Null => ffi::sqlite3_bind_null(handle, number),
                Value::Integer(integer) => ffi::sqlite3_bind_int64(handle, number, *integer),
                Value::Real(real) => ffi::sqlite3_bind_double(handle, number, *real),
                Value::Text(text) => {
                    let start = text.as_ptr().cast();
                    let encoding = ffi::SQLITE_UTF8 as u8;
                    ffi::sqlite3_bind_text64(
                        handle,
                        number,
                        start,
                        text.len() as u64,
                        destructor(text.len()),
                        encoding,
                    )
                }
                Value::Blob(blob) => {
                    let start = blob.as_ptr().cast();
                    ffi::sqlite3_bind_blob64(
                        handle,
                        number,
                        start,
                        blob.len() as u64,
                        destructor(blob.len()),
                    )
                }
            }
        })
    }

    /// Returns the next row, or `None` at the end. `is_lossy` replaces text that is not UTF-8.
    pub(crate) fn step(&mut self, is_lossy: bool) -> Result<Option<Vec<Value>>> {
        // SAFETY: see the top of the file.
        match unsafe { ffi::sqlite3_step(self.handle) } {
            ffi::SQLITE_ROW => {}
            ffi::SQLITE_DONE => return Ok(None),
            code => return self.check(code).map(|()| None),
        }
        let columns = self.column_count();
        let mut row = Vec::with_capacity(columns as usize);
        for column in 0..columns {
            row.push(self.value(column, is_lossy)?);
        }
        self.redaction.apply(&mut row);
        Ok(Some(row))
    }

    #[inline]
    fn value(&self, column: c_int, is_lossy: bool) -> Result<Value> {
        let handle = self.handle;
        // SAFETY: the statement is on a row that has this column. Its value needs no protection,
        // because the connection has no mutex (<https://www.sqlite.org/c3ref/value.html>). SQLite
        // gives the length of the content to which it has just pointed.
        unsafe {
            let value = ffi::sqlite3_column_value(handle, column);
            let bytes = |start: *const u8| match ffi::sqlite3_value_bytes(value) as usize {
                0 => Ok(&[][..]),
                _ if start.is_null() => Err(from_code(ffi::SQLITE_NOMEM, "out of memory".into())),
                length => Ok(std::slice::from_raw_parts(start, length)),
            };
            Ok(match ffi::sqlite3_value_type(value) {
                ffi::SQLITE_INTEGER => {
                    let integer = ffi::sqlite3_value_int64(value);
                    let is_placeholder = PLACEHOLDERS.contains(&integer)
                        && Native::reads_pending_writes(ffi::sqlite3_db_handle(handle));
                    if is_placeholder { Value::Null } else { Value::Integer(integer) }
                }
                ffi::SQLITE_FLOAT => Value::Real(ffi::sqlite3_value_double(value)),
                ffi::SQLITE_BLOB => {
                    Value::Blob(bytes(ffi::sqlite3_value_blob(value).cast())?.to_vec())
                }
                ffi::SQLITE_TEXT => {
                    match String::from_utf8(bytes(ffi::sqlite3_value_text(value))?.to_vec()) {
                        Ok(text) => Value::Text(text),
                        Err(error) if is_lossy => {
                            Value::Text(String::from_utf8_lossy(error.as_bytes()).into_owned())
                        }
                        Err(_) => return Err(invalid_text(column)),
                    }
                }
                _ => Value::Null,
            })
        }
    }

    /// Ends the run, before all parameters are bound again.
    pub(crate) fn rewind(&mut self) {
        // SAFETY: see the top of the file.
        unsafe { ffi::sqlite3_reset(self.handle) };
    }

    /// Ends the run, and releases the bound values. A write outside a transaction commits now.
    pub(crate) fn reset(&mut self) {
        self.rewind();
        if !self.parameters.is_empty() {
            // SAFETY: see the top of the file.
            unsafe { ffi::sqlite3_clear_bindings(self.handle) };
        }
    }

    pub(crate) fn column_count(&self) -> c_int {
        // SAFETY: see the top of the file.
        unsafe { ffi::sqlite3_column_count(self.handle) }
    }

    pub(crate) fn column_text(&self, describe: ColumnText, column: c_int) -> Option<String> {
        // SAFETY: see the top of the file.
        unsafe { text(describe(self.handle, column)) }
    }

    /// How often SQLite has compiled it again.
    pub(crate) fn recompilations(&self) -> c_int {
        // SAFETY: see the top of the file.
        unsafe { ffi::sqlite3_stmt_status(self.handle, ffi::SQLITE_STMTSTATUS_REPREPARE, 0) }
    }

    /// `values` under the columns of the last step.
    pub(crate) fn rows(&mut self, values: Vec<Vec<Value>>) -> Rows {
        if self.column_count() == 0 {
            return Rows::default();
        }
        let compilations = self.recompilations();
        if let Some((head, known)) = &self.head
            && *known == compilations
        {
            return head.like(values);
        }
        let mut names = Vec::new();
        let mut types = DeclaredTypes::default();
        for column in 0..self.column_count() {
            names.push(self.column_text(ffi::sqlite3_column_name, column).unwrap_or_default());
            types.add(
                column as usize,
                self.column_text(ffi::sqlite3_column_decltype, column).as_deref(),
            );
        }
        let head = Rows::new(names, Vec::new()).with_types(types);
        let rows = head.like(values);
        self.head = Some((head, compilations));
        rows
    }

    fn check(&self, code: c_int) -> Result<()> {
        if code == ffi::SQLITE_OK {
            return Ok(());
        }
        // SAFETY: see the top of the file.
        Err(unsafe { last_error(ffi::sqlite3_db_handle(self.handle)) })
    }
}

impl Drop for Prepared {
    fn drop(&mut self) {
        // SAFETY: see the top of the file.
        unsafe { ffi::sqlite3_finalize(self.handle) };
    }
}

/// # Safety
/// `text` must be a C string or null.
unsafe fn text(text: *const c_char) -> Option<String> {
    // SAFETY: see above.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned())
}

fn invalid_text(column: c_int) -> Error {
    let message = format!(
        "the TEXT in column {} of the result is not valid UTF-8: read it with CAST(... AS BLOB)",
        column + 1
    );
    Error::new(ErrorCode::SqlInvalidUtf8, message)
}
