//! Durations on the command line.

use std::time::Duration;

/// Parses a duration, which is in seconds unless it has a unit.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let expected = "expected a number of seconds, such as 2.5, or units, such as 500ms, 5m or 1h";
    quorumlite::tool::files::parse_duration(text).ok_or_else(|| expected.to_owned())
}
