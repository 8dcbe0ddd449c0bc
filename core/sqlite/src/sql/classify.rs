//! Classifies a statement by its text, without a schema.

use quorumlite_base::settings::ConnectionSetting;

use super::{after_blanks, is_one_of, tokens, unquote};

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
        match verb(sql) {
            verb if is_one_of(verb, &["SELECT", "VALUES", "EXPLAIN", "PRAGMA"]) => Verb::Read,
            verb if is_one_of(verb, &["INSERT", "REPLACE", "UPDATE", "DELETE"]) => Verb::Change,
            _ => Verb::Other,
        }
    }
}

/// If `sql` is a PRAGMA, its name and the first token of its argument, without quotes and in lower case.
pub fn pragma(sql: &str) -> Option<(String, Option<String>)> {
    let mut tokens =
        tokens(after_blanks(sql)).map(|it| unquote(it).to_ascii_lowercase()).peekable();
    tokens.next_if_eq("pragma")?;
    let first = tokens.next()?;
    let name = if tokens.next_if_eq(".").is_some() { tokens.next()? } else { first };
    Some((name, tokens.nth(1)))
}

/// The setting that the PRAGMA `sql` changes, and its new value.
pub fn setting_of(sql: &str) -> Option<(ConnectionSetting, bool)> {
    let (name, value) = pragma(sql)?;
    let setting = ConnectionSetting::named(&name)?;
    let value = value?;
    let is_on = is_one_of(&value, &["on", "yes", "true"])
        || setting == ConnectionSetting::SecureDelete && value == "fast";
    Some((setting, value.parse().map_or(is_on, |n: u64| n != 0)))
}

/// The first word, after whitespace, comments and empty statements.
pub fn first_keyword(sql: &str) -> &str {
    let rest = after_blanks(sql);
    let end = rest.bytes().position(|b| !b.is_ascii_alphabetic()).unwrap_or(rest.len());
    &rest[..end]
}

/// The keyword that says what a statement does: its first one, or the one after the CTEs of a WITH.
pub fn verb(sql: &str) -> &str {
    let keyword = first_keyword(sql);
    if !keyword.eq_ignore_ascii_case("WITH") {
        return keyword;
    }
    // A CTE may be named like a verb, but no name follows a closing parenthesis.
    let mut depth = 0;
    let mut before = "";
    let verb = tokens(sql).find(|token| {
        let follows = std::mem::replace(&mut before, token) == ")" && depth == 0;
        depth += i64::from(*token == "(") - i64::from(*token == ")");
        follows && *token != "," && !token.eq_ignore_ascii_case("AS")
    });
    verb.unwrap_or("SELECT")
}

/// Whether `sql` contains the lower-case `word`, ignoring case.
pub fn mentions(sql: &str, word: &str) -> bool {
    let sql = sql.as_bytes();
    let word = word.as_bytes();
    let mut from = 0;
    while let Some(at) = sql[from..].iter().position(|b| b | 0x20 == word[0]) {
        from += at + 1;
        let rest = &sql[from - 1..];
        if rest.get(..word.len()).is_some_and(|w| w.eq_ignore_ascii_case(word)) {
            return true;
        }
    }
    false
}

/// Whether `sql` only reads rows, even if it does not compile.
pub fn is_query(sql: &str) -> bool {
    is_one_of(verb(sql), &["SELECT", "VALUES"])
}

/// Whether the first keyword of `sql` is one of `keywords`.
pub(crate) fn begins_with(sql: &str, keywords: &[&str]) -> bool {
    is_one_of(first_keyword(sql), keywords)
}

/// Whether `keyword` is a token of `sql`.
pub(crate) fn has_keyword(sql: &str, keyword: &str) -> bool {
    tokens(sql).any(|token| token.eq_ignore_ascii_case(keyword))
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
        ] {
            assert_eq!(Verb::of(sql), verb, "{sql}");
        }
    }

    #[test]
    fn settings_are_found_in_pragmas() {
        let keys = |on| Some((ConnectionSetting::ForeignKeys, on));
        assert_eq!(setting_of("PRAGMA main.\"Foreign_Keys\" = 'Yes'"), keys(true));
        assert_eq!(setting_of("/* */ pragma foreign_keys(0)"), keys(false));
        assert_eq!(setting_of("PRAGMA foreign_keys"), None);
        assert_eq!(setting_of("PRAGMA synchronous = 1"), None);
    }
}
