//! [`PermissionSync`]: commits the modes and owners of this machine's files, or applies the cluster's.
//!
//! The commit that creates a database carries them. A later `chmod` or `chown` on a machine that runs
//! the application becomes a commit without pages, and one on a standby is undone. The system database
//! has the result, so snapshots and backups have it too.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_pages::proto::{Change, Commit, Permission};
use quorumlite_pages::store::Store;
use quorumlite_system::Fence;
use quorumlite_system::proto::Receipts;

use super::context::Context;
use super::runners::Runners;
use crate::codec;
use crate::commit::Committer;
use crate::write_lock::Acquirer;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The files are compared in at most this share of the time.
const CHECK_SHARE: u32 = 50;
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long a change waits for its database's write lock, before the next check tries again.
const LOCK_TIME: Duration = Duration::from_secs(1);

pub(crate) struct PermissionSync {
    context: Context,
    runners: Arc<Runners>,
    acquirer: Arc<Acquirer>,
    committer: Arc<Committer>,
    /// Is locked from a comparison until its commits have ended.
    checking: tokio::sync::Mutex<()>,
}

impl PermissionSync {
    pub(super) fn new(
        context: &Context,
        runners: &Arc<Runners>,
        acquirer: &Arc<Acquirer>,
        committer: &Arc<Committer>,
    ) -> Arc<PermissionSync> {
        Arc::new(PermissionSync {
            context: context.clone(),
            runners: runners.clone(),
            acquirer: acquirer.clone(),
            committer: committer.clone(),
            checking: tokio::sync::Mutex::default(),
        })
    }

    /// The receipts for a commit that makes the file at the path of `name` that database.
    pub(crate) async fn receipts_for_new(&self, name: &str) -> Result<Bytes> {
        if !self.context.store.places().has_place(name) {
            return Ok(Bytes::new());
        }
        let name = name.to_owned();
        let recorded = self.recorded();
        let describe = move |store: &Store| store.permissions().describe_new(&name, &recorded);
        let permissions = self.context.on_store(describe).await?;
        Ok(if self.may_commit() { receipts(permissions) } else { Bytes::new() })
    }

    /// Runs until it is dropped.
    pub(crate) async fn keep_checking(&self) {
        let mut changes = self.context.replica.consensus.system_database().watch_permissions();
        let mut previous = Duration::ZERO;
        while !self.context.store.places().is_empty() {
            _ = env::timeout(env::coalesced_delay(CHECK_INTERVAL), changes.changed()).await;
            let took = self.check().await.unwrap_or_default();
            // One slow comparison shows a busy machine, and not that there are many files.
            env::sleep(MAX_PAUSE.min(took.min(previous) * CHECK_SHARE)).await;
            previous = took;
        }
    }

    /// Gives the database `name` the cluster's permissions, without waiting for the next check.
    pub(crate) async fn apply_now(&self, name: String, deadline: Instant) -> Result<()> {
        // The system database gets an entry only after the files.
        self.context.replica.catch_up(self.context.store.state(&name).index, deadline).await?;
        let _checking = self.checking.lock().await;
        let is_source = self.is_source();
        let recorded = self.recorded();
        // The next check commits a change that was made here.
        let apply =
            move |store: &Store| _ = store.permissions().compare(&name, is_source, &recorded);
        self.context.on_store(apply).await
    }

    /// Whether the changes on this machine count.
    fn is_source(&self) -> bool {
        self.context.replica.has_only_copy() || !self.runners.is_empty()
    }

    /// Deals with every difference, and returns how long it took to find them.
    pub(super) async fn check(&self) -> Result<Duration> {
        let _checking = self.checking.lock().await;
        let is_source = self.is_source();
        let fence = self.runners.all().iter().find_map(|runner| runner.fence);
        let recorded = self.recorded();
        let compare = move |store: &Store| {
            let began = env::now();
            let keeper = store.permissions();
            keeper.forget_dropped(&recorded);
            let mut changed = Vec::new();
            for (name, _) in store.catalog() {
                let permissions = keeper.compare(&name, is_source, &recorded);
                changed.extend((!permissions.is_empty()).then_some((name, permissions)));
            }
            let took = env::since(began);
            keeper.save();
            (changed, took)
        };
        let (changed, took) = self.context.on_store(compare).await?;
        let recorded = self.recorded();
        for (name, mut permissions) in changed.into_iter().filter(|_| self.may_commit()) {
            // Another database in the same folder may have brought that along.
            permissions.retain(|it| recorded(&it.entry).as_ref() != Some(it));
            if !permissions.is_empty() {
                self.commit(&name, permissions.clone(), fence).await?;
                let note = move |store: &Store| store.permissions().note_committed(permissions);
                self.context.on_store(note).await?;
            }
        }
        Ok(took)
    }

    async fn commit(
        &self,
        name: &str,
        permissions: Vec<Permission>,
        fence: Option<Fence>,
    ) -> Result<()> {
        let ticket = self.acquirer.lock_settled(name, env::now() + LOCK_TIME).await?;
        let state = self.context.store.state(name);
        if !state.exists() {
            return Ok(());
        }
        let change = Change {
            database: name.to_owned(),
            base_version: state.version,
            base_checksum: state.checksum,
            ..Change::default()
        };
        let receipts = receipts(permissions);
        let commit =
            Commit { change: Some(change), keeps_lock: true, fence, receipts, ..Commit::default() };
        self.committer.submit(&ticket, commit, self.context.timeout)?.wait().await.map(drop)
    }

    fn may_commit(&self) -> bool {
        !self.context.replica.is_dial_out()
    }

    fn recorded(&self) -> impl Fn(&str) -> Option<Permission> + Send + use<> {
        let all = self.context.replica.consensus.system_database().watch_permissions();
        move |entry| all.borrow().get(entry).cloned()
    }
}

fn receipts(permissions: Vec<Permission>) -> Bytes {
    codec::encode(&Receipts { permissions, ..Receipts::default() })
}
