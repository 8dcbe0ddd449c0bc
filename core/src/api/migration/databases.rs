//! Creating a database, which starts from migrations, and migrating all that match a pattern.

use futures_util::{StreamExt, stream};
use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::status::MigrationProgress;
use quorumlite_pages::{MAIN, names};

use super::definition::Migrations;
use super::history::MigrationReport;
use super::run::{MigrateOptions, run_migration};
use super::text::Statements;
use crate::api::bulk;
use crate::api::transaction::check_enclosing;
use crate::{Database, Node, Transaction};

/// How many databases are migrated at once. Their commits share the syncs of the log.
pub(super) const CONCURRENCY: usize = 16;

impl Node {
    /// Creates the database `name` on all nodes, and returns it. It
    /// is empty, or has all of `migrations`: they run in the transaction that creates it.
    ///
    /// A name has 1 to 200 bytes, and must be valid as a relative path, such as `users/ann`.
    ///
    /// # Errors
    /// `Config` if it exists (`CONFIG_EXISTS`) or the name is invalid (`CONFIG_INVALID`);
    /// that of a migration; otherwise as [`Database::execute`]. Nothing is created then, unless the
    /// error says that it [may be applied](Error::maybe_applied).
    pub fn create_database(
        &self,
        name: &str,
        migrations: Option<Migrations>,
    ) -> impl Future<Output = Result<Database>> + Send {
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
            create(&self.sibling(&name).creating(), migrations).await?;
            Ok(self.sibling(&name))
        })
    }

    /// [Migrates](Database::migrate) every database whose name matches `pattern`, several at once, and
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
    /// As [`Database::migrate`]. If a database fails, the others are still migrated, and the error then
    /// names the first one and says how many have failed. Only the loss of the cluster ends the
    /// call early.
    pub async fn migrate_databases(
        &self,
        pattern: &str,
        migrations: impl Into<Migrations>,
        on_progress: impl FnMut(MigrationProgress),
    ) -> Result<u32> {
        migrate_matching(self, pattern, migrations.into(), CONCURRENCY, on_progress).await
    }
}

/// Commits the first version of `database`, which has all of `migrations`.
async fn create(database: &Database, migrations: Option<Migrations>) -> Result<()> {
    let all = match migrations {
        Some(migrations) => migrations.load().await?,
        None => Vec::new(),
    };
    let all = &all;
    let defaults = database.backend.sql().settings;
    let fill = move |transaction: Transaction| async move {
        let transaction = transaction.managed();
        if transaction.call(|state, _| Ok(state.connection()?.native().exists())).await? {
            return Err(already_exists(database.name()));
        }
        // A transaction without a write would create nothing.
        transaction.execute("PRAGMA user_version = 0", ()).await?;
        for migration in all {
            let apply = async {
                let statements = Statements::of(migration, None)?;
                run_migration(&transaction, migration, statements, defaults).await
            };
            apply.await.map_err(|error| error.context(migration.title()))?;
        }
        Ok(())
    };
    database.transaction_with(bulk::transaction_options(None), fill).await
}

fn already_exists(name: &str) -> Error {
    let message = format!("the database {name:?} exists already: use database(), or another name");
    Error::new(ErrorCode::ConfigExists, message)
}

/// See [`Node::migrate_databases`].
pub(super) async fn migrate_matching(
    node: &Node,
    pattern: &str,
    migrations: Migrations,
    concurrency: usize,
    mut on_progress: impl FnMut(MigrationProgress),
) -> Result<u32> {
    let all = migrations.load().await?;
    node.backend.catch_up_at(Some(Consistency::Linearizable)).await?;
    let names = node.select_databases(pattern).await?;
    // The tasks below cannot see the caller's transactions.
    names.iter().try_for_each(|name| check_enclosing(&node.sibling(name).backend))?;
    let mut tally = Tally::default();
    tally.progress.total = names.len() as u32;
    // Each is a task, because a slow caller must not keep a write lock waiting.
    let migrate = |name: String| {
        let work = node.sibling(&name).migrate(all.clone(), MigrateOptions::default());
        let task = node.backend.runtime().spawn(work);
        async move { (name, task.await.unwrap_or_else(|_| Err(Error::interrupted()))) }
    };
    let mut results = stream::iter(names).map(migrate).buffer_unordered(concurrency);
    while let Some((name, result)) = results.next().await {
        tally.add(name, result).map_err(|error| error.with_effect(Effect::Unknown))?;
        on_progress(tally.progress.clone());
    }
    tally.finish()
}

/// The results of the databases that are finished.
#[derive(Default)]
struct Tally {
    progress: MigrationProgress,
    /// The error of the first database that has failed.
    error: Option<Error>,
    /// How many of the last databases have failed for a reason that may pass, such as a timeout.
    unavailable: usize,
}

impl Tally {
    /// Fails if every other database would fail too, each after its timeout.
    fn add(&mut self, name: String, result: Result<MigrationReport>) -> Result<()> {
        let is_unavailable =
            |error: &Error| matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout);
        self.unavailable =
            if result.as_ref().is_err_and(is_unavailable) { self.unavailable + 1 } else { 0 };
        match result.map_err(|error| error.context(format_args!("database {name:?}"))) {
            Ok(report) => self.progress.migrated += u32::from(!report.applied.is_empty()),
            // It was dropped meanwhile.
            Err(error) if error.code() == ErrorCode::ConfigDatabaseUnknown => {}
            Err(error) if error.kind() == ErrorKind::Closed || self.unavailable >= CONCURRENCY => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(%error, "a database was not migrated");
                self.progress.failed += 1;
                self.error.get_or_insert(error);
            }
        }
        self.progress.database = name;
        self.progress.done += 1;
        Ok(())
    }

    fn finish(self) -> Result<u32> {
        let MigrationProgress { migrated, failed, total, .. } = self.progress;
        let Some(error) = self.error else { return Ok(migrated) };
        let error = error.with_advice(format!("{failed} of {total} databases were not migrated"));
        Err(error.with_effect(Effect::Unknown))
    }
}
