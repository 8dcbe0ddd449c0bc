//! [`NativeQueuedWrite`]: a write of the core's queue for JavaScript.

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::QueuedWrite;

use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};

/// A queued write. It runs even if this object is dropped.
#[napi]
pub struct NativeQueuedWrite {
    write: QueuedWrite,
    bigint: bool,
}

impl NativeQueuedWrite {
    pub(crate) fn success(write: QueuedWrite) -> Success {
        Success::custom(move |env, bigint| given(env, NativeQueuedWrite { write, bigint }))
    }
}

#[napi]
impl NativeQueuedWrite {
    /// Cancelling the wait does not cancel the write.
    #[napi]
    pub fn wait<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let write = self.write.clone();
        start(env, self.bigint, cancel, OnCancel::Abandon, async move {
            write.wait().await.map(Success::Executed)
        })
    }
}
