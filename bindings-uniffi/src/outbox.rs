//! The core's durable outbox.

use std::sync::Arc;

use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Result, detachable};
use crate::value::{Statement, Value};

/// A statement as the outbox lists it.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct StoredStatement {
    /// The SQL text.
    pub sql: String,
    /// The parameters.
    pub values: Vec<Value>,
    /// One for each value, if the parameters are named.
    pub names: Option<Vec<String>>,
}

/// A row that a rejected write changed on the device.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct RejectedRow {
    /// The name of its table.
    pub table: String,
    /// The names of the values in `seen`, `wanted` and `found`.
    pub columns: Vec<String>,
    /// The names of the columns that identify the row.
    pub key: Vec<String>,
    /// The row before the write.
    pub seen: Option<Vec<Value>>,
    /// The row after the write.
    pub wanted: Option<Vec<Value>>,
    /// The confirmed row.
    pub found: Option<Vec<Value>>,
}

impl From<quorumlite::OutboxRow> for RejectedRow {
    fn from(row: quorumlite::OutboxRow) -> Self {
        let [seen, wanted, found] = [row.seen, row.wanted, row.found]
            .map(|values| values.map(|values| values.into_iter().map(Into::into).collect()));
        RejectedRow { table: row.table, columns: row.columns, key: row.key, seen, wanted, found }
    }
}

/// A pending or rejected write.
#[derive(uniffi::Object)]
pub struct NativeOutboxWrite(quorumlite::OutboxWrite);

#[uniffi::export]
impl NativeOutboxWrite {
    /// The ID that adding it returned.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The name of its database.
    pub fn database(&self) -> String {
        self.0.database.clone()
    }

    /// Its statements.
    pub fn statements(&self) -> Vec<StoredStatement> {
        let convert = |quorumlite::Statement { sql, params, .. }| {
            let (names, values) = match params {
                quorumlite::Params::Positional(values) => (None, values),
                quorumlite::Params::Named(named) => {
                    let (names, values) = named.into_iter().unzip();
                    (Some(names), values)
                }
            };
            StoredStatement { sql, names, values: values.into_iter().map(Into::into).collect() }
        };
        self.0.statements.iter().cloned().map(convert).collect()
    }

    /// When it was added, in milliseconds since 1970.
    pub fn added_at_ms(&self) -> u64 {
        self.0.added_at_ms
    }

    /// When it was rejected, in milliseconds since 1970.
    pub fn rejected_at_ms(&self) -> Option<u64> {
        self.0.rejected_at_ms
    }

    /// The rows that it changed, if it was rejected.
    pub fn rows(&self) -> Vec<RejectedRow> {
        self.0.rows.iter().cloned().map(Into::into).collect()
    }

    /// Fails with the reason for its rejection, if there is one.
    pub fn check(&self) -> Result<()> {
        self.0.error.clone().map_or(Ok(()), |error| Err(error.into()))
    }
}

#[uniffi::export]
impl NativeNode {
    /// Adds an atomic write to the outbox, and returns its ID once it is on disk.
    pub async fn outbox_add(&self, statements: Vec<Statement>) -> Result<u64> {
        let statements: Vec<quorumlite::Statement> =
            statements.into_iter().map(Into::into).collect();
        detachable(self.node.outbox().add_batch(statements)).await
    }

    /// The rejected or the pending writes, oldest first.
    pub async fn outbox_list(&self, rejected: bool) -> Result<Vec<Arc<NativeOutboxWrite>>> {
        let outbox = self.node.outbox();
        let work =
            async move { if rejected { outbox.rejected().await } else { outbox.pending().await } };
        Ok(detachable(work).await?.into_iter().map(NativeOutboxWrite).map(Arc::new).collect())
    }

    /// Deletes a rejected write.
    pub async fn outbox_dismiss(&self, id: u64) -> Result<()> {
        let outbox = self.node.outbox();
        detachable(async move { outbox.dismiss(id).await }).await
    }

    /// Replaces a rejected write with a new pending one, and returns its ID.
    pub async fn outbox_apply_again(&self, id: u64) -> Result<u64> {
        let outbox = self.node.outbox();
        detachable(async move { outbox.apply_again(id).await }).await
    }

    /// Waits until the pending writes have an outcome.
    pub async fn outbox_flush(&self, timeout: Option<f64>) -> Result<()> {
        let outbox = self.node.outbox();
        let timeout = seconds("timeout", timeout)?;
        detachable(async move { outbox.flush(timeout).await }).await
    }
}
