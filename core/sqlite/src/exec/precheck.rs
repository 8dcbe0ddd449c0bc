//! Refuses statements before they are proposed, which saves a log entry.
//!
//! The checks ignore the schema, because this node may be behind. Everything else is decided during
//! apply.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;

use crate::exec::feed_pragmas::{FeedPragma, check_build};
use crate::exec::{directives, foreign_keys, leases};
use crate::policy::{local_time, pragmas, refusals};
use crate::sql::{after_blanks, first_keyword, is_dml, is_one_of, only_statement, trim};
use crate::state::settings;

/// Refuses a command whose text alone shows that it cannot be replicated.
///
/// # Errors
/// The one that applying the command would give.
pub fn precheck_statements(statements: &[Statement]) -> Result<()> {
    for (i, statement) in statements.iter().enumerate() {
        // Parameters only matter for pragmas.
        let is_known = i > 0 && statements[i - 1].sql == statement.sql && is_dml(&statement.sql);
        if !is_known && let Some(error) = refusal(statement) {
            return Err(directives::located(statements, i, error));
        }
    }
    Ok(())
}

fn refusal(statement: &Statement) -> Option<Error> {
    let sql = trim(&statement.sql);
    let keyword = first_keyword(sql);
    let is = |words: &[&str]| is_one_of(keyword, words);
    // The common case.
    if is_dml(sql) {
        return only_statement(sql).err();
    }
    if directives::directive(statement).is_some() {
        return None;
    }
    if leases::is_lock_statement(statement) || sql == foreign_keys::ASSERT_FOREIGN_KEYS {
        return None;
    }
    if FeedPragma::parse(statement).is_some() {
        return check_build().err();
    }
    if let Some(request) = settings::request(statement) {
        return request.err();
    }
    let rest = after_blanks(sql).get(keyword.len()..)?;
    if is(&["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"]) {
        return Some(refusals::transaction_control());
    }
    if is(&["ATTACH", "DETACH"]) {
        return Some(refusals::attach());
    }
    if is(&["VACUUM"]) {
        return Some(refusals::vacuum());
    }
    if is(&["EXPLAIN"]) {
        return Some(refusals::explain_in_write());
    }
    if let Err(error) = only_statement(sql) {
        return Some(error);
    }
    if local_time::is_in_definition(sql) {
        return Some(local_time::refusal());
    }
    if is(&["CREATE"]) {
        let next = first_keyword(rest);
        let temporary = is_one_of(next, &["TEMP", "TEMPORARY"]);
        return temporary.then(refusals::temporary);
    }
    if is(&["PRAGMA"]) {
        return pragma(rest);
    }
    None
}

/// Checks `PRAGMA name`, with or without a value. Quoted and qualified names are left to SQLite.
fn pragma(rest: &str) -> Option<Error> {
    let rest = after_blanks(rest);
    let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
    let (name, after) = rest.split_at(end);
    let has_value = match after_blanks(after).bytes().next() {
        None => false,
        Some(b'=' | b'(') => true,
        Some(_) => return None,
    };
    if name.is_empty() { None } else { pragmas::refused_pragma(name, has_value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreplicable_statements_are_refused_by_text() {
        for (sql, code) in [
            ("begin", "FORBIDDEN_TRANSACTION_CONTROL"),
            (" /* x */ ;Rollback TO a", "FORBIDDEN_TRANSACTION_CONTROL"),
            ("CREATE TABLE t(a DEFAULT (time('now', 'localtime')))", "FORBIDDEN_LOCAL_TIME"),
            ("ATTACH 'x' AS y", "FORBIDDEN_ATTACH"),
            ("vacuum;", "SQLITE_ERROR"),
            ("CREATE -- x\n TEMPORARY TABLE t(a)", "FORBIDDEN_TEMP"),
            ("PRAGMA foreign_keys=OFF", "FORBIDDEN_PRAGMA"),
            ("PRAGMA foreign_keys", "FORBIDDEN_PRAGMA"),
            ("PRAGMA journal_mode (delete)", "FORBIDDEN_PRAGMA"),
            ("PRAGMA data_version;", "FORBIDDEN_PRAGMA"),
            ("SELECT 1; SELECT 2", "SQL_MULTIPLE_STATEMENTS"),
        ] {
            assert_eq!(
                refusal(&sql.into()).map(|e| e.code().to_string()).as_deref(),
                Some(code),
                "{sql}"
            );
        }
    }

    #[test]
    fn replicable_statements_pass() {
        for sql in [
            "",
            ";",
            "CREATE TABLE temp_readings(a)",
            "CREATE TABLE IF NOT EXISTS temp(a)",
            "PRAGMA user_version = 7",
            "PRAGMA main.user_version",
            "PRAGMA defer_foreign_keys = ON",
            "PRAGMA table_info(t)",
            "PRAGMA \"foreign_keys\"",
            "PRAGMA",
            "INSERT INTO begin VALUES (1)",
            "SELECT 'vacuum'",
            "REINDEX",
            "é",
        ] {
            assert!(refusal(&sql.into()).is_none(), "{sql}");
        }
        assert!(precheck_statements(&["SELECT 1".into(), "SELECT 2".into()]).is_ok());
        let error = precheck_statements(&["SELECT 1".into(), "COMMIT".into()]).unwrap_err();
        assert!(error.message().starts_with("statement 2: "), "{error}");
    }
}
