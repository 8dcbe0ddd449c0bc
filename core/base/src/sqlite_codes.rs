//! The names of SQLite's result codes for errors (<https://www.sqlite.org/rescode.html>).

use crate::error_code::ErrorCode;

/// One row for each primary code from 1 on. It has the name of that code, and then those of its extended
/// codes in order, with a dash for a number that is not used.
const NAMES: [&str; 28] = [
    "SQLITE_ERROR SQLITE_ERROR_MISSING_COLLSEQ SQLITE_ERROR_RETRY SQLITE_ERROR_SNAPSHOT \
     SQLITE_ERROR_RESERVESIZE SQLITE_ERROR_KEY SQLITE_ERROR_UNABLE",
    "SQLITE_INTERNAL",
    "SQLITE_PERM",
    "SQLITE_ABORT - SQLITE_ABORT_ROLLBACK",
    "SQLITE_BUSY SQLITE_BUSY_RECOVERY SQLITE_BUSY_SNAPSHOT SQLITE_BUSY_TIMEOUT",
    "SQLITE_LOCKED SQLITE_LOCKED_SHAREDCACHE SQLITE_LOCKED_VTAB",
    "SQLITE_NOMEM",
    "SQLITE_READONLY SQLITE_READONLY_RECOVERY SQLITE_READONLY_CANTLOCK SQLITE_READONLY_ROLLBACK \
     SQLITE_READONLY_DBMOVED SQLITE_READONLY_CANTINIT SQLITE_READONLY_DIRECTORY",
    "SQLITE_INTERRUPT",
    "SQLITE_IOERR SQLITE_IOERR_READ SQLITE_IOERR_SHORT_READ SQLITE_IOERR_WRITE SQLITE_IOERR_FSYNC \
     SQLITE_IOERR_DIR_FSYNC SQLITE_IOERR_TRUNCATE SQLITE_IOERR_FSTAT SQLITE_IOERR_UNLOCK \
     SQLITE_IOERR_RDLOCK SQLITE_IOERR_DELETE SQLITE_IOERR_BLOCKED SQLITE_IOERR_NOMEM \
     SQLITE_IOERR_ACCESS SQLITE_IOERR_CHECKRESERVEDLOCK SQLITE_IOERR_LOCK SQLITE_IOERR_CLOSE \
     SQLITE_IOERR_DIR_CLOSE SQLITE_IOERR_SHMOPEN SQLITE_IOERR_SHMSIZE SQLITE_IOERR_SHMLOCK \
     SQLITE_IOERR_SHMMAP SQLITE_IOERR_SEEK SQLITE_IOERR_DELETE_NOENT SQLITE_IOERR_MMAP \
     SQLITE_IOERR_GETTEMPPATH SQLITE_IOERR_CONVPATH SQLITE_IOERR_VNODE SQLITE_IOERR_AUTH \
     SQLITE_IOERR_BEGIN_ATOMIC SQLITE_IOERR_COMMIT_ATOMIC SQLITE_IOERR_ROLLBACK_ATOMIC \
     SQLITE_IOERR_DATA SQLITE_IOERR_CORRUPTFS SQLITE_IOERR_IN_PAGE SQLITE_IOERR_BADKEY \
     SQLITE_IOERR_CODEC",
    "SQLITE_CORRUPT SQLITE_CORRUPT_VTAB SQLITE_CORRUPT_SEQUENCE SQLITE_CORRUPT_INDEX",
    "SQLITE_NOTFOUND",
    "SQLITE_FULL",
    "SQLITE_CANTOPEN SQLITE_CANTOPEN_NOTEMPDIR SQLITE_CANTOPEN_ISDIR SQLITE_CANTOPEN_FULLPATH \
     SQLITE_CANTOPEN_CONVPATH SQLITE_CANTOPEN_DIRTYWAL SQLITE_CANTOPEN_SYMLINK",
    "SQLITE_PROTOCOL",
    "SQLITE_EMPTY",
    "SQLITE_SCHEMA",
    "SQLITE_TOOBIG",
    "SQLITE_CONSTRAINT SQLITE_CONSTRAINT_CHECK SQLITE_CONSTRAINT_COMMITHOOK \
     SQLITE_CONSTRAINT_FOREIGNKEY SQLITE_CONSTRAINT_FUNCTION SQLITE_CONSTRAINT_NOTNULL \
     SQLITE_CONSTRAINT_PRIMARYKEY SQLITE_CONSTRAINT_TRIGGER SQLITE_CONSTRAINT_UNIQUE \
     SQLITE_CONSTRAINT_VTAB SQLITE_CONSTRAINT_ROWID SQLITE_CONSTRAINT_PINNED \
     SQLITE_CONSTRAINT_DATATYPE",
    "SQLITE_MISMATCH",
    "SQLITE_MISUSE",
    "SQLITE_NOLFS",
    "SQLITE_AUTH SQLITE_AUTH_USER",
    "SQLITE_FORMAT",
    "SQLITE_RANGE",
    "SQLITE_NOTADB",
    "SQLITE_NOTICE SQLITE_NOTICE_RECOVER_WAL SQLITE_NOTICE_RECOVER_ROLLBACK SQLITE_NOTICE_RBU",
    "SQLITE_WARNING SQLITE_WARNING_AUTOINDEX",
];

