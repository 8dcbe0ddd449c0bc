//! [`UnknownName`]: the errors that only SQLite's message tells apart.
//!
//! They all have the code `SQLITE_ERROR`. Nothing else may decide anything from such a message. The
//! test provokes each one, so it notices if a new SQLite changes the wording.

use quorumlite_base::error::{Error, ErrorCode};

/// A name in a statement that SQLite could not resolve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownName<'a> {
    Table(&'a str),
    Function(&'a str),
    /// A column in double quotes, which SQLite's default settings would take for a string.
    QuotedColumn,
    /// Any other column, or a view, an index, a trigger or a constraint.
    OtherObject,
}

impl<'a> UnknownName<'a> {
    /// `None` if `error` is about something else.
    pub fn of(error: &'a Error) -> Option<UnknownName<'a>> {
        if error.code() != ErrorCode::SQLITE_ERROR {
            return None;
        }
        let message = error.reason();
        if message.starts_with("table ") && message.contains(" has no column named ") {
            return Some(UnknownName::OtherObject);
        }
        let (problem, name) = message.split_once(": ")?;
        match problem {
            "no such table" => Some(UnknownName::Table(name)),
            "no such function" => Some(UnknownName::Function(name)),
            // The call is in the schema.
            "unknown function" => name.strip_suffix("()").map(UnknownName::Function),
            "no such column" if name.ends_with("a string literal in single-quotes?") => {
                Some(UnknownName::QuotedColumn)
            }
            "no such column" | "no such view" | "no such index" | "no such trigger"
            | "no such constraint" => Some(UnknownName::OtherObject),
            _ => None,
        }
    }

    /// Whether a newer schema could have the name.
    pub fn belongs_to_schema(self) -> bool {
        !matches!(self, UnknownName::Function(_))
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::config::DbConfig;
    use rusqlite::functions::FunctionFlags;

    use super::UnknownName::{self, Function, OtherObject, QuotedColumn, Table};
    use crate::error::{convert, locate};

    #[test]
    fn the_messages_of_the_bundled_sqlite_are_recognized() {
        crate::initialize().unwrap();
        let sqlite = rusqlite::Connection::open_in_memory().unwrap();
        sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false).unwrap();
        let flags = FunctionFlags::SQLITE_DETERMINISTIC;
        sqlite.create_scalar_function("gone", 1, flags, |_| Ok(1)).unwrap();
        let schema = "CREATE TABLE t(a); CREATE TABLE w(a); CREATE INDEX i ON w(gone(a));
            CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT RAISE(ABORT, 'no such table: u'); END";
        sqlite.execute_batch(schema).unwrap();
        sqlite.remove_function("gone", 1).unwrap();
        for (sql, expected) in [
            ("DELETE FROM u", Some(Table("u"))),
            ("SELECT f()", Some(Function("f"))),
            ("INSERT INTO w VALUES (1)", Some(Function("gone"))),
            ("SELECT \"b\" FROM t", Some(QuotedColumn)),
            ("SELECT b FROM t", Some(OtherObject)),
            ("INSERT INTO t(b) VALUES (1)", Some(OtherObject)),
            ("ALTER TABLE t DROP COLUMN b", Some(OtherObject)),
            ("ALTER TABLE t DROP CONSTRAINT c", Some(OtherObject)),
            ("DROP VIEW v", Some(OtherObject)),
            ("DROP INDEX j", Some(OtherObject)),
            ("DROP TRIGGER s", Some(OtherObject)),
            // These only have such words.
            ("INSERT INTO t VALUES (1)", None),
            ("SELECT json_extract('1', 'no such table: u')", None),
            ("SELECT 1 AS a 'no such table: u'", None),
        ] {
            let error = convert(sqlite.execute_batch(sql).unwrap_err());
            assert_eq!(UnknownName::of(&error), expected, "{sql}: {error}");
            let in_batch = locate(error, 1, 2);
            assert_eq!(UnknownName::of(&in_batch), expected, "{sql}: {in_batch}");
        }
    }
}
