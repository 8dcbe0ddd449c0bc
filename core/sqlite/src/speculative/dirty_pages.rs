//! Counts the memory of speculative transactions' dirty pages, per transaction and per node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumlite_base::error::{Error, ErrorKind, Result};

/// Above this total in bytes, new writes are refused. Running statements continue, so it can be
/// exceeded.
const MOST: usize = 512 << 20;

#[derive(Clone, Default)]
pub(crate) struct TotalDirtyPages(Arc<AtomicUsize>);

/// Dropping it gives the memory back.
pub(crate) struct DirtyPages {
    all: TotalDirtyPages,
    bytes: usize,
}

impl TotalDirtyPages {
    /// Call this before a transaction writes.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS_MEMORY`) if they have changed too much already.
    pub(crate) fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) < MOST {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Busy,
            "BUSY_TRANSACTIONS_MEMORY",
            format!(
                "the transactions on this node have changed more than {} MiB of the database together, which \
                 they keep in memory: commit or roll back, and try the statement again once others have",
                MOST >> 20
            ),
        ))
    }

    /// The counter of a new transaction.
    pub(crate) fn one(&self) -> DirtyPages {
        DirtyPages { all: self.clone(), bytes: 0 }
    }
}

impl DirtyPages {
    pub(crate) fn set(&mut self, bytes: usize) {
        // Its own part is in the sum, which therefore does not pass below 0.
        self.all.0.fetch_add(bytes, Ordering::Relaxed);
        self.all.0.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for DirtyPages {
    fn drop(&mut self) {
        self.set(0);
    }
}
