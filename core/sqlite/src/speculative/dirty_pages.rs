//! [`DirtyPages`]: the memory that a transaction on trial takes for what it has changed, and [`TotalDirtyPages`], what all of
//! them take on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumlite_base::error::{Error, ErrorKind, Result};

/// Once they take more than this, in bytes, none of them writes any more. Statements that run then go on, so it can
/// become more by what one transaction may change, for each of them.
const MOST: usize = 512 << 20;

/// See the module's documentation.
#[derive(Clone, Default)]
pub struct TotalDirtyPages(Arc<AtomicUsize>);

/// See the module's documentation. Dropping it gives the memory back.
pub struct DirtyPages {
    all: TotalDirtyPages,
    bytes: usize,
}

impl TotalDirtyPages {
    /// To be called before a transaction writes.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS_MEMORY`) where they have changed too much already.
    pub fn check(&self) -> Result<()> {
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

    /// Of a transaction that has changed nothing yet.
    pub(crate) fn one(&self) -> DirtyPages {
        DirtyPages { all: self.clone(), bytes: 0 }
    }
}

impl DirtyPages {
    /// Says how much it is now.
    pub fn set(&mut self, bytes: usize) {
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
