//! Classifies a statement by its tokens, without a schema. Comments and the contents of strings
//! never count. Once a statement is compiled, prefer its [`Access`](crate::Access), which also
//! covers views and triggers.

use std::borrow::Cow;

use super::{first_keyword, is_one_of, starts_with, tokens, unquote};

/// The functions that report on the connection's earlier writes.
const COUNTERS: &[&str] = &["changes", "total_changes", "last_insert_rowid"];
/// The tokens that the name of a table can follow.
pub(crate) const BEFORE_TABLE: &[&str] = &["FROM", "JOIN", "IN", "INTO", "UPDATE", ",", "(", "."];

/// A statement's kind, judged by its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Read,
    /// It changes rows, which `changes()` counts.
    Change,
    /// It changes the schema, or something else.
    Other,
}

impl Verb {
    pub fn of(sql: &str) -> Verb {
        let verb = verb(sql);
        if is_one_of(verb, &["SELECT", "VALUES", "EXPLAIN", "PRAGMA"]) {
            Verb::Read
        } else if is_one_of(verb, &["INSERT", "REPLACE", "UPDATE", "DELETE"]) {
            Verb::Change
        } else {
            Verb::Other
        }
    }
}

/// The keyword that says what a statement does: its first one, or the one after the CTEs of a WITH.
pub fn verb(sql: &str) -> &str {
    let keyword = first_keyword(sql);
    if !keyword.eq_ignore_ascii_case("WITH") {
        return keyword;
    }
    // A CTE may be named like a verb, but no name follows a closing parenthesis.
    let mut depth = 0_i64;
    for (previous, token) in token_pairs(sql) {
        if previous == ")" && depth == 0 && !is_one_of(token, &[",", "AS"]) {
            return token;
        }
        match token {
            "(" => depth += 1,
            ")" => depth -= 1,
            _ => {}
        }
    }
    "SELECT"
}

/// Whether `sql` only reads rows, even if it does not compile.
pub fn is_query(sql: &str) -> bool {
    is_one_of(verb(sql), &["SELECT", "VALUES"])
}

/// Whether `sql` creates, alters or drops an object.
pub fn is_definition(sql: &str) -> bool {
    begins_with(sql, &["CREATE", "ALTER", "DROP"])
}

/// The table or view into which `sql` inserts, if it is an INSERT or a REPLACE.
pub fn inserted_table(sql: &str) -> Option<Cow<'_, str>> {
    if !is_one_of(verb(sql), &["INSERT", "REPLACE"]) {
        return None;
    }
    let mut name = tokens(sql).skip_while(|token| !token.eq_ignore_ascii_case("INTO")).skip(1);
    let first = name.next()?;
    let has_schema = name.next() == Some(".");
    Some(unquote(if has_schema { name.next()? } else { first }))
}

/// The columns that the INSERT `sql` lists after its table, if it has such a list.
pub(crate) fn inserted_columns(sql: &str) -> Option<Vec<Cow<'_, str>>> {
    let after_into = tokens(sql).skip_while(|token| !token.eq_ignore_ascii_case("INTO"));
    let mut head = after_into.take_while(|it| !is_one_of(it, &["VALUES", "SELECT", ")"]));
    head.find(|token| is_one_of(token, &["(", "WITH"])).filter(|token| *token == "(")?;
    Some(head.filter(|token| *token != ",").map(unquote).collect())
}

/// Whether the first keyword of `sql` is one of `keywords`.
pub fn begins_with(sql: &str, keywords: &[&str]) -> bool {
    is_one_of(first_keyword(sql), keywords)
}

/// Whether `keyword` is a token of `sql`.
pub fn has_keyword(sql: &str, keyword: &str) -> bool {
    tokens(sql).any(|token| token.eq_ignore_ascii_case(keyword))
}

/// Whether `sql` resolves conflicts by REPLACE. The function `replace` does not count.
pub(crate) fn has_replace_clause(sql: &str) -> bool {
    let following = tokens(sql).skip(1).chain([""]);
    tokens(sql).zip(following).any(|(token, next)| is_one_of(token, &["REPLACE"]) && next != "(")
}