impl ErrorCode {
    /// SQLite's generic error, as for a syntax error or a missing table.
    pub const SQLITE_ERROR: ErrorCode = ErrorCode::Sqlite(1);
    /// The write lock did not become free in time.
    pub const SQLITE_BUSY: ErrorCode = ErrorCode::Sqlite(5);
    /// The disks are full, or a size limit is reached.
    pub const SQLITE_FULL: ErrorCode = ErrorCode::Sqlite(13);
    /// A value has the wrong type.
    pub const SQLITE_MISMATCH: ErrorCode = ErrorCode::Sqlite(20);
    /// The connection may not write.
    pub const SQLITE_READONLY: ErrorCode = ErrorCode::Sqlite(8);
    /// The database is damaged.
    pub const SQLITE_CORRUPT: ErrorCode = ErrorCode::Sqlite(11);
    /// A file cannot be opened.
    pub const SQLITE_CANTOPEN: ErrorCode = ErrorCode::Sqlite(14);
    /// A file cannot be written.
    pub const SQLITE_IOERR_WRITE: ErrorCode = ErrorCode::Sqlite(778);
    /// A page does not match its checksum.
    pub const SQLITE_IOERR_DATA: ErrorCode = ErrorCode::Sqlite(8202);
    /// The file is not a database.
    pub const SQLITE_NOTADB: ErrorCode = ErrorCode::Sqlite(26);

    /// The code for one of SQLite's extended result codes, or for its primary code if this version does not
    /// know the extended one.
    pub fn sqlite(code: i32) -> ErrorCode {
        ErrorCode::Sqlite(if name(code).is_some() { code } else { code & 0xff })
    }

    /// SQLite's primary code for one of its extended codes, such as `SQLITE_CORRUPT` for `SQLITE_CORRUPT_INDEX`.
    /// Other codes stay the same.
    pub fn primary(self) -> ErrorCode {
        if let ErrorCode::Sqlite(code) = self { ErrorCode::Sqlite(code & 0xff) } else { self }
    }
}

pub(crate) fn name(code: i32) -> Option<&'static str> {
    let row = NAMES.get(((code & 0xff) as usize).checked_sub(1)?)?;
    row.split(' ').nth(usize::try_from(code >> 8).ok()?).filter(|name| *name != "-")
}

pub(crate) fn number(name: &str) -> Option<i32> {
    let extension = |row: &str| row.split(' ').position(|it| it == name && it != "-");
    (1..).zip(NAMES).find_map(|(primary, row)| Some(primary | (extension(row)? as i32) << 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_those_of_sqlite() {
        for (code, name) in
            [(5, "SQLITE_BUSY"), (2067, "SQLITE_CONSTRAINT_UNIQUE"), (8202, "SQLITE_IOERR_DATA")]
        {
            assert_eq!(ErrorCode::sqlite(code).as_str(), name);
            assert_eq!(ErrorCode::from_name(name), ErrorCode::Sqlite(code));
        }
        assert_eq!(ErrorCode::sqlite(19 | 200 << 8).as_str(), "SQLITE_CONSTRAINT");
        assert_eq!(ErrorCode::from_name("OF_A_NEWER_VERSION"), ErrorCode::Internal);
    }
}
