//! The options of a single read or write.

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;

/// How one read is answered. Unset fields take the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Option<Consistency>,
    /// For reads at [`Consistency::None`] and [`Consistency::Session`]: no answer (`Unavailable`,
    /// code `STALE`) if the data of this node is older than this: all that the leader had committed
    /// at some moment since then, as far as this node heard, must be applied here.
    pub max_staleness: Option<Duration>,
    /// The deadline of the call. Of a stream: of its opening, and of each batch that is asked for.
    pub timeout: Option<Duration>,
    /// Ends the read from outside. Dropping its future does so, too.
    pub cancel: Option<Cancel>,
    /// Of a stream: how long it waits until its rows are asked for, 5 minutes if unset. After that
    /// it ends (`Busy`, code `BUSY_STREAM_IDLE`), since it holds a snapshot.
    pub idle_timeout: Option<Duration>,
}

/// How one write is carried out. Unset fields take the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct WriteOptions {
    /// The deadline of the call. A write that misses it may still be applied; the error's code
    /// says so.
    pub timeout: Option<Duration>,
    /// An idempotency key: a text of 1 to 255 bytes that you choose for this write, and for no other one. Asked
    /// for again with it, by whichever client on whichever node, a write that was applied is not applied again,
    /// and answers what it answered first. A write that failed has no effect, and leaves its key free.
    ///
    /// The cluster keeps a key for 24 hours by the time of its log; where there are more than a million, the
    /// oldest go earlier, but none within 10 minutes.
    pub key: Option<String>,
}
