//! [`NativeQueuedWrite`]: a write of the core's queue.

use std::sync::Arc;

use quorumlite::QueuedWrite;

use crate::operation::{Result, cancellable};
use crate::value::ExecuteResult;

/// The native handle of a queued write. The write runs even if this is dropped.
#[derive(uniffi::Object)]
pub struct NativeQueuedWrite {
    write: QueuedWrite,
}

impl NativeQueuedWrite {
    pub(crate) fn new(write: QueuedWrite) -> Arc<Self> {
        Arc::new(NativeQueuedWrite { write })
    }
}

#[uniffi::export]
impl NativeQueuedWrite {
    /// Waits for the write's result. Repeated calls return the same result.
    pub async fn result(&self) -> Result<ExecuteResult> {
        let write = self.write.clone();
        cancellable(async move { write.wait().await }).await.map(Into::into)
    }
}
