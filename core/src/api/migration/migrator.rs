//! [`Migrator`]: runs migrations whose functions are written in another language.
//!
//! Each external migration gets a function that sends its transaction to the migrator's caller, and
//! waits for the outcome. The calls that migrate therefore run unchanged.

use std::fmt;

use futures_util::FutureExt;
use futures_util::future::Fuse;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::status::MigrationProgress;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::databases::{CONCURRENCY, migrate_matching};
use super::definition::{Migration, Migrations, Work, invalid_migration};
use super::history::MigrationReport;
use super::run::MigrateOptions;
use crate::{Database, Node, Transaction};

/// The result of [`Migrator::next`].
#[derive(Debug)]
pub enum MigrationStep {
    /// Call this migration's function. If it fails, call [`Migrator::report_failure`].
    Call {
        /// The migration's version.
        version: u64,
        /// The function's argument.
        transaction: Transaction,
    },
    /// Another one of several databases is finished.
    Progress(MigrationProgress),
    /// The call has succeeded. Only the report of [`Database::migrator`] has any content.
    Done(MigrationReport),
}

/// A call that applies [external migrations](Migration::external), one step at a time. Nothing runs
/// before [`Migrator::next`]. Dropping it, or a step's future, rolls back uncommitted work and
/// releases the lock.
pub struct Migrator(Mutex<Option<Running>>);

struct Running {
    /// Ends by sending the last step.
    work: Fuse<Boxed<'static, ()>>,
    steps: mpsc::UnboundedReceiver<Message>,
    /// Takes the outcome of the function that the caller is running.
    reply: Option<Reply>,
    /// The step that has followed a failure, which the caller has not seen yet.
    unseen: Option<Message>,
}

type Reply = oneshot::Sender<Result<()>>;
type Message = (Result<MigrationStep>, Option<Reply>);
type Sender = mpsc::UnboundedSender<Message>;

impl Database {
    /// [`Database::migrate`] as a [`Migrator`].
    pub fn migrator(&self, migrations: Migrations, options: MigrateOptions) -> Migrator {
        Migrator::new(|steps| self.migrate(connect(migrations, steps), options))
    }
}

impl Node {
    /// [`Node::create_database`] as a [`Migrator`]. An empty list creates an empty database.
    pub fn database_creator(&self, name: &str, migrations: Migrations) -> Migrator {
        let node = self.clone();
        let name = name.to_owned();
        Migrator::new(|steps| {
            let is_empty = matches!(&migrations, Migrations::List(all) if all.is_empty());
            let migrations = (!is_empty).then(|| connect(migrations, steps));
            async move {
                node.create_database(&name, migrations).await?;
                Ok(MigrationReport::default())
            }
        })
    }

    /// [`Node::migrate_databases`] as a [`Migrator`].
    pub fn databases_migrator(&self, pattern: &str, migrations: Migrations) -> Migrator {
        let node = self.clone();
        let pattern = pattern.to_owned();
        // The caller runs one function at a time. The others would hold their write locks meanwhile.
        let concurrency = match &migrations {
            Migrations::List(all) if all.iter().any(is_external) => 1,
            _ => CONCURRENCY,
        };
        Migrator::new(|steps| {
            let migrations = connect(migrations, steps);
            let steps = steps.clone();
            let report = move |now| _ = steps.send((Ok(MigrationStep::Progress(now)), None));
            async move {
                migrate_matching(&node, &pattern, migrations, concurrency, report).await?;
                Ok(MigrationReport::default())
            }
        })
    }
}

impl Migrator {
    fn new<F>(start: impl FnOnce(&Sender) -> F) -> Migrator
    where
        F: Future<Output = Result<MigrationReport>> + Send + 'static,
    {
        let (sender, steps) = mpsc::unbounded_channel();
        let call = start(&sender);
        let work =
            boxed(async move { _ = sender.send((call.await.map(MigrationStep::Done), None)) });
        Migrator(Mutex::new(Some(Running { work: work.fuse(), steps, reply: None, unseen: None })))
    }

    /// Commits the function of the previous step, if there was one, and runs up to the next step.
    ///
    /// # Errors
    /// Those of the call that this stands for. An error closes the migrator.
    pub fn next(&self) -> impl Future<Output = Result<MigrationStep>> + Send {
        boxed(async move {
            let mut slot = self.0.lock().await;
            let mut running = slot.take().ok_or_else(closed)?;
            let (step, reply) = running.advance(Ok(())).await;
            running.reply = reply;
            if matches!(step, Ok(MigrationStep::Call { .. } | MigrationStep::Progress(_))) {
                *slot = Some(running);
            }
            step
        })
    }

    /// Rolls back the function of the previous step, which has failed with `message`.
    ///
    /// Returns true if [`Migrator::next`] continues, with a retry after a conflict or with another
    /// database. Otherwise the migrator is closed, and the caller reports its own error.
    pub fn report_failure(
        &self,
        message: String,
        is_conflict: bool,
    ) -> impl Future<Output = bool> + Send {
        let code = if is_conflict { ErrorCode::Conflict } else { ErrorCode::ConfigMigration };
        boxed(async move {
            let mut slot = self.0.lock().await;
            let Some(mut running) = slot.take() else { return false };
            let message = running.advance(Err(Error::new(code, message))).await;
            if message.0.is_ok() {
                running.unseen = Some(message);
                *slot = Some(running);
            }
            slot.is_some()
        })
    }

    /// Rolls back uncommitted work and releases the lock. Idempotent.
    pub fn close(&self) -> impl Future<Output = ()> + Send {
        boxed(async move {
            let Some(mut running) = self.0.lock().await.take() else { return };
            if let Some((_, reply)) = running.unseen.take() {
                running.reply = reply;
            }
            // Only a run that waits for a function has anything to undo.
            if running.reply.is_some() {
                _ = running.advance(Err(Error::closed())).await;
            }
        })
    }
}

impl Running {
    /// Passes `outcome` to the waiting function, if there is one, and returns the next step.
    async fn advance(&mut self, outcome: Result<()>) -> Message {
        if let Some(unseen) = self.unseen.take() {
            return unseen;
        }
        if let Some(reply) = self.reply.take() {
            _ = reply.send(outcome);
        }
        loop {
            tokio::select! {
                biased;
                message = self.steps.recv() => return message.unwrap_or((Err(closed()), None)),
                () = &mut self.work => {}
            }
        }
    }
}

fn is_external(migration: &Migration) -> bool {
    matches!(migration.work, Work::Function(None))
}

/// Gives each external migration a function that asks the migrator's caller to run it.
fn connect(migrations: Migrations, steps: &Sender) -> Migrations {
    let Migrations::List(mut all) = migrations else { return migrations };
    for migration in all.iter_mut().filter(|migration| is_external(migration)) {
        let version = migration.version;
        let steps = steps.clone();
        let ask = move |transaction| {
            let (reply, outcome) = oneshot::channel();
            _ = steps.send((Ok(MigrationStep::Call { version, transaction }), Some(reply)));
            outcome.map(|outcome| outcome.unwrap_or_else(|_| Err(Error::closed())))
        };
        migration.work = Migration::function(version, "", ask).work;
    }
    Migrations::List(all)
}

fn closed() -> Error {
    invalid_migration("the migrator is closed")
}

impl fmt::Debug for Migrator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Migrator").finish_non_exhaustive()
    }
}
