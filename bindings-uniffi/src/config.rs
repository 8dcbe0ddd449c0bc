//! Converts the values in options, and the options of a write.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::{Error, ErrorCode, WriteOptions};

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

pub(crate) fn write_options(
    timeout: Option<f64>,
    key: Option<String>,
) -> quorumlite::Result<WriteOptions> {
    Ok(WriteOptions { timeout: seconds("timeout", timeout)?, key })
}

/// The format of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, uniffi::Enum)]
pub enum BackupFormat {
    /// An SQLite database file.
    Sqlite,
    /// An SQL script.
    Sql,
}

impl From<BackupFormat> for quorumlite::BackupFormat {
    fn from(format: BackupFormat) -> Self {
        match format {
            BackupFormat::Sqlite => quorumlite::BackupFormat::Sqlite,
            BackupFormat::Sql => quorumlite::BackupFormat::Sql,
        }
    }
}
