//! Classifies file system errors and suggests a fix for each.

use std::fmt::Display;
use std::io::{Error as IoError, ErrorKind as IoKind};
use std::path::Path;

use crate::error::{Error, ErrorKind};

/// Causes that need different advice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The disk is full or the user's quota is exhausted.
    Full,
    /// The file system is read-only.
    ReadOnly,
    /// The process or the system has reached its limit of open files.
    TooManyFiles,
    /// Permission denied.
    Permission,
    /// A file exists where a directory is expected.
    NoDirectory,
    /// Anything else, a broken disk for example.
    Other,
}

impl Cause {
    pub fn of(e: &IoError) -> Cause {
        match e.kind() {
            _ if e.raw_os_error().is_some_and(is_too_many_files) => Cause::TooManyFiles,
            IoKind::StorageFull | IoKind::QuotaExceeded => Cause::Full,
            IoKind::ReadOnlyFilesystem => Cause::ReadOnly,
            IoKind::PermissionDenied => Cause::Permission,
            IoKind::AlreadyExists | IoKind::NotADirectory => Cause::NoDirectory,
            _ => Cause::Other,
        }
    }

    /// Advice to append to the OS error message.
    pub fn advice(self) -> &'static str {
        match self {
            Cause::Full => "free space on that disk",
            Cause::ReadOnly => "the file system is mounted read-only: mount it writable",
            Cause::TooManyFiles => {
                "the process has too many open files and connections: raise its limit \
                 (ulimit -n), or open fewer"
            }
            Cause::Permission => "make it readable and writable for the user of this process",
            Cause::NoDirectory => "a file exists where a directory is expected: move it away",
            Cause::Other => "make sure that the disk is healthy",
        }
    }
}

/// The error for failing to `verb` the backup file at `path`.
pub fn backup_failed(verb: &str, path: &Path, e: IoError) -> Error {
    let cause = Cause::of(&e);
    let text = format!("cannot {verb} {}: {e}; {}", path.display(), cause.advice());
    match cause {
        Cause::TooManyFiles => too_many_files(text),
        Cause::ReadOnly | Cause::Permission | Cause::NoDirectory => {
            Error::config("CONFIG_BACKUP_PATH", text)
        }
        _ => Error::new(ErrorKind::Unavailable, "BACKUP_FAILED", text),
    }
    .with_source(e)
}

/// Free bytes on the file system of `file`, minus a reserve of `left` bytes (at most a sixteenth of
/// its size). `None` if unknown.
pub fn free_bytes(file: &std::fs::File, left: u64) -> Option<u64> {
    let (free, all) = crate::host::system::space(file).ok()?;
    // Some file systems, such as in-memory ones, report no size.
    (all > 0).then(|| free.saturating_sub(left.min(all / 16)))
}

/// # Errors
/// [`free_bytes`] reports fewer than `missing` bytes.
pub fn require_free_bytes(file: &std::fs::File, missing: u64, left: u64) -> Result<(), IoError> {
    match free_bytes(file, left) {
        Some(free) if missing > free => {
            let missing = format!("{missing} more bytes are needed and {free} are free");
            Err(IoError::new(IoKind::StorageFull, missing))
        }
        _ => Ok(()),
    }
}

/// Whether an error number is EMFILE or ENFILE (on Windows ERROR_TOO_MANY_OPEN_FILES).
pub fn is_too_many_files(number: i32) -> bool {
    if cfg!(windows) { number == 4 } else { matches!(number, 23 | 24) }
}

/// The error for an operation (`what`) that reached the open file limit.
pub fn too_many_files(what: impl Display) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "TOO_MANY_OPEN_FILES",
        format!("{what}: {}", Cause::TooManyFiles.advice()),
    )
    .with_retryable(false)
}
