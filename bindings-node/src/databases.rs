//! The calls that choose a database. `ts/node.ts` documents them.

use napi_derive::napi;
use quorumlite::Database;

use crate::node::NativeNode;
use crate::operation::{Call, Cancel};

/// No open node has the key 0, so dropping the result leaves the node open.
fn borrowed(database: &Database, bigint: bool) -> NativeNode {
    NativeNode { node: database.node(), key: 0, bigint }
}

#[napi]
pub fn database(node: &NativeNode, name: String, cancel: Cancel<'_>) -> Call<NativeNode> {
    let bigint = node.bigint;
    let node = node.node.clone();
    Call::abandoned(cancel, async move { Ok(borrowed(&node.database(&name).await?, bigint)) })
}

/// The same database, with every INTEGER as a BigInt.
#[napi]
pub fn with_bigint(node: &NativeNode) -> NativeNode {
    borrowed(&node.node, true)
}
