//! Sizes and I/O helpers that the sender and the receiver of a snapshot share.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::disk::{self, Cause};

/// The uncompressed size of a chunk. It is small enough to arrive within the receiver's idle
/// timeout on the slowest link.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;

/// Pages whose hashes are sent in one message.
pub(crate) const PAGES_PER_REQUEST: usize = 1024;

pub(crate) fn storage_failed(path: &Path, e: std::io::Error) -> Error {
    let cause = Cause::of(&e);
    if cause == Cause::TooManyFiles {
        return disk::too_many_files(format!("{}: {e}", path.display()));
    }
    Error::new(
        ErrorCode::StorageFailed,
        format!("cannot write {}: {e}; {}", path.display(), cause.advice()),
    )
    .with_retryable(false)
    .with_source(e)
}

pub fn not_ready(reason: &str) -> Error {
    Error::new(ErrorCode::NotReady, reason)
}
