//! [`Reconciler`]: gathers the facts about a file, asks the [rules](super::rules), and carries out
//! their answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::proto::{Access, Runner, Supervise};
use quorumlite_pages::store::{Difference, Examined, Finding, Found};
use quorumlite_system::Fence;
use tokio::sync::RwLock;

use super::adopter::Adopter;
use super::context::Context;
use super::disputes::DisputeExchange;
use super::repair::Repairer;
use super::rules::{Action, Circumstances, decide};
use super::runners::Runners;
use crate::commit::gates::{Gates, Subject, exclusive};
use crate::write_lock::Acquirer;

pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// One call gives up if the files keep changing for this many steps.
const MAX_STEPS: usize = 200;
/// Another program may be about to fill an empty file, as `git` and `cp` do.
const FILL_TIME: Duration = Duration::from_millis(500);

pub(super) struct Reconciler {
    context: Context,
    acquirer: Arc<Acquirer>,
    runners: Arc<Runners>,
    adopter: Arc<Adopter>,
    repairer: Arc<Repairer>,
    disputes: Arc<DisputeExchange>,
    /// Only one task at a time acts on the file of a database.
    gates: Gates,
    /// Is read-locked while a change to a file is being committed.
    committing: RwLock<()>,
}

pub(super) enum Reconciled {
    /// The file agrees with the log.
    Agrees,
    /// The file is not replicated, and stays so.
    NotReplicated,
}

/// The next thing to do about a file.
struct Step {
    /// The database concerned. After a rename, that is the old name.
    name: String,
    difference: Difference,
    file: Examined,
    action: Action,
    /// The fence of the command to which the action is credited.
    fence: Option<Fence>,
    /// The database's problem, unless the file is new.
    problem: Option<Error>,
}

impl Step {
    fn new_name(&self) -> Option<&str> {
        if let Difference::RenamedTo(name) = &self.difference { Some(name) } else { None }
    }

    /// Sorted, so that two steps cannot wait for each other's locks.
    fn names(&self) -> BTreeSet<&str> {
        std::iter::once(self.name.as_str()).chain(self.new_name()).collect()
    }

    fn is_same(&self, other: &Step) -> bool {
        self.name == other.name
            && self.difference == other.difference
            && self.action == other.action
            && self.file == other.file
    }
}

impl Reconciler {
    pub(super) fn new(
        context: &Context,
        acquirer: &Arc<Acquirer>,
        runners: &Arc<Runners>,
        adopter: &Arc<Adopter>,
        repairer: &Arc<Repairer>,
        disputes: &Arc<DisputeExchange>,
    ) -> Arc<Reconciler> {
        Arc::new(Reconciler {
            context: context.clone(),
            acquirer: acquirer.clone(),
            runners: runners.clone(),
            adopter: adopter.clone(),
            repairer: repairer.clone(),
            disputes: disputes.clone(),
            gates: Gates::default(),
            committing: RwLock::default(),
        })
    }

    /// Waits for the commits of changed files that have begun.
    pub(super) async fn await_commits(&self) {
        drop(self.committing.write().await);
    }

