//! [`BackupService`]: the status and shutdown of automatic backups. The leader uploads them in
//! [`shipper`](super::shipper), and the other members follow in [`watch`](super::watch).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::backoff::Backoff;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::sync::Mutex;
use tokio_util::task::TaskTracker;

use crate::peers::Peers;
use crate::proto::BackupReport;
use crate::replica::Replica;
use quorumlite_archive::{Archive, Backups, Catalog, Marker, StoredBackup};
use quorumlite_consensus::Consensus;

/// How long shutdown waits for the final upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long opening and closing wait for a check of the store, which may be unreachable.
pub(super) const STORE_WAIT: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Each attempt at a full backup copies the database.
const BASE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));

/// The state that a node's backup tasks share.
pub struct BackupService {
    pub(super) consensus: Arc<Consensus>,
    pub(super) replica: Arc<Replica>,
    pub(super) peers: Arc<Peers>,
    pub(super) events: Events,
    /// The store, from the start of automatic backups until shutdown.
    pub(super) destination: Mutex<Option<Destination>>,
    pub(super) progress: Mutex<Progress>,
    /// This node's probe, once it is in the store: see [`sharing`](super::sharing).
    pub(super) probe: Mutex<Option<(Arc<Archive>, String)>>,
    /// Requests a final upload.
    pub(super) closing: Cancel,
    /// Aborts all backup work.
    pub(super) cancel: Cancel,
    /// The tasks that use the node's files.
    pub(super) tasks: TaskTracker,
}

#[derive(Default)]
pub(super) struct Progress {
    /// The folder in the store, once the leader has chosen it.
    pub timeline: Option<String>,
    pub index: u64,
    /// The time of the last base in microseconds since 1970, or 0 if none is known.
    pub base_time: u64,
    /// The index and time of the oldest write that the store lacks.
    pub unarchived: Option<(u64, u64)>,
    /// Why the last attempt has found no key with which this node may write.
    pub key_refusal: Option<Error>,
    /// Whether that leaves writes out of the timeline, as it does unless this is a copy.
    pub lacks_key: bool,
    /// The log up to this index was searched for such a write.
    searched: u64,
    /// The index of the last write that was marked as missing.
    marked: u64,
    /// The last error of each kind of [`Work`].
    errors: [Option<Error>; 5],
}

impl Progress {
    /// Records that the store can restore up to `index`.
    pub(super) fn reaches(&mut self, index: u64) {
        self.index = index;
        self.unarchived.take_if(|(first, _)| *first <= index);
    }

    /// Records how far a listing of the store can be restored.
    pub(super) fn set_from(&mut self, catalog: &Catalog) {
        let chain = catalog.latest();
        self.base_time = chain.first().and_then(|base| base.name.made()).unwrap_or(0);
        self.reaches(chain.last().map_or(0, |last| last.name.to.index));
    }
}

/// The store and the options of automatic backups.
pub(crate) type Destination = (Arc<Archive>, Arc<Backups>);

/// These fail and retry independently, so the log is still uploaded when the disk has no space for
/// a base.
#[derive(Debug, Clone, Copy)]
pub(super) enum Work {
    Log,
    Base,
    Check,
    Rotation,
    Sharing,
}

/// When one kind of work may be tried again.
pub(super) struct Retries {
    work: Work,
    failures: u32,
    /// The earliest time of the next attempt.
    pub until: Instant,
}

impl Retries {
    pub(super) fn new(work: Work) -> Retries {
        Retries { work, failures: 0, until: env::now() }
    }

    /// Reports `error`, unless shutdown or a leader change caused it.
    pub(super) fn failed(&mut self, backups: &BackupService, error: &Error) {
        if !backups.consensus.leadership.is_leader() || backups.cancel.ended() {
            return;
        }
        let text = describe(error);
        let backoff = match self.work {
            Work::Log | Work::Check | Work::Rotation | Work::Sharing => BACKOFF,
            Work::Base => BASE_BACKOFF,
        };
        let pause = backoff.pause(self.failures);
        let again = pause.as_secs();
        if is_refusal(error) {
            tracing::error!(error = text, "nothing is backed up");
        } else {
            tracing::warn!(error = text, again, "a backup has failed");
        }
        backups.progress.lock().errors[self.work as usize] = Some(error.clone());
        let message = format!("a backup has failed and will be retried in {again} s: {text}");
        backups
            .events
            .send(Event::new(EventKind::BackupFailed, message).about(backups.replica.node_id()));
        self.until = env::now() + pause;
        self.failures += 1;
    }

