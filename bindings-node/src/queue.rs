//! [`NativeQueuedWrite`]: a write of the core's queue for JavaScript.

use napi_derive::napi;
use quorumlite::QueuedWrite;

use crate::operation::{Call, Cancel};
use crate::results::executed;
use crate::ts;

/// A queued write. It runs even if this object is dropped.
#[napi]
pub struct NativeQueuedWrite {
    pub(crate) write: QueuedWrite,
    pub(crate) bigint: bool,
}

#[napi]
impl NativeQueuedWrite {
    /// Cancelling the wait does not cancel the write.
    #[napi]
    pub fn wait(&self, cancel: Cancel<'_>) -> Call<ts::NativeResult> {
        let write = self.write.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move { Ok(executed(write.wait().await?.into(), bigint)) })
    }
}
