//! [`Checker`]: looks at the files once a second, and whenever a command of `quorumlite run` starts
//! or ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::markers;
use quorumlite_pages::proto::{Runner, Supervise};
use quorumlite_pages::store::{Store, Watch};
use tokio::sync::watch;

use super::context::Context;
use super::coverage;
use super::permissions::PermissionSync;
use super::reconcile::Reconciler;
use super::runners::Runners;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// On average, a check looks at no more idle files than this. Opening one checks it too.
const IDLE_PER_CHECK: usize = 200;
/// The log is kept for about this long before the files are synced.
const SYNC_INTERVAL: Duration = Duration::from_secs(2);
/// The places are searched for new files in at most this share of the time.
const SCAN_SHARE: u32 = 50;
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// Unless it is opened, a changed file is judged only if it looks the same at the next check.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// A database outside the places that is gone sooner than this was a temporary one.
const TEMPORARY_TIME: Duration = Duration::from_secs(3);

pub(crate) struct Checker {
    context: Context,
    runners: Arc<Runners>,
    reconciler: Arc<Reconciler>,
    permissions: Arc<PermissionSync>,
    /// Signals that a file was opened or closed, which may leave work to do.
    activity: watch::Sender<()>,
    /// The SQLite files in the places that were not replicated at the last search.
    pub(super) unreplicated: Mutex<BTreeSet<String>>,
    /// Why the last [`coverage::check`] has failed.
    pub(super) uncovered: Mutex<Option<String>>,
}

impl Checker {
    pub(super) fn new(
        context: &Context,
        runners: &Arc<Runners>,
        reconciler: &Arc<Reconciler>,
        permissions: &Arc<PermissionSync>,
    ) -> Arc<Checker> {
        Arc::new(Checker {
            context: context.clone(),
            runners: runners.clone(),
            reconciler: reconciler.clone(),
            permissions: permissions.clone(),
            activity: watch::Sender::default(),
            unreplicated: Mutex::default(),
            uncovered: Mutex::default(),
        })
    }

    /// Wakes the regular checks, because a file was opened or closed.
    pub(crate) fn note_activity(&self) {
        self.activity.send_replace(());
    }

    /// Answers a [`Supervise`]. `current` is what the same connection has announced before.
    pub(crate) async fn supervise(
        &self,
        request: Supervise,
        current: &mut Option<Supervise>,
    ) -> Result<()> {
        // Whatever has happened until now is judged by what was running then.
        let has_others = self.runners.all().len() > usize::from(current.is_some());
        self.check_files(if has_others { SETTLE_TIME } else { Duration::ZERO }, true).await?;
        // The regular check repeats a commit that has failed.
        _ = self.permissions.check().await;
        if current.is_some() {
            // A commit that another task has begun needs the fence until it ends.
            self.reconciler.await_commits().await;
            self.context.on_store(|store| store.written().report(Duration::ZERO)).await?;
        }
        let next = Some(request).filter(|request| request.runner() != Runner::None);
        if next.is_some() && self.runners.is_empty() {
            self.context.on_store(|store| store.watcher().forget_recent_changes()).await?;
        }
        // `run` watches this folder.
        self.context.on_store(Store::note_use).await?;
        if next.is_some() {
            // The watch is still on if this node has taken over from another process.
            self.context.on_store(|store| store.undecided().end_watch([])).await?;
        }
        if request.is_instance {
            self.check_coverage().await?;
            self.set_leftovers_aside().await?;
        }
        self.runners.replace(current, next);
        Ok(())
    }

    /// Runs [`coverage::check`], and keeps its result for the status.
    pub(super) async fn check_coverage(&self) -> Result<()> {
        let checked = coverage::check(&self.context).await;
        *self.uncovered.lock() = checked.as_ref().err().map(|error| error.message().to_owned());
        checked
    }

