//! [`Error`]: one opaque error type whose kind says what the caller should do.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

pub use crate::error_code::ErrorCode;

/// The result type of every fallible call in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What the caller should do about an [`Error`].
///
/// The kinds are few on purpose and the set is the same in every language binding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The statement is wrong, or failed while it ran: fix the statement.
    Sql,
    /// A UNIQUE, NOT NULL, CHECK, FOREIGN KEY or similar constraint refused the write.
    Constraint,
    /// A concurrent write conflicted with the transaction: run it again.
    Conflict,
    /// There is no leader or no quorum now, or this node has stopped: retry later.
    Unavailable,
    /// The deadline passed. The code says whether the write may still be applied.
    Timeout,
    /// A limit was reached: back off, or send less at once.
    Busy,
    /// An option or parameter is invalid, or the API was misused.
    Config,
    /// Data on disk is damaged: restore this node from the others.
    Corruption,
    /// The node was closed.
    Closed,
    /// The statement is not allowed here, or the peer may not take part.
    Forbidden,
}

enum_names!(ErrorKind {
    Sql = "Sql",
    Constraint = "Constraint",
    Conflict = "Conflict",
    Unavailable = "Unavailable",
    Timeout = "Timeout",
    Busy = "Busy",
    Config = "Config",
    Corruption = "Corruption",
    Closed = "Closed",
    Forbidden = "Forbidden",
});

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
            source: None,
        }))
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
        self.0.message = format!("{context}: {}", self.0.message);
        self
    }

    /// Replaces the message.
    #[doc(hidden)]
    pub fn with_message(mut self, message: String) -> Self {
        self.0.message = message;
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
