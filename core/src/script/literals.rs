//! Values that are written into the text of an INSERT, as parameters. The texts of a dump become alike so, and are
//! compiled once; and a value may be longer than a text may.

use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use quorumlite_sqlite::{first_keyword, tokens};

/// SQLite takes no more parameters than 32,766.
const MOST: usize = 30_000;

/// `sql` with its values as parameters, if it is an INSERT that lists some; else as it is.
pub(super) fn parameterized(sql: String) -> Statement {
    let keyword = first_keyword(&sql);
    let inserts = ["INSERT", "REPLACE"].iter().any(|word| keyword.eq_ignore_ascii_case(word));
    match values_of(&sql).filter(|_| inserts).and_then(|from| Scan::new(&sql, from).run()) {
        Some((text, values)) => Statement::new(text, Params::Positional(values)),
        None => Statement::new(sql, ()),
    }
}

/// Where the list after VALUES begins.
fn values_of(sql: &str) -> Option<usize> {
    let words = ["VALUES", "SELECT", "WITH", "DEFAULT"];
    let is_one = |token: &&str| words.iter().any(|word| token.eq_ignore_ascii_case(word));
    // A name that is a keyword stands in quotes.
    let word = tokens(sql).take(2_100).find(is_one)?;
    if !word.eq_ignore_ascii_case("VALUES") {
        return None;
    }
    Some(word.as_ptr().addr() - sql.as_ptr().addr() + word.len())
}

/// A text that SQL cannot have as one, as backups write it: its bytes, and the length of the whole.
fn cast_text(sql: &str) -> Option<(String, usize)> {
    const BEGIN: &str = "CAST(X";
    const END: &str = " AS TEXT)";
    let (hex, length) = quoted(sql.strip_prefix(BEGIN)?)?;
    let length = BEGIN.len() + length;
    sql.get(length..)?.starts_with(END).then(|| (hex, length + END.len()))
}

struct Scan<'a> {
    sql: &'a str,
    at: usize,
    text: String,
    values: Vec<Value>,
}

impl<'a> Scan<'a> {
    fn new(sql: &'a str, at: usize) -> Scan<'a> {
        Scan { sql, at, text: sql[..at].to_string(), values: Vec::new() }
    }

    /// The text and the values; none where something is in the way.
    fn run(mut self) -> Option<(String, Vec<Value>)> {
        while let Some(&byte) = self.sql.as_bytes().get(self.at) {
            let rest = &self.sql[self.at..];
            let next = rest.as_bytes().get(1).copied();
            let length = match byte {
                b'\'' => {
                    let (text, length) = quoted(rest)?;
                    self.value(Value::Text(text));
                    length
                }
                b'x' | b'X' if next == Some(b'\'') => {
                    let (hex, length) = quoted(&rest[1..])?;
                    self.value(Value::Blob(bytes(&hex)?));
                    length + 1
                }
                b'0'..=b'9' | b'.' => self.number(rest)?,
                b'-' | b'/' if next == Some(byte) || next == Some(b'*') => return None,
                b'"' | b'`' | b'[' | b'?' | b':' | b'@' | b'$' | b'#' => return None,
                _ if byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii() => {
                    let ends = |c: char| !(c.is_alphanumeric() || c == '_' || !c.is_ascii());
                    let word = &rest[..rest.find(ends).unwrap_or(rest.len())];
                    if let Some((hex, length)) = cast_text(rest) {
                        self.text += "CAST(";
                        self.value(Value::Blob(bytes(&hex)?));
                        self.text += " AS TEXT)";
                        self.at += length;
                        continue;
                    }
                    // Here a number may be something else than a value.
                    if ["ON", "RETURNING", "SELECT", "CAST"]
                        .iter()
                        .any(|w| word.eq_ignore_ascii_case(w))
                    {
                        return None;
                    }
                    self.text += word;
                    word.len()
                }
                _ => {
                    self.text.push(char::from(byte));
                    1
                }
            };
            self.at += length;
        }
        (!self.values.is_empty() && self.values.len() <= MOST).then_some((self.text, self.values))
    }

    fn value(&mut self, value: Value) {
        self.text.push('?');
        self.values.push(value);
    }

    /// Takes a number, with the sign that stands alone before it.
    fn number(&mut self, rest: &str) -> Option<usize> {
        let bytes = rest.as_bytes();
        let mut length = 0;
        while let Some(&byte) = bytes.get(length) {
            let after_exponent = length > 0 && matches!(bytes[length - 1], b'e' | b'E');
            if !(byte.is_ascii_alphanumeric()
                || matches!(byte, b'.' | b'_')
                || (after_exponent && matches!(byte, b'+' | b'-')))
            {
                break;
            }
            length += 1;
        }
        let before = self.text.trim_end();
        let is_negative =
            before.strip_suffix('-').is_some_and(|before| before.trim_end().ends_with(['(', ',']));
        let mut digits = String::new();
        if is_negative {
            digits.push('-');
        }
        digits += &rest[..length];
        // Not 0x7f, and no 1_000: they mean what SQLite makes of them.
        let is_decimal =
            |b: u8| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'+' | b'-');
        if !digits.bytes().all(is_decimal) {
            return None;
        }
        let value = match digits.parse::<i64>() {
            Ok(integer) => Value::Integer(integer),
            Err(_) => Value::Real(digits.parse().ok()?),
        };
        if is_negative {
            let before = self.text.trim_end().len() - 1;
            self.text.truncate(before);
        }
        self.value(value);
        Some(length)
    }
}

/// The text in quotes at the beginning of `rest`, and its length with them.
pub(super) fn quoted(rest: &str) -> Option<(String, usize)> {
    let mut text = String::new();
    let mut at = 1;
    loop {
        let end = at + rest.get(at..)?.find('\'')?;
        text += &rest[at..end];
        if rest.as_bytes().get(end + 1) != Some(&b'\'') {
            return Some((text, end + 1));
        }
        text.push('\'');
        at = end + 2;
    }
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    let digit = |b: u8| char::from(b).to_digit(16).and_then(|d| u8::try_from(d).ok());
    let pairs = hex.as_bytes().chunks_exact(2);
    if !pairs.remainder().is_empty() {
        return None;
    }
    pairs.map(|pair| Some(digit(pair[0])? << 4 | digit(pair[1])?)).collect()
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
    fn what_may_mean_something_else_is_left_as_it_is() {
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