    /// Brings the file of `name` and the log into agreement. `access` is set if a connection is
    /// opening the file.
    pub(super) async fn reconcile(
        self: &Arc<Self>,
        name: &str,
        access: Option<Access>,
        deadline: Instant,
    ) -> Result<Reconciled> {
        // After a power cut, the file may have commits that this node has not applied again yet.
        self.context.refresh(deadline).await?;
        let filled_by = env::now() + FILL_TIME;
        let mut has_restored = false;
        for _ in 0..MAX_STEPS {
            let Some(step) = self.plan(name, access).await? else { return Ok(Reconciled::Agrees) };
            match step.action {
                Action::Leave => return Ok(Reconciled::NotReplicated),
                Action::Refuse => {
                    if step.difference == Difference::NewAfterDrop && !self.runners.is_empty() {
                        self.disputes.begin(&step.name).await?;
                    }
                    return Err(self.repairer.refuse(&step.name, step.problem));
                }
                _ if step.file.is_empty
                    && access != Some(Access::Create)
                    && env::now() < filled_by =>
                {
                    env::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                // A repair that has not helped is not repeated at once.
                Action::Restore if has_restored => break,
                _ => self.take_step(&step, name, access, deadline).await?,
            }
            has_restored = step.action == Action::Restore && step.name == name;
        }
        Err(in_progress())
    }

    /// Carries `step` out, unless the facts about the file of `name` change while it waits for its
    /// locks.
    async fn take_step(
        self: &Arc<Self>,
        step: &Step,
        name: &str,
        access: Option<Access>,
        deadline: Instant,
    ) -> Result<()> {
        let names = step.names().into_iter();
        let subjects = exclusive(names.map(|name| Subject::Database(name.to_owned())));
        let entered = env::timeout_at(deadline, self.gates.enter(subjects)).await;
        let _entered = entered.map_err(|_| in_progress())?;
        let mut tickets = Vec::new();
        let mut _committing = None;
        if step.action != Action::Restore {
            _committing = Some(self.committing.read().await);
            for name in step.names() {
                tickets.push(self.acquirer.lock_settled(name, deadline).await?);
            }
        }
        if !self.plan(name, access).await?.is_some_and(|now| now.is_same(step)) {
            return Ok(());
        }
        tickets.sort_by_key(|ticket| ticket.name != step.name);
        let committed = match (step.action, &tickets[..]) {
            (Action::Drop, [ticket]) => self.adopter.commit_deletion(ticket, step.fence).await,
            (Action::Adopt, [ticket]) => {
                self.adopter.commit_file(ticket, step.file, step.fence).await
            }
            (Action::Rename, [old, new]) => {
                self.adopter.commit_rename(old, new, step.file, step.fence).await
            }
            _ => return self.restore(step).await,
        };
        drop(tickets);
        match committed {
            Err(error) if step.problem.is_some() && is_bad_file(&error) => self.restore(step).await,
            committed => committed,
        }
    }

    async fn restore(&self, step: &Step) -> Result<()> {
        self.repairer.restore(&step.name, step.new_name(), step.file, step.problem.clone()).await
    }

    /// Returns `None` if the file of `name` agrees with the log.
    async fn plan(self: &Arc<Self>, name: &str, access: Option<Access>) -> Result<Option<Step>> {
        let reconciler = self.clone();
        let name = name.to_owned();
        blocking(move || reconciler.plan_blocking(&name, access)).await
    }

    fn plan_blocking(&self, opened: &str, access: Option<Access>) -> Result<Option<Step>> {
        // Without the writer that `inspect` opens, `examine` takes a damaged file for a foreign one.
        let _pin = self.context.store.replicas().pin(opened);
        let mut found = self.context.store.inspect(opened);
        if let Ok(Found::New) = found {
            self.context.store.repair().drop_leftover(opened)?;
            found = self.context.store.inspect(opened);
        }
        if let Ok(Found::Ready(_)) = found {
            return Ok(None);
        }
        let name = self.first_to_rename(opened);
        let _other_pin = self.context.store.replicas().pin(&name);
        if name != opened {
            found = self.context.store.inspect(&name);
        }
        let finding = match &found {
            Ok(Found::Ready(_)) => return Err(in_progress()),
            // Whatever is at the old path does not matter then.
            Err(_) if self.context.store.watcher().new_name_of(&name).is_some() => {
                self.context.store.watcher().examine(&name)?
            }
            Err(error) if error.kind() != ErrorKind::Corruption => {
                if !self.context.store.replicas().has_bad_sector(&name)
                    || self.context.replica.has_only_copy()
                {
                    return Err(error.clone());
                }
                let file = Examined::at(&self.context.store.places().paths(&name).database);
                Finding { difference: Difference::Damaged, is_recent: false, file }
            }
            _ => self.context.store.watcher().examine(&name)?,
        };
        // Someone who removes or moves the data directory too does not mean to change the database.
        self.context.replica.consensus.system_database().check_files()?;
        let (circumstances, fence) =
            self.circumstances(&name, &finding, access.filter(|_| name == opened));
        let action = decide(&finding.difference, circumstances);
        Ok(Some(Step {
            name,
            difference: finding.difference,
            file: finding.file,
            action,
            fence,
            problem: found.err(),
        }))
    }

    /// The database to deal with first: the one whose file is now at the path of `name`, or else
    /// `name`. If that was renamed onto a database that was itself renamed, as in a rotation, it is
    /// the last one.
    fn first_to_rename(&self, name: &str) -> String {
        let path = self.context.store.places().paths(name).database;
        let mut current =
            self.context.store.watcher().old_name_of(&path).unwrap_or_else(|| name.to_owned());
        let mut visited = BTreeSet::from([current.clone()]);
        while let Some(next) = self.context.store.watcher().new_name_of(&current)
            && visited.insert(next.clone())
            && self.context.store.inspect(&next).is_err()
            && self.context.store.watcher().new_name_of(&next).is_some()
        {
            current = next;
        }
        current
    }

    fn circumstances(
        &self,
        name: &str,
        finding: &Finding,
        access: Option<Access>,
    ) -> (Circumstances, Option<Fence>) {
        let places = self.context.store.places();
        let runners = self.runners.all();
        let rank =
            |runner: &&Supervise| (runner.runner() == Runner::Command, runner.fence.is_some());
        let first = runners.iter().max_by_key(rank).copied().unwrap_or_default();
        let mut circumstances = Circumstances {
            is_standalone: self.context.is_standalone()
                || InjectedBug::AdoptChangedFile.is_active(),
            runner: first.runner(),
            // A dial-out replica has no fence.
            is_recent: finding.is_recent && !self.context.replica.is_dial_out(),
            adopts_replaced: runners.iter().any(|runner| runner.adopts_replaced),
            is_named: places.names_file(name),
            access,
        };
        if !places.has_place(name) {
            // The data directory belongs to the program that has opened the node.
            circumstances.runner = Runner::Library;
            circumstances.is_recent = false;
            circumstances.access = access.and(Some(Access::Write));
        }
        (circumstances, first.fence)
    }
}

pub(super) fn is_bad_file(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::CorruptionPages | ErrorCode::SQLITE_NOTADB)
}

fn in_progress() -> Error {
    let message = "the node is dealing with a change of the database's file: retry later";
    Error::new(ErrorCode::DatabaseUnavailable, message)
}
