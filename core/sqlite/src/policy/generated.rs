//! Limits the length of a table definition with virtual generated columns, which bounds the stack
//! that SQLite needs to compile them.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, OptionalExtension};

use crate::runtime::internal;
use crate::sql::{has_keyword, tokens};

/// The maximum length of a table definition with virtual columns, in bytes. Each byte may need some
/// hundred bytes of stack, and a read has at least 1 MiB.
const MAX_DEFINITION_BYTES: usize = 8 << 10;

/// Refuses an oversized definition before SQLite compiles it.
///
/// # Errors
/// `Sql` (`SQL_TOO_COMPLEX`).
pub(crate) fn check_text(sql: &str) -> Result<()> {
    if sql.len() <= MAX_DEFINITION_BYTES {
        return Ok(());
    }
    // Check only tables with a column list, not CREATE TABLE AS.
    let mut rest =
        tokens(sql).skip_while(|token| *token != "(" && !token.eq_ignore_ascii_case("AS"));
    let lists_columns = has_keyword(sql, "TABLE");
    if !lists_columns || rest.next() != Some("(") {
        return Ok(());
    }
    let (mut computed, mut stored, mut last) = (0_usize, 0_usize, "");
    for token in rest {
        computed += usize::from(token == "(" && last.eq_ignore_ascii_case("AS"));
        stored += usize::from(token.eq_ignore_ascii_case("STORED"));
        last = token;
    }
    if computed > stored { Err(refusal("the table")) } else { Ok(()) }
}

/// Checks the schema after a change, since columns can be added one at a time.
///
/// # Errors
/// A local failure. A refusal is returned as `Some`.
pub(crate) fn check(conn: &Connection) -> Result<Option<Error>> {
    let sql = "SELECT name FROM sqlite_schema AS t WHERE type = 'table' AND rootpage > 0 AND octet_length(sql) > ?1 \
               AND EXISTS (SELECT 1 FROM pragma_table_xinfo(t.name) WHERE hidden = 2) LIMIT 1";
    let found: Option<String> = internal::with(conn, sql, |s| {
        s.query_row([MAX_DEFINITION_BYTES as i64], |row| row.get(0)).optional()
    })?;
    Ok(found.map(|table| refusal(&table)))
}

fn refusal(table: &str) -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_COMPLEX",
        format!(
            "{table} has virtual columns and a definition of more than {MAX_DEFINITION_BYTES} bytes: \
             computing them could overflow the stack. Make them STORED, or compute some in a view"
        ),
    )
}
