//! Reports which tables were written, for live queries and for libraries that run their own queries
//! again.
//!
//! The caller keeps a position, so a call can be cancelled, repeated, or sent to the next owner
//! without losing a change.

use std::collections::BTreeSet;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_cluster::WritePosition;

use crate::backend::Backend;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{FindWritten, Names, Written, body_of};
use crate::options::ReadOptions;

const ALL_TABLES: &str = "SELECT lower(name) FROM sqlite_schema WHERE type = 'table'";

/// The tables that any node has written in a range of the log, or this device in its outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenTables {
    /// The end of the range. Local reads see all writes up to it.
    pub position: WritePosition,
    /// The names, with ASCII letters in lower case. They may include tables whose rows are
    /// unchanged: for example, all tables after a schema change.
    pub tables: BTreeSet<String>,
}

/// See [`Database::written_tables`](crate::Database::written_tables).
pub(crate) async fn written_tables(
    node: &Backend,
    mut after: Option<WritePosition>,
    wait: bool,
) -> Result<WrittenTables> {
    node.catch_up_at(Some(Consistency::Session)).await?;
    loop {
        let (position, tables) = written_after(node, after, wait).await?;
        let tables = match (after.replace(position), tables) {
            (None, _) => BTreeSet::new(),
            (_, Some(tables)) => tables.names.into_iter().collect(),
            (_, None) => {
                let options =
                    ReadOptions { consistency: Some(Consistency::None), ..ReadOptions::default() };
                let rows = node.query_with(ALL_TABLES.into(), options).await?;
                rows.values()
                    .iter()
                    .flatten()
                    .filter_map(|name| name.as_str().map(String::from))
                    .collect()
            }
        };
        if !wait || !tables.is_empty() {
            return Ok(WrittenTables { position, tables });
        }
    }
}

/// What was written to the database of `node`. Without `after`, the answer is "anything", at once.
pub(super) async fn written_after(
    node: &Backend,
    after: Option<WritePosition>,
    wait: bool,
) -> Result<(WritePosition, Option<Names>)> {
    let find = FindWritten {
        database: node.sql().database.to_string(),
        after: after.map(|after| after.index),
        outbox_version: after.unwrap_or_default().outbox_version,
        wait: wait && after.is_some(),
    };
    let body = node.closing().unless(node.ask(Call::WrittenTables(find).into())).await?;
    let Written { index, outbox_version, tables } = body_of!(WrittenTables, body)?;
    Ok((WritePosition { index, outbox_version }, tables))
}
