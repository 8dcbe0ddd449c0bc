//! [`Verb`]: what can be told of a statement by its text.

use quorumlite_sqlite::{after_blanks, first_keyword, identifier, tokens, verb};

/// What a statement does, as far as its text tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Read,
    /// It changes rows, which `changes()` counts.
    Change,
    /// It changes the schema, or something else.
    Other,
}

impl Verb {
    pub(crate) fn of(sql: &str) -> Verb {
        let reads = ["SELECT", "VALUES", "EXPLAIN", "PRAGMA"];
        let changes = ["INSERT", "REPLACE", "UPDATE", "DELETE"];
        let is = |word: &str, words: &[&str]| words.iter().any(|w| w.eq_ignore_ascii_case(word));
        let keyword = verb(sql);
        match () {
            () if is(keyword, &reads) => Verb::Read,
            () if is(keyword, &changes) => Verb::Change,
            () => Verb::Other,
        }
    }
}

/// Whether a query cannot depend on what the transaction has written, or is refused within one: what it asks is about
/// the build, or about a plan.
pub(super) fn is_beside(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    if keyword.eq_ignore_ascii_case("EXPLAIN") {
        return true;
    }
    // `x IN t` reads a table, too.
    let names = |token: &str| ["FROM", "IN"].iter().any(|word| token.eq_ignore_ascii_case(word));
    keyword.eq_ignore_ascii_case("SELECT") && !tokens(sql).any(names)
}

/// The table that `sql` drops, if it drops one.
pub(crate) fn dropped_table(sql: &str) -> Option<String> {
    let mut tokens = tokens(after_blanks(sql)).peekable();
    tokens.next_if(|t| t.eq_ignore_ascii_case("DROP"))?;
    tokens.next_if(|t| t.eq_ignore_ascii_case("TABLE"))?;
    if tokens.next_if(|t| t.eq_ignore_ascii_case("IF")).is_some() {
        tokens.next();
    }
    let mut name = tokens.next()?;
    if tokens.next_if_eq(&".").is_some() {
        name = tokens.next()?;
    }
    identifier(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_told_apart_by_their_verb() {
        for (sql, verb) in [
            ("select 1", Verb::Read),
            ("EXPLAIN DELETE FROM t", Verb::Read),
            (" /* x */ Replace INTO t VALUES (1)", Verb::Change),
            ("WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", Verb::Change),
            ("WITH a AS (SELECT replace('x', 'y', 'z')) SELECT * FROM a", Verb::Read),
            ("WITH pragma(a) AS (SELECT 1), explain AS (SELECT 2) DELETE FROM t", Verb::Change),
            ("WITH replace AS (SELECT 1) SELECT * FROM replace", Verb::Read),
            ("CREATE TABLE t(a)", Verb::Other),
        ] {
            assert_eq!(Verb::of(sql), verb, "{sql}");
        }
    }

    #[test]
    fn what_reads_no_table_need_not_see_the_transaction() {
        for sql in ["SELECT sqlite_version()", "EXPLAIN SELECT * FROM t"] {
            assert!(is_beside(sql), "{sql}");
        }
        for sql in ["SELECT * FROM t", "SELECT 5 IN t", "VALUES (1)", "DELETE FROM t"] {
            assert!(!is_beside(sql), "{sql}");
        }
    }

    #[test]
    fn dropped_tables_are_named() {
        let of = |sql| dropped_table(sql);
        assert_eq!(of("DROP TABLE IF EXISTS main.\"my t\"").as_deref(), Some("my t"));
        assert_eq!(of("drop table [t]").as_deref(), Some("t"));
        assert_eq!(of("DROP INDEX t"), None);
    }
}
