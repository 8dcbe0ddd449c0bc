//! Limits that are the same on all nodes: SQLite's (<https://www.sqlite.org/limits.html>) and ours.

use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::ffi;
use rusqlite::limits::Limit;

/// The maximum size of a value or a row, in bytes.
pub(crate) const MAX_VALUE_BYTES: i32 = 16 << 20;

pub(crate) const MAX_ARGUMENTS: u8 = 127;

/// LENGTH also bounds the duration of one opcode, and so how late a deadline is detected.
pub(crate) const LIMITS: &[(Limit, i32)] = &[
    (Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES),
    (Limit::SQLITE_LIMIT_SQL_LENGTH, 1 << 20),
    (Limit::SQLITE_LIMIT_COLUMN, 2000),
    (Limit::SQLITE_LIMIT_EXPR_DEPTH, 1000),
    (Limit::SQLITE_LIMIT_COMPOUND_SELECT, 500),
    (Limit::SQLITE_LIMIT_FUNCTION_ARG, MAX_ARGUMENTS as i32),
    (Limit::SQLITE_LIMIT_ATTACHED, 0),
    (Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 10_000),
    (Limit::SQLITE_LIMIT_VARIABLE_NUMBER, 32_766),
    (Limit::SQLITE_LIMIT_TRIGGER_DEPTH, 1000),
    (Limit::SQLITE_LIMIT_WORKER_THREADS, 0),
];

/// The value of a [limit category](https://www.sqlite.org/c3ref/c_limit_attached.html) on every
/// connection, or `None` for an unknown category.
pub fn limit(category: i32) -> Option<i32> {
    let sqlite_defaults = [(Limit::SQLITE_LIMIT_VDBE_OP, 250_000_000)];
    let mut all = LIMITS.iter().chain(&sqlite_defaults);
    all.find(|(limit, _)| *limit as i32 == category).map(|(_, value)| *value)
}

/// The prefixes of SQLite's limit errors, each with its limit, unit and advice.
const MESSAGES: &[(&str, Limit, &str)] = &[
    (
        "string or blob too big",
        Limit::SQLITE_LIMIT_LENGTH,
        "bytes, for a value and for a whole row: store it in chunks, or outside of the database",
    ),
    (
        "Internal sqlite-vec error: Could not insert a new vector chunk",
        Limit::SQLITE_LIMIT_LENGTH,
        "bytes for a chunk: create the table with a smaller chunk_size, such as 256",
    ),
    (
        "statement too long",
        Limit::SQLITE_LIMIT_SQL_LENGTH,
        "bytes: pass values as parameters, or send several statements in a batch",
    ),
    (
        "too many SQL variables",
        Limit::SQLITE_LIMIT_VARIABLE_NUMBER,
        "parameters: pass a JSON array and read it with json_each(?), or send a batch",
    ),
    ("too many columns", Limit::SQLITE_LIMIT_COLUMN, "columns"),
    (
        "too many terms in compound SELECT",
        Limit::SQLITE_LIMIT_COMPOUND_SELECT,
        "terms: send a batch, or read rows from json_each(?)",
    ),
    ("too many arguments on", Limit::SQLITE_LIMIT_FUNCTION_ARG, "arguments"),
    ("LIKE or GLOB pattern too complex", Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, "bytes"),
    ("too many levels of trigger recursion", Limit::SQLITE_LIMIT_TRIGGER_DEPTH, "levels"),
];

/// Adds the limit's value and advice to one of SQLite's limit errors.
pub(crate) fn add_advice(error: Error) -> Error {
    let message = error.message();
    let Some((_, limit, advice)) = MESSAGES.iter().find(|(text, ..)| message.starts_with(text))
    else {
        return error;
    };
    let max = LIMITS.iter().find(|(l, _)| *l as i32 == *limit as i32).map_or(0, |(_, max)| *max);
    error.with_advice(format_args!("at most {max} {advice}"))
}

/// Reduces a limit error's message to SQLite's own phrase. Other messages are unchanged.
pub(crate) fn without_advice(message: &str) -> &str {
    MESSAGES
        .iter()
        .map(|(text, ..)| *text)
        .find(|text| message.starts_with(text))
        .unwrap_or(message)
}

/// The maximum size of a read's result, in bytes.
pub(crate) const RESULT_LIMIT: usize = 64 << 20;

/// The maximum size of all results of a command, in bytes. It is below the message size limit, so
/// that the response to an applied write can always be sent.
pub(crate) const COMMAND_RESULT_LIMIT: usize = 16 << 20;

/// Longer SQL is not cached, because 256 such statements would use too much memory.
pub(crate) const CACHED_SQL: usize = 16 << 10;

/// The maximum size of text and parameters for inline execution. Larger values make single
/// instructions slow.
pub(crate) const MAX_INLINE_BYTES: usize = 4 << 10;

/// Instructions between two cancellation checks. Kept low, since one instruction can be slow.
pub(crate) const PROGRESS_INSTRUCTIONS: i32 = 200;

/// Instructions between two budget checks.
pub(crate) const INSTRUCTIONS_PER_TICK: i32 = 1000;

/// The limit on a statement's in-memory temporary files.
pub(crate) const TEMP_BYTES_PER_STATEMENT: u64 = 512 << 20;

/// The same limit for the whole process.
pub(crate) const TEMP_BYTES_PER_PROCESS: u64 = 1 << 30;

/// Our extended result code for exceeding those limits. It fails only the statement.
pub(crate) const QUOTA_EXCEEDED: c_int = ffi::SQLITE_TOOBIG | (0x51 << 8);

/// The code for a journal, which is written during a change, so SQLite must roll back.
pub(crate) const JOURNAL_QUOTA_EXCEEDED: c_int = ffi::SQLITE_FULL | (0x51 << 8);

/// The error for `code`, if it is one of the two quota codes.
pub(crate) fn quota_error(code: c_int) -> Option<Error> {
    if code != QUOTA_EXCEEDED && code != JOURNAL_QUOTA_EXCEEDED {
        return None;
    }
    let message = format!(
        "the statement needs more temporary space than an in-memory node allows ({} MiB per \
         statement, {} MiB per process): use fewer rows or columns, add an index, or open a \
         directory so that temporary files go to disk",
        TEMP_BYTES_PER_STATEMENT >> 20,
        TEMP_BYTES_PER_PROCESS >> 20
    );
    let error = Error::new(ErrorKind::Sql, "SQL_TOO_MUCH_MEMORY", message);
    Some(error.with_sqlite_code(ffi::SQLITE_TOOBIG))
}

/// The bytes that a copy leaves free on its disk, since a full disk may stop the node.
pub(crate) const MIN_FREE_BYTES: u64 = 64 << 20;
