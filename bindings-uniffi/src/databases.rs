//! The calls that open, create and migrate databases.

use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{DatabasesMigrator, Migrations};

use crate::generated::MigrationProgress;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};

fn migrations(folder: String) -> Migrations {
    Migrations::Folder(absolute(folder.into()))
}

#[uniffi::export]
impl NativeNode {
    /// A handle on a database. It does not keep this one open.
    pub async fn database(&self, name: String) -> Result<Arc<NativeNode>> {
        let node = self.node.clone();
        cancellable(async move { node.database(&name).await }).await.map(NativeNode::borrowed)
    }

    /// Creates a database with the migrations in `folder`, and returns a handle on it.
    pub async fn create_database(
        &self,
        name: String,
        folder: Option<String>,
    ) -> Result<Arc<NativeNode>> {
        let node = self.node.clone();
        let folder = folder.map(migrations);
        detachable(async move { node.create_database(&name, folder).await })
            .await
            .map(NativeNode::borrowed)
    }

    /// Creates a migrator for the databases that match `pattern`.
    pub fn databases_migrator(
        &self,
        pattern: String,
        folder: String,
    ) -> Arc<NativeDatabasesMigrator> {
        Arc::new(NativeDatabasesMigrator(
            self.node.databases_migrator(&pattern, migrations(folder)).into(),
        ))
    }
}

/// Migrates many databases. Dropping it starts no further one.
#[derive(uniffi::Object)]
pub struct NativeDatabasesMigrator(Arc<DatabasesMigrator>);

#[uniffi::export]
impl NativeDatabasesMigrator {
    /// Waits until another database is finished. Returns `None` after the last.
    pub async fn next(&self) -> Result<Option<MigrationProgress>> {
        let migrator = self.0.clone();
        Ok(cancellable(async move { migrator.next().await }).await?.map(Into::into))
    }
}
