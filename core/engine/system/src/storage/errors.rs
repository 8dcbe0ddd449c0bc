//! The errors of the system database's file. None of them may become the result of a request.

use std::fmt::Display;
use std::io;
use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::disk::{self, Cause};
use rusqlite::ffi;

/// Whether the same call may succeed once the disk has more space.
pub fn is_disk_full(error: &Error) -> bool {
    let cause =
        std::error::Error::source(error).and_then(|source| source.downcast_ref::<io::Error>());
    error.code() == ErrorCode::SQLITE_FULL
        || cause.is_some_and(|cause| Cause::of(cause) == Cause::Full)
}

pub(crate) fn damaged(reason: impl Display) -> Error {
    let message = format!(
        "the system database in this node's directory is damaged: {reason}. A member of a cluster \
         repairs it from the others; otherwise restore a backup"
    );
    Error::new(ErrorCode::CorruptionDatabase, message)
}

pub(crate) fn from_sqlite(error: rusqlite::Error) -> Error {
    // Any other error of rusqlite is about the type of a value.
    let code =
        error.sqlite_error().map_or(ffi::SQLITE_CORRUPT, |sqlite| sqlite.extended_code.into());
    let failed = |code, advice: &str| {
        let message = format!("the system database cannot be used: {error}; {advice}");
        Error::new(code, message).with_retryable(false)
    };
    match code & 0xff {
        _ if code == ffi::SQLITE_IOERR_DATA => damaged("a page fails its checksum"),
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB | ffi::SQLITE_ERROR => damaged(&error),
        ffi::SQLITE_FULL => failed(ErrorCode::SQLITE_FULL, Cause::Full.advice()),
        ffi::SQLITE_CANTOPEN if lacks_descriptors() => {
            disk::too_many_files("cannot open the system database")
        }
        ffi::SQLITE_BUSY => {
            let message = "another program has the system database of this node open: close it";
            Error::new(ErrorCode::ConfigDatabaseInUse, message)
        }
        _ => failed(ErrorCode::DiskError, Cause::Other.advice()),
    }
    .with_sqlite_code(code)
}

/// SQLite does not say why it cannot open a file, and needs up to two descriptors.
fn lacks_descriptors() -> bool {
    let probes = [(); 2].map(|()| std::fs::File::open("."));
    probes
        .iter()
        .any(|probe| probe.as_ref().is_err_and(|error| Cause::of(error) == Cause::TooManyFiles))
}

pub(crate) fn disk_error(verb: &str, path: &Path, error: io::Error) -> Error {
    let text = format!("cannot {verb} {}: {error}", path.display());
    let cause = Cause::of(&error);
    let advised = format!("{text}; {}", cause.advice());
    match cause {
        Cause::TooManyFiles => disk::too_many_files(text),
        Cause::Permission | Cause::NoDirectory => Error::new(ErrorCode::ConfigPermission, advised),
        _ => Error::new(ErrorCode::DiskError, advised).with_retryable(false),
    }
    .with_source(error)
}
