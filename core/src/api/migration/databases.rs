//! Creating a database, which starts from migrations, and migrating all that match a pattern.

use std::fmt;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::status::MigrationProgress;
use quorumlite_pages::{MAIN, names};

use super::definition::{Migration, Migrations, Work, invalid_migration};
use super::history::MigrationReport;
use super::migrator::{MigrateOptions, check_references, run_statements};
use super::text::Statements;
use crate::api::bulk;
use crate::{Node, Transaction};

/// How many databases are migrated at once. Their commits share the syncs of the log.
const CONCURRENCY: usize = 16;

/// Commits the first version of the database of `node`, which has all of `migrations`.
async fn create(node: &Node, migrations: Option<Migrations>) -> Result<()> {
    let all = match migrations {
        Some(migrations) => migrations.load().await?,
        None => Vec::new(),
    };
    let all = &all;
    let name = &*node.backend.sql().database;
    let fill = move |transaction: Transaction| async move {
        let transaction = transaction.managed();
        if transaction.call(|state, _| Ok(state.connection()?.native().exists())).await? {
            return Err(already_exists(name));
        }
        // A transaction without a write would create nothing.
        transaction.execute("PRAGMA user_version = 0", ()).await?;
        for migration in all {
            let applied = apply(node, &transaction, migration).await;
            applied.map_err(|error| error.context(migration.title()))?;
        }
        Ok(())
    };
    node.transaction_with(bulk::transaction_options(None), fill).await
}

fn already_exists(name: &str) -> Error {
    let message = format!("the database {name:?} exists already: use database(), or another name");
    Error::new(ErrorCode::ConfigExists, message)
}

async fn apply(node: &Node, transaction: &Transaction, migration: &Migration) -> Result<()> {
    let statements = Statements::of(migration, None)?;
    let defaults = node.backend.sql().settings;
    let keys_off = statements.are_keys_off();
    run_statements(transaction, statements, defaults).await?;
    match &migration.work {
        Work::Sql(_) => {}
        Work::Function(Some(function)) => function(transaction.clone()).await?,
        Work::Function(None) => return Err(invalid_migration("it has no function")),
    }
    check_references(transaction, keys_off, defaults).await
}

impl Node {
    /// Creates the database `name` on all nodes, and returns a [handle](Node::database) on it. It
    /// is empty, or has all of `migrations`: they run in the transaction that creates it.
    ///
    /// A name has 1 to 200 bytes, and must be valid as a relative path, such as `users/ann`.
    ///
    /// # Errors
    /// `Config` if it exists (`CONFIG_EXISTS`) or the name is invalid (`CONFIG_INVALID`);
    /// that of a migration; otherwise as [`Node::execute`]. Nothing is created then, unless the
    /// error says that it [may be applied](Error::maybe_applied).
    pub fn create_database(
        &self,
        name: &str,
        migrations: Option<Migrations>,
    ) -> impl Future<Output = Result<Node>> + Send {
        let name = name.to_owned();
        boxed(async move {
            names::check_new(&name)?;
            if self.backend.sql().has_token {
                let message =
                    "a device with a token cannot create a database: call that on a member";
                return Err(Error::new(ErrorCode::ForbiddenRights, message));
            } else if name == MAIN {
                return Err(already_exists(MAIN));
            }
            create(&self.on_new_database(&name), migrations).await?;
            Ok(self.on_database(&name))
        })
    }

    /// [Migrates](Node::migrate) every database whose name matches `pattern`, several at once, and
    /// returns how many of them had pending migrations. `on_progress` is called after each
    /// database.
    ///
    /// In the pattern, `*` stands for any text, and never matches `main`. Each database records its
    /// own migrations, so after a crash or an error, calling this again continues with those that
    /// are left.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// node.create_database("users/ann", None).await?;
    /// let migrations = vec![Migration::sql(1, "notes", "CREATE TABLE note(text TEXT)")];
    /// let show = |now: MigrationProgress| println!("{} of {}", now.done, now.total);
    /// assert_eq!(node.migrate_databases("users/*", migrations, show).await?, 1);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// As [`Node::migrate`]. If a database fails, the others are still migrated, and the error then
    /// names the first one and says how many have failed. Only the loss of the cluster ends the
    /// call early.
    pub async fn migrate_databases(
        &self,
        pattern: &str,
        migrations: impl Into<Migrations>,
        mut on_progress: impl FnMut(MigrationProgress),
    ) -> Result<u32> {
        let run = self.databases_migrator(pattern, migrations.into());
        let mut migrated = 0;
        while let Some(progress) = run.next().await? {
            migrated = progress.migrated;
            on_progress(progress);
        }
        Ok(migrated)
    }

