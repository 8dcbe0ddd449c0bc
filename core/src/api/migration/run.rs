//! [`Database::migrate`], which applies the pending migrations of one database.
//!
//! The lock avoids duplicate work and keeps the order. Safety does not depend on it: a migration,
//! its history row and the lock's guard are one transaction.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Effect, ErrorCode, ErrorKind, Result};
use quorumlite_base::params;
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_sqlite::{deferred_violation, quote};

use super::definition::{Migration, Migrations, Work, invalid_migration};
use super::history::{History, MigrationReport, is_newest};
use super::text::Statements;
use crate::api::bulk;
use crate::api::database::Database;
use crate::api::lock::{Lock, LockOptions, release_abandoned};
use crate::api::transaction::{Attempts, Transaction, check_enclosing, within};
use crate::connection::{TransactionMode, TransactionOptions, Unchecked};
use crate::options::ReadOptions;

const LOCK: &str = "quorumlite_migrations";
const TIMEOUT: Duration = Duration::from_secs(600);
/// How many times one migration is retried after losing the lock.
const MAX_LOCK_LOSSES: u32 = 3;

/// The options of [`Database::migrate`].
#[derive(Debug, Clone, Default)]
pub struct MigrateOptions {
    /// Runs all pending migrations in one transaction on this node, then rolls back.
    pub dry_run: bool,
    /// The limit for each migration, and for waiting on another migrator. If unset, a migration
    /// runs for as long as it makes progress, and the wait ends after 10 minutes.
    pub timeout: Option<Duration>,
}

impl Database {
    /// Applies the pending migrations in version order. Each is atomic and is applied once in the
    /// cluster, even with concurrent callers. On return, this node reads the new schema. If none is
    /// pending, nothing is written, and a dial-out replica needs no connection.
    ///
    /// A migration may have any size. It holds the write lock, so a function must write only
    /// through its transaction.
    ///
    /// A database that a newer application has migrated further is not an error: see
    /// [`MigrationReport::newer`].
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// let migrations = vec![
    ///     Migration::sql(1, "people", "CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT)"),
    ///     Migration::sql(2, "email", "ALTER TABLE person ADD COLUMN email TEXT"),
    /// ];
    /// let report = node.migrate(migrations, MigrateOptions::default()).await?;
    /// assert_eq!(report.applied, [1, 2]);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// The error of the first failed migration; earlier ones stay applied. `Config`, before
    /// anything is applied, if the history does not match (`CONFIG_MIGRATION`, `_MISSING`,
    /// `_ORDER`) or the migrations are unreadable (`CONFIG_MIGRATION`). `Timeout` (`TIMEOUT`)
    /// if another migrator takes too long. Retrying is always safe.
    pub fn migrate(
        &self,
        migrations: impl Into<Migrations>,
        options: MigrateOptions,
    ) -> impl Future<Output = Result<MigrationReport>> + Send + 'static {
        let migrations = migrations.into();
        let mut run = Run::new(self.clone(), options);
        boxed(async move {
            let mut report = run.apply_pending(migrations).await;
            if !run.dry_run && !run.done.is_empty() {
                report = report.map_err(|error| error.with_effect(Effect::Unknown));
            }
            run.end().await;
            report
        })
    }
}

struct Run {
    database: Database,
    dry_run: bool,
    timeout: Duration,
    transaction_options: TransactionOptions,
    /// Sorted by version; empty until loaded.
    all: Vec<Migration>,
    lock: Option<Lock>,
    /// How often the lock was lost since the last applied migration.
    losses: u32,
    /// The versions applied so far, or executed in a dry run.
    done: BTreeSet<u64>,
    /// What is left of the pending migrations. Nobody else migrates while the lock is held, so the
    /// history is read again only once this is empty. Whatever puts it in doubt empties it.
    queue: VecDeque<Migration>,
    #[cfg(test)]
    history_reads: usize,
    attempts: Option<Attempts>,
    /// Spans one migration, or a whole dry run.
    transaction: Option<Transaction>,
}

