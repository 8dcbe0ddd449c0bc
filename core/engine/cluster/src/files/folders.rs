//! [`Folders`]: makes commits and syncs wait for the ordinary files that `run --files` replicates.
//!
//! The crate `quorumlite-folders` does that work, in the process that owns the node. A row may refer
//! to any file that was written before its commit began, so the commit must follow those files in
//! the log.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::SyncFiles;
use quorumlite_system::Fence;
use tokio::sync::oneshot;

use crate::replica::Replica;

/// Completes when the changes to files that precede it are on disk on a majority.
pub type Barrier = oneshot::Receiver<Result<()>>;

/// What the node needs from `run --files`. Only [`FolderReplicator::sync_barrier`] may block.
pub trait FolderReplicator: Send + Sync {
    /// What a commit that has `fence` and begins now must wait for, if anything.
    ///
    /// # Errors
    /// `INSTANCE_REPLACED` if the files of that instance are no longer replicated; `CONFIG_FILES` if
    /// one of them cannot be.
    fn barrier(&self, fence: Option<Fence>) -> Result<Option<Barrier>>;

    /// What the sync in `request` must wait for, if anything.
    ///
    /// # Errors
    /// As [`FolderReplicator::barrier`], and `INSTANCE_REPLACED` on a standby.
    fn sync_barrier(&self, request: &SyncFiles) -> Result<Option<Barrier>>;

    /// Why all commits fail, if a file that cannot be replicated is the reason.
    fn refusal(&self) -> Option<String>;

    /// See `ProblemCode::FilesAttention`.
    fn warning(&self) -> Option<String>;
}

pub struct Folders {
    replica: Arc<Replica>,
    replicator: OnceLock<Arc<dyn FolderReplicator>>,
}

impl Folders {
    pub(super) fn new(replica: &Arc<Replica>) -> Folders {
        Folders { replica: replica.clone(), replicator: OnceLock::new() }
    }

    /// Only the first call has an effect.
    pub fn set_replicator(&self, replicator: Arc<dyn FolderReplicator>) {
        _ = self.replicator.set(replicator);
    }

    /// Makes a later owner of the node refuse the commits with `fence`. It could not wait for their
    /// files.
    pub fn require_barrier(&self, fence: Fence) {
        self.replica.memory().fence_with_files.store(fence, SeqCst);
    }

    /// Whether a commit may have to wait for files.
    pub(crate) fn has_replicator(&self) -> bool {
        self.replicator.get().is_some()
    }

    /// See [`FolderReplicator::barrier`].
    pub(crate) fn barrier(&self, fence: Option<Fence>) -> Result<Option<Barrier>> {
        if let Some(replicator) = self.replicator.get() {
            return replicator.barrier(fence);
        }
        let needs_barrier = |fence| fence == self.replica.memory().fence_with_files.load(SeqCst);
        if fence.filter(|fence| *fence != 0).is_some_and(needs_barrier) {
            let message = "the `quorumlite run` that replicated this instance's files has ended";
            return Err(Error::new(ErrorCode::InstanceReplaced, message));
        }
        Ok(None)
    }

    /// Waits for the files that precede a commit with `fence`.
    ///
    /// # Errors
    /// Why they cannot be replicated. The commit must then not be sent.
    pub(crate) async fn await_files(&self, fence: Option<Fence>) -> Result<()> {
        match self.barrier(fence)? {
            Some(barrier) => Folders::pass(barrier).await,
            None => Ok(()),
        }
    }

    /// Waits for the files that precede the application's sync in `request`.
    ///
    /// # Errors
    /// Why they cannot be replicated. Any user can be a guest, so a guest is told no path.
    pub(crate) async fn sync(&self, request: SyncFiles) -> Result<()> {
        let Some(replicator) = self.replicator.get().cloned() else {
            return self.await_files(request.fence).await;
        };
        let is_guest = request.user.is_some();
        let passed = match env::blocking(move || replicator.sync_barrier(&request)).await {
            Ok(Some(barrier)) => Folders::pass(barrier).await,
            begun => begun.map(drop),
        };
        let vague = "the files of --files cannot be replicated: the log of `run` says why";
        passed.map_err(|error| if is_guest { Error::new(error.code(), vague) } else { error })
    }

    pub(crate) async fn pass(barrier: Barrier) -> Result<()> {
        barrier.await.map_err(|_| Error::closed())?
    }

    pub(crate) fn refusal(&self) -> Option<String> {
        self.replicator.get()?.refusal()
    }

    pub(crate) fn warning(&self) -> Option<String> {
        self.replicator.get()?.warning()
    }
}