    pub(super) fn succeeded(&mut self, backups: &BackupService) {
        *self = Retries::new(self.work);
        backups.progress.lock().errors[self.work as usize] = None;
    }
}

impl BackupService {
    pub(crate) fn new(replica: &Arc<Replica>, peers: &Arc<Peers>, events: Events) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            replica: replica.clone(),
            peers: peers.clone(),
            events,
            destination: Mutex::default(),
            progress: Mutex::default(),
            probe: Mutex::default(),
            closing: Cancel::default(),
            cancel: Cancel::default(),
            tasks: TaskTracker::new(),
        })
    }

    /// The state of the backups, if any member has the option.
    pub(crate) fn status(&self) -> Option<BackupReport> {
        self.leader_report().or_else(|| self.own_report())
    }

    /// The last report of the leader, if that is another member that makes backups.
    pub(super) fn leader_report(&self) -> Option<BackupReport> {
        let leader = self.consensus.leadership.leader().filter(|id| self.has_option(id))?;
        self.peers.health().remove(&leader)??.backups
    }

    /// What this node knows by itself, if any member has the option.
    pub(crate) fn own_report(&self) -> Option<BackupReport> {
        if !self.are_expected() {
            return None;
        }
        let stalled = self.leader_without_option().map(|leader| {
            let message = format!(
                "the leader {leader} has no backups option, so nothing is backed up: transfer the \
                 leadership to another voter, and restart {leader} with the option"
            );
            describe(&Error::invalid(message))
        });
        let now = self.now();
        let probe = self.probe.lock().as_ref().map(|(_, name)| name.clone());
        let progress = self.progress.lock();
        let gravest = progress.errors.iter().flatten().min_by_key(|error| !is_refusal(error));
        Some(BackupReport {
            index: progress.index,
            base_time: progress.base_time,
            lag_us: progress.unarchived.map_or(0, |(_, time)| now.saturating_sub(time)),
            error: stalled.or_else(|| gravest.map(describe)),
            probe,
        })
    }

    pub(super) fn has_option(&self, node_id: &str) -> bool {
        self.peers.options(node_id).is_some_and(|options| options.has_backups())
    }

    /// Whether the member `node_id` is known to have the same key as this node, or both have none.
    pub(super) fn shares_key_with(&self, node_id: &str) -> bool {
        let key_of = |id| self.peers.options(id).map(|options| options.backup_key());
        key_of(node_id) == key_of(self.replica.node_id())
    }

    /// Whether this node or another member has the option.
    pub(super) fn are_expected(&self) -> bool {
        self.has_option(self.replica.node_id())
            || self.consensus.membership.others().any(|member| self.has_option(&member.node_id))
    }

    /// The leader, if it is known to lack the option.
    pub(super) fn leader_without_option(&self) -> Option<String> {
        let leader = self.consensus.leadership.leader()?;
        (!self.peers.options(&leader)?.has_backups()).then_some(leader)
    }

    /// See `Node::stored_backups`.
    pub async fn list(&self) -> Result<Option<Vec<StoredBackup>>> {
        let Some((archive, _)) = self.destination.lock().clone() else { return Ok(None) };
        let catalog = archive.catalog(&self.timeline()).await?;
        Ok(Some(catalog.describe()))
    }

    pub(super) fn timeline(&self) -> String {
        let chosen = self.progress.lock().timeline.clone();
        chosen.unwrap_or_else(|| self.replica.identity.cluster_hex())
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.consensus.membership.others().next().is_none()
    }

    /// The cluster's time in microseconds since 1970.
    pub(crate) fn now(&self) -> u64 {
        let recorded = self.consensus.system_database().timestamp_us();
        self.consensus.clock().stamp_us(recorded).max(0).cast_unsigned()
    }

    /// Runs `work` on the blocking pool. Shutdown waits for it even if this future is dropped.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let kept = self.tasks.token();
        let done = blocking::run(move || (work(), kept)).await;
        done.map_or_else(|_| Err(task_failed()), |(done, _)| done)
    }

    /// See `LogExport::write_after`.
    pub(super) async fn write_after(&self, index: u64) -> Result<Option<(u64, Option<u64>)>> {
        let consensus = self.consensus.clone();
        self.run_blocking(move || consensus.export.write_after(index)).await
    }

    /// Finds the oldest write that the store lacks.
    pub(super) async fn note_unarchived(&self) -> Result<()> {
        let applied = self.consensus.system_database().applied_index();
        let after = {
            let progress = self.progress.lock();
            progress.unarchived.map_or(progress.searched.max(progress.index), |_| applied)
        };
        if after >= applied {
            return Ok(());
        }
        let found = self.write_after(after).await?;
        let now = self.now();
        let mut progress = self.progress.lock();
        // A purged write is at most as old as the last base.
        let purged = if progress.base_time == 0 { now } else { progress.base_time };
        match found {
            Some((index, time)) => progress.unarchived = Some((index, time.unwrap_or(purged))),
            None => progress.searched = applied,
        }
        let index = progress.index;
        progress.reaches(index);
        Ok(())
    }

    /// Marks the oldest write that the store lacks there, where a restore finds it.
    pub(super) async fn mark_missing(&self) -> Result<()> {
        let Some((archive, _)) = self.destination.lock().clone() else { return Ok(()) };
        self.note_unarchived().await?;
        let missing = {
            let progress = self.progress.lock();
            progress.unarchived.filter(|(index, _)| *index != progress.marked)
        };
        if let Some((index, time)) = missing {
            archive.write_marker(&Marker::missing(self.timeline(), index, time)).await?;
            self.progress.lock().marked = index;
        }
        Ok(())
    }

    pub(super) fn reaches(&self, index: u64) {
        self.progress.lock().reaches(index);
    }

    /// Sets or clears a problem without delaying any work. A new problem causes an event.
    pub(super) fn report(&self, work: Work, problem: Option<Error>) {
        let before =
            std::mem::replace(&mut self.progress.lock().errors[work as usize], problem.clone());
        let Some(problem) = problem else { return };
        let text = describe(&problem);
        if before.is_some_and(|before| describe(&before) == text) {
            return;
        }
        if is_refusal(&problem) {
            tracing::error!(error = text, "the backups cannot be relied on");
        } else {
            tracing::warn!(error = text, "automatic backups have a problem");
        }
        self.events.send(Event::new(EventKind::BackupFailed, text).about(self.replica.node_id()));
    }

    /// Attempts a final upload within a timeout, then stops all tasks.
    pub(crate) async fn stop(&self) {
        self.closing.close();
        self.tasks.close();
        if env::timeout(FLUSH_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the node is closing before its backup is complete");
        }
        self.cancel.close();
        self.tasks.wait().await;
        *self.destination.lock() = None;
        let is_refused = self.progress.lock().key_refusal.is_some();
        if is_refused && let Err(error) = self.note_unarchived().await {
            tracing::debug!(%error, "cannot find the writes that the backups lack");
        }
        let probe = self.probe.lock().take();
        if let Some((archive, name)) = probe
            && !matches!(env::timeout(STORE_WAIT, archive.remove(&[name])).await, Ok(Ok(())))
        {
            tracing::debug!("cannot remove this node's probe from the backups");
        }
    }

    /// Once after shutdown, the error if this node's key has kept writes out of the backups.
    pub fn take_loss(&self) -> Option<Error> {
        let mut progress = self.progress.lock();
        let is_lost = self.cancel.ended() && progress.unarchived.is_some();
        let refusal = progress.key_refusal.take_if(|_| is_lost)?;
        Some(refusal.context("the node has closed with writes that are not backed up"))
    }
}

/// The error for options with which the backups cannot be complete, however often they are retried.
pub(super) fn refusal(message: String) -> Error {
    Error::new(ErrorCode::ConfigBackups, message)
}

fn is_refusal(error: &Error) -> bool {
    error.code() == ErrorCode::ConfigBackups
}

/// Validates the options before the node opens. Sends no request.
pub(crate) async fn prepare(options: Option<&Backups>) -> Result<Option<Destination>> {
    let Some(options) = options else { return Ok(None) };
    let archive = Archive::open(&options.url, &options.options, options.keys()?).await?;
    Ok(Some((Arc::new(archive), Arc::new(options.clone()))))
}

fn describe(error: &Error) -> String {
    format!("{}: {}", error.code(), error.message())
}

/// Omits the panic message, which may contain secrets.
pub(super) fn task_failed() -> Error {
    let message =
        "a backup task failed unexpectedly: check the credentials and the options of the store";
    Error::new(ErrorCode::BackupFailed, message)
}
