//! Schema features that need extra care when a command is applied.

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::runtime::internal;
use crate::sql::module_of;

/// The name and lower-case module of each virtual table.
pub(crate) fn virtual_tables(conn: &Connection) -> Result<Vec<(String, String)>> {
    let all = "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0";
    internal::with(conn, all, |s| {
        s.query_map([], |row| Ok((row.get(0)?, module_of(row.get_ref(1)?.as_str()?))))?.collect()
    })
}

/// Whether there are virtual tables, not counting eponymous ones.
pub(crate) fn has_virtual_tables(conn: &Connection) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND rootpage = 0";
    internal::with(conn, sql, |s| s.exists([]))
}

/// Whether there may be foreign keys.
pub(crate) fn has_references(conn: &Connection) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%references%'";
    internal::with(conn, sql, |s| s.exists([]))
}

/// Whether a trigger, a view or another schema object may call `changes()`.
pub(crate) fn uses_changes(conn: &Connection) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE sql LIKE '%changes%'";
    internal::with(conn, sql, |s| s.exists([]))
}

/// Whether a view may contain a double-quoted string.
pub(crate) fn has_view_with_double_quotes(conn: &Connection) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'view' AND instr(sql, '\"')";
    internal::with(conn, sql, |s| s.exists([]))
}
