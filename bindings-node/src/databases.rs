//! The calls that open, create and migrate databases. `ts/node.ts` documents them.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{DatabasesMigrator, Migrations, Node};

use crate::generated::MigrationProgress;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};

/// No open node has the key 0, so closing or dropping the result leaves the node open.
fn borrowed(node: Node, bigint: bool) -> NativeNode {
    NativeNode { node, key: 0, bigint }
}

fn migrations(folder: String) -> Migrations {
    Migrations::Folder(absolute(folder.into()))
}

#[napi]
pub fn database(node: &NativeNode, name: String, cancel: Cancel<'_>) -> Call<NativeNode> {
    let bigint = node.bigint;
    let node = node.node.clone();
    Call::abandoned(cancel, async move { Ok(borrowed(node.database(&name).await?, bigint)) })
}

#[napi]
pub fn create_database(
    node: &NativeNode,
    name: String,
    folder: Option<String>,
    cancel: Cancel<'_>,
) -> Call<NativeNode> {
    let bigint = node.bigint;
    let node = node.node.clone();
    let folder = folder.map(migrations);
    Call::detached(cancel, async move {
        Ok(borrowed(node.create_database(&name, folder).await?, bigint))
    })
}

/// Migrates many databases. Dropping it starts no further one.
#[napi]
pub struct NativeDatabasesMigrator {
    migrator: Arc<DatabasesMigrator>,
}

#[napi]
pub fn databases_migrator(
    node: &NativeNode,
    pattern: String,
    folder: String,
) -> NativeDatabasesMigrator {
    NativeDatabasesMigrator {
        migrator: node.node.databases_migrator(&pattern, migrations(folder)).into(),
    }
}

#[napi]
impl NativeDatabasesMigrator {
    /// Resolves to a `MigrationProgress`, or to null at the end.
    #[napi]
    pub fn next(&self, cancel: Cancel<'_>) -> Call<Option<MigrationProgress>> {
        let migrator = self.migrator.clone();
        Call::abandoned(
            cancel,
            async move { Ok(migrator.next().await?.map(MigrationProgress::from)) },
        )
    }
}
