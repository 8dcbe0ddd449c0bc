//! The options of reads, and conversions of durations and times.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::Error;

use crate::generated::Consistency;

/// The options of `query` and `query_stream`. Durations are in seconds.
#[derive(Debug, Clone, Default, uniffi::Record)]
pub struct ReadOptions {
    /// The read consistency level; by default the node's.
    #[uniffi(default = None)]
    pub consistency: Option<Consistency>,
    /// The read fails if this node's data is older than this.
    #[uniffi(default = None)]
    pub max_staleness: Option<f64>,
    /// The deadline of the call, and of each batch of a stream; by default the node's.
    #[uniffi(default = None)]
    pub timeout: Option<f64>,
    /// How long a stream may go unread.
    #[uniffi(default = None)]
    pub idle_timeout: Option<f64>,
}

/// Converts seconds to a `Duration`.
///
/// # Errors
/// `CONFIG_TIMEOUT` if `v` is negative, NaN or too large.
pub(crate) fn seconds(name: &str, v: Option<f64>) -> quorumlite::Result<Option<Duration>> {
    v.map(Duration::try_from_secs_f64).transpose().map_err(|e| {
        Error::config("CONFIG_TIMEOUT", format!("{name} is not a number of seconds: {e}"))
    })
}

/// The time that is `seconds` after 1970, to the microsecond. Values out of range saturate.
pub(crate) fn time(seconds: f64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64)
}

impl TryFrom<ReadOptions> for quorumlite::ReadOptions {
    type Error = Error;

    fn try_from(o: ReadOptions) -> quorumlite::Result<Self> {
        Ok(quorumlite::ReadOptions {
            consistency: o.consistency.map(Into::into),
            max_staleness: seconds("max_staleness", o.max_staleness)?,
            timeout: seconds("timeout", o.timeout)?,
            idle_timeout: seconds("idle_timeout", o.idle_timeout)?,
            cancel: None,
        })
    }
}
