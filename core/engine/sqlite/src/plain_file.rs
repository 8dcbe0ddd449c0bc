//! Prepares an application's own SQLite file for replication as pages.

use std::path::Path;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::exposed;
use quorumlite_pages::{check_wal_not_planted, may_have_hot_journal, switch_to_wal};
use rusqlite::{Connection, OpenFlags};

/// How long to wait for another program that has locked the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// Lets SQLite recover the file at `path`, switches it to WAL mode, and returns whether it was in
/// that mode already. If it `checks`, a file that fails `PRAGMA integrity_check` is refused first.
///
/// # Errors
/// `SQLITE_NOTADB`, `CORRUPTION_PAGES`, or `DATABASE_UNAVAILABLE` if the file is locked or
/// unreadable.
pub fn prepare_plain_file(path: &Path, checks: bool) -> Result<bool> {
    let failed = |kind, code, reason: &dyn std::fmt::Display| {
        Error::of_kind(kind, code, format!("cannot adopt {}: {reason}", path.display()))
    };
    let convert = |error: rusqlite::Error| match error.sqlite_error_code() {
        Some(rusqlite::ErrorCode::NotADatabase) => {
            failed(ErrorKind::Sql, ErrorCode::SQLITE_NOTADB, &error)
        }
        Some(rusqlite::ErrorCode::DatabaseCorrupt) => {
            failed(ErrorKind::Corruption, ErrorCode::CorruptionPages, &error)
        }
        _ => failed(ErrorKind::Unavailable, ErrorCode::DatabaseUnavailable, &error),
    };
    crate::connection::initialize()?;
    // SQLite opens the file and its journal by their paths. By changing those in between, another
    // user could have root roll any journal back into any file.
    let is_exposed = exposed::is_exposed(path);
    if is_exposed && may_have_hot_journal(path) {
        let reason = "it has an unfinished transaction, which root does not roll back in another \
                      user's folder: read the file once as that user, without Quorumlite";
        return Err(failed(ErrorKind::Unavailable, ErrorCode::DatabaseUnavailable, &reason));
    }
    if is_exposed {
        check_wal_not_planted(path)?;
    }
    let access = if is_exposed {
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NOFOLLOW
    } else {
        OpenFlags::SQLITE_OPEN_READ_WRITE
    };
    let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags_and_vfs(path, flags, crate::connection::SYSTEM_VFS)
        .map_err(convert)?;
    conn.busy_timeout(BUSY_TIMEOUT).map_err(convert)?;
    // Recovery and checkpoints change the only copy, and Apple's plain sync is not durable.
    conn.execute_batch("PRAGMA fullfsync = ON").map_err(convert)?;
    let pragma =
        |sql: &str| conn.query_row(sql, [], |row| row.get::<_, String>(0)).map_err(convert);
    // The application's SQLite may have collations and functions that this one lacks. The quick
    // check needs fewer of them.
    let check = || pragma("PRAGMA integrity_check(1)").or_else(|_| pragma("PRAGMA quick_check(1)"));
    match checks.then(check) {
        Some(Ok(found)) if found != "ok" => {
            return Err(failed(ErrorKind::Corruption, ErrorCode::CorruptionPages, &found));
        }
        Some(Err(error)) if error.kind() != ErrorKind::Unavailable => return Err(error),
        _ => {}
    }
    // This fails if the file is shorter than its header says, as during an upload. The next PRAGMA
    // hides that.
    conn.query_row("PRAGMA schema_version", [], |_| Ok(())).map_err(convert)?;
    // This lets SQLite continue if it cannot parse the schema.
    conn.execute_batch("PRAGMA writable_schema = ON").map_err(convert)?;
    let had_wal = pragma("PRAGMA journal_mode")? == "wal";
    if path.metadata().is_ok_and(|found| found.len() == 0) {
        // This creates the first page.
        pragma("PRAGMA journal_mode = WAL")?;
    }
    drop(conn);
    let switched = switch_to_wal(path).map_err(Error::from);
    switched.map_err(|error| error.context(format_args!("cannot adopt {}", path.display())))?;
    Ok(had_wal)
}
