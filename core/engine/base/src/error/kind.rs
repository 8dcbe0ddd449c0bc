//! [`ErrorKind`]: the few reactions that an error can call for.

/// What the caller should do about an [`Error`](super::Error).
///
/// The kinds are few on purpose and the set is the same in every language binding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The statement is wrong, or failed while it ran: fix the statement.
    Sql,
    /// A UNIQUE, NOT NULL, CHECK, FOREIGN KEY or similar constraint refused the write.
    Constraint,
    /// Something else has changed the data or taken a lock: run the transaction again, if the
    /// error is retryable.
    Conflict,
    /// An earlier attempt with the same idempotency key has committed: treat the call as done.
    AlreadyCommitted,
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
    AlreadyCommitted = "AlreadyCommitted",
    Unavailable = "Unavailable",
    Timeout = "Timeout",
    Busy = "Busy",
    Config = "Config",
    Corruption = "Corruption",
    Closed = "Closed",
    Forbidden = "Forbidden",
});
