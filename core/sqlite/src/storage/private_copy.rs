//! Opens a copy of the database that no other connection uses, for work that can be cancelled.

use std::ffi::c_int;
use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::runtime::internal::node_error;
use crate::runtime::{error, internal};
use crate::vfs::memory::vfs::vfs_of;
use crate::vfs::temporary::TemporaryFiles;

/// SQLite instructions between two cancellation checks.
pub(crate) const INSTRUCTIONS: c_int = 10_000;

/// Opens a private copy and calls `prepare`, then `work`. A failure leaves the file undefined.
pub(crate) fn on_copy<T>(
    copy: &Path,
    cancel: &Cancel,
    prepare: fn(&Connection) -> Result<()>,
    work: impl FnOnce(&Connection) -> Result<T>,
) -> Result<T> {
    with_copy(copy, cancel, prepare, work).map_err(|e| {
        let message = format!("SQLite cannot write {}: {}", copy.display(), e.message());
        match e.kind() {
            _ if !e.code().starts_with("SQLITE_") => e,
            ErrorKind::Corruption => damaged(e.message()).with_source(e),
            _ => Error::new(ErrorKind::Unavailable, "BACKUP_FAILED", message).with_source(e),
        }
    })
}

/// As [`on_copy`], for a file that is not a backup: errors are SQLite's own.
pub(crate) fn with_copy<T>(
    copy: &Path,
    cancel: &Cancel,
    prepare: fn(&Connection) -> Result<()>,
    work: impl FnOnce(&Connection) -> Result<T>,
) -> Result<T> {
    let result = open(copy, cancel).and_then(|conn| {
        let temporary = TemporaryFiles::of(&conn);
        let result = prepare(&conn).and_then(|()| {
            // Checkpoint the copied WAL into the file on close.
            conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)
                .map_err(error::internal)?;
            work(&conn)
        });
        drop(temporary);
        // Closing may write.
        let closed = conn.close().map_err(|(_, e)| error::internal(e));
        result.and_then(|result| closed.map(|()| result))
    });
    result.map_err(|e| match e.code() {
        "SQLITE_INTERRUPT" => cancel.reason().unwrap_or(e),
        _ => e,
    })
}

pub(crate) fn open(copy: &Path, cancel: &Cancel) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut conn =
        Connection::open_with_flags_and_vfs(copy, flags, vfs_of(copy)?).map_err(error::internal)?;
    let cancel = cancel.clone();
    conn.progress_handler(INSTRUCTIONS, Some(move || cancel.ended())).map_err(error::internal)?;
    // The caller syncs the finished copy. Free pages must be written to get checksums.
    internal::batch(&conn, "PRAGMA synchronous = OFF; PRAGMA secure_delete = ON")?;
    Ok(conn)
}

/// Sets the file's journal mode.
pub(crate) fn set_journal_mode(conn: &Connection, wanted: &str) -> Result<()> {
    let mode: Option<String> =
        internal::with(conn, &format!("PRAGMA journal_mode = {wanted}"), |s| {
            let (mut rows, mut mode) = (s.raw_query(), None);
            // Step to the end, because the pragma writes.
            while let Some(row) = rows.next()? {
                mode = row.get(0)?;
            }
            Ok(mode)
        })?;
    if mode.as_deref() == Some(wanted) {
        return Ok(());
    }
    Err(node_error("BACKUP_FAILED", format!("its journal mode stays {mode:?}")))
}

pub(crate) fn check_cancelled(cancel: &Cancel) -> Result<()> {
    cancel.reason().map_or(Ok(()), Err)
}

pub(super) fn damaged(problem: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_DATABASE",
        format!(
            "the copy of the database is damaged: {problem}. If this recurs, this node's database \
             is damaged: back up another node"
        ),
    )
}
