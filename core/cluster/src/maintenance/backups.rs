//! [`BackupService`]: the status and shutdown of automatic backups. The leader uploads them in
//! [`shipper`](super::shipper).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::metrics::BackupHealth;
use quorumlite_base::sync::Mutex;
use tokio_util::task::TaskTracker;

use crate::archive::{Archive, Backups, StoredBackup};
use crate::consensus::Consensus;
use crate::replica::Replica;

/// How long shutdown waits for the final upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The first pause after a failure.
const MIN_BACKOFF: Duration = Duration::from_secs(1);

/// The state that a node's backup tasks share.
pub struct BackupService {
    pub(super) consensus: Arc<Consensus>,
    pub(super) replica: Arc<Replica>,
    pub(super) events: Events,
    /// The store, from the start of automatic backups until shutdown.
    pub(super) archive: Mutex<Option<Arc<Archive>>>,
    pub(super) progress: Mutex<Progress>,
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
    /// The time of the last base, or else of the start of backups, in microseconds since 1970.
    pub base_time: u64,
    /// The index and time of the oldest write that the store lacks.
    pub unarchived: Option<(u64, u64)>,
    /// The last error of each kind of [`Work`].
    errors: [Option<String>; 3],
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
}

/// Exponential backoff.
pub(super) struct Backoff {
    work: Work,
    pause: Duration,
    /// The earliest time of the next attempt.
    pub until: Instant,
}

impl Backoff {
    pub(super) fn new(work: Work) -> Backoff {
        Backoff { work, pause: MIN_BACKOFF, until: env::now() }
    }

    /// Reports `error`, unless shutdown or a leader change caused it.
    pub(super) fn failed(&mut self, backups: &BackupService, error: &Error) {
        if !backups.consensus.leadership.is_leader() || backups.cancel.ended() {
            return;
        }
        let text = format!("{}: {}", error.code(), error.message());
        let again = self.pause.as_secs();
        tracing::warn!(error = text, again, "a backup has failed");
        backups.progress.lock().errors[self.work as usize] = Some(text.clone());
        let message = format!("a backup has failed and will be retried in {again} s: {text}");
        backups
            .events
            .send(Event::new(EventKind::BackupFailed, message).about(backups.replica.node_id()));
        self.until = env::now() + self.pause;
        let longest = match self.work {
            Work::Log | Work::Check => Duration::from_secs(60),
            // Each try copies the database.
            Work::Base => Duration::from_secs(600),
        };
        self.pause = longest.min(2 * self.pause);
    }

    pub(super) fn succeeded(&mut self, backups: &BackupService) {
        *self = Backoff::new(self.work);
        backups.progress.lock().errors[self.work as usize] = None;
    }
}

impl BackupService {
    pub(crate) fn new(replica: &Arc<Replica>, events: Events) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            replica: replica.clone(),
            events,
            archive: Mutex::default(),
            progress: Mutex::default(),
            closing: Cancel::default(),
            cancel: Cancel::default(),
            tasks: TaskTracker::new(),
        })
    }

    /// The last index known to be restorable, and the current error.
    pub(super) fn status(&self) -> (u64, Option<String>) {
        let progress = self.progress.lock();
        (progress.index, progress.errors.iter().flatten().next().cloned())
    }

    /// See `Node::stored_backups`.
    pub async fn list(&self) -> Result<Option<Vec<StoredBackup>>> {
        let Some(archive) = self.archive.lock().clone() else { return Ok(None) };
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
    pub(super) fn now(&self) -> u64 {
        let recorded = self.consensus.database().applied().timestamp_us;
        self.consensus.clock().stamp_us(recorded).max(0).cast_unsigned()
    }

    /// `None` without automatic backups. Only the leader knows the ages; others report zero.
    pub(super) fn health(&self) -> Option<BackupHealth> {
        self.archive.lock().as_ref()?;
        let now = if self.consensus.leadership.is_leader() { self.now() } else { 0 };
        let age = |time: u64| Duration::from_micros(now.saturating_sub(time));
        let progress = self.progress.lock();
        let lag = age(progress.unarchived.map_or(now, |(_, time)| time));
        Some(BackupHealth { base_age: age(progress.base_time), lag })
    }

    pub(super) fn reaches(&self, index: u64) {
        let mut progress = self.progress.lock();
        progress.index = index;
        progress.unarchived.take_if(|(first, _)| *first <= index);
    }

    /// Sets or clears a problem without delaying any work. A new problem causes an event.
    pub(super) fn report(&self, work: Work, problem: Option<Error>) {
        let text = problem.map(|error| format!("{}: {}", error.code(), error.message()));
        let before =
            std::mem::replace(&mut self.progress.lock().errors[work as usize], text.clone());
        if let Some(text) = text.filter(|text| Some(text) != before.as_ref()) {
            tracing::warn!(error = text, "automatic backups have a problem");
            self.events
                .send(Event::new(EventKind::BackupFailed, text).about(self.replica.node_id()));
        }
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
        *self.archive.lock() = None;
    }
}

/// Validates the options before the node opens. Sends no request.
pub(crate) async fn prepare(options: Option<&Backups>) -> Result<Option<Destination>> {
    let Some(options) = options else { return Ok(None) };
    let archive = Archive::open(&options.url, &options.options, options.key.as_deref()).await?;
    Ok(Some((Arc::new(archive), Arc::new(options.clone()))))
}
