//! Decides what to do with a file that differs from the log, and runs the store's periodic work.
//!
//! | the file | while the active instance runs here | otherwise |
//! |---|---|---|
//! | is new | is adopted | is adopted |
//! | was replaced or changed | is adopted in place of the database | is damaged, unless the only member had sealed it |
//! | was deleted | drops the database | is damaged |
//!
//! A damaged file is fetched from another node. If it may have another program's data, it is kept aside.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::ChangeEncoder;
use quorumlite_pages::proto::{Change, Commit, FetchRequest, Opened};
use quorumlite_pages::store::{Found, Store};
use quorumlite_sqlite::prepare_plain_file;
use quorumlite_system::Fence;

use super::commits::result_of;
use super::{Databases, load_receipt};
use crate::consensus::{codec, fetch_database, with_callback};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// On average, a check looks at no more closed files than this. Opening one checks it too.
const CLOSED_PER_CHECK: usize = 200;
/// The log is kept for about this long before the files are synced.
const SYNC_INTERVAL: Duration = Duration::from_secs(2);
/// The places are searched for new files in at most this share of the time.
const SCAN_SHARE: u32 = 50;
/// A file that nobody has opened is left alone for this long, because it may still be changing.
const SETTLE_TIME: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the only copy of a database is tried again after the file system has reported an error.
const DISK_ERROR_TIME: Duration = Duration::from_secs(1);
/// This node may take this long to catch up with one that asks for pages.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// What goes into the log for a file.
enum Action {
    /// Whether it replaces a database, and must first pass a check.
    Adopt(bool),
    Drop,
}

impl Databases {
    /// Makes the file of `name` readable.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES` if no node has a sound copy; why it could not be adopted or repaired in time.
    pub(super) async fn open(self: &Arc<Self>, name: &str, deadline: Instant) -> Result<Opened> {
        let mut failing_since = None;
        loop {
            if let Ok(Found::Ready(opened)) = self.inspect(name).await {
                return Ok(opened);
            }
            let owned = name.to_owned();
            // A dial-out replica may be offline, and so cannot wait until it has caught up.
            let is_dial_out = self.replica.is_dial_out();
            let open_as_applied = move |store: &Store| match store.open_during_fetch(&owned) {
                None if is_dial_out => store.open_before_creation(&owned),
                opened => opened,
            };
            if let Some(opened) = self.on_store(open_as_applied).await? {
                return Ok(opened);
            }
            match self.reconcile(name, deadline).await {
                Ok(()) if env::now() < deadline + self.timeout => {}
                Ok(()) => return Err(quorumlite_pages::Error::Locked.into()),
                // No other node can take over, and the caller may have no deadline.
                Err(e)
                    if is_disk_error(&e)
                        && self.replica.has_only_copy()
                        && env::since(*failing_since.get_or_insert_with(env::now))
                            >= DISK_ERROR_TIME =>
                {
                    return Err(e.with_retryable(false));
                }
                Err(e)
                    if e.retryable()
                        && !matches!(e.code(), ErrorCode::OutOfResources | ErrorCode::Offline)
                        && env::now() < deadline =>
                {
                    env::sleep(RETRY_INTERVAL).await
                }
                Err(e) => return Err(e),
            }
        }
    }

    async fn inspect(&self, name: &str) -> Result<Found> {
        let name = name.to_owned();
        self.on_store(move |store| store.inspect(&name)).await?
    }

    pub(super) async fn on_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T> {
        let store = self.store.clone();
        blocking(move || Ok(work(&store))).await
    }

