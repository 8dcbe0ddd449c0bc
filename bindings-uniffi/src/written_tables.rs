//! The core's `written_tables`, for the Room and SQLDelight drivers.

use std::sync::Arc;

use crate::cancellation::Cancellation;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable};
use crate::runtime::runtime;

/// The tables that were written up to a log index.
#[derive(uniffi::Record)]
pub struct WrittenTables {
    /// The `after` of the next call.
    pub index: u64,
    /// The names, in lower case.
    pub tables: Vec<String>,
}

#[uniffi::export]
impl NativeNode {
    /// Blocks, and returns the tables written since the log index `after`. With `wait`, it waits
    /// until there is one, and returns `None` if that is cancelled.
    pub fn written_tables(
        &self,
        after: Option<u64>,
        wait: Option<Arc<Cancellation>>,
    ) -> Result<Option<WrittenTables>> {
        let node = self.node.clone();
        let waits = wait.is_some();
        let work = cancellable(async move {
            let written = node.written_tables(after, waits).await?;
            Ok(WrittenTables { index: written.index, tables: written.tables.into_iter().collect() })
        });
        runtime()?.block_on(wait.unwrap_or_default().run(work))
    }
}
