//! Keeps FTS5's per-connection state out of replicated data.
//!
//! FTS5 numbers a connection's cursors and returns the number in the column named after the table;
//! a search for `*reads` returns the connection's read count. A newly connected index has not yet
//! read its configuration version, and would write it as 0. All of these depend on when the node
//! started.

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::functions::full_text;
use crate::policy::authorizer::UserStatement;
use crate::runtime::error::Failure;
use crate::runtime::internal::transaction_lost;
use crate::runtime::{context, internal};
use crate::sql::{begins_with, identifier, mentions, quote, tokens};

/// Whether `sql` may set an option of an index: it names the column `rank`, which has the value.
/// <https://www.sqlite.org/fts5.html#configuration_options>
pub(crate) fn may_set_options(sql: &str) -> bool {
    let writes = ["INSERT", "REPLACE", "WITH"];
    begins_with(sql, &writes)
        && mentions(sql, "rank")
        && tokens(sql).filter_map(identifier).any(|name| name.eq_ignore_ascii_case("rank"))
}

/// Whether the compiled statement reads the hidden column named after a full-text index. Such a
/// statement needs a cold connection.
pub(crate) fn exposes_connection_state(conn: &Connection, user: &UserStatement) -> Result<bool> {
    let Some(names) = user.named_like_tables().filter(|names| !names.is_empty()) else {
        return Ok(false);
    };
    user.pause();
    let sql = "SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE AND type = 'table' AND rootpage = 0";
    let found = names.iter().try_fold(false, |found, name| {
        Ok(found || internal::with(conn, sql, |statement| statement.exists([name]))?)
    });
    user.resume();
    found
}

/// Call this before each statement of a write, while no other statement is active.
///
/// # Errors
/// A local failure.
pub(crate) fn begin(conn: &Connection, user: &UserStatement) -> Result<(), Failure> {
    if context::with(|c| c.fts_connected.get()) {
        user.pause();
        let in_transaction = !conn.is_autocommit();
        read_options(conn)?;
        if in_transaction && conn.is_autocommit() {
            // SQLite rolled back the transaction, and would autocommit the next statement.
            return Err(Failure::Node(transaction_lost()));
        }
        context::with(|c| c.fts_connected.set(false));
    }
    full_text::reset_cursor_numbers(conn);
    Ok(())
}

/// Makes each full-text index load its configuration version and current state, as a search does.
pub(crate) fn read_options(conn: &Connection) -> Result<(), Failure> {
    let indexes = "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 \
                   AND sql LIKE '%fts5%' ORDER BY name";
    let names = internal::with(conn, indexes, |statement| {
        statement.query_map([], |row| row.get(0))?.collect::<rusqlite::Result<Vec<String>>>()
    });
    for name in names.map_err(Failure::Node)? {
        // Match no row, since the content may be a slow view. A corrupt index is reported when it
        // is used.
        let look = format!("SELECT 1 FROM main.{}('\"\"')", quote(&name));
        let _ = internal::with(conn, &look, |statement| statement.exists([]));
    }
    Ok(())
}
