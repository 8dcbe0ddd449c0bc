//! Measures free space, classifies file system errors and suggests a fix for each.

use std::fmt::Display;
use std::io::{Error as IoError, ErrorKind as IoKind};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::error::{Error, ErrorCode};

/// Replaces every measurement in a simulation.
pub(crate) static SIMULATED: OnceLock<fn() -> (u64, u64)> = OnceLock::new();

/// The size of a file system, and what this user may still allocate, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}

impl Space {
    /// Measures the file system of `path`, without opening it. `None` if it reports no size.
    pub fn at(path: &Path) -> Option<Space> {
        Space::measure(|| {
            let stats = fs4::statvfs(path)?;
            Ok((stats.available_space(), stats.total_space()))
        })
    }

    fn measure(real: impl FnOnce() -> Result<(u64, u64), IoError>) -> Option<Space> {
        let (free, total) = SIMULATED.get().map_or_else(real, |space| Ok(space())).ok()?;
        // Elastic file systems report sizes that would overflow sums.
        (total > 0).then_some(Space { free: free.min(1 << 60), total })
    }

    /// The size of the [ballast file](super::ballast).
    pub fn ballast(self) -> u64 {
        (self.total / 16).min(16 << 20)
    }

    /// What SQLite leaves free for the log. Releasing the ballast gives room to both.
    pub fn reserve(self) -> u64 {
        self.ballast() / 2
    }
}

/// The system's temporary folder, if `bytes` do not fit well in `dir` and it has more room.
pub fn alternative_to(dir: &Path, bytes: u64) -> Option<PathBuf> {
    let here = Space::at(dir).filter(|here| here.free < bytes + 4 * here.ballast())?;
    let temporary = std::env::temp_dir();
    (Space::at(&temporary)?.free > here.free + here.reserve()).then_some(temporary)
}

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
    /// The folder is encrypted, and its key has not been given.
    Locked,
    /// Anything else, a broken disk for example.
    Other,
}

impl Cause {
    pub fn of(e: &IoError) -> Cause {
        match e.kind() {
            _ if e.raw_os_error().is_some_and(is_too_many_files) => Cause::TooManyFiles,
            #[cfg(any(target_os = "linux", target_os = "android"))]
            _ if e.raw_os_error() == Some(libc::ENOKEY) => Cause::Locked,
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
            Cause::Permission => {
                "make it readable and writable for the user that runs this process"
            }
            Cause::NoDirectory => "a file exists where a directory is expected: move it away",
            Cause::Locked => "unlock the encrypted folder",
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
        Cause::ReadOnly | Cause::Permission | Cause::NoDirectory => Error::invalid(text),
        _ => Error::new(ErrorCode::BackupFailed, text),
    }
    .with_source(e)
}

/// Free bytes on the file system of `file`, minus a reserve of `left` bytes (at most a sixteenth of
/// its size). `None` if unknown.
pub fn free_bytes(file: &std::fs::File, left: u64) -> Option<u64> {
    let Space { free, total } = Space::measure(|| crate::host::system::space(file))?;
    Some(free.saturating_sub(left.min(total / 16)))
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

/// Fails unless the disk of `file` has room for `bytes` more, and for the node's own work besides.
pub fn check_free_space(file: &std::fs::File, bytes: u64) -> Result<(), IoError> {
    require_free_bytes(file, bytes, 64 << 20)
}

/// Whether an error number is EMFILE or ENFILE (on Windows ERROR_TOO_MANY_OPEN_FILES).
pub fn is_too_many_files(number: i32) -> bool {
    if cfg!(windows) { number == 4 } else { matches!(number, 23 | 24) }
}

/// The error for an operation (`what`) that reached the open file limit.
pub fn too_many_files(what: impl Display) -> Error {
    Error::new(ErrorCode::OutOfResources, format!("{what}: {}", Cause::TooManyFiles.advice()))
        .with_retryable(false)
}
