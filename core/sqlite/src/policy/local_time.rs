//! Refuses local time in DEFAULTs, CHECKs, generated columns, indexes and triggers, since every
//! write that evaluated it would fail.

use quorumlite_base::error::{Error, ErrorKind};

use crate::sql;
use crate::sql::{after_blanks, first_keyword, is_name, unquote};

/// The functions that take the modifier.
const FUNCTIONS: &[&str] = &["date", "time", "datetime", "julianday", "unixepoch", "strftime"];

/// Whether `sql` puts local time into the schema. Views are exempt, since queries may use it.
///
/// `utc` is allowed after `'now'`, because it does not change a time that is already UTC.
pub(crate) fn is_in_definition(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    let is = |word: &str, other: &str| word.eq_ignore_ascii_case(other);
    if !is(keyword, "CREATE") && !is(keyword, "ALTER") {
        return false;
    }
    let rest = after_blanks(sql).get(keyword.len()..).unwrap_or_default();
    let mut tokens = sql::tokens(rest);
    let temporary = |word: &&str| is(word, "TEMP") || is(word, "TEMPORARY");
    if tokens.find(|word| !temporary(word)).is_some_and(|word| is(word, "VIEW")) {
        return false;
    }
    let mut before = "";
    // The calls that enclose the token.
    let mut open: Vec<Call> = Vec::new();
    for token in tokens {
        match token {
            "(" if FUNCTIONS.iter().any(|name| is_name(before, name)) => open.push(Call::OfTime),
            "(" => open.push(Call::Other),
            ")" => drop(open.pop()),
            _ if token.starts_with('\'') => {
                let argument = unquote(token);
                let argument = argument.trim();
                match open.last_mut() {
                    Some(call @ Call::OfTime) if is(argument, "now") => *call = Call::OfNow,
                    Some(Call::OfTime) if is(argument, "localtime") || is(argument, "utc") => {
                        return true;
                    }
                    Some(Call::OfNow) if is(argument, "localtime") => return true,
                    _ => {}
                }
            }
            _ => {}
        }
        before = token;
    }
    false
}

/// The kind of function being called.
enum Call {
    /// A function that takes the modifiers.
    OfTime,
    /// Such a function applied to `'now'`.
    OfNow,
    Other,
}

pub(crate) fn refusal() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_LOCAL_TIME",
        "localtime and utc depend on the node's time zone and cannot be replicated: convert in the \
         application and write the result as a parameter, or convert when reading",
    )
}

#[cfg(test)]
mod tests {
    use super::is_in_definition;

    #[test]
    fn local_time_in_the_schema_is_detected() {
        for sql in [
            "CREATE TABLE t(a DEFAULT (datetime('now','localtime')))",
            "create table t(a, b as (date ( a , /* 1, */ ' LocalTime ' )))",
            "CREATE TABLE t(a CHECK (a < \"strftime\"('%s', 'now', 'localtime')))",
            "CREATE INDEX i ON t(unixepoch(a, '+1 day', 'localtime'))",
            "ALTER TABLE t ADD COLUMN b DEFAULT (time(abs(1), 'localtime'))",
            "CREATE INDEX i ON t(datetime(a, 'utc'))",
            "CREATE TABLE t(a, b AS (strftime('%H', a, ' UTC ')))",
            "/* x */ CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN UPDATE t SET a = julianday(('now'), \
             'localtime'); END",
        ] {
            assert!(is_in_definition(sql), "{sql}");
        }
        for sql in [
            "CREATE TABLE t(a DEFAULT 'localtime', b DEFAULT (datetime('now', 'utc')))",
            "CREATE TABLE t(a DEFAULT (strftime('%s', 'now', 'utc')), b DEFAULT 'utc')",
            "CREATE TABLE t(a DEFAULT (datetime('now', lower('localtime'))))",
            "CREATE VIEW v AS SELECT datetime(a, 'localtime') FROM t",
            "CREATE TABLE t(a) -- datetime('now', 'localtime')",
            "CREATE TABLE t(a DEFAULT ('datetime(''now'', ''localtime'')'))",
            "INSERT INTO t SELECT datetime('now', 'localtime')",
            "CREATE TABLE t(a, \"datetime(",
            "CREATE",
            "",
        ] {
            assert!(!is_in_definition(sql), "{sql}");
        }
    }
}
