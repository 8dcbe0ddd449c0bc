//! [`NativeStream`]: the core's `RowStream`.

use std::sync::Arc;

use quorumlite::RowStream;

use crate::cancellation::Cancellation;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable};
use crate::read_options::ReadOptions;
use crate::value::{Rows, Statement};

/// Rows per batch: enough to amortize the cost of an FFI call.
const BATCH_ROWS: usize = 256;

/// The native handle of a stream of rows. When it is dropped, the read ends.
#[derive(uniffi::Object)]
pub struct NativeStream {
    rows: Arc<RowStream>,
    /// Keeps the node open. `None` in a transaction, where `NativeAttempts` does that.
    _node: Option<Arc<NativeNode>>,
}

impl NativeStream {
    pub(crate) fn new(rows: RowStream, node: Option<Arc<NativeNode>>) -> Arc<Self> {
        Arc::new(NativeStream { rows: Arc::new(rows), _node: node })
    }
}

#[uniffi::export]
impl NativeStream {
    /// The next non-empty batch; `None` at the end. `end` interrupts the wait.
    pub async fn next_rows(&self) -> Result<Option<Rows>> {
        let rows = self.rows.clone();
        let next = cancellable(async move { rows.next_rows(BATCH_ROWS).await }).await?;
        Ok(next.map(Into::into))
    }

    /// Closes the stream and wakes its reader. Idempotent. (UniFFI reserves the name `close`.)
    pub fn end(&self) {
        self.rows.close();
    }
}

#[uniffi::export]
impl NativeNode {
    /// Starts streaming a result of any size. Cancellation stops it and returns `None`.
    pub async fn query_stream(
        self: Arc<Self>,
        statement: Statement,
        options: ReadOptions,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Arc<NativeStream>>> {
        let (node, options) = (self.node.clone(), options.try_into()?);
        let work = async move { node.query_stream(statement.into(), options).await };
        let rows = cancellation.run(cancellable(work)).await?;
        Ok(rows.map(|rows| NativeStream::new(rows, Some(self))))
    }
}
