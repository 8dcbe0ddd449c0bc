//! [`Error`]: one opaque error type whose kind says what the caller should do.

use std::error::Error as StdError;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

pub use crate::error_code::ErrorCode;
pub use crate::error_kind::ErrorKind;
use crate::sqlite_codes;

include!("../proto/generated.rs");

/// Longer messages are truncated in a [`WireError`], so that it always fits in a frame.
const MAX_WIRE_MESSAGE_BYTES: usize = 32 << 10;

/// The result type of every fallible call in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl ErrorCode {
    /// SQLite's generic error, as for a syntax error or a missing table.
    pub const SQLITE_ERROR: ErrorCode = ErrorCode::Sqlite(1);
    /// The write lock did not become free in time.
    pub const SQLITE_BUSY: ErrorCode = ErrorCode::Sqlite(5);
    /// The disks are full, or a size limit is reached.
    pub const SQLITE_FULL: ErrorCode = ErrorCode::Sqlite(13);
    /// A value has the wrong type.
    pub const SQLITE_MISMATCH: ErrorCode = ErrorCode::Sqlite(20);
    /// The connection may not write.
    pub const SQLITE_READONLY: ErrorCode = ErrorCode::Sqlite(8);
    /// The database is damaged.
    pub const SQLITE_CORRUPT: ErrorCode = ErrorCode::Sqlite(11);
    /// A file cannot be opened.
    pub const SQLITE_CANTOPEN: ErrorCode = ErrorCode::Sqlite(14);
    /// A file cannot be written.
    pub const SQLITE_IOERR_WRITE: ErrorCode = ErrorCode::Sqlite(778);
    /// A page does not match its checksum.
    pub const SQLITE_IOERR_DATA: ErrorCode = ErrorCode::Sqlite(8202);
    /// The file is not a database.
    pub const SQLITE_NOTADB: ErrorCode = ErrorCode::Sqlite(26);

    /// The code for one of SQLite's extended result codes, or for its primary code if this version does not
    /// know the extended one.
    pub fn sqlite(code: i32) -> ErrorCode {
        ErrorCode::Sqlite(if sqlite_codes::name(code).is_some() { code } else { code & 0xff })
    }

    /// SQLite's primary code for one of its extended codes, such as `SQLITE_CORRUPT` for `SQLITE_CORRUPT_INDEX`.
    /// Other codes stay the same.
    pub fn primary(self) -> ErrorCode {
        if let ErrorCode::Sqlite(code) = self { ErrorCode::Sqlite(code & 0xff) } else { self }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The effect of a write that returned an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Effect {
    /// The write was not applied and never will be.
    #[default]
    None,
    /// The write may have been applied, or may be applied later.
    Unknown,
}

/// An error: its [`kind`](Error::kind) says what to do, its [`code`](Error::code) is stable and
/// listed in `docs/errors.md`, its message is for people and may change.
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    code: ErrorCode,
    message: String,
    retryable: bool,
    leader: Option<String>,
    sqlite_code: Option<i32>,
    index: Option<u64>,
    effect: Effect,
    statement: Option<usize>,
    reason: Option<Range<usize>>,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

impl Error {
    /// An error with a message that says what happened and how to fix it. Its kind is that of `code`.
    ///
    /// `Unavailable`, `Conflict` and `Busy` start out retryable, all other kinds do not.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Error::of_kind(code.kind(), code, message)
    }

    /// As [`Error::new`], for SQLite's codes, whose kind depends on the cause, and for another node's errors.
    #[doc(hidden)]
    pub fn of_kind(kind: ErrorKind, code: ErrorCode, message: impl Into<String>) -> Self {
        let retryable =
            matches!(kind, ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::Busy);
        Error(Box::new(Inner {
            kind,
            code,
            message: message.into(),
            retryable,
            leader: None,
            sqlite_code: None,
            index: None,
            effect: Effect::None,
            statement: None,
            reason: None,
            source: None,
        }))
    }

    /// The error for an invalid option or argument (`CONFIG_INVALID`).
    #[doc(hidden)]
    pub fn invalid(message: impl Into<String>) -> Self {
        Error::new(ErrorCode::ConfigInvalid, message)
    }

    /// The error of every call on a closed node.
    pub fn closed() -> Self {
        Error::new(ErrorCode::Closed, "the node is closed; open the directory again to use it")
    }

    /// Sets whether the same call may succeed later.
    pub fn with_retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = retryable;
        self
    }

    /// Sets the leader's ID, if known.
    pub fn with_leader(mut self, leader: Option<String>) -> Self {
        self.0.leader = leader;
        self
    }

    /// Attaches SQLite's extended result code.
    pub fn with_sqlite_code(mut self, code: i32) -> Self {
        self.0.sqlite_code = Some(code);
        self
    }

    /// Sets the log index at which the write was rejected.
    pub fn with_index(mut self, index: u64) -> Self {
        self.0.index = Some(index);
        self
    }

    /// Sets whether the write may have been applied.
    #[doc(hidden)]
    pub fn with_effect(mut self, effect: Effect) -> Self {
        self.0.effect = effect;
        self
    }

    /// Attaches the error that caused this one.
    pub fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.0.source = Some(Arc::new(source));
        self
    }

    /// Prepends `context` to the message.
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        let length = self.0.message.len();
        self.0.message = format!("{context}: {}", self.0.message);
        let added = self.0.message.len() - length;
        self.0.reason = self.0.reason.take().map(|it| it.start + added..it.end + added);
        self
    }

    /// Makes the present message the [reason](Error::reason), unless the error has one.
    #[doc(hidden)]
    pub fn keep_reason(mut self) -> Self {
        self.0.reason.get_or_insert(0..self.0.message.len());
        self
    }

    /// Records which statement of a batch has failed, counting from 1, and says so in the message.
    #[doc(hidden)]
    pub fn in_statement(mut self, number: usize) -> Self {
        self.0.statement = Some(number);
        self.keep_reason().context(format_args!("statement {number}"))
    }

    /// Keeps at most `max_bytes` of the message.
    #[doc(hidden)]
    pub fn truncated(mut self, max_bytes: usize) -> Self {
        self.0.message = truncate(&self.0.message, max_bytes);
        let length = self.0.message.len();
        for it in self.0.reason.iter_mut() {
            it.end = it.end.min(length);
        }
        self
    }

    /// Replaces the message.
    #[doc(hidden)]
    pub fn with_message(mut self, message: String) -> Self {
        self.0.message = message;
        self.0.reason = None;
        self
    }

    /// Appends `advice` to the message.
    #[doc(hidden)]
    pub fn with_advice(mut self, advice: impl fmt::Display) -> Self {
        self.0.message = format!("{}: {advice}", self.0.message);
        self
    }

    /// What the caller should do.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The stable code, such as `SQLITE_CONSTRAINT_UNIQUE` or `NO_LEADER`.
    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    /// A human-readable description of what happened and how to fix it.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The message without what a batch or a script has added, such as the line.
    #[doc(hidden)]
    pub fn reason(&self) -> &str {
        self.0.reason.clone().and_then(|part| self.0.message.get(part)).unwrap_or(self.message())
    }

    /// Which statement of a batch of several has failed, counting from 1.
    pub fn statement(&self) -> Option<usize> {
        self.0.statement
    }

    /// Whether the same call may succeed later without any change.
    pub fn retryable(&self) -> bool {
        self.0.retryable
    }

    /// The leader's ID, if known.
    pub fn leader(&self) -> Option<&str> {
        self.0.leader.as_deref()
    }

    /// Whether the failed write was or may still be applied, so that sending it again without an
    /// idempotency key could apply it twice.
    pub fn maybe_applied(&self) -> bool {
        self.0.effect == Effect::Unknown
            || matches!(
                self.code(),
                ErrorCode::ResultDropped
                    | ErrorCode::ExpiredIdentity
                    | ErrorCode::PeerTimeout
                    | ErrorCode::OutboxMaybeApplied
            )
    }

    /// Whether the failed write may have been applied.
    #[doc(hidden)]
    pub fn effect(&self) -> Effect {
        self.0.effect
    }

    /// SQLite's extended result code (<https://www.sqlite.org/rescode.html>), if any.
    pub fn sqlite_code(&self) -> Option<i32> {
        self.0.sqlite_code
    }

    /// The log index at which the write was rejected, if it reached the log. The data that caused
    /// the rejection is visible on every replica that has applied this index.
    pub fn index(&self) -> Option<u64> {
        self.0.index
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut s = f.debug_struct("Error");
        s.field("kind", &self.0.kind)
            .field("code", &self.0.code.as_str())
            .field("message", &self.0.message);
        if let Some(source) = &self.0.source {
            s.field("source", source);
        }
        s.finish()
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|s| s as &(dyn StdError + 'static))
    }
}

