//! [`NativeStream`]: the core's `RowStream` and `Watch`.

use std::sync::Arc;

use quorumlite::{RowStream, Watch};

use crate::cancellation::Cancellation;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable};
use crate::rows::Rows;
use crate::value::Statement;

/// Rows per batch: enough to amortize the cost of an FFI call.
const BATCH_ROWS: usize = 256;

#[derive(Clone)]
enum Source {
    Query(Arc<RowStream>),
    Watch(Arc<Watch>),
}

/// The native handle of a streaming or live query. When it is dropped, the read ends.
#[derive(uniffi::Object)]
pub struct NativeStream {
    source: Source,
    /// Keeps the node open. `None` in a transaction, where `NativeAttempts` does that.
    _node: Option<Arc<dyn Send + Sync>>,
}

impl NativeStream {
    pub(crate) fn new(rows: RowStream, node: Option<Arc<dyn Send + Sync>>) -> Arc<Self> {
        Arc::new(NativeStream { source: Source::Query(Arc::new(rows)), _node: node })
    }
}

#[uniffi::export]
impl NativeStream {
    /// The next non-empty batch of a query, or the next result of a live query; `None` at the end.
    /// `end` interrupts the wait.
    pub async fn next_rows(&self) -> Result<Option<Rows>> {
        let source = self.source.clone();
        let work = async move {
            match source {
                Source::Query(rows) => rows.next_rows(BATCH_ROWS).await,
                Source::Watch(watch) => watch.next(None).await,
            }
        };
        Ok(cancellable(work).await?.map(Into::into))
    }

    /// Closes the stream and wakes its reader. Idempotent. (UniFFI reserves the name `close`.)
    pub fn end(&self) {
        match &self.source {
            Source::Query(rows) => rows.close(),
            Source::Watch(watch) => watch.close(),
        }
    }
}

#[uniffi::export]
impl NativeNode {
    /// Starts a live query. Cancellation stops it and returns `None`.
    pub async fn watch(
        self: Arc<Self>,
        statement: Statement,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Arc<NativeStream>>> {
        let quorumlite::Statement { sql, params, .. } = statement.into();
        let work = async move {
            let source = Source::Watch(Arc::new(self.node.watch(sql, params).await?));
            Ok(Arc::new(NativeStream { source, _node: Some(self) }))
        };
        cancellation.run(cancellable(work)).await
    }
}
