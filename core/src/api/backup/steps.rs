//! [`Backup`]: a backup that reports its progress or streams its bytes.

use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::stream;
use futures_util::stream::{BoxStream, StreamExt};
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::system::open_before_removal;
use quorumlite_cluster::backup::file::gzip::next_chunk;
use tokio::sync::{Mutex, watch};

use super::make::{BackupOptions, BackupProgress, BackupStep, BackupSummary, Job};
use super::scratch::Scratch;
use crate::backend::Backend;

/// A backup in progress, from [`Database::begin_backup`](crate::Database::begin_backup). Dropping it
/// cancels it and removes its files.
pub struct Backup {
    steps: Mutex<BoxStream<'static, Result<BackupStep>>>,
    cancel: Cancel,
}

/// Includes the open file if the backup has no path.
type Output = (BackupSummary, Option<File>);

enum State {
    Building(Boxed<'static, Result<Output>>, watch::Receiver<BackupProgress>),
    Streaming(BackupSummary, Arc<File>),
    Ended(Result<BackupSummary>),
}

impl Backup {
    /// See [`Database::begin_backup`](crate::Database::begin_backup).
    pub(crate) fn new(node: &Backend, path: Option<PathBuf>, options: BackupOptions) -> Backup {
        let cancel = node.cancel_with(&options.cancel);
        let node = node.clone();
        let options = BackupOptions { cancel: Some(cancel.clone()), ..options };
        let (sender, progress) = watch::channel(BackupProgress::default());
        let on_progress = move |now| _ = sender.send_replace(now);
        let made =
            async move { Job::run(&node, options, on_progress, |job| build(job, path)).await };
        let first = State::Building(boxed(made), progress);
        let steps = stream::unfold(first, |state| async move { Some(state.advance().await) });
        Backup { steps: Mutex::new(steps.boxed()), cancel }
    }

    /// Waits for the next step. [`BackupStep::Done`] and errors repeat on later calls. Cancel safe.
    ///
    /// # Errors
    /// As [`Database::backup`](crate::Database::backup).
    pub async fn next(&self) -> Result<BackupStep> {
        let next = async { self.steps.lock().await.next().await };
        let next = async { next.await.unwrap_or_else(|| Err(Error::closed())) };
        let step = self.cancel.unless(next).await;
        if self.cancel.ended() {
            self.discard();
        }
        step
    }

    /// Cancels the backup from any thread. [`Backup::next`] then fails with `CANCELLED`.
    pub fn close(&self) {
        self.cancel.cancel();
        self.discard();
    }

    /// Frees the files, unless a call is in progress. That call then frees them.
    fn discard(&self) {
        if let Ok(mut steps) = self.steps.try_lock() {
            *steps = stream::empty().boxed();
        }
    }
}

fn build(job: &Job, path: Option<PathBuf>) -> Result<Output> {
    if let Some(path) = path {
        return Ok((job.write_to(&path)?, None));
    }
    let folder = Scratch::new(&job.node)?;
    let (path, index) = job.produce(folder.path(), folder.path())?;
    // The file is unlinked with the folder, so it cannot outlive the process.
    let failed = |e| backup_failed("read", &path, e);
    let file = open_before_removal(&path).map_err(failed)?;
    let bytes = file.metadata().map_err(failed)?.len();
    Ok((BackupSummary { index, bytes, warnings: Vec::new() }, Some(file)))
}

impl State {
    async fn advance(mut self) -> (Result<BackupStep>, State) {
        loop {
            self = match self {
                State::Building(mut made, mut progress) => {
                    let ended = tokio::select! {
                        biased;
                        Ok(()) = progress.changed() => None,
                        ended = &mut made => Some(ended),
                    };
                    let last = {
                        let now = progress.borrow_and_update();
                        (ended.is_none() || now.has_changed()).then_some(*now)
                    };
                    let next = match ended {
                        None => State::Building(made, progress),
                        Some(Ok((summary, Some(file)))) => {
                            State::Streaming(summary, Arc::new(file))
                        }
                        Some(ended) => State::Ended(ended.map(|(summary, _)| summary)),
                    };
                    match last {
                        Some(now) => return (Ok(BackupStep::Progress(now)), next),
                        None => next,
                    }
                }
                State::Streaming(summary, file) => {
                    let from = file.clone();
                    let failed = |e| backup_failed("read", Path::new("the copy"), e);
                    match blocking(move || next_chunk(&*from).map_err(failed)).await {
                        Ok(bytes) if bytes.is_empty() => State::Ended(Ok(summary)),
                        Ok(bytes) => {
                            return (Ok(BackupStep::Bytes(bytes)), State::Streaming(summary, file));
                        }
                        Err(error) => State::Ended(Err(error)),
                    }
                }
                State::Ended(ended) => {
                    return (ended.clone().map(BackupStep::Done), State::Ended(ended));
                }
            }
        }
    }
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").finish_non_exhaustive()
    }
}