impl WireError {
    /// Encodes `error` with at most `max_bytes` of its message.
    pub fn of(Error(error): &Error, max_bytes: usize) -> WireError {
        let reason = error.reason.clone().unwrap_or_default();
        WireError {
            kind: error.kind.to_string(),
            code: error.code.to_string(),
            message: truncate(&error.message, max_bytes),
            sqlite_code: error.sqlite_code,
            retryable: error.retryable,
            leader: error.leader.as_ref().map(|leader| truncate(leader, 128)),
            index: error.index,
            maybe_applied: error.effect == Effect::Unknown,
            statement: error.statement.map(|number| number as u64),
            reason_start: reason.start as u64,
            reason_end: reason.end as u64,
        }
    }
}

impl From<&Error> for WireError {
    fn from(error: &Error) -> WireError {
        WireError::of(error, MAX_WIRE_MESSAGE_BYTES)
    }
}

impl From<WireError> for Error {
    fn from(wire: WireError) -> Error {
        let bounded = |at: u64| (at as usize).min(wire.message.len());
        let reason = bounded(wire.reason_start)..bounded(wire.reason_end);
        Error(Box::new(Inner {
            // A newer node may send an unknown kind.
            kind: ErrorKind::from_name(&wire.kind).unwrap_or(ErrorKind::Unavailable),
            code: ErrorCode::from_name(&wire.code),
            message: wire.message,
            retryable: wire.retryable,
            leader: wire.leader,
            sqlite_code: wire.sqlite_code,
            index: wire.index,
            effect: if wire.maybe_applied { Effect::Unknown } else { Effect::None },
            statement: wire.statement.map(|number| number as usize),
            reason: (reason.end > 0).then_some(reason),
            source: None,
        }))
    }
}

