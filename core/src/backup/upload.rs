//! [`Upload`]: a file that arrives in chunks and is loaded when complete.

use std::fmt;

use quorumlite_base::error::Result;

use super::load::LoadOptions;
use super::local_upload::LocalUpload;
use super::make::BackupSummary;
use super::remote_load::RemoteUpload;
use crate::backend::{Backend, Route};
use crate::local::WriteOptions;
use crate::script::ScriptSummary;

/// A file being received, from [`Node::begin_load`](crate::Node::begin_load). It is stored in the
/// data directory until it is loaded or dropped. The database does not change before then.
///
/// If another process owns the node and exits, the upload fails with `Busy` (`BUSY_IMAGE`).
pub struct Upload(Inner);

enum Inner {
    Local(LocalUpload),
    Remote(RemoteUpload),
}

impl Upload {
    /// See [`Node::begin_load`](crate::Node::begin_load).
    pub(crate) fn new(node: &Backend) -> Upload {
        Upload(match node.route() {
            Route::Local(node) => Inner::Local(LocalUpload::new(node)),
            Route::Remote(node) => Inner::Remote(RemoteUpload::new(node)),
        })
    }

    /// Appends `bytes` to the file.
    ///
    /// # Errors
    /// `Unavailable` (`BACKUP_FAILED`) if the disk is full or fails; `Closed`, also after an error.
    pub async fn write(&self, bytes: Vec<u8>) -> Result<()> {
        match &self.0 {
            Inner::Local(upload) => upload.write(bytes).await,
            Inner::Remote(upload) => upload.write(bytes).await,
        }
    }

    /// Loads the received file, as [`Node::load`](crate::Node::load) does.
    ///
    /// # Errors
    /// As [`Node::load`](crate::Node::load).
    pub async fn finish(&self, options: LoadOptions) -> Result<BackupSummary> {
        match &self.0 {
            Inner::Local(upload) => upload.finish(options).await,
            Inner::Remote(upload) => upload.finish(options).await,
        }
    }

    /// Whether the received file begins like a SQLite database, possibly compressed with gzip.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOAD`) for damaged gzip data; `Unavailable` (`BACKUP_FAILED`) if the disk
    /// fails.
    pub async fn is_database(&self) -> Result<bool> {
        match &self.0 {
            Inner::Local(upload) => upload.is_database().await,
            Inner::Remote(upload) => upload.is_database().await,
        }
    }

    /// Runs the received file as a script, which may be compressed with gzip.
    ///
    /// # Errors
    /// As [`Node::execute_script`](crate::Node::execute_script).
    pub async fn run(&self, options: WriteOptions) -> Result<ScriptSummary> {
        match &self.0 {
            Inner::Local(upload) => upload.run(options).await,
            Inner::Remote(upload) => upload.run(options).await,
        }
    }

    /// Discards the received data, unless a call is in progress.
    pub fn close(&self) {
        match &self.0 {
            Inner::Local(upload) => upload.close(),
            Inner::Remote(upload) => upload.close(),
        }
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").finish_non_exhaustive()
    }
}
