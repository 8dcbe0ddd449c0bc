//! Errors that several modules return.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::disk::{self, Cause};

/// The error for a request that may succeed later, or on another node.
pub fn not_ready(reason: &str) -> Error {
    Error::new(ErrorCode::NotReady, reason)
}

/// The error for a file of this node that cannot be written.
pub(crate) fn storage_failed(path: &Path, error: std::io::Error) -> Error {
    let cause = Cause::of(&error);
    if cause == Cause::TooManyFiles {
        return disk::too_many_files(format!("{}: {error}", path.display()));
    }
    let message = format!("cannot write {}: {error}; {}", path.display(), cause.advice());
    Error::new(ErrorCode::StorageFailed, message).with_retryable(false).with_source(error)
}
