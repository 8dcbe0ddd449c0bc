//! Forwards the core's log records to Kotlin or Swift.

use crate::operation::Result;

/// A log record.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct LogRecord {
    /// `error`, `warning`, `info` or `debug`.
    pub level: String,
    /// The message, followed by its details.
    pub message: String,
    /// The module that logged it.
    pub target: String,
    /// The node concerned, if known.
    pub node_id: Option<String>,
    /// The index of the Raft entry being processed, if any.
    pub index: Option<u64>,
}

impl From<quorumlite::host::LogRecord> for LogRecord {
    fn from(r: quorumlite::host::LogRecord) -> Self {
        LogRecord {
            level: r.level.to_owned(),
            message: r.message,
            target: r.target.to_owned(),
            node_id: r.node_id,
            index: r.index,
        }
    }
}

/// Receives log records on a dedicated thread. Must not throw.
#[uniffi::export(callback_interface)]
pub trait LogSink: Send + Sync {
    /// Receives a batch of records.
    fn log(&self, records: Vec<LogRecord>);
}

/// Sends records at `level` and above to `sink`; `off` stops logging.
///
/// # Errors
/// `Config` for an unknown level.
#[uniffi::export]
pub fn start_logging(level: String, sink: Box<dyn LogSink>) -> Result<()> {
    let sink = move |records: Vec<quorumlite::host::LogRecord>| {
        sink.log(records.into_iter().map(Into::into).collect());
    };
    Ok(quorumlite::host::start_logging(&level, sink)?)
}
