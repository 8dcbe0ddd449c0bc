//! [`NativeQueuedWrite`]: a write of the core's queue.

use std::sync::Arc;

use quorumlite::QueuedWrite;

use crate::operation::{Result, abandonable};
use crate::value::ExecuteResult;

/// The native handle of a write that was enqueued. It is carried out whether this is kept or not.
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
    /// Waits until it is written, and tells what it did. Again, it tells the same.
    pub async fn result(&self) -> Result<ExecuteResult> {
        let write = self.write.clone();
        abandonable(async move { write.wait().await }).await.map(Into::into)
    }
}
