//! [`NativeMigrator`]: the core's `Migrator`. The loop that calls the functions is written in each language.

use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migrations, Migrator};

use crate::cancellation::Cancellation;
use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Result, abandonable, detachable};
use crate::transaction::NativeTransaction;

/// One numbered change of the database.
#[derive(Debug, Clone, uniffi::Record)]
pub struct Migration {
    /// Its position in the order of migrations.
    pub version: u64,
    /// For people.
    pub name: String,
    /// None where it is a function.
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

/// What a [`NativeMigrator`] wants.
#[derive(uniffi::Enum)]
pub enum MigrationStep {
    /// That a function is called.
    Call {
        /// Of which migration.
        version: u64,
        /// With what.
        transaction: Arc<NativeTransaction>,
    },
    /// Nothing more.
    Done {
        /// By this call.
        applied: Vec<u64>,
        /// Tried by a dry run.
        pending: Vec<u64>,
        /// Applied before.
        present: Vec<u64>,
        /// Applied by a newer program.
        newer: Vec<u64>,
    },
}

#[uniffi::export]
impl NativeNode {
    /// For the migrations of `folder`, or else of `list`.
    pub fn migrator(
        self: Arc<Self>,
        folder: Option<String>,
        list: Vec<Migration>,
        dry_run: bool,
        timeout: Option<f64>,
    ) -> Result<Arc<NativeMigrator>> {
        let migrations = match folder {
            Some(folder) => Migrations::Folder(absolute(folder.into())),
            None => Migrations::List(list.into_iter().map(Into::into).collect()),
        };
        let options = MigrateOptions { dry_run, timeout: seconds("timeout", timeout)? };
        let migrator = Arc::new(self.node.migrator(migrations, options));
        Ok(Arc::new(NativeMigrator { migrator, _node: self }))
    }
}

/// The native handle that applies migrations.
#[derive(uniffi::Object)]
pub struct NativeMigrator {
    migrator: Arc<Migrator>,
    /// Nobody else may hold it, and it closes where it goes.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeMigrator {
    /// Commits what the last function has done, and goes on to the next one. Cancelled, it gives none, and ends.
    pub async fn next(&self, cancellation: Arc<Cancellation>) -> Result<Option<MigrationStep>> {
        let migrator = self.migrator.clone();
        let step = cancellation.unless(abandonable(async move { migrator.next().await })).await?;
        Ok(step.map(|step| match step {
            quorumlite::MigrationStep::Call { version, transaction: tx } => {
                MigrationStep::Call { version, transaction: Arc::new(NativeTransaction { tx }) }
            }
            quorumlite::MigrationStep::Done(report) => {
                let quorumlite::MigrationReport { applied, pending, present, newer } = report;
                MigrationStep::Done { applied, pending, present, newer }
            }
        }))
    }

    /// Whether to go on after the last function has met a conflict.
    pub async fn again(&self) -> Result<bool> {
        let migrator = self.migrator.clone();
        detachable(async move { Ok(migrator.again().await) }).await
    }

    /// Rolls back what is not committed, and releases the lock. (`close` is UniFFI's name of the destructor.)
    pub async fn end(&self) -> Result<()> {
        let migrator = self.migrator.clone();
        detachable(async move {
            migrator.close().await;
            Ok(())
        })
        .await
    }
}
