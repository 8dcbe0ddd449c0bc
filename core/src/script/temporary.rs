//! [`TemporaryTables`]: temporary tables that a script creates and drops in one transaction,
//! typically to rebuild a table.
//!
//! They become ordinary tables, which no other connection can see before the transaction ends.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::{first_keyword, identifier, tokens};

use crate::session::dropped_table;

/// The names of the existing temporary tables.
#[derive(Clone, Default)]
pub(super) struct TemporaryTables(Vec<String>);

impl TemporaryTables {
    /// Returns the statement to run instead of `sql`.
    pub(super) fn translate(&mut self, sql: String) -> String {
        if let Some((name, ordinary)) = ordinary(&sql) {
            self.0.push(name);
            return ordinary;
        }
        if !self.0.is_empty()
            && let Some(dropped) = dropped_table(&sql)
        {
            self.0.retain(|name| !name.eq_ignore_ascii_case(&dropped));
        }
        sql
    }

    /// Call this before committing a transaction.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_TEMP`) if a table still exists: it would persist on every node.
    pub(super) fn end(&self) -> Result<()> {
        let Some(name) = self.0.first() else { return Ok(()) };
        let message = format!(
            "the temporary table {name} is not replicated: drop it before its transaction ends, \
             or create an ordinary one"
        );
        Err(Error::new(ErrorKind::Forbidden, "FORBIDDEN_TEMP", message))
    }
}

/// If `sql` creates a temporary table, returns its name and the statement without TEMP.
fn ordinary(sql: &str) -> Option<(String, String)> {
    if !first_keyword(sql).eq_ignore_ascii_case("CREATE") {
        return None;
    }
    let mut words = tokens(sql).skip(1).peekable();
    words.next_if(|w| w.eq_ignore_ascii_case("TEMP") || w.eq_ignore_ascii_case("TEMPORARY"))?;
    words.next_if(|w| w.eq_ignore_ascii_case("TABLE"))?;
    // Remove IF NOT EXISTS, or an ordinary table of that name would be used and then dropped.
    if words.next_if(|w| w.eq_ignore_ascii_case("IF")).is_some() {
        words.nth(1);
    }
    let name = words.next()?;
    let rest = &sql[name.as_ptr().addr() - sql.as_ptr().addr()..];
    Some((identifier(name)?, format!("CREATE TABLE {rest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_table_is_rewritten_and_must_be_dropped() {
        let mut tables = TemporaryTables::default();
        let mut run = |sql: &str| tables.translate(sql.into());
        assert_eq!(run("CREATE TABLE temp(a)"), "CREATE TABLE temp(a)");
        assert_eq!(run("create /* x */ temp table \"a b\"(a)"), "CREATE TABLE \"a b\"(a)");
        assert_eq!(
            run("CREATE TEMPORARY TABLE IF NOT EXISTS t AS SELECT 1"),
            "CREATE TABLE t AS SELECT 1"
        );
        assert_eq!(run("CREATE TEMP VIEW v AS SELECT 1"), "CREATE TEMP VIEW v AS SELECT 1");
        run("DROP TABLE T");
        let error = tables.end().unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Forbidden, "FORBIDDEN_TEMP"));
        assert!(error.message().contains("a b"), "{error}");
        tables.translate("DROP TABLE IF EXISTS [a b]".into());
        tables.end().expect("all are gone");
    }
}
