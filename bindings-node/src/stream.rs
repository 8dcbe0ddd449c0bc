//! [`NativeStream`]: the core's `RowStream` for JavaScript.

use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::RowStream;

use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};

/// The native side of a stream of rows. When garbage collected, it ends the read.
#[napi]
pub struct NativeStream {
    pub(crate) rows: Arc<RowStream>,
    bigint: bool,
}

impl NativeStream {
    /// With `bigint`, all integers are returned as BigInts.
    pub(crate) fn new(rows: RowStream, bigint: bool) -> Self {
        NativeStream { rows: Arc::new(rows), bigint }
    }

    pub(crate) fn success(rows: RowStream) -> Success {
        Success::custom(move |env, bigint| given(env, NativeStream::new(rows, bigint)))
    }
}

#[napi]
impl NativeStream {
    /// The names of the columns, in order.
    #[napi(getter)]
    pub fn columns(&self) -> Vec<String> {
        self.rows.columns().to_vec()
    }

    /// The next rows, at most `limit`, or null at the end.
    #[napi]
    pub fn next_rows<'e>(
        &self,
        env: &'e Env,
        limit: u32,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let rows = self.rows.clone();
        start(env, self.bigint, cancel, OnCancel::Abandon, async move {
            rows.next_rows(limit as usize).await.map(Success::Next)
        })
    }

    /// Ends the read. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.rows.close();
    }
}