/// Whether `sql` calls a function that reports on the connection's earlier writes.
pub fn reads_counters(sql: &str) -> bool {
    COUNTERS.iter().any(|counter| mentions(sql, counter))
        && token_pairs(sql).any(|(previous, token)| is_call_of_counter(previous, token))
}

/// Whether the query `sql` calls a counter or reads a PRAGMA, so that its result depends on the
/// connection.
pub fn reads_connection_state(sql: &str) -> bool {
    reads_counters(sql)
        || mentions(sql, "pragma_")
            && token_pairs(sql).any(|(previous, token)| is_pragma_table(previous, token))
}

/// Whether `sql` reads one of `pragmas` as a table (<https://www.sqlite.org/pragma.html#pragfunc>).
pub(crate) fn reads_pragma_table(sql: &str, pragmas: &[&str]) -> bool {
    let is_one = |(previous, token)| {
        is_pragma_table(previous, token) && is_one_of(&unquote(token)["pragma_".len()..], pragmas)
    };
    mentions(sql, "pragma_") && token_pairs(sql).any(is_one)
}

/// Whether `word`, which is in lower case, occurs anywhere in `sql` in any case. That rules a token
/// out far sooner than reading all tokens does.
pub(super) fn mentions(sql: &str, word: &str) -> bool {
    let first = word.as_bytes()[0];
    let mut starts = memchr::memchr2_iter(first, first.to_ascii_uppercase(), sql.as_bytes());
    starts.any(|at| starts_with(&sql[at..], word))
}

fn is_call_of_counter(previous: &str, token: &str) -> bool {
    token == "(" && is_one_of(&unquote(previous), COUNTERS)
}

fn is_pragma_table(previous: &str, token: &str) -> bool {
    starts_with(&unquote(token), "pragma_") && is_one_of(previous, BEFORE_TABLE)
}

/// Each token, preceded by the one before it, which is empty at first.
fn token_pairs(sql: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut previous = "";
    tokens(sql).map(move |token| (std::mem::replace(&mut previous, token), token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_classified_by_verb() {
        for (sql, verb) in [
            ("select 1", Verb::Read),
            ("EXPLAIN DELETE FROM t", Verb::Read),
            (" /* x */ Replace INTO t VALUES (1)", Verb::Change),
            ("WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", Verb::Change),
            ("WITH a AS (SELECT replace('x', 'y', 'z')) SELECT * FROM a", Verb::Read),
            ("WITH pragma(a) AS (SELECT 1), explain AS (SELECT 2) DELETE FROM t", Verb::Change),
            ("WITH replace AS (SELECT 1) SELECT * FROM replace", Verb::Read),
            ("CREATE TABLE t(a)", Verb::Other),
            ("delete_all", Verb::Other),
        ] {
            assert_eq!(Verb::of(sql), verb, "{sql}");
        }
    }

    #[test]
    fn the_table_of_an_insert_is_found() {
        for (sql, table) in [
            ("INSERT INTO t VALUES (1)", Some("t")),
            ("replace into main.\"a b\"(x) values (1)", Some("a b")),
            ("WITH a AS (SELECT 'INTO') INSERT OR IGNORE INTO `t` SELECT * FROM a", Some("t")),
            ("UPDATE t SET a = 1", None),
            ("INSERT INTO", None),
        ] {
            assert_eq!(inserted_table(sql).as_deref(), table, "{sql}");
        }
    }

    #[test]
    fn only_calls_and_tables_read_the_state_of_a_connection() {
        for (sql, expected) in [
            ("SELECT Changes /* */ ()", true),
            ("SELECT 1 + \"last_insert_rowid\"()", true),
            ("SELECT * FROM t, main.[PRAGMA_foreign_keys]", true),
            ("SELECT * FROM 'pragma_table_info'('t')", true),
            ("SELECT changes, exchanges() FROM changes", false),
            ("SELECT 'changes()' -- FROM pragma_foreign_keys", false),
            ("SELECT pragma_name FROM my_pragma_table", false),
        ] {
            assert_eq!(reads_connection_state(sql), expected, "{sql}");
        }
        assert!(reads_pragma_table("SELECT * FROM PRAGMA_table_info('t')", &["table_info"]));
        assert!(!reads_pragma_table("SELECT * FROM pragma_encoding, table_info", &["table_info"]));
    }
}