    /// Like [`Node::migrate_databases`], one database at a time. Nothing runs before the first
    /// step.
    pub fn databases_migrator(&self, pattern: &str, migrations: Migrations) -> DatabasesMigrator {
        let start = start(self.clone(), pattern.to_owned(), migrations);
        DatabasesMigrator(tokio::sync::Mutex::new((Some(boxed(start)), None)))
    }
}

/// The steps of [`Node::migrate_databases`]. Dropping it starts no further database.
pub struct DatabasesMigrator(tokio::sync::Mutex<(Option<Start>, Option<Run>)>);

type Start = Boxed<'static, Result<Run>>;

struct Run {
    results: BoxStream<'static, (String, Result<MigrationReport>)>,
    progress: MigrationProgress,
    /// The error of the first database that has failed.
    error: Option<Error>,
    /// How many of the last databases have failed for a reason that may pass, such as a timeout.
    unavailable: usize,
}

impl DatabasesMigrator {
    /// Waits until another database is finished. Returns `None` after the last.
    ///
    /// # Errors
    /// As [`Node::migrate_databases`].
    pub fn next(&self) -> impl Future<Output = Result<Option<MigrationProgress>>> + Send {
        boxed(async move {
            let (start, run) = &mut *self.0.lock().await;
            if let Some(start) = start.take() {
                *run = Some(start.await?);
            }
            run.as_mut().ok_or_else(|| invalid_migration("the migrator is closed"))?.next().await
        })
    }
}

async fn start(node: Node, pattern: String, migrations: Migrations) -> Result<Run> {
    let all = Arc::new(migrations.load().await?);
    node.backend.catch_up_at(Some(Consistency::Linearizable)).await?;
    let names = node.select_databases(&pattern).await?;
    let progress = MigrationProgress { total: names.len() as u32, ..MigrationProgress::default() };
    // Each is a task, because a slow caller must not keep a write lock waiting.
    let migrate = move |name: String| {
        let work = node.on_database(&name).migrate(all.to_vec(), MigrateOptions::default());
        let task = node.backend.runtime().spawn(work);
        async move { (name, task.await.unwrap_or_else(|_| Err(Error::closed()))) }
    };
    let results = stream::iter(names).map(migrate).buffer_unordered(CONCURRENCY).boxed();
    Ok(Run { results, progress, error: None, unavailable: 0 })
}

impl Run {
    async fn next(&mut self) -> Result<Option<MigrationProgress>> {
        let Some((name, result)) = self.results.next().await else {
            let MigrationProgress { failed, total, .. } = self.progress;
            let advice = format!("{failed} of {total} databases were not migrated");
            return self.error.clone().map_or(Ok(None), |error| Err(error.with_advice(advice)));
        };
        let is_unavailable =
            |error: &Error| matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout);
        self.unavailable =
            if result.as_ref().is_err_and(is_unavailable) { self.unavailable + 1 } else { 0 };
        let progress = &mut self.progress;
        match result.map_err(|error| error.context(format_args!("database {name:?}"))) {
            Ok(report) => progress.migrated += u32::from(!report.applied.is_empty()),
            // It was dropped meanwhile.
            Err(error) if error.code() == ErrorCode::ConfigDatabaseUnknown => {}
            // Every other database would fail too, each after its timeout.
            Err(error) if error.kind() == ErrorKind::Closed || self.unavailable >= CONCURRENCY => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(%error, "a database was not migrated");
                progress.failed += 1;
                self.error.get_or_insert(error);
            }
        }
        progress.database = name;
        progress.done += 1;
        Ok(Some(progress.clone()))
    }
}

impl fmt::Debug for DatabasesMigrator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatabasesMigrator").finish_non_exhaustive()
    }
}
