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
    Ok(quorumlite::host::start_logging(&level, forward_to(sink))?)
}

/// Sends warnings and errors to `sink`, unless [`start_logging`] has been called.
///
/// # Errors
/// `Unavailable` if the thread cannot be started.
#[uniffi::export]
pub fn start_default_logging(sink: Box<dyn LogSink>) -> Result<()> {
    Ok(quorumlite::host::start_default_logging(forward_to(sink))?)
}

/// Removes the records that the sink has not got yet, for a process that is about to exit.
#[uniffi::export]
pub fn take_log_records() -> Vec<LogRecord> {
    quorumlite::host::take_log_records().into_iter().map(Into::into).collect()
}

fn forward_to(sink: Box<dyn LogSink>) -> impl FnMut(Vec<quorumlite::host::LogRecord>) + Send {
    move |records| sink.log(records.into_iter().map(Into::into).collect())
}
