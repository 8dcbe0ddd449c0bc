//! Limits the length of a table definition with virtual generated columns, which bounds the stack
//! that SQLite needs to compile them.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, OptionalExtension};

use crate::runtime::internal;
use crate::sql::{has_keyword, tokens};

/// The longest definition of a table with virtual columns, in bytes: each may take some hundred bytes of the
/// stack, of which a read has 1 MiB at least.
const LONGEST: usize = 8 << 10;

/// Refuses to make such a table: SQLite tries it at once.
///
/// # Errors
/// `Sql` (`SQL_TOO_COMPLEX`).
pub(crate) fn check_text(sql: &str) -> Result<()> {
    if sql.len() <= LONGEST {
        return Ok(());
    }
    // Only a table may have its columns listed; one that is made of a SELECT begins with AS.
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

/// Looks through the schema after it was changed: columns may have been added one by one.
///
/// # Errors
/// A local failure. A refusal is returned as `Some`.
pub(crate) fn check(conn: &Connection) -> Result<Option<Error>> {
    let sql = "SELECT name FROM sqlite_schema AS t WHERE type = 'table' AND rootpage > 0 AND octet_length(sql) > ?1 \
               AND EXISTS (SELECT 1 FROM pragma_table_xinfo(t.name) WHERE hidden = 2) LIMIT 1";
    let found: Option<String> =
        internal::with(conn, sql, |s| s.query_row([LONGEST as i64], |row| row.get(0)).optional())?;
    Ok(found.map(|table| refusal(&table)))
}

fn refusal(table: &str) -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_COMPLEX",
        format!(
            "{table} has virtual columns and a definition of more than {LONGEST} bytes: to compute them may \
             take more of the stack than there is. Make them STORED, or compute some in a view"
        ),
    )
}
