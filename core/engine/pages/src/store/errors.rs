//! The errors that several parts of the store return.

use std::io;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::disk::Cause;

pub(super) fn unavailable(message: &str) -> Error {
    Error::new(ErrorCode::DatabaseUnavailable, message)
}

pub(super) fn changed_again() -> Error {
    unavailable("the file has changed again: retry later")
}

pub(super) fn damaged(message: &str) -> Error {
    Error::new(ErrorCode::CorruptionPages, message)
}

pub(super) fn missed_commits() -> Error {
    damaged("the file lacks commits that are no longer in this node's log")
}

/// Whether the disk has failed for a reason that the user cannot remove, unlike a lack of space or
/// of permissions.
pub(super) fn is_disk_fault(error: &Error) -> bool {
    let source = std::error::Error::source(error);
    let cause = source.and_then(|source| source.downcast_ref::<io::Error>()).map(Cause::of);
    error.code() == ErrorCode::DatabaseUnavailable && cause == Some(Cause::Other)
}