impl Run {
    fn new(database: Database, options: MigrateOptions) -> Run {
        let timeout = options.timeout.unwrap_or(TIMEOUT);
        let mut transaction_options = bulk::transaction_options(Some(timeout));
        if let Some(limit) = options.timeout {
            transaction_options.idle_timeout = limit;
            transaction_options.total_timeout = limit;
        }
        if options.dry_run {
            // It never commits, so it need not block other writers.
            transaction_options.mode = Some(TransactionMode::Optimistic);
        }
        Run {
            database: database.writing_directly(),
            dry_run: options.dry_run,
            timeout,
            transaction_options,
            all: Vec::new(),
            lock: None,
            losses: 0,
            done: BTreeSet::new(),
            queue: VecDeque::new(),
            #[cfg(test)]
            history_reads: 0,
            attempts: None,
            transaction: None,
        }
    }

    async fn apply_pending(&mut self, migrations: Migrations) -> Result<MigrationReport> {
        check_enclosing(&self.database.backend)?;
        self.all = migrations.load().await?;
        // Report a missing quorum after the node's timeout, not the longer migration timeout.
        if !self.database.backend.is_dial_out() {
            self.database.backend.catch_up_at(Some(Consistency::Acknowledged)).await?;
        } else if let Some(report) = self.already_applied().await? {
            return Ok(report);
        }
        loop {
            // Either read also brings the local replica up to date.
            let newest = ReadOptions {
                consistency: Some(Consistency::Linearizable),
                // A node lags for as long as it takes to apply a migration.
                timeout: Some(self.timeout),
                ..ReadOptions::default()
            };
            let migration = if let Some(migration) = self.queue.pop_front() {
                self.database.backend.query_with("SELECT 1".into(), newest).await?;
                migration
            } else {
                let mut report = self.fill_queue(newest).await?;
                let Some(migration) = self.queue.pop_front() else {
                    if !self.dry_run {
                        report.present.retain(|version| !self.done.contains(version));
                        report.applied = std::mem::take(&mut self.done).into_iter().collect();
                    }
                    return Ok(report);
                };
                migration
            };
            if self.done.contains(&migration.version) {
                let reason = "it was applied but is missing from quorumlite_migrations: do not \
                              modify that table";
                return Err(invalid_migration(reason).context(migration.title()));
            }
            let in_transaction = self.transaction.is_some();
            let Some(lock) = self.lock.as_ref().filter(|lock| lock.is_held() || in_transaction)
            else {
                self.take_lock().await?;
                continue;
            };
            let guard = lock.guard();
            let result = self.apply(&migration, guard).await;
            self.handle_result(&migration, result).await?;
        }
    }

    /// Compares the migrations with the whole history, and queues those that are still to run.
    async fn fill_queue(&mut self, read: ReadOptions) -> Result<MigrationReport> {
        #[cfg(test)]
        {
            self.history_reads += 1;
        }
        let report = History::read(&self.database.backend, read).await?.compare(&self.all)?;
        let is_left = |migration: &&Migration| {
            report.pending.binary_search(&migration.version).is_ok() && !self.was_dry_run(migration)
        };
        self.queue = self.all.iter().filter(is_left).cloned().collect();
        Ok(report)
    }

    /// Runs `migration` and the lock's `guard`, and commits unless this is a dry run.
    async fn apply(&mut self, migration: &Migration, guard: String) -> Result<()> {
        let statements = Statements::of(migration, Some(guard))?;
        let transaction = self.open_transaction()?;
        run_migration(&transaction, migration, statements, self.database.backend.sql().settings)
            .await?;
        if self.dry_run {
            return Ok(());
        }
        // The migration has changed the history itself.
        if !is_newest(&transaction, migration).await? {
            self.queue.clear();
        }
        transaction.commit_managed().await.map(drop)
    }

