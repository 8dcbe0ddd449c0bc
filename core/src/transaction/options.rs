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

/// How a transaction is carried out. Unset fields take the node's configuration.
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// How often [`Node::transaction`](crate::Node::transaction) runs its callback again after conflicts; 10 by
    /// default. [`Node::begin`](crate::Node::begin) has nothing to run again.
    pub retries: u32,
    /// What is done about others who write at the same time. [`Node::transaction`](crate::Node::transaction) goes
    /// over to [`TransactionMode::Immediate`] by itself after two conflicts.
    pub mode: TransactionMode,
    /// It only reads: any number of statements, all of one state. They may be whatever
    /// [`Node::query`](crate::Node::query) takes; nothing is recorded of them.
    pub read_only: bool,
    /// How fresh the state is that it reads: that of the first statement. The commit compares what was read with
    /// the newest state, whatever this says; a transaction that only reads has no such comparison.
    pub consistency: Option<Consistency>,
    /// The deadline of each call.
    pub timeout: Option<Duration>,
    /// How long it may wait between two statements, 5 s by default; see [`Transaction`](crate::Transaction).
    pub idle_timeout: Duration,
    /// How long it may take from its first statement on, 60 s by default.
    pub total_timeout: Duration,
    /// An idempotency key, as that of a write ([`WriteOptions::key`](crate::WriteOptions::key)). A transaction whose
    /// key has committed before is not run again: its first statement fails with `CONFIG_KEY_COMMITTED`, or its
    /// commit, where the first one was still on its way. So after a `Timeout`, or a restart, run it again with the
    /// key: either it commits now, or this error says that it had, and at which [index](crate::Error::index).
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
