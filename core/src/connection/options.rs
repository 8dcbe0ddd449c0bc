//! [`TransactionOptions`].

use std::time::Duration;

use quorumlite_base::consistency::Consistency;

/// When a transaction takes the write lock: never unless it grows large
/// ([`TransactionMode::Optimistic`]), at its first write ([`TransactionMode::Deferred`]) or at its
/// first statement ([`TransactionMode::Immediate`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionMode {
    /// Blocks no other writer. The commit fails if a concurrent write changed what it read. A
    /// transaction that grows beyond 16 MiB or 100,000 statements takes the write lock.
    Optimistic,
    /// Like SQLite's BEGIN: the first write waits for the cluster's write lock. It fails with
    /// a conflict if a concurrent write has changed what the transaction read until then.
    Deferred,
    /// Like BEGIN IMMEDIATE: the first statement waits for the write lock, so that no other write
    /// can conflict.
    #[default]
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
    /// The maximum number of retries after a conflict; 10 by default.
    ///
    /// [`Database::begin`](crate::Database::begin) ignores it.
    pub retries: u32,
    /// Allows only reads, all from one snapshot. Such a transaction never takes the write lock.
    pub read_only: bool,
    /// How fresh the snapshot must be; by default the node's level. A transaction that writes is
    /// validated against the newest state regardless.
    pub consistency: Option<Consistency>,
    /// When to take the write lock. The default is [`TransactionMode::Immediate`], or
    /// [`TransactionMode::Optimistic`] on a dial-out replica. A retry after two conflicts always
    /// takes the lock at once.
    pub mode: Option<TransactionMode>,
    /// The deadline of each call.
    pub timeout: Option<Duration>,
    /// The longest pause between statements before the transaction can lose its snapshot or the
    /// write lock; 5 s by default.
    pub idle_timeout: Duration,
    /// The time limit, counted from the first statement; 60 s by default.
    pub total_timeout: Duration,
    /// An idempotency key, as for a single write. If it has already committed, the first statement
    /// or the commit fails with `ALREADY_COMMITTED`.
    ///
    /// So after a `Timeout` or restart, repeat the transaction with the same key: it either commits
    /// now, or that error gives the earlier commit's [index](crate::Error::index).
    pub key: Option<String>,
    /// For migrations and bulk changes. `timeout` then limits only waiting, not statements.
    pub long_running: bool,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        TransactionOptions {
            retries: 10,
            mode: None,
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
