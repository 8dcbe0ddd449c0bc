//! [`BackupService`]: the status and shutdown of automatic backups. The leader uploads them in
//! [`shipper`](super::shipper).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::{Event, EventKind, Events};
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
    progress: Mutex<Progress>,
    /// Requests a final upload.
    pub(super) closing: Cancel,
    /// Aborts all backup work.
    pub(super) cancel: Cancel,
    /// The tasks that use the node's files.
    pub(super) tasks: TaskTracker,
}

#[derive(Default)]
struct Progress {
    index: u64,
    /// The last error of each kind of [`Work`].
    errors: [Option<String>; 2],
}

/// These fail and retry independently, so the log is still uploaded when the disk has no space for
/// a base.
#[derive(Debug, Clone, Copy)]
pub(super) enum Work {
    Log,
    Base,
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
            Work::Log => Duration::from_secs(60),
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
        let catalog = archive.catalog(&self.replica.identity.cluster_hex()).await?;
        Ok(Some(catalog.describe()))
    }

    pub(super) fn reaches(&self, index: u64) {
        self.progress.lock().index = index;
    }

    /// Attempts a final upload within a timeout, then stops all tasks.
    pub(crate) async fn stop(&self) {
        self.closing.close();
        self.tasks.close();
        if env::timeout(FLUSH_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the node closes before its backup is complete");
        }
        self.cancel.close();
        self.tasks.wait().await;
        *self.archive.lock() = None;
    }
}

/// Validates the options before the node opens. Sends no request.
pub(crate) async fn prepare(options: Option<&Backups>) -> Result<Option<(Archive, Backups)>> {
    let Some(options) = options else { return Ok(None) };
    let archive = Archive::open(&options.url, &options.options, options.key.as_deref()).await?;
    Ok(Some((archive, options.clone())))
}
