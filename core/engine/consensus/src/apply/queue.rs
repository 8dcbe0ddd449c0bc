//! The work queue of the apply thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::storage::ApplyResponder;
use quorumlite_base::error::{Error, Result};
use quorumlite_system::Applied;
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};

use crate::types::{self, TypeConfig};

pub(crate) type ToApply = (types::Entry, Option<ApplyResponder<TypeConfig>>);

pub(crate) enum Work {
    Apply(Vec<ToApply>),
    /// An entry waits to be written to the log; see `FastPath`.
    WriteLog,
    /// Reports the applied state once everything queued before is applied.
    State(oneshot::Sender<Result<Applied>>),
    /// Replaces the database by a verified image.
    Install(ReadyImage, oneshot::Sender<Result<Applied>>),
    /// As `Install`, outside Raft, so a refused image is not fatal.
    TakePages(ReadyImage, oneshot::Sender<Result<Applied>>),
    /// On a device with a token, applies commits that are not in its log, and syncs their files.
    ApplySelected(Vec<quorumlite_system::Entry>, oneshot::Sender<Result<Applied>>),
    /// Calls a function between two entries. It must not block.
    Run(Box<dyn FnOnce() + Send>),
    /// Applies deferred entries if the pause has ended.
    Resume,
    #[cfg(any(test, feature = "testing"))]
    Panic,
}

/// The first failure of the apply thread; nothing is applied after it.
#[derive(Clone)]
pub(crate) struct ApplyFailure(pub(crate) Arc<watch::Sender<Option<Error>>>);

impl ApplyFailure {
    pub(crate) fn get(&self) -> Option<Error> {
        self.0.borrow().clone()
    }

    pub(crate) fn set(&self, error: Error) {
        self.0.send_if_modified(|first| {
            let fresh = first.is_none();
            first.get_or_insert(error);
            fresh
        });
    }
}

/// A sender that does not keep the apply thread alive.
pub(crate) struct ApplyQueue(pub(crate) mpsc::WeakSender<Work>);

impl ApplyQueue {
    pub(crate) async fn send(&self, work: Work) -> Result<()> {
        self.0.upgrade().ok_or_else(Error::closed)?.send(work).await.map_err(|_| Error::closed())
    }

    pub(crate) async fn request(
        &self,
        work: impl FnOnce(oneshot::Sender<Result<Applied>>) -> Work,
    ) -> Result<()> {
        let (tx, rx) = oneshot::channel();
        self.send(work(tx)).await?;
        rx.await.unwrap_or_else(|_| Err(Error::closed())).map(drop)
    }
}

/// An image file with exclusive access.
pub(crate) struct ReadyImage {
    path: PathBuf,
    _file_lock: Option<FileGuard>,
}

impl ReadyImage {
    pub(crate) fn new(path: PathBuf, file_lock: Option<FileGuard>) -> ReadyImage {
        ReadyImage { path, _file_lock: file_lock }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Exclusive access to the snapshot file. A transfer holds it, even through a cancelled call, and
/// passes it on to the installation.
pub(crate) type FileGuard = OwnedMutexGuard<()>;
