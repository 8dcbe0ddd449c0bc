//! [`Status`]: what the store as a whole tells the node and the connections. No method blocks.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::shared_memory::{ClosableMemory, MemoryGuard, SharedMemory};

pub(super) struct Status {
    memory: ClosableMemory,
    /// The first error that stops the node.
    failure: OnceLock<Error>,
    is_closed: AtomicBool,
}

impl Status {
    /// Takes over the shared memory of the data directory `dir`.
    pub(super) fn new(dir: &Path) -> Result<Status> {
        Ok(Status {
            memory: ClosableMemory::new(SharedMemory::create(dir)?),
            failure: OnceLock::new(),
            is_closed: AtomicBool::new(false),
        })
    }

    pub(super) fn memory(&self) -> MemoryGuard {
        self.memory.get()
    }

    pub(super) fn close_memory(&self) {
        self.memory.close();
    }

    pub(super) fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// Makes `error` the failure of the store, if it is one that stops the node.
    pub(super) fn stop_if_fatal(&self, error: &Error) {
        if error.code() == ErrorCode::StorageFailed {
            _ = self.failure.set(error.clone());
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    pub(super) fn set_closed(&self) {
        self.is_closed.store(true, SeqCst);
    }

    /// Fails if the store may no longer change any file.
    pub(super) fn check_running(&self) -> Result<()> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        if self.is_closed() {
            return Err(Error::closed());
        }
        Ok(())
    }
}