    /// Makes one attempt to bring the file of `name` and the log into agreement.
    async fn reconcile(self: &Arc<Self>, name: &str, deadline: Instant) -> Result<()> {
        // After a power cut, the file may have commits that this node has not applied again yet.
        self.refresh(Consistency::Linearizable, deadline).await?;
        let mut found = self.inspect(name).await;
        if matches!(found, Ok(Found::New)) {
            let owned = name.to_owned();
            self.on_store(move |store| store.drop_leftover(&owned)).await??;
            found = self.inspect(name).await;
        }
        if self.action(&found).is_some() {
            let _adoption = self.adoptions.read().await;
            let ticket = self.lock_settled(name, deadline).await?;
            found = self.inspect(name).await;
            if let Some((action, fence)) = self.action(&found) {
                let commit = async |change: Change| {
                    let receipts = if change.is_chunk { Bytes::new() } else { load_receipt() };
                    let commit = Commit {
                        change: Some(change),
                        keeps_lock: true,
                        fence,
                        receipts,
                        ..Commit::default()
                    };
                    self.check_space(&commit)?;
                    result_of(&self.submit(&ticket, commit, self.timeout)?).await.map(drop)
                };
                let (store, name) = (self.store.clone(), name.to_owned());
                match action {
                    Action::Drop => {
                        return commit(ChangeEncoder::drop(&name, store.state(&name))?).await;
                    }
                    Action::Adopt(checks) => {
                        let adopt = move |send: &dyn Fn(Change) -> Result<()>| {
                            store.adopt(&name, |path| prepare_plain_file(path, checks), send)
                        };
                        match with_callback(adopt, commit).await {
                            Err(e)
                                if checks
                                    && matches!(
                                        e.code(),
                                        ErrorCode::CorruptionPages | ErrorCode::SQLITE_NOTADB
                                    ) => {}
                            adopted => return adopted,
                        }
                    }
                }
            }
        }
        match found {
            Ok(Found::Ready(_) | Found::New) => Ok(()),
            Err(error) if !self.needs_copy(name, &error) => Err(error),
            Ok(Found::Deleted(error) | Found::Changed { error, .. }) | Err(error) => {
                let findings = &self.replica.file_faults.findings;
                findings.send_if_modified(|it| it.damaged.insert(name.to_owned()));
                self.repair(name, error).await?;
                findings.send_modify(|it| it.repairs += u64::from(it.damaged.remove(name)));
                Ok(())
            }
        }
    }

    /// Whether only a copy from another node helps against the problem `error` of `name`.
    fn needs_copy(&self, name: &str, error: &Error) -> bool {
        let is_replaceable = self.store.has_bad_sector(name) && !self.replica.has_only_copy();
        error.kind() == ErrorKind::Corruption || is_replaceable
    }

    /// The table at the top of this file. An action has the fence of the active instance.
    fn action(&self, found: &Result<Found>) -> Option<(Action, Option<Fence>)> {
        // A dial-out replica has no fence. An `rm` of the data directory too must not reach other nodes.
        let may_be_active = || {
            !self.replica.is_dial_out() && self.replica.consensus.database().check_files().is_ok()
        };
        let active = self.active.borrow().first().copied().filter(|_| may_be_active());
        match found {
            Ok(Found::New) => Some((Action::Adopt(false), None)),
            Ok(Found::Deleted(_)) => Some((Action::Drop, active?)),
            Ok(Found::Changed { is_recent: true, .. }) if active.is_some() => {
                Some((Action::Adopt(true), active?))
            }
            Ok(Found::Changed { was_sealed, .. })
                if *was_sealed && self.replica.has_only_copy()
                    || InjectedBug::AdoptChangedFile.is_active() =>
            {
                Some((Action::Adopt(true), None))
            }
            _ => None,
        }
    }

    /// Fetches the file of `name`, which has the problem `error`.
    async fn repair(&self, name: &str, error: Error) -> Result<()> {
        // The whole data directory may have been moved.
        self.replica.consensus.database().check_files()?;
        let owned = name.to_owned();
        if self.on_store(move |store| store.reject(&owned)).await? {
            return Ok(());
        }
        let (target, progress) = ((name, 0), &|_, _| {});
        let fetched = match self.replica.uplink.as_ref().map(|uplink| uplink.connection()) {
            _ if self.replica.has_only_copy() => return Err(self.explain(error)),
            Some(Some(member)) => fetch_database(&self.store, target, &[&*member], progress).await,
            Some(None) => Err(self.replica.no_leader()),
            None => {
                fetch_database(
                    &self.store,
                    target,
                    &self.replica.consensus.other_sources(),
                    progress,
                )
                .await
            }
        };
        fetched.map_err(|cause| {
            // The user must free space then, and not look for a backup.
            if cause.code() == ErrorCode::SQLITE_FULL {
                return cause;
            }
            let error = error.with_advice(format_args!(
                "no other node has provided a copy ({})",
                cause.message()
            ));
            error.with_retryable(cause.kind() != ErrorKind::Corruption)
        })
    }

    /// Adds what the user can do about the problem `error`.
    pub(super) fn explain(&self, error: Error) -> Error {
        match (error.kind(), self.replica.has_only_copy()) {
            (ErrorKind::Corruption, true) => error.with_advice(format_args!(
                "no other node has a copy, and nothing was changed. Put the right file back or restore a \
                 backup. To continue with the files as they are, stop the application and move {} away",
                self.store.places().dir().display()
            )),
            (ErrorKind::Corruption, false) => error.with_advice("this node will replicate the change or fetch a sound copy"),
            _ => error,
        }
    }

