//! Creating backups and loading database files.

use std::sync::Arc;

use quorumlite::host::absolute;
use quorumlite::{Backup, BackupProgress, LoadOptions, Upload};

use crate::cancellation::Cancellation;
use crate::node::NativeNode;
use crate::operation::{Result, abandonable, detachable};

/// What a backup is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, uniffi::Enum)]
pub enum BackupFormat {
    /// A database file of SQLite.
    Sqlite,
    /// A text of SQL statements.
    Sql,
}

impl From<BackupFormat> for quorumlite::BackupFormat {
    fn from(format: BackupFormat) -> Self {
        match format {
            BackupFormat::Sqlite => quorumlite::BackupFormat::Sqlite,
            BackupFormat::Sql => quorumlite::BackupFormat::Sql,
        }
    }
}

/// What a file has in it that was written or loaded.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct BackupSummary {
    /// The log index at which that is the content of the database.
    pub index: u64,
    /// Its size.
    pub bytes: u64,
}

impl From<quorumlite::BackupSummary> for BackupSummary {
    fn from(s: quorumlite::BackupSummary) -> Self {
        BackupSummary { index: s.index, bytes: s.bytes }
    }
}

/// How a backup is made: see the core's `BackupOptions`.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct BackupOptions {
    /// What it is.
    pub format: BackupFormat,
    /// Whether a file that has the name already is replaced.
    pub overwrite: bool,
    /// Whether free pages are left out.
    pub vacuum: bool,
    /// Whether it is compressed with gzip.
    pub compress: bool,
    /// It has at least all up to this log index.
    pub after: u64,
}

impl From<BackupOptions> for quorumlite::BackupOptions {
    fn from(options: BackupOptions) -> Self {
        let BackupOptions { format, overwrite, vacuum, compress, after } = options;
        Self { format: format.into(), overwrite, vacuum, compress, after, ..Self::default() }
    }
}

/// What a backup has to say.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Enum)]
pub enum BackupStep {
    /// How far it is now.
    Progress {
        /// What is being done.
        stage: String,
        /// Bytes of this stage that are done.
        done: u64,
        /// Bytes that this stage reads.
        total: u64,
    },
    /// Of a backup without a path.
    Chunk {
        /// Its next bytes.
        bytes: Vec<u8>,
    },
    /// It is complete.
    Done {
        /// What it has.
        summary: BackupSummary,
    },
}

impl From<quorumlite::BackupStep> for BackupStep {
    fn from(step: quorumlite::BackupStep) -> Self {
        match step {
            quorumlite::BackupStep::Progress(BackupProgress { stage, done, total }) => {
                BackupStep::Progress { stage: stage.to_owned(), done, total }
            }
            quorumlite::BackupStep::Bytes(bytes) => BackupStep::Chunk { bytes },
            quorumlite::BackupStep::Done(done) => BackupStep::Done { summary: done.into() },
        }
    }
}

/// The native handle of a backup under way. When it is dropped, the backup ends.
#[derive(uniffi::Object)]
pub struct NativeBackup {
    backup: Arc<Backup>,
    /// Nobody else may hold it, and it closes where it goes.
    _node: Arc<NativeNode>,
}

/// The native handle of a file that is handed over in chunks.
#[derive(uniffi::Object)]
pub struct NativeUpload {
    upload: Arc<Upload>,
    /// As that of [`NativeBackup`].
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeNode {
    /// A backup into the file `path`, or else into its steps. It begins when the first one is asked for.
    pub fn begin_backup(
        self: Arc<Self>,
        path: Option<String>,
        options: BackupOptions,
    ) -> Arc<NativeBackup> {
        let backup = self.node.begin_backup(path.map(|path| absolute(path.into())), options.into());
        Arc::new(NativeBackup { backup: backup.into(), _node: self })
    }

    /// As `load`, for a file that is handed over in chunks.
    pub fn begin_load(self: Arc<Self>) -> Arc<NativeUpload> {
        Arc::new(NativeUpload { upload: self.node.begin_load().into(), _node: self })
    }
}

#[uniffi::export]
impl NativeBackup {
    /// Waits for the next step. `end` ends the waiting, too.
    pub async fn next_step(&self) -> Result<BackupStep> {
        let backup = self.backup.clone();
        abandonable(async move { backup.next().await }).await.map(Into::into)
    }

    /// Ends it, and leaves what was there. Again is harmless.
    pub fn end(&self) {
        self.backup.close();
    }
}

#[uniffi::export]
impl NativeUpload {
    /// Adds `bytes` to what has come.
    pub async fn add(&self, bytes: Vec<u8>) -> Result<()> {
        let upload = self.upload.clone();
        detachable(async move { upload.write(bytes).await }).await
    }

    /// Loads what has come. Cancelled in time, it leaves what was there.
    pub async fn finish(&self, cancellation: Arc<Cancellation>) -> Result<Option<BackupSummary>> {
        let upload = self.upload.clone();
        let work = async move { upload.finish(LoadOptions::default()).await };
        Ok(cancellation.unless(abandonable(work)).await?.map(Into::into))
    }

    /// Throws away what has come. Again is harmless.
    pub fn end(&self) {
        self.upload.close();
    }
}
