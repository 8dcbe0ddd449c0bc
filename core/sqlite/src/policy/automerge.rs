//! Keeps FTS4's `automerge` option off (<https://www.sqlite.org/fts3.html#automerge>).
//!
//! With it, an index merges segments at COMMIT, and nodes commit at different entries. Without it,
//! an index merges when it flushes, which it does at the same points on every node. The option
//! changes no search result, so setting it is undone rather than refused.

use std::ffi::CStr;

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::policy::schema;
use crate::runtime::context::CACHE;
use crate::runtime::internal;
use crate::sql::quote;

/// The option's row in an index's `_stat` table.
pub(crate) const ROWID: i64 = 2;

/// Records that a statement wrote the row [`ROWID`] of `table`.
pub(crate) fn note_write(table: &CStr) {
    if let Some(index) = table.to_str().ok().and_then(|name| name.strip_suffix("_stat")) {
        _ = CACHE.try_with(|c| c.automerging.borrow_mut().insert(index.to_owned()));
    }
}

/// Call this after each write, even a failed one: an index remembers the option after a rollback.
///
/// # Errors
/// A local failure.
pub(crate) fn undo(conn: &Connection) -> Result<()> {
    let noted = CACHE.with(|c| c.automerging.take());
    // After a full rollback the writer reconnects its indexes.
    if noted.is_empty() || conn.is_autocommit() {
        return Ok(());
    }
    let undone = indexes(conn)?.filter(|name| noted.contains(name)).try_for_each(|name| {
        internal::batch(conn, &format!("INSERT INTO {0}({0}) VALUES ('automerge=0')", quote(&name)))
    });
    CACHE.with(|c| c.automerging.take());
    undone
}

/// Turns the option off in a file that is being imported.
pub(crate) fn clear_stored(conn: &Connection) -> Result<()> {
    for index in indexes(conn)? {
        let table = format!("{index}_stat");
        let exists = "SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE";
        if internal::with(conn, exists, |s| s.exists([&table]))? {
            let clear = format!("UPDATE {} SET value = 0 WHERE id = {ROWID}", quote(&table));
            internal::batch(conn, &clear)?;
        }
    }
    Ok(())
}

fn indexes(conn: &Connection) -> Result<impl Iterator<Item = String>> {
    let all = schema::virtual_tables(conn)?.into_iter();
    Ok(all.filter(|(_, module)| matches!(&**module, "fts3" | "fts4")).map(|(name, _)| name))
}
