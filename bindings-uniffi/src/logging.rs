//! Forwards the core's log records to Kotlin or Swift.

use crate::operation::Result;

/// Something that was logged.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct LogRecord {
    /// `error`, `warning`, `info` or `debug`.
    pub level: String,
    /// What has happened, with the details behind it.
    pub message: String,
    /// The part of the library that logs.
    pub target: String,
    /// The node that it is about, where that is known.
    pub node_id: Option<String>,
    /// The index of the log entry that was worked on, if it was one.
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

/// Takes what is logged, on a thread of its own. Must not throw.
#[uniffi::export(callback_interface)]
pub trait LogSink: Send + Sync {
    /// Takes the next records.
    fn log(&self, records: Vec<LogRecord>);
}

/// Has what is logged at `level` and above handed to `sink`; `off` ends that.
///
/// # Errors
/// `Config` for another level.
#[uniffi::export]
pub fn start_logging(level: String, sink: Box<dyn LogSink>) -> Result<()> {
    let sink = move |records: Vec<quorumlite::host::LogRecord>| {
        sink.log(records.into_iter().map(Into::into).collect());
    };
    Ok(quorumlite::host::start_logging(&level, sink)?)
}