    /// The report, if nothing is pending. Asks the cluster only if the local replica lacks a
    /// migration.
    async fn already_applied(&self) -> Result<Option<MigrationReport>> {
        for level in [Consistency::Session, Consistency::Linearizable] {
            let read = ReadOptions { consistency: Some(level), ..ReadOptions::default() };
            let report = History::read(&self.database.backend, read).await?.compare(&self.all)?;
            if report.pending.is_empty() {
                return Ok(Some(report));
            }
        }
        Ok(None)
    }

    fn was_dry_run(&self, migration: &Migration) -> bool {
        self.dry_run && self.done.contains(&migration.version)
    }

    async fn take_lock(&mut self) -> Result<()> {
        self.lock = None;
        // Another migrator may make progress meanwhile.
        self.queue.clear();
        let name = match &*self.database.backend.sql().database {
            quorumlite_pages::MAIN => LOCK.to_owned(),
            database => quorumlite_system::leases::fit_name(format!("{LOCK}:{database}")),
        };
        // After a crash and a restart, the lease would otherwise start again.
        release_abandoned(&self.database.backend, &name).await?;
        let options = LockOptions { ttl: None, timeout: Some(self.timeout) };
        self.lock = Some(self.database.node().lock(&name, options).await?);
        Ok(())
    }

    /// The current transaction, which this begins if there is none.
    fn open_transaction(&mut self) -> Result<Transaction> {
        if let Some(transaction) = &self.transaction {
            return Ok(transaction.clone());
        }
        let options = self.transaction_options.clone();
        let attempts = self.attempts.get_or_insert_with(|| self.database.attempts(options));
        Ok(self.transaction.insert(attempts.begin()?.managed()).clone())
    }

    /// Records a migration's result. On `Ok` it is either done or will be retried.
    async fn handle_result(&mut self, migration: &Migration, result: Result<()>) -> Result<()> {
        match result {
            Ok(()) => {
                self.done.insert(migration.version);
                if !self.dry_run {
                    tracing::info!(migration.version, migration.name, "applied a migration");
                    self.transaction = None;
                    self.attempts = None;
                    self.losses = 0;
                }
            }
            Err(error) if error.code() == ErrorCode::LockLost && self.losses < MAX_LOCK_LOSSES => {
                self.roll_back().await;
                self.lock = None;
                self.losses += 1;
            }
            Err(error) if error.kind() == ErrorKind::Conflict && self.prepare_retry().await => {}
            Err(error) => return Err(error.context(migration.title())),
        }
        Ok(())
    }

    async fn prepare_retry(&mut self) -> bool {
        match (self.roll_back().await, &self.attempts) {
            (Some(ended), Some(attempts)) => attempts.prepare_retry(&ended).await,
            _ => false,
        }
    }

    async fn roll_back(&mut self) -> Option<Transaction> {
        self.queue.clear();
        let transaction = self.transaction.take()?;
        transaction.rollback().await;
        if self.dry_run {
            self.done.clear();
        }
        Some(transaction)
    }

    async fn end(mut self) {
        self.roll_back().await;
        if let Some(lock) = self.lock {
            // A lost lock is harmless, because every write included its guard.
            _ = lock.release().await;
        }
    }
}

/// Runs the SQL and any function of `migration`, without committing.
pub(super) async fn run_migration(
    transaction: &Transaction,
    migration: &Migration,
    statements: Statements,
    defaults: ConnectionSettings,
) -> Result<()> {
    let keys = migration.keys_off.then_some(false);
    let settings = ConnectionSettings::default().with(ConnectionSetting::ForeignKeys, keys);
    transaction.call(move |state, _| state.begin_migration(settings.or(defaults))).await?;
    run_statements(transaction, statements).await?;
    match &migration.work {
        Work::Sql(_) => {}
        Work::Function(Some(function)) => {
            within(transaction, function(transaction.clone())).await?
        }
        Work::Function(None) => {
            let message = "an external migration has no function: run it with a Migrator";
            return Err(invalid_migration(message));
        }
    }
    let unchecked = transaction.call(|state, _| Ok(state.end_migration())).await?;
    check_references(transaction, &unchecked).await?;
    check_skipped_actions(transaction, &unchecked).await
}

