//! [`BackupService`]: the status and shutdown of automatic backups. The leader uploads them in
//! [`shipper`](super::shipper).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::{Event, EventKind};
use quorumlite_base::sync::Mutex;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::shipper::Shipper;
use crate::ClusterCore;
use crate::archive::{Archive, Backups};

/// How long shutdown waits for the final upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The first pause after a failure.
const MIN_BACKOFF: Duration = Duration::from_secs(1);

/// The state that a node's backup tasks share.
#[derive(Default)]
pub struct BackupService {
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
    pub(super) fn failed(&mut self, core: &ClusterCore, error: &Error) {
        if !core.is_leader() || core.backups.cancel.ended() {
            return;
        }
        let text = format!("{}: {}", error.code(), error.message());
        let again = self.pause.as_secs();
        tracing::warn!(error = text, again, "a backup has failed");
        core.backups.progress.lock().errors[self.work as usize] = Some(text.clone());
        let message = format!("a backup has failed, and is tried again in {again} s: {text}");
        core.events.send(Event::new(EventKind::BackupFailed, message).about(core.node_id()));
        self.until = env::now() + self.pause;
        let longest = match self.work {
            Work::Log => Duration::from_secs(60),
            // Each try copies the database.
            Work::Base => Duration::from_secs(600),
        };
        self.pause = longest.min(2 * self.pause);
    }

    pub(super) fn succeeded(&mut self, core: &ClusterCore) {
        *self = Backoff::new(self.work);
        core.backups.progress.lock().errors[self.work as usize] = None;
    }
}

impl BackupService {
    /// The last index known to be restorable, and the current error.
    pub(super) fn status(&self) -> (u64, Option<String>) {
        let progress = self.progress.lock();
        (progress.index, progress.errors.iter().flatten().next().cloned())
    }

    pub(super) fn reaches(&self, index: u64) {
        self.progress.lock().index = index;
    }

    /// Attempts a final upload within a timeout, then stops all tasks.
    pub async fn stop(&self) {
        self.closing.close();
        self.tasks.close();
        if env::timeout(FLUSH_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the node closes before its backup is complete");
        }
        self.cancel.close();
        self.tasks.wait().await;
    }
}

/// Validates the options before the node opens. Sends no request.
pub async fn prepare(options: Option<&Backups>) -> Result<Option<(Archive, Backups)>> {
    let Some(options) = options else { return Ok(None) };
    let archive = Archive::open(&options.url, &options.options, options.key.as_deref()).await?;
    Ok(Some((archive, options.clone())))
}

/// Starts the task of one node; it ends with [`BackupService::stop`].
pub fn start(core: &Arc<ClusterCore>, prepared: Option<(Archive, Backups)>) {
    let Some((archive, options)) = prepared else { return };
    let (core, archive, options) = (core.clone(), Arc::new(archive), Arc::new(options));
    let tasks = core.backups.tasks.clone();
    let task = async move {
        let mut panics = Backoff::new(Work::Log);
        // A panic in the store's client must not stop backups silently.
        loop {
            let shipper = Shipper::new(core.clone(), archive.clone(), options.clone());
            if env::spawn_tracked(&core.backups.tasks, shipper.run().in_current_span())
                .await
                .is_ok()
            {
                return;
            }
            panics.failed(&core, &super::shipper::task_failed());
            let pause = async {
                env::sleep_until(panics.until).await;
                Ok(())
            };
            if core.backups.closing.unless(pause).await.is_err() {
                return;
            }
        }
    };
    env::spawn_tracked(&tasks, task.in_current_span());
}
