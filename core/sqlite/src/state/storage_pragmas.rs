//! [`StoragePragma`]: SQLite's PRAGMAs about free space. Their work depends on the page layout,
//! which differs between replicas, so it affects neither a result nor the step budget.

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::runtime::internal;
use crate::sql::{begins_with, is_one_of, only_statement, tokens, trim, unquote};
use crate::state::meta;

/// Reads the mode that the file will have after the next VACUUM.
pub const NEXT_AUTO_VACUUM: &str = "PRAGMA quorumlite_next_auto_vacuum";

/// The meta key of the mode that was requested since the file was last replaced.
pub(crate) const AUTO_VACUUM_KEY: &str = "auto_vacuum";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoragePragma {
    AutoVacuum,
    IncrementalVacuum,
    SecureDelete,
}

impl StoragePragma {
    /// The PRAGMA and its value, unless it only reads. As in SQLite, an invalid value means 0.
    pub(crate) fn parse(sql: &str) -> Option<(StoragePragma, i64)> {
        if !begins_with(sql, &["PRAGMA"]) {
            return None;
        }
        let words = tokens(only_statement(trim(sql)).ok()?).filter(|word| *word != ";");
        let words: Vec<&str> = words.take(9).collect();
        let (name, rest) = match words.as_slice() {
            [_, schema, ".", ..] if !is_one_of(&unquote(schema), &["main"]) => return None,
            [_, _, ".", name, rest @ ..] | [_, name, rest @ ..] => (unquote(name), rest),
            _ => return None,
        };
        let value = match rest {
            [] => String::new(),
            ["=", value @ ..] | ["(", value @ .., ")"] => unquote(&value.concat()).into_owned(),
            _ => return None,
        };
        let number = value.parse::<i32>().map_or(0, i64::from);
        let is = |words: &[&str]| is_one_of(&value, words);
        Some(match name.to_ascii_lowercase().as_str() {
            "incremental_vacuum" => (Self::IncrementalVacuum, number),
            _ if value.is_empty() => return None,
            "auto_vacuum" if is(&["incremental", "2"]) => (Self::AutoVacuum, 2),
            "auto_vacuum" => (Self::AutoVacuum, is(&["full", "1"]).into()),
            "secure_delete" => {
                (Self::SecureDelete, (number != 0 || is(&["on", "yes", "true", "fast"])).into())
            }
            _ => return None,
        })
    }
}

/// The file's mode, as of the connection's last read.
pub(crate) fn auto_vacuum(conn: &Connection) -> Result<i64> {
    internal::with(conn, "PRAGMA auto_vacuum", |s| s.query_row([], |row| row.get(0)))
}

/// See [`NEXT_AUTO_VACUUM`].
pub(crate) fn next_auto_vacuum(conn: &Connection) -> Result<i64> {
    meta::integer(conn, AUTO_VACUUM_KEY)?.map_or_else(|| auto_vacuum(conn), Ok)
}

/// SQLite switches between FULL and INCREMENTAL at once. Other changes wait for a VACUUM.
pub(crate) fn set_auto_vacuum(conn: &Connection, mode: i64) -> Result<()> {
    meta::put(conn, AUTO_VACUUM_KEY, mode)?;
    internal::batch(conn, &format!("PRAGMA auto_vacuum = {mode}"))
}

/// Releases up to `pages` free pages, or all of them if it is not positive.
pub(crate) fn incremental_vacuum(conn: &Connection, pages: i64) -> Result<()> {
    internal::with(conn, &format!("PRAGMA incremental_vacuum({pages})"), |statement| {
        // Each step releases one page.
        let mut rows = statement.raw_query();
        while rows.next()?.is_some() {}
        Ok(())
    })
}

pub(crate) fn set_secure_delete(conn: &Connection, on: bool) -> Result<()> {
    internal::parse(conn, &format!("PRAGMA secure_delete = {}", u8::from(on)))
}
