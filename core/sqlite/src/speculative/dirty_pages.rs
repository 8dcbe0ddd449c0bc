//! Counts the memory of speculative transactions' dirty pages, per transaction and per node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumlite_base::error::{Error, ErrorKind, Result};

/// Above this total in bytes, new writes are refused. Running statements continue, so it can be
/// exceeded.
const MAX_TOTAL_BYTES: usize = 512 << 20;

#[derive(Clone, Default)]
pub(crate) struct TotalDirtyPages(Arc<AtomicUsize>);

/// One transaction's share of the total, released on drop.
pub(crate) struct DirtyPages {
    all: TotalDirtyPages,
    bytes: usize,
}

impl TotalDirtyPages {
    /// Call this before a transaction writes.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS_MEMORY`) if the total has reached the limit.
    pub(crate) fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) < MAX_TOTAL_BYTES {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Busy,
            "BUSY_TRANSACTIONS_MEMORY",
            format!(
                "the transactions on this node have changed more than {} MiB of the database together, which \
                 they keep in memory: commit or roll back, or retry the statement after other transactions end",
                MAX_TOTAL_BYTES >> 20
            ),
        ))
    }

    /// The counter of a new transaction.
    pub(crate) fn new_share(&self) -> DirtyPages {
        DirtyPages { all: self.clone(), bytes: 0 }
    }
}

impl DirtyPages {
    pub(crate) fn set(&mut self, bytes: usize) {
        // The total includes this transaction's share, so it cannot underflow.
        self.all.0.fetch_add(bytes, Ordering::Relaxed);
        self.all.0.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for DirtyPages {
    fn drop(&mut self) {
        self.set(0);
    }
}
