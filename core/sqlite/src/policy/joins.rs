//! Refuses writes that use USING or NATURAL joins on tables with node-specific columns. The
//! authorizer does not cover join columns.

use quorumlite_base::error::Error;

use super::authorizer::{LOCAL_TABLES, SCHEMA_TABLES, TREES};
use super::refusals::Denial;
use crate::runtime::internal::INTERNAL_PREFIX;
use crate::sql::{identifier, is_one_of, starts_with, tokens};

/// Reserved words that end a list of tables.
const AFTER_TABLES: &[&str] = &[
    "WHERE",
    "GROUP",
    "HAVING",
    "ORDER",
    "LIMIT",
    "SET",
    "RETURNING",
    "UNION",
    "EXCEPT",
    "INTERSECT",
];

/// The scanner's state at one level of parentheses.
#[derive(Debug, Default)]
struct Level {
    is_select: bool,
    /// The scanner is in a list of tables.
    lists_tables: bool,
    /// The next word is a table, or the schema of one.
    expects_table: bool,
    /// The previous word was a table.
    had_table: bool,
    /// A listed table that has node-specific columns.
    local: Option<String>,
    /// The list contains USING or NATURAL.
    joins: bool,
}

impl Level {
    /// Ends the list of tables and returns the forbidden one that it joins, if any.
    fn joined(&mut self) -> Option<String> {
        self.lists_tables = false;
        let joins = std::mem::take(&mut self.joins);
        self.local.take().filter(|_| joins)
    }
}

/// # Errors
/// `Forbidden`.
pub(crate) fn check(sql: &str) -> Result<(), Error> {
    let joins = |token: &str| is_one_of(token, &["USING", "NATURAL"]);
    match tokens(sql).any(joins).then(|| joined(sql)).flatten() {
        None => Ok(()),
        Some(name) => Err(Denial(
            "FORBIDDEN_INTERNAL_TABLE",
            format!(
                "a write may not join {name} with USING or NATURAL: use ON, and name the columns"
            ),
        )
        .into_error()),
    }
}

fn joined(sql: &str) -> Option<String> {
    let mut outer = Vec::new();
    let mut level = Level::default();
    for token in tokens(sql) {
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        let is_table = std::mem::take(&mut level.expects_table);
        let had_table = std::mem::take(&mut level.had_table);
        let found = match token {
            "(" => {
                // Parentheses may hold a list of tables or a SELECT.
                let inner =
                    Level { lists_tables: is_table, expects_table: is_table, ..Level::default() };
                outer.push(std::mem::replace(&mut level, inner));
                None
            }
            ")" => {
                let mut inner = std::mem::replace(&mut level, outer.pop().unwrap_or_default());
                if inner.lists_tables && !inner.is_select {
                    level.joins |= inner.joins;
                    level.local = inner.local.or(level.local.take());
                    None
                } else {
                    inner.joined()
                }
            }
            "," => {
                level.expects_table = level.lists_tables;
                None
            }
            "." => {
                level.expects_table = had_table;
                None
            }
            ";" => level.joined(),
            _ if is("FROM") || is("JOIN") => {
                (level.lists_tables, level.expects_table) = (true, true);
                None
            }
            _ if is("SELECT") => {
                level.is_select = true;
                None
            }
            _ if is("USING") || is("NATURAL") => {
                level.joins = true;
                None
            }
            _ if is_one_of(token, AFTER_TABLES) => level.joined(),
            _ => {
                level.had_table = is_table;
                let name = identifier(token).filter(|name| is_table && is_local(name));
                level.local = name.or(level.local.take());
                None
            }
        };
        if found.is_some() {
            return found;
        }
    }
    // SQLite reports unbalanced parentheses itself.
    level.joined()
}

fn is_local(name: &str) -> bool {
    is_one_of(name, SCHEMA_TABLES)
        || is_one_of(name, LOCAL_TABLES)
        || is_one_of(name, TREES)
        || starts_with(name, "pragma_")
        || starts_with(name, INTERNAL_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::joined;

    #[test]
    fn implicit_joins_on_local_tables_are_detected() {
        for (sql, expected) in [
            ("SELECT 1 FROM sqlite_schema JOIN n USING(rootpage)", true),
            ("SELECT 1 FROM sqlite_schema window JOIN n USING(rootpage)", true),
            ("SELECT 1 FROM n, main . 'sqlite_master' AS s NATURAL JOIN n", true),
            ("SELECT 1 FROM n JOIN (m CROSS JOIN [dbstat]) USING(name)", true),
            ("SELECT 1 FROM ((n NATURAL JOIN dbstat)) WHERE 1", true),
            ("SELECT (SELECT 1 FROM json_tree('[1, 2]') NATURAL JOIN n) FROM n", true),
            ("SELECT 1 FROM n UNION SELECT 1 FROM dbstat JOIN n USING(name) ORDER BY 1", true),
            (
                "CREATE TRIGGER r AFTER INSERT ON n BEGIN SELECT 1 FROM n NATURAL JOIN dbstat; END",
                true,
            ),
            ("WITH c AS (SELECT 1 FROM dbstat NATURAL JOIN n) SELECT 1 FROM c", true),
            ("SELECT id, bytecode FROM contract JOIN deploy USING(id, dbstat)", false),
            ("SELECT 1 FROM n JOIN m USING(id) WHERE kind IN ('x', 'sqlite_master')", false),
            (
                "SELECT 1 FROM n JOIN m USING(id) WHERE EXISTS (SELECT 1 FROM json_tree(n.j), m)",
                false,
            ),
            ("SELECT 1 FROM n JOIN m USING(id) ORDER BY id, bytecode", false),
            ("SELECT 1 FROM n JOIN (SELECT name FROM sqlite_schema) USING(name)", false),
            (
                "SELECT max(a, bytecode) FROM n JOIN m ON coalesce(n.a, dbstat) NATURAL JOIN o",
                false,
            ),
        ] {
            assert_eq!(joined(sql).is_some(), expected, "{sql}");
        }
    }
}