    /// Deals with the files that have a problem, or that other programs touched at least `delay` ago.
    pub(super) async fn check_files(
        self: &Arc<Self>,
        delay: Duration,
        includes_closed: bool,
    ) -> Result<()> {
        let mut names = self.on_store(move |store| store.find_touched(includes_closed)).await?;
        if !names.is_empty() {
            env::sleep(delay).await;
        }
        names.extend(self.store.problems().into_iter().map(|(name, _)| name));
        let patience = if self.active.borrow().is_empty() { CHECK_INTERVAL } else { self.timeout };
        for name in names {
            // The failure stays the database's problem.
            _ = self.reconcile(&name, env::now() + patience).await;
        }
        Ok(())
    }

    /// Adopts the SQLite files in the places that have not changed for `min_age`.
    ///
    /// # Errors
    /// That of the first file that was not adopted.
    pub(super) async fn adopt_new_files(self: &Arc<Self>, min_age: Duration) -> Result<()> {
        let mut result = Ok(());
        for name in self.on_store(move |store| store.find_new(min_age)).await? {
            let patience = if min_age.is_zero() { self.timeout } else { CHECK_INTERVAL };
            result = result.and(self.open(&name, env::now() + patience).await.map(drop));
        }
        result
    }

    /// Waits until no other member is adopting the files with which it has started. The application
    /// would otherwise find no database, and create an empty one in its place.
    pub(super) async fn await_adoptions(&self) {
        let (mut deadline, mut is_expected) = (env::now() + self.timeout, false);
        while !self.replica.is_dial_out() && env::now() < deadline {
            let others: Vec<_> = self.replica.consensus.membership.others().collect();
            let answers = join_all(others.iter().map(|it| self.peers.ping_member(it))).await;
            // A member that is down must not delay the start of a cluster that has its databases.
            is_expected |= self.store.find(|_| true).is_none();
            if answers.iter().flatten().any(|answer| answer.is_adopting) {
                (deadline, is_expected) = (env::now() + self.timeout, true);
            } else if !is_expected || answers.iter().all(Option::is_some) {
                return;
            }
            env::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn keep_checking(self: &Arc<Self>) {
        let mut next_scan = env::now();
        for round in 0_usize.. {
            self.pause(CHECK_INTERVAL).await;
            let includes_closed = round.is_multiple_of(1 + self.store.len() / CLOSED_PER_CHECK);
            _ = self.check_files(SETTLE_TIME, includes_closed).await;
            if env::now() >= next_scan && !self.active.borrow().is_empty() {
                let begun = env::now();
                if let Err(error) = self.adopt_new_files(SETTLE_TIME).await {
                    tracing::warn!(%error, "a new file is not replicated yet");
                }
                next_scan = env::now() + (env::since(begun) * SCAN_SHARE).min(60 * CHECK_INTERVAL);
            }
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn keep_syncing(&self) {
        loop {
            self.pause(SYNC_INTERVAL).await;
            _ = self.on_store(Store::sync).await;
        }
    }

    /// Waits for `interval`. A node without work waits for more, since a phone should not wake up for it.
    async fn pause(&self, interval: Duration) {
        let (mut applied, mut activity) =
            (self.replica.consensus.apply.applied(), self.activity.subscribe());
        applied.mark_unchanged();
        let is_watched = !self.store.places().is_empty() || self.replica.server.is_some();
        if !is_watched && !self.store.has_work() {
            tokio::select! {
            biased;
            _ = applied.changed() => {}
            _ = activity.changed() => {}
            }
        }
        env::sleep(env::coalesced_delay(interval)).await;
    }

    /// Answers a node that asks for pages, which is `device` if it is a dial-out replica.
    pub(crate) async fn serve_pages(&self, body: Bytes, device: Option<u64>) -> Result<Bytes> {
        let request: FetchRequest = codec::decode(body, "a request for pages")?;
        self.replica.wait_applied(request.min_index, env::now() + CATCH_UP_TIMEOUT).await?;
        self.on_store(move |store| store.serve(&request, device))
            .await?
            .map(|response| codec::encode(&response))
    }
}

/// Whether the file system has refused an operation. A file that is locked or being copied has no such cause.
fn is_disk_error(error: &Error) -> bool {
    error.code() == ErrorCode::DatabaseUnavailable && std::error::Error::source(error).is_some()
}
