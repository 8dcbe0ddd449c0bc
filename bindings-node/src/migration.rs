//! [`NativeMigrator`]: the core's `Migrator` for JavaScript. `ts/migration.ts` calls the functions.

use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migration, MigrationStep, Migrations, Migrator};

use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, ended, start};
use crate::outcome::{Success, given};
use crate::transaction::NativeTransaction;

/// A `Migration` of `ts/migration.ts`; one without `sql` is a function.
#[napi(object, object_to_js = false)]
pub struct NativeMigration {
    pub version: f64,
    pub name: String,
    pub sql: Option<String>,
    pub foreign_keys_off: bool,
}

impl From<NativeMigration> for Migration {
    fn from(m: NativeMigration) -> Self {
        let migration = match m.sql {
            Some(sql) => Migration::sql(m.version as u64, m.name, sql),
            None => Migration::external(m.version as u64, m.name),
        };
        migration.foreign_keys_off(m.foreign_keys_off)
    }
}

/// Reads migrations from `folder`, or else from `list`. Returns an outcome, not a promise.
#[napi]
pub fn migrator<'e>(
    env: &'e Env,
    node: &NativeNode,
    folder: Option<String>,
    list: Vec<NativeMigration>,
    dry_run: bool,
    timeout: Option<f64>,
) -> Result<Object<'e>> {
    let migrations = match folder {
        Some(folder) => Migrations::Folder(absolute(folder.into())),
        None => Migrations::List(list.into_iter().map(Into::into).collect()),
    };
    match seconds("timeout", timeout) {
        Ok(timeout) => {
            let migrator = node.node.migrator(migrations, MigrateOptions { dry_run, timeout });
            given(env, NativeMigrator { migrator: Arc::new(migrator), bigint: node.bigint })
        }
        Err(e) => ended(env, e),
    }
}

/// Applies migrations step by step.
#[napi]
pub struct NativeMigrator {
    migrator: Arc<Migrator>,
    bigint: bool,
}

#[napi]
impl NativeMigrator {
    /// Returns the next [`step`].
    #[napi]
    pub fn next<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let migrator = self.migrator.clone();
        let work = async move { migrator.next().await.map(step_success) };
        start(env, self.bigint, cancel, OnCancel::Abandon, work)
    }

    #[napi]
    pub fn prepare_retry<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let migrator = self.migrator.clone();
        let work = async move { Ok(Success::Bool(migrator.prepare_retry().await)) };
        start(env, self.bigint, None, OnCancel::Detach, work)
    }

    #[napi]
    pub fn close<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let migrator = self.migrator.clone();
        start(env, self.bigint, None, OnCancel::Detach, async move {
            migrator.close().await;
            Ok(Success::Done)
        })
    }
}

/// `{ version, transaction }`, or a `MigrationReport` at the end.
fn step<'e>(env: &'e Env, step: MigrationStep, bigint: bool) -> Result<Object<'e>> {
    let mut o = Object::new(env)?;
    match step {
        MigrationStep::Call { version, transaction } => {
            o.set("version", version as f64)?;
            o.set("transaction", NativeTransaction { tx: transaction, bigint })?;
        }
        MigrationStep::Done(r) => {
            let lists = [r.applied, r.pending, r.present, r.newer];
            for (name, list) in ["applied", "pending", "present", "newer"].into_iter().zip(lists) {
                o.set(name, list.into_iter().map(|v| v as f64).collect::<Vec<_>>())?;
            }
        }
    }
    Ok(o)
}

fn step_success(next: MigrationStep) -> Success {
    Success::custom(move |env, bigint| given(env, step(env, next, bigint)?))
}
