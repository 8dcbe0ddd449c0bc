//! Checks and repairs that ALTER TABLE needs beyond SQLite's own.
//!
//! `true`, `false` and (if enabled) double-quoted strings mean a column if one has that name, and a
//! literal otherwise. Adding, renaming or dropping such a column changes index expressions and
//! leaves the indexes stale. SQLite fixes only strings, and not for added columns
//! (`renameFixQuotes()`).
//!
//! The authorizer is also not told a table's new name.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;

use crate::exec::compile::compile;
use crate::policy::alter_cost::Cost;
use crate::policy::authorizer::UserStatement;
use crate::policy::refusals::sqlite_error;
use crate::policy::request::Role;
use crate::policy::{authorizer, schema};
use crate::runtime::callbacks::missing_function;
use crate::runtime::error::{Failure, is_deterministic};
use crate::runtime::{budget, internal};
use crate::sql::{identifier, quote, tokens};

/// Words that are literals unless a column has that name.
const LITERALS: [&str; 2] = ["true", "false"];

/// The relevant parts of an ALTER TABLE statement.
#[derive(Debug, PartialEq)]
struct Alter {
    table: String,
    change: Change,
}

/// The names of columns are in lower case.
#[derive(Debug, PartialEq)]
enum Change {
    Table(String),
    /// `quoted`: the statement has the name in double quotes.
    Added {
        column: String,
        quoted: bool,
    },
    Renamed {
        from: String,
        to: String,
    },
    Dropped(String),
}

/// Applies the rules for new tables to a new table name or column.
///
/// # Errors
/// `Forbidden`.
pub(crate) fn check_text(sql: &str) -> Result<()> {
    match Alter::of(sql) {
        Some(Alter { change: Change::Table(name), .. }) => authorizer::check_new_table(&name),
        // SQLite does not authorize the functions in the column's CHECK.
        Some(Alter { change: Change::Added { .. }, .. }) => {
            authorizer::local_function(sql).map_or(Ok(()), Err)
        }
        _ => Ok(()),
    }
}

/// Refuses a newly added column that calls an unknown function, which SQLite does not check.
///
/// # Errors
/// The error of selecting the column.
pub(crate) fn check_added(
    conn: &Connection,
    sql: &str,
    user: &UserStatement,
) -> Result<(), Failure> {
    let Some(Alter { table, change: Change::Added { column, .. } }) = Alter::of(sql) else {
        return Ok(());
    };
    let query = format!("SELECT {} FROM {}", quote(&column), quote(&table));
    match compile(conn, &query, Role::Writer, user) {
        Ok(compiled) => compiled.discard(),
        Err(Failure::Statement(error)) if missing_function(&error).is_none() => {}
        Err(failure) => return Err(failure),
    }
    Ok(())
}

/// Refuses to rename a virtual table if it would become unusable or be renamed only in part.
///
/// # Errors
/// `Forbidden`.
pub(crate) fn check_index(conn: &Connection, sql: &str) -> Result<(), Failure> {
    let Some(Alter { change: Change::Table(name), table }) = Alter::of(sql) else { return Ok(()) };
    let tables = schema::virtual_tables(conn).map_err(Failure::Node)?;
    if tables.iter().any(|(name, module)| module == "vec0" && name.eq_ignore_ascii_case(&table)) {
        return Err(Failure::Statement(sqlite_error(format!(
            "sqlite-vec cannot rename {table}: create a new vec0 table and copy the rows"
        ))));
    }
    let is_column = "SELECT 1 FROM sqlite_schema AS t, pragma_table_xinfo(t.name) AS c \
                     WHERE t.name = ?1 COLLATE NOCASE AND t.rootpage = 0 AND t.sql LIKE '%fts5%' \
                     AND (c.name = ?2 COLLATE NOCASE AND c.hidden = 0 OR lower(?2) IN ('rank', 'rowid'))";
    match internal::with(conn, is_column, |s| s.exists([&table, &name])) {
        Ok(true) => {
            return Err(Failure::Statement(Error::new(
                ErrorKind::Forbidden,
                "FORBIDDEN_STATEMENT",
                format!(
                    "{name} is the name of a column of the full-text index {table}, and SQLite \
                     could not open the renamed index: choose another name"
                ),
            )));
        }
        Err(error) if !is_deterministic(&error) => return Err(Failure::Node(error)),
        // An index that already fails to open may be renamed.
        _ => {}
    }
    let exists = "SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE AND rootpage = 0 \
                  AND sql LIKE '%contentless_unindexed%'";
    match internal::with(conn, exists, |s| s.exists([&table])).map_err(Failure::Node)? {
        false => Ok(()),
        true => Err(Failure::Statement(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!(
                "SQLite cannot rename {table}, a full-text index with contentless_unindexed: create a new index and fill it"
            ),
        ))),
    }
}

