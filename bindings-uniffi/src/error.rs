//! [`NativeError`]: the core's error, with its kind as a variant.

use std::fmt;

use quorumlite::{Error, ErrorCode, ErrorKind};

/// The details common to all error kinds.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct ErrorInfo {
    /// The stable code, listed in `docs/reference/errors.md`.
    pub code: String,
    /// What happened and how to fix it.
    pub message: String,
    /// Whether the same call can safely be repeated, and may then succeed.
    pub retryable: bool,
    /// Whether the failed write, or a part of it, was or may still be applied.
    pub maybe_applied: bool,
    /// The leader's node ID, if known.
    pub leader: Option<String>,
    /// SQLite's extended result code, for SQLite errors.
    pub sqlite_code: Option<i32>,
}

macro_rules! native_error {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        /// An error; the variant says what the caller should do.
        #[derive(Debug, Clone, PartialEq, Eq, uniffi::Error)]
        pub enum NativeError {
            $($(#[$doc])* $kind {
                /// The error's details.
                info: ErrorInfo,
            },)*
            /// A bug, such as a panic, or an error kind that this crate does not know.
            Internal {
                /// The error's details.
                info: ErrorInfo,
            },
        }

        impl NativeError {
            /// The error's details.
            pub fn info(&self) -> &ErrorInfo {
                match self {
                    $(NativeError::$kind { info })|* | NativeError::Internal { info } => info,
                }
            }
        }

        impl From<Error> for NativeError {
            fn from(e: Error) -> Self {
                let info = ErrorInfo {
                    code: e.code().to_string(),
                    message: e.message().to_owned(),
                    retryable: e.retryable(),
                    maybe_applied: e.maybe_applied(),
                    leader: e.leader().map(str::to_owned),
                    sqlite_code: e.sqlite_code(),
                };
                match e.kind() {
                    $(ErrorKind::$kind => NativeError::$kind { info },)*
                    _ => NativeError::Internal { info },
                }
            }
        }
    };
}

native_error! {
    /// The statement is invalid or failed at run time: fix the statement.
    Sql,
    /// A constraint refused the write.
    Constraint,
    /// A concurrent write conflicted: retry the transaction.
    Conflict,
    /// An earlier attempt with the same idempotency key has committed: treat the call as done.
    AlreadyCommitted,
    /// There is no leader or no quorum now, or this node has stopped.
    Unavailable,
    /// The deadline passed.
    Timeout,
    /// A limit was reached.
    Busy,
    /// An option or parameter is invalid, or the API was misused.
    Config,
    /// Data on disk is damaged.
    Corruption,
    /// The node was closed.
    Closed,
    /// The statement is not allowed here, or the peer is not authorized.
    Forbidden,
}

impl NativeError {
    /// A panic ended the call.
    pub(crate) fn panic() -> Self {
        NativeError::internal(
            ErrorCode::InternalPanic,
            "this call failed with an internal error (a panic); whether a write was applied is \
             unknown. Please report it, with the output on standard error"
                .to_owned(),
        )
    }

    /// A direct call that this library does not understand.
    pub(crate) fn invalid_request() -> Self {
        let message =
            "the native library does not match this package: use the same version of both";
        NativeError::internal(ErrorCode::InternalPanic, message.to_owned())
    }

    fn internal(code: ErrorCode, message: String) -> Self {
        NativeError::Internal {
            info: ErrorInfo {
                code: code.to_string(),
                message,
                retryable: false,
                maybe_applied: true,
                leader: None,
                sqlite_code: None,
            },
        }
    }
}

impl fmt::Display for NativeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.info().message)
    }
}

impl std::error::Error for NativeError {}