fn truncate(text: &str, max_bytes: usize) -> String {
    let end = (0..=text.len().min(max_bytes)).rfind(|at| text.is_char_boundary(*at));
    text[..end.unwrap_or(0)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statement_and_the_reason_survive_additions_and_the_wire() {
        let error = Error::new(ErrorCode::SqlInvalid, "statement 9: née").in_statement(2);
        let error = error.context("line 7").with_advice("try again");
        assert_eq!(error.message(), "line 7: statement 2: statement 9: née: try again");
        for error in [Error::from(WireError::from(&error)), error.clone()] {
            assert_eq!((error.statement(), error.reason()), (Some(2), "statement 9: née"));
        }
        assert_eq!(Error::from(WireError::of(&error, 36)).reason(), "statement 9: n");
        assert_eq!(error.clone().truncated(36).reason(), "statement 9: n");
        assert_eq!(error.with_message("other".into()).reason(), "other");
    }

    #[test]
    fn names_and_numbers_are_those_of_sqlite() {
        for (code, name) in
            [(5, "SQLITE_BUSY"), (2067, "SQLITE_CONSTRAINT_UNIQUE"), (8202, "SQLITE_IOERR_DATA")]
        {
            assert_eq!(ErrorCode::sqlite(code).as_str(), name);
            assert_eq!(ErrorCode::from_name(name), ErrorCode::Sqlite(code));
        }
        assert_eq!(ErrorCode::sqlite(19 | 200 << 8).as_str(), "SQLITE_CONSTRAINT");
        assert_eq!(ErrorCode::from_name("OF_A_NEWER_VERSION"), ErrorCode::Internal);
    }
}
