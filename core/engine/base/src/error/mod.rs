//! [`Error`]: one opaque error type whose kind says what the caller should do.

mod code;
mod conflict;
mod kind;
mod sqlite_codes;
mod wire;

use std::error::Error as StdError;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

pub use code::ErrorCode;
pub use conflict::ConflictCause;
pub use kind::ErrorKind;
pub use wire::WireError;

/// The result type of every fallible call in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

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
/// listed in `docs/reference/errors.md`, its message is for people and may change.
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    code: ErrorCode,
    conflict_cause: Option<ConflictCause>,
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
    /// An error whose message says what happened and how to fix it. Its kind is that of `code`.
    ///
    /// `Unavailable`, `Conflict` and `Busy` start out retryable, all other kinds do not.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Error::of_kind(code.kind(), code, message)
    }

    /// As [`Error::new`], for SQLite's codes, whose kind depends on the cause.
    #[doc(hidden)]
    pub fn of_kind(kind: ErrorKind, code: ErrorCode, message: impl Into<String>) -> Self {
        let retryable =
            matches!(kind, ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::Busy);
        Error(Box::new(Inner {
            kind,
            code,
            conflict_cause: None,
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

    /// A `CONFLICT` that the core can tell from others by its [cause](Error::conflict_cause).
    #[doc(hidden)]
    pub fn conflict(cause: ConflictCause, message: impl Into<String>) -> Self {
        let mut error = Error::new(ErrorCode::Conflict, message);
        error.0.conflict_cause = Some(cause);
        error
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

    /// The refusal of `what`, a directory, archive or file that version 0.2 has written.
    #[doc(hidden)]
    pub fn written_by_0_2(what: impl fmt::Display) -> Self {
        let message = format!(
            "{what} was written by Quorumlite 0.2, whose data this version cannot read; nothing \
             was changed. Write a plain backup with 0.2 (`quorumlite backup DIR FILE`, after \
             restoring an archive), and load it into a new directory. For an application under \
             `quorumlite run`, use `quorumlite eject FILE` of 0.2 instead: its file is outdated"
        );
        Error::new(ErrorCode::FormatTooOld, message)
    }

    /// The error of work that a panic or the end of the runtime has stopped at an unknown point.
    #[doc(hidden)]
    pub fn interrupted() -> Self {
        Error::closed().with_effect(Effect::Unknown)
    }

    /// Marks the error of a call that may have changed data, and would do so again if repeated.
    #[doc(hidden)]
    pub fn after_changes(self) -> Self {
        self.with_effect(Effect::Unknown).with_retryable(false)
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
        self.0.reason = self.0.reason.take().map(|part| part.start + added..part.end + added);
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
        if let Some(reason) = &mut self.0.reason {
            reason.end = reason.end.min(self.0.message.len());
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

    /// The cause that was given to [`Error::conflict`].
    #[doc(hidden)]
    pub fn conflict_cause(&self) -> Option<ConflictCause> {
        self.0.conflict_cause
    }

    /// Whether this is a `CONFLICT` with that cause.
    #[doc(hidden)]
    pub fn has_cause(&self, cause: ConflictCause) -> bool {
        self.0.conflict_cause == Some(cause)
    }

    /// A human-readable description of what happened and how to fix it.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The message without what a batch or a script has added, such as the line.
    #[doc(hidden)]
    pub fn reason(&self) -> &str {
        let reason = self.0.reason.clone().and_then(|part| self.0.message.get(part));
        reason.unwrap_or(self.message())
    }

    /// Which statement of a batch of several has failed, counting from 1.
    pub fn statement(&self) -> Option<usize> {
        self.0.statement
    }

    /// Whether the same call can safely be repeated, and may then succeed.
    pub fn retryable(&self) -> bool {
        self.0.retryable
    }

    /// The leader's ID, if known.
    pub fn leader(&self) -> Option<&str> {
        self.0.leader.as_deref()
    }

    /// Whether the failed write, or a part of it, was or may still be applied, so that sending it
    /// again without an idempotency key could apply it twice.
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
        let mut fields = f.debug_struct("Error");
        fields.field("kind", &self.0.kind);
        fields.field("code", &self.0.code.as_str());
        fields.field("message", &self.0.message);
        if let Some(source) = &self.0.source {
            fields.field("source", source);
        }
        fields.finish()
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn StdError + 'static))
    }
}

fn truncate(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].to_owned()
}
