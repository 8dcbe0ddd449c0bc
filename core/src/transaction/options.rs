//! [`TransactionOptions`].

use std::str::FromStr;
use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, Result};

/// What is done about others who write at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionMode {
    /// Nobody waits for it; its commit fails where others came first with something that it should have seen.
    #[default]
    Optimistic,
    /// As BEGIN IMMEDIATE: at its first statement it waits for its turn, in which nobody else's writes are
    /// applied. That lasts for 250 ms at most: a transaction that takes longer goes on as an optimistic one, and so
    /// does one that gets no turn within 4 s, or within half of the time that it has. For those that should not run
    /// twice, and where conflicts are likely.
    Immediate,
}

impl FromStr for TransactionMode {
    type Err = Error;

    fn from_str(s: &str) -> Result<Self> {
        match s {
            "optimistic" => Ok(TransactionMode::Optimistic),
            "immediate" => Ok(TransactionMode::Immediate),
            other => Err(Error::config(
                "CONFIG_TRANSACTION_MODE",
                format!(
                    "unknown mode {other:?} of a transaction; use \"optimistic\" or \"immediate\""
                ),
            )),
        }
    }
}

/// The options of a transaction. Unset fields default to the node's configuration.
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// How many times [`Node::transaction`](crate::Node::transaction) retries after a conflict; 10
    /// by default. [`Node::begin`](crate::Node::begin) ignores it.
    pub retries: u32,
    /// How to treat concurrent writers. [`Node::transaction`](crate::Node::transaction) switches to
    /// [`TransactionMode::Immediate`] after two conflicts.
    pub mode: TransactionMode,
    /// Allows only reads, all from one snapshot. Any number of statements that
    /// [`Node::query`](crate::Node::query) accepts may run; none is recorded.
    pub read_only: bool,
    /// The consistency level of the snapshot. A transaction that writes is validated against the
    /// newest state regardless; one that only reads is not.
    pub consistency: Option<Consistency>,
    /// The deadline of each call.
    pub timeout: Option<Duration>,
    /// How long it may wait between two statements, 5 s by default; see [`Transaction`](crate::Transaction).
    pub idle_timeout: Duration,
    /// How long it may take from its first statement on, 60 s by default.
    pub total_timeout: Duration,
    /// An idempotency key, like [`WriteOptions::key`](crate::WriteOptions::key). If the key has
    /// already committed, the first statement (or the commit, if the earlier one was still in
    /// flight) fails with `CONFIG_KEY_COMMITTED`. So after a `Timeout` or restart, repeat the
    /// transaction with the same key: it either commits now, or that error gives the earlier
    /// commit's [index](crate::Error::index).
    pub key: Option<String>,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        TransactionOptions {
            retries: 10,
            mode: TransactionMode::Optimistic,
            read_only: false,
            consistency: None,
            timeout: None,
            idle_timeout: Duration::from_secs(5),
            total_timeout: Duration::from_secs(60),
            key: None,
        }
    }
}
