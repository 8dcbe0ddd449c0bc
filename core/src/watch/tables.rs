//! Reports which tables were written, for libraries that run their own queries again.
//!
//! The caller keeps a log index and the node keeps no state, so a call can be cancelled, repeated, or
//! sent to the next owner without losing a change.

use std::collections::BTreeSet;

use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Dependencies, Dependency};

use crate::backend::{Backend, Route};
use crate::local::{LocalNode, ReadOptions};
use crate::protocol::subscription_call::Call;
use crate::protocol::{FindWrittenTables, reply, unexpected};

const ALL_TABLES: &str = "SELECT lower(name) FROM sqlite_schema WHERE type = 'table'";
const VIRTUAL_TABLES: &str =
    "SELECT lower(name) FROM pragma_table_list WHERE type IN ('virtual', 'shadow')";

/// The tables that any node has written in a range of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenTables {
    /// The end of the range. Local reads see all writes up to it.
    pub index: u64,
    /// The names, with ASCII letters in lower case. They may include tables whose rows are
    /// unchanged: for example, all tables after a schema change.
    pub tables: BTreeSet<String>,
}

/// See [`Node::written_tables`](crate::Node::written_tables).
pub(crate) async fn written_tables(
    node: &Backend,
    after: Option<u64>,
    wait: bool,
) -> Result<WrittenTables> {
    let node = match node.route() {
        Route::Local(node) => return node.closing().unless(boxed(find(node, after, wait))).await,
        Route::Remote(node) => node,
    };
    let call = Call::WrittenTables(FindWrittenTables { after, wait });
    let reply = if wait { node.long_poll(call, None).await? } else { node.look_up(call).await? };
    let Some(reply::Body::WrittenTables(written)) = reply else { return Err(unexpected()) };
    Ok(WrittenTables { index: written.index, tables: written.tables.into_iter().collect() })
}

async fn find(node: &LocalNode, mut after: Option<u64>, wait: bool) -> Result<WrittenTables> {
    let core = node.core()?;
    let (database, mut applied) = (core.consensus.database(), core.consensus.apply.applied());
    if database.applied_index() < node.position() {
        core.replica.wait_applied(node.position(), node.deadline(None)).await?;
    }
    loop {
        applied.mark_unchanged();
        // The index is read first, so a write that is not yet visible is listed again next time.
        let index = database.applied_index();
        let tables = match after.replace(index) {
            Some(after) if after != index => names(node, written_since(node, after).await?).await?,
            _ => BTreeSet::new(),
        };
        if !wait || !tables.is_empty() {
            return Ok(WrittenTables { index, tables });
        }
        tokio::select! {
            biased;
            cause = core.consensus.stopped() => return Err(cause),
            Ok(()) = applied.changed() => {}
        }
    }
}

async fn written_since(node: &LocalNode, index: u64) -> Result<Dependencies> {
    let (core, deadline) = (node.core()?, node.deadline(None));
    let Some(texts) = core.consensus.database().written_since(index) else {
        return Ok([Dependency::Schema].into());
    };
    let compiled = core
        .reads
        .on_reader(
            deadline,
            node.closing(),
            node.reads().token(),
            move |readers, cancel, _permit| readers.write_dependencies(&texts, deadline, cancel),
        )
        .await?;
    Ok(compiled.into_iter().flat_map(|(_, written)| written).collect())
}

async fn names(node: &LocalNode, written: Dependencies) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for dependency in written {
        match dependency {
            Dependency::Schema => return list(node, ALL_TABLES).await,
            Dependency::Table(name) => _ = names.insert(name),
            Dependency::ShadowTables => names.extend(list(node, VIRTUAL_TABLES).await?),
            Dependency::AnyTable => {}
        }
    }
    Ok(names)
}

async fn list(node: &LocalNode, sql: &str) -> Result<BTreeSet<String>> {
    let options = ReadOptions { consistency: Some(Consistency::None), ..Default::default() };
    let rows = node.query_with(Statement::from(sql), options).await?;
    Ok(rows.values().iter().flatten().filter_map(|name| name.as_str().map(String::from)).collect())
}