    /// The application must not find databases that it did not have on the previous machine.
    async fn set_leftovers_aside(&self) -> Result<()> {
        if self.context.on_store(|store| markers::ran_last(store.places().dir())).await? {
            return Ok(());
        }
        if !self.context.replica.has_only_copy() && !self.context.replica.is_dial_out() {
            self.context.refresh(self.context.deadline()).await?;
            let set_aside = |store: &Store| {
                let mut leftovers = store.watcher().find_new(store.places());
                for (name, _) in store.undo().disputes() {
                    leftovers.remove(&name);
                }
                leftovers.iter().try_for_each(|name| store.repair().set_aside_foreign(name))
            };
            self.context.on_store(set_aside).await??;
        }
        self.context.on_store(|store| markers::set_ran_last(store.places().dir(), true)).await?
    }

    /// Deals with the files that have a problem, and have not changed for `settle_time`.
    pub(super) async fn check_files(
        &self,
        settle_time: Duration,
        includes_idle: bool,
    ) -> Result<()> {
        let names = self
            .context
            .on_store(move |store| store.watcher().find_suspects(settle_time, includes_idle))
            .await?;
        let patience = if self.runners.is_empty() { CHECK_INTERVAL } else { self.context.timeout };
        for name in names {
            // The failure stays the database's problem.
            _ = self.reconciler.reconcile(&name, None, env::now() + patience).await;
        }
        Ok(())
    }

    /// Runs until it is dropped.
    pub(crate) async fn keep_checking(&self) {
        _ = self.context.on_store(|store| store.kept().find_earlier()).await;
        let has_places = !self.context.store.places().is_empty();
        let mut next_scan = env::now();
        for round in 0..=usize::MAX {
            self.pause(CHECK_INTERVAL).await;
            let includes_idle =
                round.is_multiple_of(1 + self.context.store.known_databases() / IDLE_PER_CHECK);
            _ = self.check_files(SETTLE_TIME, includes_idle).await;
            if has_places && self.runners.has_application() {
                _ = self.check_coverage().await;
            } else if self.is_returning() && self.runners.is_complete() {
                // No application is coming that would end the watch.
                _ = self.context.on_store(|store| store.undecided().end_watch([])).await;
            }
            if has_places && env::now() >= next_scan {
                let begun = env::now();
                let scan = |store: &Store| {
                    store.written().report(TEMPORARY_TIME);
                    store.watcher().find_new(store.places())
                };
                let names = self.context.on_store(scan).await.unwrap_or_default();
                *self.unreplicated.lock() = names;
                next_scan = env::now() + MAX_SCAN_INTERVAL.min(env::since(begun) * SCAN_SHARE);
            }
        }
    }

    /// Whether peers are about to join, and can copy a changed file only once it has been adopted.
    pub(crate) fn must_check_before_joins(&self) -> bool {
        let beginning = self.context.beginning;
        let has_places = !self.context.store.places().is_empty();
        has_places && beginning.is_joined_by_peers() && beginning.accepts_changes()
    }

    /// See [`Checker::must_check_before_joins`]. The node need not have opened yet.
    pub(crate) async fn check_before_joins(&self) {
        while self.is_returning() {
            if self.context.refresh(env::now() + CHECK_INTERVAL).await.is_ok() {
                _ = self.check_files(Duration::ZERO, true).await;
            }
            env::sleep(CHECK_INTERVAL).await;
        }
    }

    fn is_returning(&self) -> bool {
        self.context.store.undecided().watch() == Some(Watch::Return)
    }

    /// Runs until it is dropped.
    pub(crate) async fn keep_syncing(&self) {
        loop {
            self.pause(SYNC_INTERVAL).await;
            _ = self.context.on_store(Store::sync).await;
        }
    }

    /// Waits for `interval`. A node without work waits for more, since a phone should not wake up
    /// for it.
    async fn pause(&self, interval: Duration) {
        let mut applied = self.context.replica.consensus.apply.applied();
        let mut activity = self.activity.subscribe();
        applied.mark_unchanged();
        let is_watched =
            !self.context.store.places().is_empty() || self.context.replica.server.is_some();
        if !is_watched && !self.context.store.has_work() {
            tokio::select! {
                biased;
                _ = applied.changed() => {}
                _ = activity.changed() => {}
            }
        }
        env::sleep(env::coalesced_delay(interval)).await;
    }
}
