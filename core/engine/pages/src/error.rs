//! [`Error`]: what can go wrong with the files of a database.

use std::path::PathBuf;
use std::{fmt, io};

use quorumlite_base::error::{self, ErrorCode, ErrorKind};
use quorumlite_base::host::disk::Cause;

/// The result of every fallible call in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

const SQLITE_FULL: i32 = 13;

/// Each variant needs a different reaction from the caller.
#[derive(Debug)]
pub enum Error {
    /// A call on this file failed. After a lack of space, the writer can try again.
    Io(PathBuf, io::Error),
    /// The disk has failed to store the names in this folder. A later sync may succeed without
    /// them.
    FolderSync(PathBuf, io::Error),
    /// This file cannot have locks that belong to a descriptor.
    NoLocks(PathBuf, io::Error),
    /// Another program is writing to the database, another writer has it open, or a lock was
    /// briefly busy. The call can be repeated.
    Locked,
    /// Nothing has the database open. A reader needs a writer to recover it first.
    NotOpen,
    /// The file is not a SQLite database.
    NotADatabase,
    /// The database uses a rollback journal. SQLite itself must switch it to WAL mode.
    NotWal,
    /// The page with this number does not match its checksum.
    DamagedPage(u32),
    /// The WAL would lose commits in a recovery, and a snapshot keeps it from being emptied.
    DamagedWal,
    /// A commit would not produce the checksum that it names, and has changed nothing.
    ChecksumMismatch,
    /// A delta or a page does not fit the database.
    Malformed,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Io(path, error) => write!(f, "cannot use {}: {error}", path.display()),
            Error::FolderSync(path, error) => write!(f, "cannot sync {}: {error}", path.display()),
            Error::NoLocks(path, error) => write!(
                f,
                "cannot lock {} ({error}), because the system or the file system lacks open file \
                 description (OFD) locks: use a local disk, and Linux 3.15 or later",
                path.display()
            ),
            Error::Locked => f.write_str("another program has locked the database"),
            Error::NotOpen => f.write_str("no node has the database open"),
            Error::NotADatabase => f.write_str("the file is not a SQLite database"),
            Error::NotWal => f.write_str("the database is not in WAL mode"),
            Error::DamagedPage(number) => write!(f, "page {number} does not match its checksum"),
            Error::DamagedWal => f.write_str("the WAL is damaged"),
            Error::ChecksumMismatch => f.write_str("the database differs from the expected one"),
            Error::Malformed => f.write_str("the changed pages do not fit the database"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Io(_, error) | Error::FolderSync(_, error) | Error::NoLocks(_, error) => {
                Some(error)
            }
            _ => None,
        }
    }
}

impl From<Error> for error::Error {
    fn from(error: Error) -> error::Error {
        let (kind, code) = match &error {
            Error::Io(_, e) if Cause::of(e) == Cause::Full => {
                (ErrorKind::Sql, ErrorCode::SQLITE_FULL)
            }
            Error::Io(_, e) if Cause::of(e) == Cause::TooManyFiles => {
                (ErrorKind::Unavailable, ErrorCode::OutOfResources)
            }
            Error::FolderSync(..) => (ErrorKind::Unavailable, ErrorCode::StorageFailed),
            Error::NoLocks(..) => (ErrorKind::Config, ErrorCode::ConfigFileLocks),
            Error::NotADatabase => (ErrorKind::Sql, ErrorCode::SQLITE_NOTADB),
            Error::Io(..) | Error::Locked | Error::NotOpen => {
                (ErrorKind::Unavailable, ErrorCode::DatabaseUnavailable)
            }
            _ => (ErrorKind::Corruption, ErrorCode::CorruptionPages),
        };
        let converted = error::Error::of_kind(kind, code, error.to_string());
        match error {
            Error::Io(_, cause) => {
                let is_full = code == ErrorCode::SQLITE_FULL;
                let converted =
                    if is_full { converted.with_sqlite_code(SQLITE_FULL) } else { converted };
                converted.with_advice(Cause::of(&cause).advice()).with_source(cause)
            }
            Error::FolderSync(_, cause) => converted
                .with_advice("this node has stopped: fix the disk, then open its directory again")
                .with_retryable(false)
                .with_source(cause),
            _ => converted,
        }
    }
}