/// Charges for the work that SQLite does not count as instructions.
///
/// # Errors
/// `Sql` (`SQL_TOO_LONG`) if the budget is too small.
pub(crate) fn charge(conn: &Connection, sql: &str) -> Result<(), Failure> {
    let table = match Alter::of(sql) {
        Some(Alter { change: Change::Added { .. }, .. }) => return Ok(()),
        Some(Alter { table, .. }) => table,
        None => String::new(),
    };
    let cost = Cost::of(conn, &table).map_err(Failure::Node)?;
    if budget::charge(cost.steps) { Ok(()) } else { Err(Failure::Statement(cost.refusal())) }
}

/// The REINDEX statement to run if `sql` may have changed the meaning of an index expression.
///
/// # Errors
/// A local failure.
pub(crate) fn reindex(conn: &Connection, sql: &str) -> Result<Option<String>> {
    let Some(Alter { table, change }) = Alter::of(sql) else { return Ok(None) };
    let is_literal = |column: &String| LITERALS.contains(&column.as_str());
    let needed = match &change {
        Change::Table(_) => false,
        Change::Renamed { from, to } => is_literal(from) || is_literal(to),
        Change::Dropped(column) => is_literal(column),
        Change::Added { column, .. } if is_literal(column) => true,
        Change::Added { column, quoted } => {
            let string = quote(column);
            let texts = "SELECT type = 'table', lower(sql) FROM sqlite_schema WHERE sql IS NOT NULL \
                         AND tbl_name = ?1 COLLATE NOCASE AND type IN ('table', 'index')";
            let texts = internal::with(conn, texts, |s| {
                s.query_map([&table], |row| Ok((row.get(0)?, row.get(1)?)))?
                    .collect::<rusqlite::Result<Vec<(bool, String)>>>()
            })?;
            // The definition of the column itself is in the table's text.
            let own = |is_table: bool| usize::from(is_table && *quoted);
            texts.iter().any(|(is_table, text)| text.matches(&string).count() > own(*is_table))
        }
    };
    Ok(needed.then(|| format!("REINDEX main.{}", quote(&table))))
}

impl Alter {
    fn of(sql: &str) -> Option<Alter> {
        let mut tokens = tokens(sql).skip_while(|token| *token == ";").peekable();
        for word in ["ALTER", "TABLE"] {
            tokens.next_if(|token| token.eq_ignore_ascii_case(word))?;
        }
        let mut table = identifier(tokens.next()?)?;
        if tokens.next_if_eq(&".").is_some() {
            table = identifier(tokens.next()?)?;
        }
        let how = tokens.next()?.to_ascii_uppercase();
        if how == "RENAME" && tokens.next_if(|token| token.eq_ignore_ascii_case("TO")).is_some() {
            return Some(Alter { table, change: Change::Table(identifier(tokens.next()?)?) });
        }
        tokens.next_if(|token| token.eq_ignore_ascii_case("COLUMN"));
        let name = tokens.next()?;
        let column = identifier(name)?.to_ascii_lowercase();
        let change = match how.as_str() {
            "ADD" => Change::Added { column, quoted: name.starts_with('"') },
            "DROP" => Change::Dropped(column),
            "RENAME" => {
                let to = identifier(tokens.nth(1)?)?.to_ascii_lowercase();
                Change::Renamed { from: column, to }
            }
            _ => return None,
        };
        Some(Alter { table, change })
    }
}

#[cfg(test)]
mod tests {
    use super::{Alter, Change};

    #[test]
    fn alter_table_is_parsed_in_every_spelling() {
        let added = |column: &str, quoted| Change::Added { column: column.into(), quoted };
        for (sql, table, change) in [
            ("ALTER TABLE \"a b\" ADD COLUMN C", "a b", added("c", false)),
            ("alter table main.[a b] add \"C\" INT", "a b", added("c", true)),
            ("/* x */ ALTER TABLE \"main\" . `a b` -- y\n ADD c", "a b", added("c", false)),
            (
                "ALTER TABLE a RENAME COLUMN b TO \"true\"",
                "a",
                Change::Renamed { from: "b".into(), to: "true".into() },
            ),
            (
                "ALTER TABLE a RENAME b TO C;",
                "a",
                Change::Renamed { from: "b".into(), to: "c".into() },
            ),
            ("ALTER TABLE a RENAME TO \"B\"", "a", Change::Table("B".into())),
            ("ALTER TABLE a DROP COLUMN true", "a", Change::Dropped("true".into())),
        ] {
            assert_eq!(Alter::of(sql), Some(Alter { table: table.into(), change }), "{sql}");
        }
        for sql in ["ALTER", "ALTER TABLE a", "SELECT 1", ""] {
            assert_eq!(Alter::of(sql), None, "{sql}");
        }
    }
}
