//! Detects column names that SQLite generates at random.
//!
//! SQLite appends `:1` to `:4` to duplicate column names in a subquery, a view or CREATE TABLE AS,
//! and after that a number from its process-wide generator (sqlite3ColumnsFromExprList). Such a
//! name must not reach the schema, a row or a result.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;

use super::authorizer::UserStatement;
use crate::runtime::error::{Failure, is_deterministic};
use crate::runtime::internal;

/// A random name needs at least this many columns.
const MIN_COLUMNS: usize = 5;

/// Refuses the statement if a random name may be in its result or its writes. The names differ
/// between nodes, but the refusal does not.
///
/// # Errors
/// A local failure, or the error of listing a view's columns.
pub(crate) fn check(
    conn: &Connection,
    user: &UserStatement,
    columns: &[String],
) -> Result<Option<Error>, Failure> {
    if has_random_name(columns) {
        return Ok(Some(refusal("the result")));
    }
    if let Some(table) = user.created_from_select() {
        let names = columns_of(conn, &table)?;
        if has_random_name(&names) {
            return Ok(Some(refusal(&format!("the new table {table}"))));
        }
    }
    let Some(asked) = user.inspected_tables().filter(|asked| !asked.is_empty()) else {
        return Ok(None);
    };
    for view in views(conn).map_err(Failure::Node)? {
        if asked.contains(&view.to_ascii_lowercase()) && has_random_name(&columns_of(conn, &view)?)
        {
            return Ok(Some(refusal(&format!("the view {view}"))));
        }
    }
    Ok(None)
}

fn views(conn: &Connection) -> Result<Vec<String>> {
    internal::with(conn, "SELECT name FROM sqlite_schema WHERE type = 'view' ORDER BY name", |s| {
        s.query_map([], |row| row.get(0))?.collect()
    })
}

fn columns_of(conn: &Connection, table: &str) -> Result<Vec<String>, Failure> {
    internal::with(conn, "SELECT name FROM pragma_table_xinfo(?1)", |s| {
        s.query_map([table], |row| row.get(0))?.collect()
    })
    .map_err(|error| match is_deterministic(&error) {
        true => Failure::Statement(error),
        false => Failure::Node(error),
    })
}

/// Whether one of `names` is random: `x:1` to `x:4` all exist, and so does another `x:N`.
fn has_random_name(names: &[String]) -> bool {
    if names.len() < MIN_COLUMNS {
        return false;
    }
    let numbered = |name: &str| {
        let (base, number) = name.rsplit_once(':')?;
        let digits = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
        digits.then(|| (base.to_ascii_lowercase(), number.parse::<u64>().unwrap_or(u64::MAX)))
    };
    let numbers: Vec<(String, u64)> = names.iter().filter_map(|name| numbered(name)).collect();
    numbers.iter().any(|(base, number)| {
        !(1..=4).contains(number)
            && (1..=4).all(|n| numbers.iter().any(|(b, m)| b == base && *m == n))
    })
}

fn refusal(of: &str) -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_DUPLICATE_COLUMNS",
        format!(
            "six or more columns of {of} have the same name, and SQLite would give them random \
             names that differ between nodes: name them with AS"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::has_random_name;

    #[test]
    fn random_column_names_are_detected() {
        let names = |list: &[&str]| list.iter().map(|n| (*n).to_string()).collect::<Vec<_>>();
        assert!(has_random_name(&names(&["x", "X:1", "x:2", "x:3", "x:4", "x:2871234567"])));
        assert!(has_random_name(&names(&["x:1", "x:2", "x:3", "x:4", "x:77"])));
        assert!(has_random_name(&names(&["", ":1", ":2", ":3", ":4", ":99999999999999999999999"])));
        assert!(!has_random_name(&names(&["x", "x:1", "x:2", "x:3", "x:4"])));
        assert!(!has_random_name(&names(&["a:5", "b:1", "b:2", "b:3", "b:4", "x:y"])));
        assert!(!has_random_name(&names(&["a:10", "a:11", "a:12", "a:13", "a:14", "a:15"])));
    }
}
