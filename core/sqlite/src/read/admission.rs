//! [`Admission`]: limits how many reads of each kind run at once.
//!
//! A read first takes a permit here, in arrival order and without blocking a thread. It then passes
//! `Pool::admit`, which holds it back during a checkpoint, and gets a connection.

use std::time::Instant;

use quorumlite_base::error::{Error, ErrorKind, Result};

use super::permits::{Permit, PermitQueue};

/// The kinds of read. Each has its own permits, so that one kind cannot starve another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadKind {
    Query,
    /// Taken before `Query` by a read with callbacks, which may wait for other queries. The lower
    /// limit leaves permits for those.
    Callbacks,
    Stream,
    /// The snapshot of a transaction, which mostly waits for its caller.
    Snapshot,
    /// One at a time, as a second hash would only slow the first down.
    ContentHash,
    /// The snapshot of the write lock's holder, which must not wait for those who wait for it.
    LockHolder,
}

/// The permits of each [`ReadKind`], in the order of its variants.
pub(crate) struct Admission([PermitQueue; 6]);

impl Admission {
    /// Derives all limits from the number of concurrent `queries`.
    pub(crate) fn new(queries: usize) -> Admission {
        Admission([queries, queries.div_ceil(2), queries, 4 * queries, 1, 4].map(PermitQueue::new))
    }

    pub(crate) fn queue(&self, kind: ReadKind) -> &PermitQueue {
        &self.0[kind as usize]
    }

    pub(crate) async fn acquire(&self, kind: ReadKind, deadline: Instant) -> Result<Permit> {
        self.queue(kind).permit(deadline).await.ok_or_else(|| self.busy(kind))
    }

    fn busy(&self, kind: ReadKind) -> Error {
        let (code, what, advice) = match kind {
            ReadKind::Stream => (
                "BUSY_STREAMS",
                "streams",
                "read them to the end or close them, or use query() for small results",
            ),
            ReadKind::Snapshot | ReadKind::LockHolder => (
                "BUSY_TRANSACTIONS",
                "transactions",
                "keep them short, and commit or roll back unused ones",
            ),
            ReadKind::Query | ReadKind::Callbacks | ReadKind::ContentHash => (
                "BUSY_READ_QUEUE",
                "reads",
                "send fewer at once, cancel unneeded ones, or allow more time",
            ),
        };
        let limit = self.queue(kind).limit;
        let message = format!(
            "this node is at its limit of {limit} {what} at once, and the call timed out waiting \
             for one to finish: {advice}"
        );
        Error::new(ErrorKind::Busy, code, message)
    }
}
