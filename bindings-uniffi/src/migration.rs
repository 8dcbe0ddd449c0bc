//! [`NativeMigrator`]: the core's `Migrator`. Each language has its own loop that runs callbacks.

use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migrations, Migrator};

use crate::cancellation::Cancellation;
use crate::config::seconds;
use crate::generated::MigrationProgress;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};
use crate::transaction::NativeTransaction;

/// A versioned database change.
#[derive(Debug, Clone, uniffi::Record)]
pub struct Migration {
    /// Its position in the order of migrations.
    pub version: u64,
    /// A descriptive name.
    pub name: String,
    /// `None` if the migration is a callback.
    pub sql: Option<String>,
    /// Foreign keys are off while it runs, and checked at its end.
    pub foreign_keys_off: bool,
}

impl From<Migration> for quorumlite::Migration {
    fn from(m: Migration) -> Self {
        let migration = match m.sql {
            Some(sql) => quorumlite::Migration::sql(m.version, m.name, sql),
            None => quorumlite::Migration::external(m.version, m.name),
        };
        migration.foreign_keys_off(m.foreign_keys_off)
    }
}

/// The next action for the caller of a [`NativeMigrator`].
#[derive(uniffi::Enum)]
pub enum MigrationStep {
    /// Run a migration's callback.
    Call {
        /// The migration's version.
        version: u64,
        /// The transaction to pass to the callback.
        transaction: Arc<NativeTransaction>,
    },
    /// Another one of several databases is finished.
    Progress {
        /// How far the call has come.
        now: MigrationProgress,
    },
    /// No migrations remain.
    Done {
        /// Applied by this call.
        applied: Vec<u64>,
        /// Executed and rolled back by a dry run.
        pending: Vec<u64>,
        /// Applied before.
        present: Vec<u64>,
        /// Applied by a newer program.
        newer: Vec<u64>,
    },
}

#[uniffi::export]
impl NativeNode {
    /// Creates a migrator for `folder`, or else for `list`.
    pub fn migrator(
        self: Arc<Self>,
        folder: Option<String>,
        list: Vec<Migration>,
        dry_run: bool,
        timeout: Option<f64>,
    ) -> Result<Arc<NativeMigrator>> {
        let options = MigrateOptions { dry_run, timeout: seconds("timeout", timeout)? };
        let migrator = Arc::new(self.node.migrator(migrations(folder, list), options));
        Ok(Arc::new(NativeMigrator { migrator, _node: self }))
    }

    /// Creates a migrator that creates the database `name`.
    pub fn database_creator(
        self: Arc<Self>,
        name: String,
        folder: Option<String>,
        list: Vec<Migration>,
    ) -> Arc<NativeMigrator> {
        let migrator = Arc::new(self.node.database_creator(&name, migrations(folder, list)));
        Arc::new(NativeMigrator { migrator, _node: self })
    }

    /// Creates a migrator for the databases that match `pattern`.
    pub fn databases_migrator(
        self: Arc<Self>,
        pattern: String,
        folder: Option<String>,
        list: Vec<Migration>,
    ) -> Arc<NativeMigrator> {
        let migrator = Arc::new(self.node.databases_migrator(&pattern, migrations(folder, list)));
        Arc::new(NativeMigrator { migrator, _node: self })
    }
}

fn migrations(folder: Option<String>, list: Vec<Migration>) -> Migrations {
    match folder {
        Some(folder) => Migrations::Folder(absolute(folder.into())),
        None => Migrations::List(list.into_iter().map(Into::into).collect()),
    }
}

/// The native handle that applies migrations.
#[derive(uniffi::Object)]
pub struct NativeMigrator {
    migrator: Arc<Migrator>,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeMigrator {
    /// Commits the last callback's writes and advances. If cancelled, stops and returns `None`.
    pub async fn next(&self, cancellation: Arc<Cancellation>) -> Result<Option<MigrationStep>> {
        let migrator = self.migrator.clone();
        let step = cancellation.run(cancellable(async move { migrator.next().await })).await?;
        Ok(step.map(|step| match step {
            quorumlite::MigrationStep::Call { version, transaction: tx } => {
                MigrationStep::Call { version, transaction: NativeTransaction::new(tx) }
            }
            quorumlite::MigrationStep::Progress(now) => MigrationStep::Progress { now: now.into() },
            quorumlite::MigrationStep::Done(report) => {
                let quorumlite::MigrationReport { applied, pending, present, newer } = report;
                MigrationStep::Done { applied, pending, present, newer }
            }
        }))
    }

    /// Rolls back the last callback, which has failed. Returns whether to continue with `next`.
    pub async fn report_failure(&self, message: String, is_conflict: bool) -> Result<bool> {
        let migrator = self.migrator.clone();
        detachable(async move { Ok(migrator.report_failure(message, is_conflict).await) }).await
    }

    /// Rolls back uncommitted work and releases the lock. (UniFFI reserves the name `close`.)
    pub async fn end(&self) -> Result<()> {
        let migrator = self.migrator.clone();
        detachable(async move {
            migrator.close().await;
            Ok(())
        })
        .await
    }
}
