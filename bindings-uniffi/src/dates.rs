//! The stored form of Swift's `Date`, which is a number of seconds since 2001.
//!
//! Foundation's formatters do not fit: they keep only milliseconds, and unlike SQLite they use the
//! Julian calendar before 1582.

use quorumlite_ffi::times;

/// From 1970 to 2001. Adding it to a float would lose precision.
const REFERENCE_SECONDS: i64 = 978_307_200;
const MICROS_PER_SECOND: i64 = 1_000_000;
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// The text of a date, rounded to microseconds, or `None` if `seconds` is not a number.
#[uniffi::export]
pub fn date_to_text(seconds: f64) -> Option<String> {
    if seconds.is_nan() {
        return None;
    }
    // This limit is beyond the years that have a text, and prevents an overflow.
    let seconds = seconds.clamp(-1e12, 1e12);
    let whole = seconds.floor();
    let micros = ((seconds - whole) * MICROS_PER_SECOND as f64).round() as i64;
    times::format((whole as i64 + REFERENCE_SECONDS) * MICROS_PER_SECOND + micros)
}

/// The date that `text` gives in ISO 8601, or `None` if it is malformed.
#[uniffi::export]
pub fn date_from_text(text: String) -> Option<f64> {
    let nanos = times::parse(&text)?;
    let whole = nanos.div_euclid(NANOS_PER_SECOND) - i128::from(REFERENCE_SECONDS);
    Some(whole as f64 + nanos.rem_euclid(NANOS_PER_SECOND) as f64 / NANOS_PER_SECOND as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-04 12:30:00.
    const NOON: f64 = 820_758_600.0;

    #[test]
    fn a_date_is_rounded_to_microseconds_and_limited_to_four_digit_years() {
        for (seconds, text) in [
            (NOON - 0.000_000_3, "2027-01-04 12:30:00"),
            (NOON + 0.001, "2027-01-04 12:30:00.001"),
            (NOON + 0.123_456_8, "2027-01-04 12:30:00.123457"),
            (-978_307_200.25, "1969-12-31 23:59:59.750"),
            (f64::NEG_INFINITY, "0000-01-01 00:00:00"),
            (1e300, "9999-12-31 23:59:59.999999"),
        ] {
            assert_eq!(date_to_text(seconds).as_deref(), Some(text));
        }
        assert_eq!(date_to_text(f64::NAN), None);
    }

    #[test]
    fn a_date_is_read_from_iso_8601() {
        let last = 252_423_993_599.0;
        for (text, seconds) in [
            ("2027-01-04 12:30", NOON),
            ("2027-01-04T12:30:00Z", NOON),
            ("2027-01-04T14:00:00+01:30", NOON),
            ("2027-01-04 07:30:00.000000000-0500", NOON),
            ("2027-01-05T00:30+12", NOON),
            ("2027-01-04 12:30:00.123456", 820_758_600.123_456),
            ("1969-12-31 23:59:59.750", -978_307_200.25),
            ("2001-01-02", 86_400.0),
            ("9999-12-31T23:59:59Z", last),
            ("9999-12-31T23:59:59+01:00", last - 3600.0),
        ] {
            assert_eq!(date_from_text(text.to_owned()), Some(seconds), "{text}");
        }
        for text in [
            "",
            "2027-1-4",
            "2027-02-29",
            "2027-13-01",
            "2027-01-04T",
            "2027-01-04 24:00",
            "2027-01-04 12:30:00.",
            "2027-01-04 12:30+1",
            "2027-01-04 12:30Zé",
            "2027-01-04é",
        ] {
            assert_eq!(date_from_text(text.to_owned()), None, "{text}");
        }
    }
}
