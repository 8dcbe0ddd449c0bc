//! Keeps ANALYZE and the planner's statistics identical on all replicas.
//!
//! The order in which ANALYZE visits tables, and the statistics that stay cached after being
//! deleted, depend on a connection's history. So the writer analyzes tables in name order, and
//! reloads the schema after each command that may have changed statistics.

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::runtime::internal;
use crate::sql::{begins_with, distinct_texts, quote, tokens, unquote};

/// Statements after which the cached statistics may differ from the file.
const CHANGING: &[&str] = &["ALTER", "ANALYZE", "CREATE", "DROP"];

/// Whether `sql` is an ANALYZE of all tables.
pub(crate) fn covers_all_tables(sql: &str) -> bool {
    let mut words = tokens(sql).filter(|token| *token != ";").skip(1);
    begins_with(sql, &["ANALYZE"])
        && words.next().is_none_or(|name| unquote(name).eq_ignore_ascii_case("main"))
        && words.next().is_none()
}

/// Analyzes all tables except the internal ones, in name order.
///
/// # Errors
/// Any SQLite error.
pub(crate) fn all_tables(conn: &Connection) -> rusqlite::Result<()> {
    // Create the statistics tables even if there is nothing to analyze.
    conn.execute_batch("ANALYZE main.sqlite_schema")?;
    let mut names = conn.prepare(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 \
         AND name NOT LIKE 'sqlite~_%' ESCAPE '~' AND name NOT LIKE '~_quorumlite~_%' ESCAPE '~' \
         ORDER BY name",
    )?;
    let names = names.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>, _>>()?;
    for name in names {
        conn.execute_batch(&format!("ANALYZE main.{}", quote(&name)))?;
    }
    Ok(())
}

/// Whether `statement` may change the schema or the statistics.
pub(crate) fn changes(statement: &Statement) -> bool {
    changes_schema(&statement.sql)
}

/// As [`changes`], for SQL text.
pub(crate) fn changes_schema(sql: &str) -> bool {
    begins_with(sql, CHANGING)
}

/// Whether `statement` leaves cached state that a new connection would not have. For example,
/// SQLite keeps a view's column types after its table is recreated.
pub(crate) fn leaves_cached_state(statement: &Statement) -> bool {
    is_drop(statement) || touches_statistics(statement)
}

fn is_drop(statement: &Statement) -> bool {
    begins_with(&statement.sql, &["DROP"])
}

/// Whether `statement` collects statistics or names a statistics table.
pub(crate) fn touches_statistics(statement: &Statement) -> bool {
    begins_with(&statement.sql, &["ANALYZE"]) || mentions_statistics(&statement.sql)
}

/// Whether `sql` names a statistics table.
pub(crate) fn mentions_statistics(sql: &str) -> bool {
    const NAME: &[u8] = b"sqlite_stat";
    let sql = sql.as_bytes();
    let at = |underscore: usize| underscore.checked_sub("sqlite".len()).and_then(|i| sql.get(i..));
    memchr::memchr_iter(b'_', sql)
        .filter_map(at)
        .any(|rest| rest.get(..NAME.len()).is_some_and(|name| name.eq_ignore_ascii_case(NAME)))
}

/// Flushes the statement cache if `statement` may have changed the schema. Otherwise SQLite would
/// recompile while stepping, under other limits and at different times on each node.
pub(crate) fn flush_if_schema_changed(conn: &Connection, statement: &Statement) {
    if changes(statement) {
        conn.flush_prepared_statement_cache();
    }
}

/// Whether the schema must be reloaded after `statements` ran or were rolled back. Also flushes the
/// statement cache if they may have changed the schema.
pub(crate) fn may_have_changed(
    conn: &Connection,
    statements: &[Statement],
    rolled_back: bool,
) -> Result<bool> {
    if !distinct_texts(statements).any(changes) {
        return Ok(false);
    }
    conn.flush_prepared_statement_cache();
    // After `reload`, SQLite no longer knows that the transaction changed the schema. The cached
    // schema then survives a rollback, and some ALTER and CREATE errors rely on it.
    Ok(rolled_back
        // The statistics may have just been dropped.
        || distinct_texts(statements).any(leaves_cached_state)
        || conn
            .table_exists(Some("main"), "sqlite_stat1")
            .map_err(crate::runtime::error::internal)?)
}

/// Reloads the schema and statistics, as after a restart. Virtual tables reconnect and must have no
/// pending writes, so call this right after a SAVEPOINT.
///
/// # Errors
/// A local failure.
pub(crate) fn reload(conn: &Connection) -> Result<()> {
    read_statistics(conn)?;
    internal::batch(conn, "PRAGMA writable_schema = RESET")?;
    conn.flush_prepared_statement_cache();
    // Load it now, or it would count toward the next statement's compilation limit.
    internal::reload_schema(conn)
}

/// Reads the statistics and returns whether there are any. SQLite ignores read errors when loading
/// them and would then plan differently; this read caches the pages or reports the error.
///
/// # Errors
/// A local failure.
pub(crate) fn read_statistics(conn: &Connection) -> Result<bool> {
    let exists = "SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat1'";
    if !internal::with(conn, exists, |statement| statement.exists([]))? {
        return Ok(false);
    }
    // `count(*)` would not read overflow pages.
    let all = "SELECT max(tbl), max(idx), max(stat) FROM sqlite_stat1";
    internal::with(conn, all, |statement| statement.exists([]))
}

#[cfg(test)]
mod tests {
    use super::covers_all_tables;

    #[test]
    fn analyze_of_all_tables_is_recognized() {
        for sql in [
            "analyze",
            " /* a */ ANALYZE ;-- b",
            "ANALYZE Main",
            "ANALYZE/**/[main] ;",
            "ANALYZE\n\"main\"",
        ] {
            assert!(covers_all_tables(sql), "{sql}");
        }
        for sql in ["ANALYZE t", "ANALYZE main.t", "ANALYZE mainly", "SELECT 1", "", "ANALYZE temp"]
        {
            assert!(!covers_all_tables(sql), "{sql}");
        }
    }
}
