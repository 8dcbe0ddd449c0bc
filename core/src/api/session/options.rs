//! [`SessionOptions`].

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::settings::ConnectionSettings;

use crate::connection::{STREAM_IDLE, TransactionMode, TransactionOptions};
use crate::options::ReadOptions;

/// The options of a session. Unset fields default to the node's configuration.
#[derive(Debug, Clone)]
pub struct SessionOptions {
    /// The consistency level of reads and of each transaction's snapshot.
    pub consistency: Option<Consistency>,
    /// The deadline of each statement. If unset, the node's timeout limits only waiting.
    pub timeout: Option<Duration>,
    /// The longest pause between two statements of a transaction; 60 s by
    /// default. A holder of the write lock may pause longer while no other writer waits.
    /// A stream outside a transaction may go unread for as long, but at least 5 minutes.
    pub idle_timeout: Duration,
    /// How long a transaction may take from its first statement on; unlimited by default.
    pub total_timeout: Duration,
    /// Reads include at least this log index, typically another session's
    /// [`Session::index`](crate::Session::index).
    pub after: u64,
    /// The mode of a plain BEGIN; [`TransactionMode::Deferred`] by default, as in SQLite.
    pub transaction_mode: TransactionMode,
    /// Replaces invalid UTF-8 with U+FFFD instead of failing with `SQL_INVALID_UTF8`.
    pub lossy_text: bool,
    /// The initial settings, which PRAGMAs can change. Unset ones follow the node's defaults.
    pub settings: ConnectionSettings,
}

impl Default for SessionOptions {
    fn default() -> Self {
        SessionOptions {
            consistency: None,
            timeout: None,
            idle_timeout: Duration::from_secs(60),
            total_timeout: Duration::MAX,
            after: 0,
            lossy_text: false,
            transaction_mode: TransactionMode::Deferred,
            settings: ConnectionSettings::default(),
        }
    }
}

impl SessionOptions {
    pub(super) fn of_read(&self, cancel: Option<Cancel>) -> ReadOptions {
        ReadOptions {
            consistency: self.consistency,
            timeout: self.timeout,
            cancel,
            idle_timeout: Some(self.idle_timeout.max(STREAM_IDLE)),
            ..ReadOptions::default()
        }
    }

    pub(super) fn of_transaction(&self) -> TransactionOptions {
        TransactionOptions {
            long_running: self.timeout.is_none(),
            consistency: self.consistency,
            timeout: self.timeout,
            idle_timeout: self.idle_timeout,
            total_timeout: self.total_timeout,
            ..TransactionOptions::default()
        }
    }
}
