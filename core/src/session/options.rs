//! [`SessionOptions`].

use std::time::Duration;

use quorumlite_base::consistency::Consistency;

use crate::transaction::{TransactionMode, TransactionOptions};

/// How a session carries out its statements. Unset fields take the node's configuration.
#[derive(Debug, Clone)]
pub struct SessionOptions {
    /// How fresh its reads are, and the state at which a transaction begins.
    pub consistency: Option<Consistency>,
    /// The deadline of each statement.
    pub timeout: Option<Duration>,
    /// How long a transaction may wait between two statements, 60 s by default: people type slowly. See
    /// [`Transaction`](crate::Transaction) for what happens then. A stream outside of one waits as long for who reads it,
    /// but 5 minutes at least.
    pub idle_timeout: Duration,
    /// How long a transaction may take from its first statement on, 5 minutes by default.
    pub total_timeout: Duration,
    /// Everything that it reads includes this log index: that of another session, see
    /// [`Session::index`](crate::Session::index).
    pub after: u64,
    /// A TEXT that is not UTF-8 comes with U+FFFD in it, and not as the error `SQL_INVALID_UTF8`: in reads outside of a
    /// transaction that are no streams.
    pub lossy_text: bool,
}

impl Default for SessionOptions {
    fn default() -> Self {
        SessionOptions {
            consistency: None,
            timeout: None,
            idle_timeout: Duration::from_secs(60),
            total_timeout: Duration::from_secs(300),
            after: 0,
            lossy_text: false,
        }
    }
}

impl SessionOptions {
    /// Those of a transaction of the session.
    pub(super) fn of_transaction(&self, immediate: bool) -> TransactionOptions {
        TransactionOptions {
            mode: if immediate { TransactionMode::Immediate } else { TransactionMode::Optimistic },
            consistency: self.consistency,
            timeout: self.timeout,
            idle_timeout: self.idle_timeout,
            total_timeout: self.total_timeout,
            ..TransactionOptions::default()
        }
    }
}
