//! [`ReadOptions`].

use quorumlite::Error;

use crate::config::seconds;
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

impl TryFrom<ReadOptions> for quorumlite::ReadOptions {
    type Error = Error;

    fn try_from(o: ReadOptions) -> quorumlite::Result<Self> {
        Ok(quorumlite::ReadOptions {
            consistency: o.consistency.map(Into::into),
            max_staleness: seconds("max_staleness", o.max_staleness)?,
            timeout: seconds("timeout", o.timeout)?,
            idle_timeout: seconds("idle_timeout", o.idle_timeout)?,
            max_bytes: None,
            cancel: None,
        })
    }
}