/// Fails if rows have outlived a parent that was not rebuilt. They may be meant to go or to stay.
async fn check_skipped_actions(transaction: &Transaction, unchecked: &Unchecked) -> Result<()> {
    let exists = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE";
    for (parent, child) in &unchecked.skipped_actions {
        if transaction.query(exists, params![child.as_str()]).await?.is_empty() {
            continue;
        }
        let first_row = format!("SELECT 1 FROM {} LIMIT 1", quote(child));
        if !transaction.query(first_row, ()).await?.is_empty() {
            return Err(deferred_violation().with_advice(format!(
                "{parent} was dropped and not rebuilt, while rows of {child} referred to it. To run \
                 their ON DELETE action, run DELETE before DROP TABLE. To keep them as they are, \
                 begin with PRAGMA foreign_keys = OFF"
            )));
        }
    }
    Ok(())
}

async fn run_statements(transaction: &Transaction, statements: Statements) -> Result<()> {
    for (statement, origin) in statements.all {
        match transaction
            .call(move |state, limits| state.run_into(&statement, limits, Some(&mut |_| Ok(()))))
            .await
        {
            // It would tune only the connection, as `journal_mode` or `cache_size` do.
            Err(error) if error.code() == ErrorCode::ForbiddenPragma => {}
            result => _ = result.map_err(|e| origin.of(e))?,
        }
    }
    Ok(())
}

/// Fails if a row lacks its parent, after a migration that has done anything without foreign keys.
async fn check_references(transaction: &Transaction, unchecked: &Unchecked) -> Result<()> {
    let dropped_parents = &unchecked.dropped_parents;
    if !unchecked.were_keys_off && dropped_parents.is_empty() {
        return Ok(());
    }
    let sql =
        "SELECT min(\"table\"), parent, count(*) FROM pragma_foreign_key_check HAVING count(*) > 0";
    let rows = transaction.query(sql, ()).await?;
    let Some(row) = rows.get(0) else { return Ok(()) };
    let [table, parent] = [0, 1].map(|column| row[column].as_str().unwrap_or_default());
    let count = row[2].as_i64().unwrap_or(0);
    let advice = if dropped_parents.iter().any(|dropped| dropped.eq_ignore_ascii_case(parent)) {
        format!(
            "In a migration, DROP TABLE runs no ON DELETE action. To rebuild {parent}, copy all its \
             rows into a new table, drop it, and then rename the new one. To remove its rows with \
             those actions, run DELETE before DROP TABLE"
        )
    } else {
        "Delete or correct such rows in the migration: ON DELETE and ON UPDATE do nothing while \
         foreign keys are off"
            .to_owned()
    };
    Err(deferred_violation().with_advice(format!(
        "a row of {table} refers to one that {parent} does not have ({count} in all). {advice}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Node};

    #[tokio::test(flavor = "multi_thread")]
    async fn the_history_is_not_read_again_for_each_migration() {
        const COUNT: u64 = 30;
        let config = Config::new(":memory:").timeout(Duration::from_secs(60));
        let node = Node::open(config).await.unwrap();
        let create = |n| Migration::sql(n, "table", format!("CREATE TABLE t{n}(a)"));
        for dry_run in [true, false] {
            let options = MigrateOptions { dry_run, timeout: None };
            let mut run = Run::new(node.sibling(quorumlite_pages::MAIN), options);
            let all = Migrations::List((1..=COUNT).map(create).collect());
            let report = run.apply_pending(all).await.unwrap();
            let ran = if dry_run { report.pending } else { report.applied };
            assert_eq!(ran, Vec::from_iter(1..=COUNT));
            // Before the lock, with it, and at the end; and once more for each lost lock.
            assert!(run.history_reads < 10, "{} reads", run.history_reads);
            run.end().await;
        }
        node.close().await.unwrap();
    }
}
