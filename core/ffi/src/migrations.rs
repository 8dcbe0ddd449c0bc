//! [`Steps`]: applies migrations whose functions are written in another language.
//!
//! A binding calls [`Steps::next`] until it is done. It calls each function that a step names, and
//! passes how that ended to the following `next`.

use std::path::PathBuf;
use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{
    MigrationProgress, MigrationReport, MigrationStep, Migrations, Migrator, Result, Transaction,
};

/// One element of an application's list of migrations.
#[derive(Debug)]
pub struct Listed {
    /// Its position in the order of migrations.
    pub version: u64,
    /// A descriptive name.
    pub name: String,
    /// `None` if the migration is a function.
    pub sql: Option<String>,
    /// Foreign keys are off while it runs, and checked at its end.
    pub foreign_keys_off: bool,
}

/// The migrations in `folder`, or else those of `list`.
pub fn source(folder: Option<PathBuf>, list: impl IntoIterator<Item = Listed>) -> Migrations {
    let migration = |Listed { version, name, sql, foreign_keys_off }| {
        let migration = match sql {
            Some(sql) => quorumlite::Migration::sql(version, name, sql),
            None => quorumlite::Migration::external(version, name),
        };
        migration.foreign_keys_off(foreign_keys_off)
    };
    match folder {
        Some(folder) => Migrations::Folder(absolute(folder)),
        None => Migrations::List(list.into_iter().map(migration).collect()),
    }
}

/// The exception with which a migration's function has ended.
#[derive(Debug)]
pub struct Failure {
    /// Its text.
    pub message: String,
    /// Whether it is an error of the kind `Conflict`, after which the function may run again.
    pub is_conflict: bool,
}

/// What a binding does next.
#[derive(Debug)]
pub enum Step {
    /// Call this migration's function.
    Call {
        /// The migration's version.
        version: u64,
        /// The function's argument.
        transaction: Transaction,
    },
    /// Tell the application that another one of several databases is finished.
    Progress(MigrationProgress),
    /// Throw the exception that was just reported. Nothing follows.
    Rethrow,
    /// Return. Nothing follows.
    Done(MigrationReport),
}

/// One call that migrates. Its futures own what they need, so that a binding can spawn them.
#[derive(Debug, Clone)]
pub struct Steps(Arc<Migrator>);

impl From<Migrator> for Steps {
    fn from(migrator: Migrator) -> Steps {
        Steps(Arc::new(migrator))
    }
}

impl Steps {
    /// Commits the function of the previous step, or rolls it back after its `failure`, and runs up
    /// to the next step. Dropping the future ends the call, and releases the lock.
    ///
    /// # Errors
    /// Those of the call. If other databases continued after a function had failed, the error has
    /// only the text of that failure, so a binding adds the exception as its cause.
    pub fn next(
        &self,
        failure: Option<Failure>,
    ) -> impl Future<Output = Result<Step>> + Send + use<> {
        let migrator = self.0.clone();
        async move {
            if let Some(Failure { message, is_conflict }) = failure
                && !migrator.report_failure(message, is_conflict).await
            {
                return Ok(Step::Rethrow);
            }
            Ok(match migrator.next().await? {
                MigrationStep::Call { version, transaction } => Step::Call { version, transaction },
                MigrationStep::Progress(now) => Step::Progress(now),
                MigrationStep::Done(report) => Step::Done(report),
            })
        }
    }

    /// Rolls back uncommitted work and releases the lock, for a caller that was cancelled. Idempotent.
    pub fn close(&self) -> impl Future<Output = ()> + Send + use<> {
        let migrator = self.0.clone();
        async move { migrator.close().await }
    }
}
