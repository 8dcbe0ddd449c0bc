//! [`NativeMigrator`]: the steps of a migration. Kotlin and Swift call the callbacks.

use std::sync::Arc;

use quorumlite::{MigrateOptions, Migrations};
use quorumlite_ffi::migrations::{Failure, Listed, Step, Steps, source};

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

/// The error that a migration's callback has thrown.
#[derive(Debug, uniffi::Record)]
pub struct MigrationFailure {
    /// Its text.
    pub message: String,
    /// Whether it has the kind `Conflict`.
    pub is_conflict: bool,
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
    /// Throw the failure that was just reported.
    Rethrow,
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
        let migrator = self.node.migrator(migrations(folder, list), options).into();
        Ok(Arc::new(NativeMigrator { migrator, _node: self }))
    }

    /// Creates a migrator that creates the database `name`.
    pub fn database_creator(
        self: Arc<Self>,
        name: String,
        folder: Option<String>,
        list: Vec<Migration>,
    ) -> Arc<NativeMigrator> {
        let migrator = self.node.database_creator(&name, migrations(folder, list)).into();
        Arc::new(NativeMigrator { migrator, _node: self })
    }

    /// Creates a migrator for the databases that match `pattern`.
    pub fn databases_migrator(
        self: Arc<Self>,
        pattern: String,
        folder: Option<String>,
        list: Vec<Migration>,
    ) -> Arc<NativeMigrator> {
        let migrator = self.node.databases_migrator(&pattern, migrations(folder, list)).into();
        Arc::new(NativeMigrator { migrator, _node: self })
    }
}

fn migrations(folder: Option<String>, list: Vec<Migration>) -> Migrations {
    let listed = |Migration { version, name, sql, foreign_keys_off }| Listed {
        version,
        name,
        sql,
        foreign_keys_off,
    };
    source(folder.map(Into::into), list.into_iter().map(listed))
}

/// The native handle that applies migrations.
#[derive(uniffi::Object)]
pub struct NativeMigrator {
    migrator: Steps,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeMigrator {
    /// Commits the last callback's writes, or rolls them back after its `failure`, and advances. If
    /// cancelled, stops and returns `None`.
    pub async fn next(
        &self,
        failure: Option<MigrationFailure>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<MigrationStep>> {
        let failure = failure.map(|f| Failure { message: f.message, is_conflict: f.is_conflict });
        let step = cancellation.run(cancellable(self.migrator.next(failure))).await?;
        Ok(step.map(|step| match step {
            Step::Call { version, transaction: tx } => {
                MigrationStep::Call { version, transaction: NativeTransaction::new(tx) }
            }
            Step::Progress(now) => MigrationStep::Progress { now: now.into() },
            Step::Rethrow => MigrationStep::Rethrow,
            Step::Done(report) => {
                let quorumlite::MigrationReport { applied, pending, present, newer } = report;
                MigrationStep::Done { applied, pending, present, newer }
            }
        }))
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
