//! The catalog of the databases that are replicated as pages, in `_quorumlite_meta`. Each has a row
//! with its state, which is opaque here. Snapshots and backups thus say which files belong to them.

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::runtime::internal;
use crate::state::meta;

/// The name and the encoded state of each database.
pub type Catalog = Vec<(String, Vec<u8>)>;

/// Sets the state of the database `name`, or removes it.
pub(crate) fn store(conn: &Connection, name: &str, state: Option<&[u8]>) -> Result<()> {
    let (key, delete) = (format!("database:{name}"), "DELETE FROM _quorumlite_meta WHERE key = ?1");
    match state {
        Some(state) => meta::put(conn, &key, state),
        None => internal::with(conn, delete, |s| s.execute([key])).map(drop),
    }
}

pub(crate) fn load(conn: &Connection) -> Result<Catalog> {
    let sql = "SELECT substr(key, 10), value FROM _quorumlite_meta \
               WHERE key >= 'database:' AND key < 'database;'";
    internal::with(conn, sql, |s| s.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect())
}
