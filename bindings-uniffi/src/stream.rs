//! [`NativeStream`]: the core's `RowStream`.

use std::sync::Arc;

use quorumlite::RowStream;

use crate::node::NativeNode;
use crate::operation::{Result, abandonable};
use crate::value::Rows;

/// As many rows as are handed over at once: enough that a call for each batch costs little.
const BATCH: usize = 256;

/// The native handle of a stream of rows. When it is dropped, the read ends.
#[derive(uniffi::Object)]
pub struct NativeStream {
    rows: Arc<RowStream>,
    /// Nobody else may hold it, and it closes where it goes. None within a transaction, whose attempts hold it.
    _node: Option<Arc<NativeNode>>,
}

impl NativeStream {
    pub(crate) fn new(rows: RowStream, node: Option<Arc<NativeNode>>) -> Arc<Self> {
        Arc::new(NativeStream { rows: Arc::new(rows), _node: node })
    }
}

#[uniffi::export]
impl NativeStream {
    /// The next rows, at least one; none at the end. `end` ends the waiting for them, too.
    pub async fn next_rows(&self) -> Result<Option<Rows>> {
        let rows = self.rows.clone();
        let next = abandonable(async move { rows.next_rows(BATCH).await }).await?;
        Ok(next.map(Into::into))
    }

    /// Ends the read; who waits for rows is told. Again is harmless. (`close` is UniFFI's name of the
    /// destructor.)
    pub fn end(&self) {
        self.rows.close();
    }
}
