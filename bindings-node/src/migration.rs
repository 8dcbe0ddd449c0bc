//! [`NativeMigrator`]: the steps of a migration. `ts/migration.ts` calls the functions.

use napi_derive::napi;
use quorumlite::{MigrateOptions, Migrations};
use quorumlite_ffi::SqlHandle;
use quorumlite_ffi::migrations::{Failure, Listed, Step, Steps, source};

use crate::config::seconds;
use crate::generated::MigrationProgress;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::statements::NativeStatements;
use crate::ts;

/// A `Migration` of `ts/migration.ts`; one without `sql` is a function.
#[napi(object, object_to_js = false)]
pub struct NativeMigration {
    pub version: f64,
    pub name: String,
    pub sql: Option<String>,
    pub foreign_keys_off: bool,
}

/// The exception of a migration's function.
#[napi(object, object_to_js = false)]
pub struct MigrationFailure {
    pub message: String,
    pub is_conflict: bool,
}

/// The migrations in `folder`, or else those of `list`.
fn migrations(folder: Option<String>, list: Vec<NativeMigration>) -> Migrations {
    let listed = |NativeMigration { version, name, sql, foreign_keys_off }| Listed {
        version: version as u64,
        name,
        sql,
        foreign_keys_off,
    };
    source(folder.map(Into::into), list.into_iter().map(listed))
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
    migrator: Steps,
    bigint: bool,
}

#[napi]
impl NativeMigrator {
    /// `failure` says how the function of the previous step has failed.
    #[napi]
    pub fn next(
        &self,
        failure: Option<MigrationFailure>,
        cancel: Cancel<'_>,
    ) -> Call<ts::NativeMigrationStep> {
        let failure = failure.map(|f| Failure { message: f.message, is_conflict: f.is_conflict });
        let next = self.migrator.next(failure);
        let bigint = self.bigint;
        Call::abandoned(cancel, async move { Ok(step(next.await?, bigint)) }).spawned()
    }

    #[napi]
    pub fn close(&self) -> Call {
        Call::finishing(self.migrator.close()).spawned()
    }
}

fn step(step: Step, bigint: bool) -> Lazy {
    let numbers = |list: Vec<u64>| Vec::from_iter(list.into_iter().map(|number| number as f64));
    Lazy::object(move |o| match step {
        Step::Call { version, transaction } => {
            o.set("version", version as f64)?;
            o.set("transaction", NativeStatements::new(SqlHandle::Transaction(transaction), bigint))
        }
        Step::Progress(now) => o.set("progress", MigrationProgress::from(now)),
        Step::Rethrow => o.set("rethrow", true),
        Step::Done(report) => {
            o.set("applied", numbers(report.applied))?;
            o.set("pending", numbers(report.pending))?;
            o.set("present", numbers(report.present))?;
            o.set("newer", numbers(report.newer))
        }
    })
}
