//! [`NativeStream`]: the core's `RowStream` and `Watch`.

use std::sync::Arc;

use crate::cancellation::Cancellation;
use crate::error::NativeError;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable};
use crate::rows::Rows;
use crate::targets::{Object, Registration, Target};
use crate::value::Statement;

/// Rows per batch: enough to amortize the cost of a call.
const BATCH_ROWS: usize = 256;

/// The native handle of a streaming or live query. When it is dropped, the read ends.
#[derive(uniffi::Object)]
pub struct NativeStream {
    source: Arc<Target>,
    registration: Registration,
    /// Keeps the node open.
    _node: Option<Arc<dyn Send + Sync>>,
}

impl NativeStream {
    pub(crate) fn new(object: Object, node: Option<Arc<dyn Send + Sync>>) -> Arc<Self> {
        let source = Arc::new(Target { object, node: None });
        Arc::new(NativeStream { source, registration: Registration::default(), _node: node })
    }
}

/// The next non-empty batch of a query, or the next result of a live query; `None` at the end.
pub(crate) async fn next_rows(source: &Target) -> Result<Option<Rows>> {
    let rows = match &source.object {
        Object::Query(rows) => rows.next_rows(BATCH_ROWS).await?,
        Object::Watch(watch) => watch.next(None).await?,
        _ => return Err(NativeError::invalid_request()),
    };
    Ok(rows.map(Into::into))
}

#[uniffi::export]
impl NativeStream {
    /// The key for the call `NextRows`.
    pub fn sql_key(&self) -> u64 {
        self.registration.key_of_shared(self.source.clone())
    }

    /// Closes the stream and wakes its reader. Idempotent. (UniFFI reserves the name `close`.)
    pub fn end(&self) {
        match &self.source.object {
            Object::Query(rows) => rows.close(),
            Object::Watch(watch) => watch.close(),
            Object::Sql(_) | Object::Attempt(..) => {}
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
            let watch = self.node.watch(sql, params).await?;
            Ok(NativeStream::new(Object::Watch(watch), Some(self)))
        };
        cancellation.run(cancellable(work)).await
    }
}
