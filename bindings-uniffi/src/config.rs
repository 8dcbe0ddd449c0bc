//! Converts the values in options.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::{Error, ErrorCode};

/// Converts seconds to a `Duration`.
///
/// # Errors
/// `CONFIG_INVALID` if `v` is negative, NaN or too large.
pub(crate) fn seconds(name: &str, v: Option<f64>) -> quorumlite::Result<Option<Duration>> {
    v.map(Duration::try_from_secs_f64).transpose().map_err(|e| {
        Error::new(ErrorCode::ConfigInvalid, format!("{name} is not a number of seconds: {e}"))
    })
}

/// The time that is `seconds` after 1970, to the microsecond. Values out of range saturate.
pub(crate) fn time(seconds: f64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64)
}
