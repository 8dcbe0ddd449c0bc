//! The stored form of a point in time (`docs/guides/queries.md`), for the languages whose own
//! library cannot write or read it. Times count from 1970.

use std::time::{Duration, UNIX_EPOCH};

use quorumlite::Value;

/// 0000-01-01 00:00:00.
const FIRST_MICROSECOND: i64 = -62_167_219_200_000_000;
/// 9999-12-31 23:59:59.999999.
const LAST_MICROSECOND: i64 = 253_402_300_799_999_999;

/// The text of a time. One outside the years 0 to 9999 becomes the nearest one within them.
/// It is `None` if the system's clock cannot express the time, as before 1601 on Windows.
pub fn format(microseconds: i64) -> Option<String> {
    let microseconds = microseconds.clamp(FIRST_MICROSECOND, LAST_MICROSECOND);
    let distance = Duration::from_micros(microseconds.unsigned_abs());
    let time = if microseconds < 0 {
        UNIX_EPOCH.checked_sub(distance)
    } else {
        UNIX_EPOCH.checked_add(distance)
    };
    Value::from(time?).as_str().map(str::to_owned)
}

/// The nanoseconds of a time in ISO 8601, which is in UTC unless it has an offset.
pub fn parse(text: &str) -> Option<i128> {
    match quorumlite::host::parse_time(text)?.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos().try_into().ok(),
        Err(before) => i128::try_from(before.duration().as_nanos()).ok().map(|nanos| -nanos),
    }
}
