//! Creating backups and loading database files.

use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{Backup, LoadOptions, Upload};

use crate::cancellation::Cancellation;
use crate::generated::{BackupOptions, BackupProgress, BackupSummary};
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};

/// An update from a running backup.
#[derive(Debug, Clone, PartialEq, uniffi::Enum)]
pub enum BackupStep {
    /// The progress of a backup.
    Progress {
        /// The current stage and its progress.
        progress: BackupProgress,
    },
    /// Output of a backup that has no path.
    Chunk {
        /// The next bytes.
        bytes: Vec<u8>,
    },
    /// The backup is complete.
    Done {
        /// The result.
        summary: BackupSummary,
    },
}

impl From<quorumlite::BackupStep> for BackupStep {
    fn from(step: quorumlite::BackupStep) -> Self {
        match step {
            quorumlite::BackupStep::Progress(now) => BackupStep::Progress { progress: now.into() },
            quorumlite::BackupStep::Bytes(bytes) => BackupStep::Chunk { bytes },
            quorumlite::BackupStep::Done(summary) => BackupStep::Done { summary: summary.into() },
        }
    }
}

/// The native handle of a running backup. Dropping it cancels the backup.
#[derive(uniffi::Object)]
pub struct NativeBackup {
    backup: Arc<Backup>,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

/// The native handle of a chunked upload.
#[derive(uniffi::Object)]
pub struct NativeUpload {
    upload: Arc<Upload>,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeNode {
    /// Replaces the database with a file's content. If cancelled in time, nothing changes.
    pub async fn load(
        &self,
        path: String,
        key: Option<String>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<BackupSummary>> {
        let node = self.node.clone();
        let path = absolute(path.into());
        let options = LoadOptions { key, ..LoadOptions::default() };
        let work = async move { node.load(path, options).await.map(Into::into) };
        cancellation.run(cancellable(work)).await
    }

    /// Backs up to `path`, or else to chunks. The first `next_step` starts the backup.
    pub fn begin_backup(
        self: Arc<Self>,
        path: Option<String>,
        options: BackupOptions,
    ) -> Arc<NativeBackup> {
        let backup = self.node.begin_backup(path.map(|path| absolute(path.into())), options.into());
        Arc::new(NativeBackup { backup: backup.into(), _node: self })
    }

    /// Like `load`, for a file uploaded in chunks.
    pub fn begin_load(self: Arc<Self>) -> Arc<NativeUpload> {
        Arc::new(NativeUpload { upload: self.node.begin_load().into(), _node: self })
    }
}

#[uniffi::export]
impl NativeBackup {
    /// Waits for the next step. `end` interrupts the wait.
    pub async fn next_step(&self) -> Result<BackupStep> {
        let backup = self.backup.clone();
        cancellable(async move { backup.next().await }).await.map(Into::into)
    }

    /// Cancels the backup, leaving any existing file unchanged. Idempotent.
    pub fn end(&self) {
        self.backup.close();
    }
}

#[uniffi::export]
impl NativeUpload {
    /// Appends `bytes` to the upload.
    pub async fn add(&self, bytes: Vec<u8>) -> Result<()> {
        let upload = self.upload.clone();
        detachable(async move { upload.write(bytes).await }).await
    }

    /// Loads the uploaded file. If cancelled in time, the database is unchanged.
    pub async fn finish(
        &self,
        key: Option<String>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<BackupSummary>> {
        let upload = self.upload.clone();
        let options = LoadOptions { key, ..LoadOptions::default() };
        let work = async move { upload.finish(options).await.map(Into::into) };
        cancellation.run(cancellable(work)).await
    }

    /// Discards the upload. Idempotent.
    pub fn end(&self) {
        self.upload.close();
    }
}
