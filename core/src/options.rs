//! The options of a single read or write.

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;

/// The options of one read. Unset fields default to the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// How fresh the result must be, from [`Consistency::None`] (the local copy, however old) to
    /// [`Consistency::Linearizable`]. The default is the node's level. See
    /// `docs/concepts/consistency.md`.
    pub consistency: Option<Consistency>,
    /// The maximum age of this node's data, for [`Consistency::None`] and [`Consistency::Session`].
    /// Older data fails with `STALE`.
    ///
    /// The node must have applied everything that the leader had committed at some moment within
    /// this duration.
    pub max_staleness: Option<Duration>,
    /// The timeout of the call. For a stream, it applies to opening it and to each batch.
    pub timeout: Option<Duration>,
    /// Cancels the read. Dropping the future does the same.
    pub cancel: Option<Cancel>,
    /// How long a stream may go unread; 5 minutes if unset. It then releases its snapshot and fails
    /// with `BUSY_TRANSACTION_TIME`.
    pub idle_timeout: Option<Duration>,
    /// Fails with `Busy` (`BUSY_RESULT_TOO_LARGE`) as soon as the result needs more bytes of memory
    /// than this. The default and the maximum are 64 MiB. Streams ignore it.
    pub max_bytes: Option<usize>,
    /// Reads only what the cluster has confirmed. By default, a dial-out replica also shows the
    /// pending writes of its outbox.
    pub confirmed: bool,
}

/// The options of one write. Unset fields default to the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct WriteOptions {
    /// The deadline of the call. A write that misses it may still be applied; the error's code
    /// says so. For a queued write, it limits only the wait for space in the queue.
    pub timeout: Option<Duration>,
    /// An idempotency key of 1 to 255 bytes, unique to this write. Repeating an applied write with
    /// the same key within a day, on any node, returns the first result and applies nothing. A
    /// failed write does not use up its key.
    ///
    /// Keys are kept for 24 hours of log time. Beyond a million keys the oldest expire sooner, but
    /// never within 10 minutes.
    pub key: Option<String>,
}
