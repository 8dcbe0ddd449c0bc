//! Converts a statement's failure into the error that the user sees.

use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::ffi;

use crate::policy::authorizer::UserStatement;
use crate::policy::request::Role;
use crate::policy::{catalog, local_time};
use crate::runtime::active_read::ActiveRead;
use crate::runtime::budget::{Budget, too_long};
use crate::runtime::error::Failure;
use crate::runtime::limits::{COMMAND_RESULT_LIMIT, RESULT_LIMIT};
use crate::runtime::{allocator, command_context, context, error, hidden_failures, limits, memory};
use crate::vfs::{disk, disk_full};

/// Finds the actual cause of an SQLite error.
pub(crate) fn explain(user: &UserStatement, error: rusqlite::Error) -> Failure {
    if let Some(denial) = user.denial() {
        return Failure::Statement(denial);
    }
    if let Err(ended) = check_not_aborted() {
        return ended;
    }
    let failure = error::failure(error);
    if matches!(failure, Failure::Statement(_)) && context::has_added_modules() {
        // sqlite-vec replaces the cause with an error of its own.
        if let Some(code) = hidden_cause() {
            return of_code(code);
        }
        if let Err(limit) = check_memory() {
            return limit;
        }
    }
    match failure {
        Failure::Node(e)
            if matches!(e.code(), "SQLITE_INTERRUPT" | "SQLITE_NOMEM" | "SQLITE_IOERR_NOMEM")
                && Budget::is_spent() =>
        {
            Failure::Statement(too_long())
        }
        Failure::Node(e) if e.code().ends_with("NOMEM") && memory::was_refused() => {
            Failure::Statement(too_much_memory())
        }
        // SQLite refused the size without calling the allocator.
        Failure::Node(e)
            if e.code() == "SQLITE_NOMEM"
                && !memory::was_exhausted()
                && allocator::is_bounded() =>
        {
            Failure::Statement(too_much_memory())
        }
        // No write found the disk full, so AUTOINCREMENT is exhausted, as on every node.
        Failure::Node(e) if e.code() == "SQLITE_FULL" && !disk_full::seen() => Failure::Statement(
            Error::new(
                ErrorKind::Sql,
                "SQLITE_FULL",
                "the table has used up its AUTOINCREMENT rowids: lower its entry in \
                 sqlite_sequence, or set the rowid explicitly",
            )
            .with_sqlite_code(ffi::SQLITE_FULL),
        ),
        Failure::Statement(e)
            if e.message() == disk::LOCAL_TIME_REFUSED && command_context::is_active() =>
        {
            Failure::Statement(local_time::refusal())
        }
        Failure::Statement(error) => Failure::Statement(match catalog::restored(error.message()) {
            Some(message) => error.with_message(message),
            None => limits::add_advice(error),
        }),
        node => node,
    }
}

/// Fails a statement that exceeded a limit or had a local failure, even if SQLite continued: it may
/// have skipped work.
pub(crate) fn check_memory() -> Result<(), Failure> {
    check_not_aborted()?;
    if let Some(code) = hidden_failures::recorded() {
        return Err(of_code(code));
    }
    match memory::was_refused() {
        true if Budget::is_spent() => Err(Failure::Statement(too_long())),
        true => Err(Failure::Statement(too_much_memory())),
        false if Budget::is_spent() && context::has_added_modules() => {
            Err(Failure::Statement(too_long()))
        }
        false => Ok(()),
    }
}

/// Fails a statement whose read was aborted, even if SQLite continued.
pub(crate) fn check_not_aborted() -> Result<(), Failure> {
    if !ActiveRead::was_aborted() {
        return Ok(());
    }
    Err(of_code(ffi::SQLITE_INTERRUPT))
}

fn of_code(code: i32) -> Failure {
    error::failure(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None))
}

/// The maximum size of the current read's result, in bytes.
pub(crate) fn read_limit() -> usize {
    context::with(|c| c.max_result_bytes.get()).map_or(RESULT_LIMIT, |max| max.min(RESULT_LIMIT))
}

pub(crate) fn result_too_large(role: Role) -> Error {
    let (limit, advice) = match role {
        Role::Writer => (COMMAND_RESULT_LIMIT, ""),
        Role::Reader => (read_limit(), ", or read it in batches, with query_stream()"),
    };
    Error::new(
        ErrorKind::Busy,
        "BUSY_RESULT_TOO_LARGE",
        format!(
            "the result is larger than {} MiB: select fewer rows or columns{advice}",
            limit as f64 / f64::from(1 << 20)
        ),
    )
    .with_retryable(false)
}

pub(crate) fn rowid_exhausted() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_ROWID_EXHAUSTED",
        "a row would get the largest rowid (9223372036854775807), after which SQLite picks rowids \
         at random: use a smaller one",
    )
}

fn too_much_memory() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_MUCH_MEMORY",
        "the statement exceeds the memory limit: process fewer or smaller values per statement",
    )
}

/// The result code of a local failure that may have caused the running statement's error.
fn hidden_cause() -> Option<c_int> {
    let handle = context::with(|c| c.connection.get());
    if handle.is_null() {
        return None;
    }
    // SAFETY: the context holds the handle only while a statement runs on it.
    let is_interrupted = unsafe { ffi::sqlite3_is_interrupted(handle) } != 0;
    hidden_failures::recorded()
        .or(is_interrupted.then_some(ffi::SQLITE_INTERRUPT))
        .or(memory::was_exhausted().then_some(ffi::SQLITE_NOMEM))
}
