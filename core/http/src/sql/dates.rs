//! Converts the values of DATE, DATETIME and TIMESTAMP columns to RFC 3339, as rqlite does.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use quorumlite::Value;

/// Integers of a greater magnitude are Unix milliseconds instead of seconds.
const MAX_SECONDS: u64 = 1_000_000_000_000;

/// The longest local time. Each digit is the maximum at its position, which excludes leap seconds.
const LOCAL_PATTERN: &str = "9999-19-39T29:59:59.999999999";

/// `None` if `value` is not a date, or RFC 3339 cannot represent it.
pub(super) fn to_rfc3339(value: &Value) -> Option<String> {
    let elapsed = match value {
        Value::Text(text) => return from_text(text),
        Value::Integer(unix) if unix.unsigned_abs() > MAX_SECONDS => {
            SignedDuration::from_millis(*unix)
        }
        Value::Integer(unix) => SignedDuration::from_secs(*unix),
        _ => return None,
    };
    // `jiff::Timestamp` excludes 9999-12-31, which applications store to mean "never".
    let time = DateTime::constant(1970, 1, 1, 0, 0, 0, 0).checked_add(elapsed).ok()?;
    Some(format!("{time}Z")).filter(|text| !text.starts_with('-'))
}

fn from_text(text: &str) -> Option<String> {
    let (local, offset) = match text.split_at_checked(text.len().saturating_sub(6)) {
        Some((local, "+00:00" | "-00:00")) => (local, "Z"),
        Some((local, offset)) if fits(offset, "+29:59") || fits(offset, "-29:59") => {
            (local, offset)
        }
        _ => (text.strip_suffix('Z').unwrap_or(text), "Z"),
    };
    // The parser also accepts other forms, and would discard parts of them.
    let is_complete = matches!((local.len(), offset), (10 | 16, "Z") | (19 | 21..=29, _));
    if !is_complete || !fits(local, LOCAL_PATTERN) {
        return None;
    }
    Some(format!("{}{offset}", local.parse::<DateTime>().ok()?))
}

/// Whether `text` matches the start of `pattern`.
fn fits(text: &str, pattern: &str) -> bool {
    text.bytes().zip(pattern.bytes()).all(|(byte, expected)| match expected {
        b'0'..=b'9' => (b'0'..=expected).contains(&byte),
        b'T' => matches!(byte, b'T' | b' '),
        _ => byte == expected,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_converted() {
        for (value, expected) in [
            (Value::from("2031-03-04 05:06"), "2031-03-04T05:06:00Z"),
            (Value::from("2031-03-04T05:06:07.000Z"), "2031-03-04T05:06:07Z"),
            (Value::from("2031-03-04 05:06:07+00:00"), "2031-03-04T05:06:07Z"),
            (Value::from("2031-03-04 05:06:07.50-03:30"), "2031-03-04T05:06:07.5-03:30"),
            (Value::Integer(-1), "1969-12-31T23:59:59Z"),
            (Value::Integer(253_402_300_799), "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(to_rfc3339(&value).as_deref(), Some(expected));
        }
    }

    #[test]
    fn other_values_are_not_converted() {
        for text in
            ["2031-02-30", "20310304", "2031-03-04 23:59:60", "2031-03-04 05:06+02", "éééé."]
        {
            assert_eq!(to_rfc3339(&text.into()), None, "{text}");
        }
        for unix in [i64::MIN, i64::MAX, -100_000_000_000, 999_999_999_999] {
            assert_eq!(to_rfc3339(&Value::Integer(unix)), None, "{unix}");
        }
    }
}
