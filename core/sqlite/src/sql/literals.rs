//! Turns the literals of an INSERT into parameters. A dump's statements then share one compilation,
//! and values may exceed the limit on SQL length.

use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;

use super::classify::begins_with;
use super::names::{is_one_of, unquote};
use super::tokenizer::{TokenKind, lex, offset_in, tokens};

/// SQLite's limit is 32,766.
const MAX_PARAMETERS: usize = 30_000;

/// Turns the literals of an INSERT … VALUES into parameters. Other SQL is unchanged.
pub fn parameterized(sql: String) -> Statement {
    match extract_literals(&sql) {
        Some((text, values)) => Statement::new(text, Params::Positional(values)),
        None => Statement::new(sql, ()),
    }
}

/// Where the list after VALUES begins.
fn values_of(sql: &str) -> Option<usize> {
    let words = ["VALUES", "SELECT", "WITH", "DEFAULT"];
    let is_one = |token: &&str| is_one_of(token, &words);
    // A keyword used as a name would be quoted.
    let word = tokens(sql).take(2_100).find(is_one)?;
    if !word.eq_ignore_ascii_case("VALUES") {
        return None;
    }
    Some(offset_in(sql, word) + word.len())
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    let digit = |b: u8| char::from(b).to_digit(16).and_then(|d| u8::try_from(d).ok());
    let pairs = hex.as_bytes().chunks_exact(2);
    if !pairs.remainder().is_empty() {
        return None;
    }
    pairs.map(|pair| Some(digit(pair[0])? << 4 | digit(pair[1])?)).collect()
}

/// The text with placeholders, and their values. `None` if that could change the meaning.
fn extract_literals(sql: &str) -> Option<(String, Vec<Value>)> {
    if !begins_with(sql, &["INSERT", "REPLACE"]) {
        return None;
    }
    let (head, mut rest) = sql.split_at(values_of(sql)?);
    let (mut text, mut values) = (head.to_owned(), Vec::new());
    while let Some((kind, token)) = lex(rest).next() {
        let literal = match kind {
            TokenKind::Comment | TokenKind::QuotedName | TokenKind::Parameter => return None,
            TokenKind::String => {
                string_literal(rest).map(|(string, length)| (string.into(), length))
            }
            _ if matches!(rest.as_bytes(), [b'x' | b'X', b'\'', ..]) => {
                let (hex, length) = string_literal(&rest[1..])?;
                Some((Value::Blob(bytes(&hex)?), length + 1))
            }
            _ if token.starts_with(|c: char| c.is_ascii_digit() || c == '.') => {
                number(rest, &mut text)
            }
            // After these a number may be a column position or part of a type.
            _ if is_one_of(token, &["ON", "RETURNING", "SELECT", "CAST"])
                && !is_blob_as_text(rest) =>
            {
                return None;
            }
            _ => {
                text += token;
                rest = &rest[token.len()..];
                continue;
            }
        };
        let (value, length) = literal?;
        text.push('?');
        values.push(value);
        rest = &rest[length..];
    }
    (1..=MAX_PARAMETERS).contains(&values.len()).then_some((text, values))
}

/// Whether `sql` starts with `CAST(X'..' AS TEXT)`, which dumps use for text that is no valid literal.
fn is_blob_as_text(sql: &str) -> bool {
    sql.starts_with("CAST(X'") && tokens(sql).skip(4).take(3).eq(["AS", "TEXT", ")"])
}

/// The decimal number at the start of `rest`, and its length. Moves a unary minus from the end of
/// `text` into the value, because the smallest integer has no positive counterpart.
fn number(rest: &str, text: &mut String) -> Option<(Value, usize)> {
    let mut length = 0;
    for (kind, token) in lex(rest) {
        let is_exponent_sign = matches!(token, "+" | "-") && rest[..length].ends_with(['e', 'E']);
        if kind != TokenKind::Word && token != "." && !is_exponent_sign {
            break;
        }
        length += token.len();
    }
    let mut digits = rest[..length].to_owned();
    if let Some(before) = text.trim_end().strip_suffix('-')
        && before.trim_end().ends_with(['(', ','])
    {
        text.truncate(before.len());
        digits.insert(0, '-');
    }
    // Neither parser accepts 0x7f or 1_000, so those are left to SQLite.
    let value = digits.parse().map(Value::Integer).or_else(|_| digits.parse().map(Value::Real));
    Some((value.ok()?, length))
}

/// The value of the string at the start of `sql`, and its length in bytes including the quotes.
fn string_literal(sql: &str) -> Option<(String, usize)> {
    let (TokenKind::String, token) = lex(sql).next()? else { return None };
    let is_terminated = memchr::memchr_iter(b'\'', token.as_bytes()).count().is_multiple_of(2);
    is_terminated.then(|| (unquote(token).into_owned(), token.len()))
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_become_parameters() {
        for (sql, text, values) in [
            (
                "INSERT INTO \"t\" VALUES(1,-2, 'it''s; -- ?',X'00fF',NULL,1.5e-3,-.5)",
                "INSERT INTO \"t\" VALUES(?,?, ?,?,NULL,?,?)",
                vec![
                    1.into(),
                    (-2).into(),
                    "it's; -- ?".into(),
                    Value::Blob(vec![0, 255]),
                    0.0015.into(),
                    (-0.5).into(),
                ],
            ),
            (
                "insert into t(a) values (replace('a\\nb','\\n',char(10))), (-9223372036854775808)",
                "insert into t(a) values (replace(?,?,char(?))), (?)",
                vec!["a\\nb".into(), "\\n".into(), 10.into(), i64::MIN.into()],
            ),
            (
                "INSERT INTO t VALUES(CAST(X'610062' AS TEXT))",
                "INSERT INTO t VALUES(CAST(? AS TEXT))",
                vec![Value::Blob(vec![0x61, 0, 0x62])],
            ),
            (
                "REPLACE INTO t VALUES(3 - 2)",
                "REPLACE INTO t VALUES(? - ?)",
                vec![3.into(), 2.into()],
            ),
        ] {
            let statement = parameterized(sql.to_string());
            assert_eq!(statement, Statement::new(text, values), "{sql}");
        }
    }

    #[test]
    fn ambiguous_literals_are_left_unchanged() {
        for sql in [
            "INSERT INTO t VALUES(?)",
            "INSERT INTO t VALUES(0x10)",
            "INSERT INTO t VALUES(1_000)",
            "INSERT INTO t VALUES(CAST('1' AS DECIMAL(10,2)))",
            "INSERT INTO t SELECT * FROM (VALUES (3), (1)) ORDER BY 1 LIMIT 1",
            "INSERT INTO t VALUES(1) ON CONFLICT DO UPDATE SET a = 'b'",
            "INSERT INTO t VALUES(1 /* 'x' */)",
            "INSERT INTO t VALUES(\"a\")",
            "INSERT INTO t SELECT 'a'",
            "INSERT INTO t VALUES('a",
            "INSERT INTO t VALUES(X'0')",
            "INSERT INTO t DEFAULT VALUES",
            "UPDATE t SET a = 'VALUES' WHERE b = 1",
            "CREATE TABLE t(a DEFAULT 1)",
        ] {
            assert_eq!(parameterized(sql.to_string()), Statement::new(sql, ()), "{sql}");
        }
    }
}
