//! Turns the literals of a plain INSERT into parameters.
//!
//! Most statements of a script or a dump differ only in their values, and compiling one takes four
//! times as long as running it. With parameters, they share one compiled statement.

use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::{after_blanks, begins_with, is_one_of, lex, offset_in, tokens, unquote};

enum Literal<'a> {
    Value(Value),
    /// It stays text, because only SQLite's own conversion is sure to round as its parser does.
    Real(&'a str),
}

/// A statement that does the same as `sql`. It has parameters if `sql` ends with the VALUES of one
/// row, all of which are literals.
pub fn with_parameters(sql: &str) -> Statement {
    try_with_parameters(sql).unwrap_or_else(|| sql.into())
}

/// As [`with_parameters`], but `None` for any other statement.
pub fn try_with_parameters(sql: &str) -> Option<Statement> {
    // A text with a NUL must reach the check that refuses it.
    if !begins_with(sql, &["INSERT", "REPLACE"]) || memchr::memchr(0, sql.as_bytes()).is_some() {
        return None;
    }
    let keyword = tokens(sql).find(|token| is_one_of(token, &["VALUES", "SELECT"]))?;
    let (head, rest) = sql.split_at(offset_in(sql, keyword) + keyword.len());
    let mut rest = rest.trim_ascii_start().strip_prefix('(')?;
    if !keyword.eq_ignore_ascii_case("VALUES") {
        return None;
    }
    let mut text = String::with_capacity(head.len() + 64);
    text.push_str(head);
    text.push('(');
    let mut values = Vec::new();
    loop {
        let (literal, after) = first_literal(rest.trim_ascii_start())?;
        let (parameter, value) = match literal {
            Literal::Value(value) => ("?", value),
            Literal::Real(digits) => ("CAST(? AS REAL)", Value::Text(digits.to_owned())),
        };
        text.push_str(parameter);
        values.push(value);
        let (separator, after) = after.trim_ascii_start().split_at_checked(1)?;
        text.push_str(separator);
        match separator {
            "," => rest = after,
            ")" if after_blanks(after).is_empty() => return Some(Statement::new(text, values)),
            _ => return None,
        }
    }
}

/// The literal with which `sql` begins, and what follows it. Rare forms are left to SQLite.
fn first_literal(sql: &str) -> Option<(Literal<'_>, &str)> {
    let string = |from: usize| {
        let (_, token) = lex(&sql[from..]).next()?;
        Some((unquote(token), &sql[from + token.len()..]))
    };
    match sql.as_bytes() {
        [b'\'', ..] => {
            let (text, rest) = string(0)?;
            Some((Literal::Value(Value::Text(text.into_owned())), rest))
        }
        [b'x' | b'X', b'\'', ..] => {
            let (digits, rest) = string(1)?;
            Some((Literal::Value(Value::Blob(from_hex(&digits)?)), rest))
        }
        bytes => {
            let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b".+-".contains(byte);
            let (word, rest) = sql.split_at(bytes.iter().position(|byte| !is_part(byte))?);
            Some((bare_literal(word)?, rest))
        }
    }
}

fn bare_literal(word: &str) -> Option<Literal<'_>> {
    let digits = word.strip_prefix('-').unwrap_or(word).as_bytes();
    if !digits.first()?.is_ascii_digit() {
        word.eq_ignore_ascii_case("NULL").then_some(Literal::Value(Value::Null))
    } else if digits.iter().all(u8::is_ascii_digit) {
        Some(Literal::Value(Value::Integer(word.parse().ok()?)))
    } else {
        word.parse::<f64>().is_ok().then_some(Literal::Real(word))
    }
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let mut bytes = Vec::with_capacity(pairs.len());
    for [high, low] in pairs {
        bytes.push((digit(*high)? * 16 + digit(*low)?) as u8);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use quorumlite_base::error::Result;

    use super::*;
    use crate::{Connection, Limits};

    /// The row that `statement` inserts, with the exact bits of each number.
    fn effect(connection: &mut Connection, statement: &Statement) -> Result<String> {
        let limits = &Limits::none();
        connection.execute(&statement.sql, &statement.params, limits)?;
        Ok(format!("{:?}", connection.run("DELETE FROM t RETURNING *", limits)?.values()))
    }

    #[test]
    fn parameters_store_what_the_literals_would() {
        let literals = [
            "0",
            "-0",
            "007",
            "1",
            "-12",
            "9223372036854775807",
            "-9223372036854775808",
            "null",
            "1.5",
            "-0.0",
            "1.",
            "1.e2",
            "2E-3",
            "1e+3",
            "-9e999",
            "4.9e-324",
            "1e-400",
            "3.0",
            "0.1000000000000000055511151231257827",
            "1.7976931348623157e308",
            "9007199254740993.0",
            "''",
            "'a'",
            "'it''s'",
            "''''",
            "'1'",
            "' 2.50'",
            "'ä),(\n--'",
            "x''",
            "X'00fFa9'",
        ];
        for encoding in ["UTF-8", "UTF-16le"] {
            let mut connection =
                Connection::open_plain(":memory:".as_ref(), Default::default()).unwrap();
            let schema = format!(
                "PRAGMA encoding = '{encoding}'; CREATE TABLE t(a, b TEXT, c INTEGER, d REAL)"
            );
            connection.trusted(|this| this.sqlite.execute_batch(&schema)).unwrap();
            for it in literals {
                let sql =
                    format!("insert INTO t /* values */ VALUES ({it},{it} ,\n{it}, {it}) -- .");
                let rewritten = with_parameters(&sql);
                assert!(!rewritten.params.is_empty(), "{sql}");
                let expected = effect(&mut connection, &sql.as_str().into()).unwrap();
                assert_eq!(effect(&mut connection, &rewritten).unwrap(), expected, "{sql}");
            }
        }
    }

    #[test]
    fn rows_of_one_table_share_their_text() {
        let text =
            |values| with_parameters(&format!("REPLACE INTO \"values\"(a, b) VALUES{values}")).sql;
        assert_eq!(text("(1, 'a')"), "REPLACE INTO \"values\"(a, b) VALUES(?,?)");
        assert_eq!(text(" ( NULL,x'00' )"), text("(1, 'a')"));
    }

    #[test]
    fn anything_else_is_left_alone() {
        for end in [
            "VALUES (1), (2)",
            "VALUES (1) RETURNING 2",
            "VALUES (1) ON CONFLICT DO NOTHING",
            "VALUES (1); DELETE FROM t",
            "SELECT (1)",
            "SELECT 1 UNION VALUES (2.0)",
            "DEFAULT VALUES",
            "VALUES ()",
            "VALUES (1,)",
            "VALUES (1",
            "VALUES (?)",
            "VALUES (1+1)",
            "VALUES (1--1\n)",
            "VALUES (+1)",
            "VALUES (-NULL)",
            "VALUES (inf)",
            "VALUES (0x10)",
            "VALUES (1_000)",
            "VALUES (1ä)",
            "VALUES (1e)",
            "VALUES (9223372036854775808)",
            "VALUES (\"a\")",
            "VALUES ('a' || 'b')",
            "VALUES ('a)",
            "VALUES ('a\0')",
            "VALUES (x'0')",
            "VALUES (x'0g')",
            "VALUES (x'00''00')",
        ] {
            let sql = format!("INSERT INTO t {end}");
            assert_eq!(with_parameters(&sql), sql.as_str().into());
        }
    }
}
