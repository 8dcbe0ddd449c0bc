//! SQLite's limits, equal on all nodes: what one refuses, all refuse
//! (<https://www.sqlite.org/limits.html>).

use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::ffi;
use rusqlite::limits::Limit;

/// The most bytes that a value, or a whole row, may have.
pub(crate) const LONGEST_VALUE: i32 = 16 << 20;

/// Of a function.
pub(crate) const MOST_ARGUMENTS: u8 = 127;

/// One opcode may work on one value as large as LENGTH, so that also bounds how late a deadline is
/// noticed.
pub(crate) const LIMITS: &[(Limit, i32)] = &[
    (Limit::SQLITE_LIMIT_LENGTH, LONGEST_VALUE),
    (Limit::SQLITE_LIMIT_SQL_LENGTH, 1 << 20),
    (Limit::SQLITE_LIMIT_COLUMN, 2000),
    (Limit::SQLITE_LIMIT_EXPR_DEPTH, 1000),
    (Limit::SQLITE_LIMIT_COMPOUND_SELECT, 500),
    (Limit::SQLITE_LIMIT_FUNCTION_ARG, MOST_ARGUMENTS as i32),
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

/// How SQLite's messages about a limit begin, and what they leave out.
const MESSAGES: &[(&str, Limit, &str)] = &[
    (
        "string or blob too big",
        Limit::SQLITE_LIMIT_LENGTH,
        "bytes, for a value and for a whole row: store it in pieces, or outside of the database",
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

/// Names the limit, and what to do about it, in an error that only says that there is one.
pub(crate) fn name_in(error: Error) -> Error {
    let message = error.message();
    let Some((_, limit, of_what)) = MESSAGES.iter().find(|(text, ..)| message.starts_with(text))
    else {
        return error;
    };
    let most = LIMITS.iter().find(|(l, _)| *l as i32 == *limit as i32).map_or(0, |(_, most)| *most);
    error.with_advice(format_args!("at most {most} {of_what}"))
}

/// The most bytes of values that one read may return.
pub(crate) const RESULT_LIMIT: usize = 64 << 20;

/// The most bytes of values that all statements of one command may return. Less than a message
/// between nodes can carry: the answer of a write that was applied must always arrive.
pub(crate) const COMMAND_RESULT_LIMIT: usize = 16 << 20;

/// Texts longer than this are compiled each time: 256 of them would be too much memory.
pub(crate) const CACHED_SQL: usize = 16 << 10;

/// What takes one instruction may take long with more bytes of text and parameters than these.
pub(crate) const MAX_INLINE_BYTES: usize = 4 << 10;

/// Virtual machine instructions between two looks: few, since one of them may take long.
pub(crate) const PROGRESS_INSTRUCTIONS: i32 = 200;

/// Instructions from one look at the budget to the next.
pub(crate) const INSTRUCTIONS_PER_TICK: i32 = 1000;

/// What one statement may hold, in bytes.
pub(crate) const TEMP_BYTES_PER_STATEMENT: u64 = 512 << 20;

/// What all statements of a process may hold together, in bytes.
pub(crate) const TEMP_BYTES_PER_PROCESS: u64 = 1 << 30;

/// What a write beyond that is answered: extended codes of our own. This one ends the statement and nothing else, as a
/// value that is too large does...
pub(crate) const QUOTA_EXCEEDED: c_int = ffi::SQLITE_TOOBIG | (0x51 << 8);

/// ...and after this one SQLite rolls back what it must: a journal is written in the middle of a change.
pub(crate) const JOURNAL_QUOTA_EXCEEDED: c_int = ffi::SQLITE_FULL | (0x51 << 8);

/// The error of a statement that failed with `code`, if it had no room.
pub fn quota_error(code: c_int) -> Option<Error> {
    if code != QUOTA_EXCEEDED && code != JOURNAL_QUOTA_EXCEEDED {
        return None;
    }
    let message = format!(
        "the statement sorts, or sets aside, more than a node in memory has room for ({} MiB, and {} MiB for all that \
         run in this process): let it work on fewer rows or columns at once, give it an index, or open a directory, \
         where this goes to the disk",
        TEMP_BYTES_PER_STATEMENT >> 20,
        TEMP_BYTES_PER_PROCESS >> 20
    );
    let error = Error::new(ErrorKind::Sql, "SQL_TOO_MUCH_MEMORY", message);
    Some(error.with_sqlite_code(ffi::SQLITE_TOOBIG))
}

/// So much stays free on the disk where a copy is made: it may be the node's own, which stops where that is full.
pub(crate) const LEFT: u64 = 64 << 20;
