//! [`Variables`]: the environment variables that apply to the connections of every driver.

use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};

/// The settings of this process's environment. Each is `None` if its variable is unset or empty.
/// An option that the program passes takes precedence.
#[derive(Debug, Clone, Copy)]
pub struct Variables {
    /// `QUORUMLITE_TIMEOUT`, which is in seconds unless it has a unit.
    pub timeout: Option<Duration>,
    /// `QUORUMLITE_CONSISTENCY`.
    pub consistency: Option<Consistency>,
}

impl Variables {
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if a variable is malformed or misspelled.
    pub(crate) fn read() -> Result<Variables> {
        env::variables::check_spelling(&["TIMEOUT", "CONSISTENCY"], &[])?;
        let levels = "a consistency level, such as linearizable";
        Ok(Variables {
            timeout: read("QUORUMLITE_TIMEOUT", "a duration, such as 2.5 or 1m", parse_seconds)?,
            consistency: read("QUORUMLITE_CONSISTENCY", levels, |text| text.parse().ok())?,
        })
    }
}

fn read<T>(name: &str, expected: &str, parse: fn(&str) -> Option<T>) -> Result<Option<T>> {
    let Some(value) = std::env::var_os(name).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let Some(parsed) = value.to_str().and_then(parse) else {
        let message = format!("{name} must be {expected}, but is {value:?}");
        return Err(Error::new(ErrorCode::ConfigInvalid, message));
    };
    Ok(Some(parsed))
}

/// Parses a number of seconds, or a duration with units, such as `500ms` or `1h30m`. The command
/// line tool reads the same variables, so it parses with this too.
pub fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        // To humantime, `5M` is five months.
        Err(_) if text.contains('M') => None,
        Err(_) => humantime::parse_duration(text).ok(),
    }
}

fn parse_seconds(text: &str) -> Option<Duration> {
    let duration = parse_duration(text)?;
    (!duration.is_zero()).then_some(duration.min(env::FOREVER))
}
