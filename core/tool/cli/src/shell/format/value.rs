//! Formats single values as plain text, SQL literals, JSON or CSV fields.

use std::borrow::Cow;
use std::fmt::Write;

use quorumlite::Value;

use crate::shell::keywords::is_keyword;

/// Formats for display. A BLOB is shown as text up to its first NUL.
pub fn shown<'a>(value: &'a Value, null: &'a str) -> Cow<'a, str> {
    match value {
        Value::Null => null.into(),
        Value::Integer(number) => number.to_string().into(),
        Value::Real(number) if number.is_infinite() => {
            if *number > 0.0 { "Inf" } else { "-Inf" }.into()
        }
        Value::Real(number) => real(*number).into(),
        Value::Text(text) => text.into(),
        Value::Blob(bytes) => {
            let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
            String::from_utf8_lossy(text)
        }
    }
}

/// Formats as an SQL literal.
pub fn literal(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) => finite(*number),
        Value::Text(text) => format!("'{}'", text.replace('\'', "''")),
        Value::Blob(bytes) => {
            let mut text = String::with_capacity(bytes.len() * 2 + 3);
            text += "X'";
            for byte in bytes {
                // Writing to a `String` cannot fail.
                _ = write!(text, "{byte:02x}");
            }
            text + "'"
        }
    }
}

/// Formats as JSON. A BLOB becomes one character per byte.
pub fn json(value: &Value) -> String {
    match value {
        Value::Null => "null".to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) => finite(*number),
        Value::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
        Value::Blob(bytes) => {
            let text: String = bytes.iter().copied().map(char::from).collect();
            serde_json::Value::from(text).to_string()
        }
    }
}

/// Formats as a CSV field, quoting conservatively.
pub fn csv<'a>(text: &'a str, separator: &str) -> Cow<'a, str> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'');
    if !text.is_empty() && text.bytes().all(is_plain) && !text.contains(separator) {
        return text.into();
    }
    format!("\"{}\"", text.replace('"', "\"\"")).into()
}

/// Quotes an SQL identifier if necessary.
pub fn identifier(name: &str) -> Cow<'_, str> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !name.starts_with(|first: char| first.is_ascii_digit());
    if is_plain && !name.is_empty() && !is_keyword(name) {
        return name.into();
    }
    format!("\"{}\"", name.replace('"', "\"\"")).into()
}

/// Writes infinity as an overflowing literal, which both SQL and JSON can parse.
fn finite(number: f64) -> String {
    match number {
        f64::INFINITY => "1e999".to_string(),
        f64::NEG_INFINITY => "-1e999".to_string(),
        number => real(number),
    }
}

/// The shortest text that round-trips, in SQLite's format: always with a decimal point, and with an
/// exponent if it would be long.
fn real(number: f64) -> String {
    if number == 0.0 || (1e-4..1e17).contains(&number.abs()) {
        let text = number.to_string();
        return if text.contains('.') { text } else { text + ".0" };
    }
    let text = format!("{number:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let point = if digits.contains('.') { "" } else { ".0" };
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}{point}e{sign}{:02}", exponent.abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_formatting_matches_sqlite() {
        for (number, text) in [
            (0.0, "0.0"),
            (-2.5, "-2.5"),
            (0.1, "0.1"),
            (1e-4, "0.0001"),
            (1e-7, "1.0e-07"),
            (1e20, "1.0e+20"),
            (1.5e300, "1.5e+300"),
            (1e16, "10000000000000000.0"),
            (1e17, "1.0e+17"),
            (0.1 + 0.2, "0.30000000000000004"),
            (123_456.0, "123456.0"),
        ] {
            assert_eq!(real(number), text);
        }
    }

    #[test]
    fn identifiers_are_quoted_when_needed() {
        for (name, text) in [
            ("a_1", "a_1"),
            ("table", "\"table\""),
            ("1a", "\"1a\""),
            ("a b\"c", "\"a b\"\"c\""),
            ("", "\"\""),
        ] {
            assert_eq!(identifier(name), text);
        }
    }
}
