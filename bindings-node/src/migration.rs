//! [`NativeMigrator`]: the core's `Migrator` for JavaScript. `ts/migration.ts` calls the functions.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migration, MigrationStep, Migrations, Migrator};

use crate::config::seconds;
use crate::generated::MigrationProgress;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::transaction::NativeTransaction;
use crate::ts;

/// A `Migration` of `ts/migration.ts`; one without `sql` is a function.
#[napi(object, object_to_js = false)]
pub struct NativeMigration {
    pub version: f64,
    pub name: String,
    pub sql: Option<String>,
    pub foreign_keys_off: bool,
}

fn migration(m: NativeMigration) -> Migration {
    let migration = match m.sql {
        Some(sql) => Migration::sql(m.version as u64, m.name, sql),
        None => Migration::external(m.version as u64, m.name),
    };
    migration.foreign_keys_off(m.foreign_keys_off)
}

/// The migrations in `folder`, or else those of `list`.
fn migrations(folder: Option<String>, list: Vec<NativeMigration>) -> Migrations {
    match folder {
        Some(folder) => Migrations::Folder(absolute(folder.into())),
        None => Migrations::List(list.into_iter().map(migration).collect()),
    }
}

#[napi]
pub fn migrator(
    node: &NativeNode,
    folder: Option<String>,
    list: Vec<NativeMigration>,
    dry_run: bool,
    timeout: Option<f64>,
) -> Call<NativeMigrator> {
    Call::now(|| {
        let options = MigrateOptions { dry_run, timeout: seconds("timeout", timeout)? };
        let migrator = node.node.migrator(migrations(folder, list), options).into();
        Ok(NativeMigrator { migrator, bigint: node.bigint })
    })
}

#[napi]
pub fn database_creator(
    node: &NativeNode,
    name: String,
    folder: Option<String>,
    list: Vec<NativeMigration>,
) -> NativeMigrator {
    let migrator = node.node.database_creator(&name, migrations(folder, list)).into();
    NativeMigrator { migrator, bigint: node.bigint }
}

#[napi]
pub fn databases_migrator(
    node: &NativeNode,
    pattern: String,
    folder: Option<String>,
    list: Vec<NativeMigration>,
) -> NativeMigrator {
    let migrator = node.node.databases_migrator(&pattern, migrations(folder, list)).into();
    NativeMigrator { migrator, bigint: node.bigint }
}

/// Applies migrations step by step.
#[napi]
pub struct NativeMigrator {
    migrator: Arc<Migrator>,
    bigint: bool,
}

#[napi]
impl NativeMigrator {
    /// Resolves to `{ version, transaction }`, to `{ progress }`, or to a `MigrationReport` at the end.
    #[napi]
    pub fn next(&self, cancel: Cancel<'_>) -> Call<ts::NativeMigrationStep> {
        let migrator = self.migrator.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move { Ok(step(migrator.next().await?, bigint)) })
    }

    #[napi]
    pub fn report_failure(&self, message: String, is_conflict: bool) -> Call<bool> {
        let migrator = self.migrator.clone();
        Call::finishing(async move { migrator.report_failure(message, is_conflict).await })
    }

    #[napi]
    pub fn close(&self) -> Call {
        let migrator = self.migrator.clone();
        Call::finishing(async move { migrator.close().await })
    }
}

fn step(step: MigrationStep, bigint: bool) -> Lazy {
    let numbers = |list: Vec<u64>| Vec::from_iter(list.into_iter().map(|number| number as f64));
    Lazy::object(move |o| match step {
        MigrationStep::Call { version, transaction } => {
            o.set("version", version as f64)?;
            o.set("transaction", NativeTransaction { tx: transaction, bigint })
        }
        MigrationStep::Progress(now) => o.set("progress", MigrationProgress::from(now)),
        MigrationStep::Done(report) => {
            o.set("applied", numbers(report.applied))?;
            o.set("pending", numbers(report.pending))?;
            o.set("present", numbers(report.present))?;
            o.set("newer", numbers(report.newer))
        }
    })
}
