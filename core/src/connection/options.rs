//! [`TransactionOptions`].

use std::time::Duration;

use quorumlite_base::consistency::Consistency;

/// How a transaction treats concurrent writers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionMode {
    /// Blocks no other writer. The commit fails if a concurrent write changed what it read. A
    /// transaction that grows beyond 16 MiB or 100,000 statements takes the write lock.
    #[default]
    Optimistic,
    /// Like SQLite's BEGIN: the first write waits for the cluster's write lock. It fails with
    /// `Conflict` if a concurrent write has changed what the transaction read until then.
    Deferred,
    /// Like BEGIN IMMEDIATE: the first statement waits for the write lock, so that no other write
    /// can conflict. Use it if conflicts are likely or costly.
    Immediate,
}

quorumlite_base::enum_names!(TransactionMode, ConfigInvalid, "transaction mode" {
    Optimistic = "optimistic",
    Deferred = "deferred",
    Immediate = "immediate",
});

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
    /// The longest pause between statements; 5 s by default. See [`crate::Transaction`].
    pub idle_timeout: Duration,
    /// The time limit, counted from the first statement; 60 s by default.
    pub total_timeout: Duration,
    /// An idempotency key, like [`WriteOptions::key`](crate::WriteOptions::key). If the key has
    /// already committed, the first statement (or the commit, if the earlier one was still in
    /// flight) fails with `CONFIG_KEY_COMMITTED`. So after a `Timeout` or restart, repeat the
    /// transaction with the same key: it either commits now, or that error gives the earlier
    /// commit's [index](crate::Error::index).
    pub key: Option<String>,
    /// For migrations and bulk changes. `timeout` then limits only waiting, not statements.
    pub long_running: bool,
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
            long_running: false,
        }
    }
}
