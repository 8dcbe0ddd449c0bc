//! Refuses indexes, triggers and foreign keys on the shadow tables of virtual tables.
//!
//! They would run while a full-text index flushes at a savepoint or COMMIT, where a failure cannot
//! be attributed to a command.

use memchr::memmem;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, OptionalExtension};

use crate::policy::schema;
use crate::runtime::internal;
use crate::sql::{first_keyword, shadow_suffixes, shadow_tables};

/// Finds virtual tables whose shadow tables would have reserved names.
const TAKEN: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0
    AND lower(name) IN ('_quorumlite', 'pragma', 'sqlite') LIMIT 1";

/// Whether `sql` may affect a shadow table. Scanning a large schema after every statement would be
/// too slow.
pub(crate) fn may_affect(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    let is = |word: &str| keyword.eq_ignore_ascii_case(word);
    if !is("CREATE") && !is("ALTER") {
        return false;
    }
    let sql = sql.to_ascii_lowercase();
    let names = |word: &str| memmem::find(sql.as_bytes(), word.as_bytes()).is_some();
    shadow_suffixes().chain(["virtual", "rename"]).any(names)
}

/// Checks the schema after a change.
///
/// # Errors
/// A local failure. A refusal is returned as `Some`.
pub(crate) fn check(conn: &Connection) -> Result<Option<Error>> {
    let mut shadows = Vec::new();
    for (table, module) in schema::virtual_tables(conn)? {
        let modules = match &*module {
            // Since the first feature version, these reserve each other's names too.
            "fts5" | "fts5vocab" | "rtree" | "rtree_i32" => vec!["fts5", "rtree"],
            other => vec![other],
        };
        let names = modules.iter().flat_map(|module| shadow_tables(&table, module));
        shadows.extend(names.map(|name| json_string(&name)));
    }
    if shadows.is_empty() {
        return Ok(None);
    }
    let taken: Option<String> =
        internal::with(conn, TAKEN, |s| s.query_row([], |row| row.get(0)).optional())?;
    if let Some(name) = taken {
        return Ok(Some(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_INTERNAL_TABLE",
            format!(
                "a virtual table cannot be called {name}: its shadow tables would have reserved \
                 names, such as {name}_data. Choose another name"
            ),
        )));
    }
    let sql = "WITH shadow(name) AS MATERIALIZED (SELECT value FROM json_each(?1))
         SELECT o.type || ' ' || o.name, s.name FROM sqlite_schema AS o, shadow AS s
         WHERE o.type IN ('index', 'trigger') AND o.sql IS NOT NULL
           AND o.tbl_name = s.name COLLATE NOCASE
         UNION ALL
         SELECT 'foreign key of ' || t.name, s.name
         FROM sqlite_schema AS t, pragma_foreign_key_list(t.name) AS f, shadow AS s
         WHERE t.type = 'table' AND t.rootpage > 0 AND t.sql LIKE '%references%' AND f.\"table\" = s.name COLLATE NOCASE
         LIMIT 1";
    let shadows = format!("[{}]", shadows.join(","));
    let found: Option<(String, String)> = internal::with(conn, sql, |s| {
        s.query_row([shadows], |row| Ok((row.get(0)?, row.get(1)?))).optional()
    })?;
    Ok(found.map(|(what, table)| {
        Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_SHADOW_TABLE",
            format!(
                "the {what} would depend on {table}, the shadow table of a virtual table: put it \
                 on a table of your own"
            ),
        )
    }))
}

/// SQLite accepts control characters in a JSON string without escapes.
fn json_string(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
