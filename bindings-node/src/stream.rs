//! [`NativeStream`]: the core's `RowStream` for JavaScript.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::RowStream;

use crate::operation::{Call, Cancel};
use crate::rows::rows;
use crate::ts;

/// The native side of a stream of rows. When garbage collected, it ends the read.
#[napi]
pub struct NativeStream {
    stream: Arc<RowStream>,
    bigint: bool,
}

impl NativeStream {
    pub(crate) fn new(stream: RowStream, bigint: bool) -> Self {
        NativeStream { stream: Arc::new(stream), bigint }
    }
}

#[napi]
impl NativeStream {
    /// The names of the columns, in order.
    #[napi(getter)]
    pub fn columns(&self) -> Vec<String> {
        self.stream.columns().to_vec()
    }

    /// The next rows, at most `limit`, or null at the end.
    #[napi]
    pub fn next_rows(&self, limit: u32, cancel: Cancel<'_>) -> Call<Option<ts::NativeRows>> {
        let stream = self.stream.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move {
            Ok(stream.next_rows(limit as usize).await?.map(|next| rows(next, bigint)))
        })
    }

    /// Ends the read. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.stream.close();
    }
}
