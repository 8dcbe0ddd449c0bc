//! Backups to a file or stream, and loading one into the cluster.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;

use super::Node;
use crate::backup::{
    Backup, BackupOptions, BackupStep, BackupSummary, LoadOptions, Pieces, Upload, backup,
    load_file, serialize,
};

impl Node {
    /// Writes the database of this node into the file `path`, while everything goes on: reads and writes wait for it a
    /// moment at most. It is of one state, which has all that this handle has written and read.
    ///
    /// On any node, also without a leader. Until it is complete, checked and on disk it lies in a folder beside `path`,
    /// which needs room for it, and with [`BackupFormat::Sql`] for the database as well.
    ///
    /// It is a plain SQLite file, readable for this user only, with the same pages, rowids, `user_version` and
    /// `application_id`; only what the node keeps there for itself is taken out.
    ///
    /// # Errors
    /// `Config`: `CONFIG_BACKUP_EXISTS` where there is a file and `overwrite` was not said, `CONFIG_BACKUP_PATH` where none
    /// can be made there. `Unavailable` (`BACKUP_FAILED`) where the disk is full or fails. `Busy` (`BUSY_IMAGE`) where
    /// reads or writes left no moment. `Corruption` where this node's database is damaged. In all cases what was there
    /// stays.
    pub async fn backup(
        &self,
        path: impl Into<PathBuf>,
        options: BackupOptions,
    ) -> Result<BackupSummary> {
        backup(&self.local, path, options).await
    }

    /// As [`Node::backup`], into `to`, which may block, and is flushed at the end. It gets its first byte when all are
    /// checked. `overwrite` means nothing here.
    ///
    /// # Errors
    /// As [`Node::backup`]; `Unavailable` (`BACKUP_FAILED`) where `to` fails.
    pub async fn backup_to(
        &self,
        mut to: impl Write + Send + 'static,
        options: BackupOptions,
    ) -> Result<BackupSummary> {
        let backup = self.begin_backup(None, options);
        loop {
            let (bytes, summary) = match backup.next().await? {
                BackupStep::Progress(_) => continue,
                BackupStep::Bytes(bytes) => (bytes, None),
                BackupStep::Done(summary) => (Vec::new(), Some(summary)),
            };
            let written = blocking::run(move || {
                to.write_all(&bytes)?;
                if summary.is_some() {
                    to.flush()?;
                }
                Ok(to)
            });
            let written = written.await.map_err(|e| Error::closed().with_source(e))?;
            to = written.map_err(|e| backup_failed("write", Path::new("the stream"), e))?;
            if let Some(summary) = summary {
                return Ok(summary);
            }
        }
    }

    /// As [`Node::backup`], step by step; it begins when the first one is asked for. Without a `path` the steps have its
    /// bytes: until these are taken it lies in the data directory, which needs the room.
    pub fn begin_backup(&self, path: Option<PathBuf>, options: BackupOptions) -> Backup {
        Backup::new(&self.local, path, options)
    }

    /// The bytes of the file that [`Node::backup`] would write, without a disk: for a database that fits into memory
    /// twice.
    ///
    /// # Errors
    /// `Busy` (`BUSY_IMAGE`) and `Corruption` as for [`Node::backup`]; `Unavailable` (`BACKUP_FAILED`) where the process
    /// gets no more memory.
    pub async fn serialize(&self) -> Result<Vec<u8>> {
        serialize(&self.local).await
    }

    /// Replaces **the whole content** of the database, on all nodes, by that of an SQLite file: a backup, or a database
    /// that was never replicated. On any node; everybody reads and writes the old content up to one index of the log, and
    /// the new one from there on.
    ///
    /// The file is only read, and may be compressed with gzip. What it has that cannot be replicated is refused before anything changes. It goes through the
    /// log, so each node needs room for it about four times meanwhile. At the end writes wait while every replica puts the new
    /// database in the place of the old one: about as long as copying it twice takes. What the cluster has beside the tables
    /// stays: members, settings, idempotency keys.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOAD`) where the file cannot be read, or is damaged; those of the statement that made what cannot be
    /// replicated; `Conflict` (`LOAD_SUPERSEDED`) where another file was loaded meanwhile; `Unavailable` and `Timeout` as for
    /// [`Node::execute`].
    pub async fn load(
        &self,
        path: impl Into<PathBuf>,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        load_file(&self.local, path.into(), options).await
    }

    /// As [`Node::load`], with all that `from` has, which may block. This node needs room for it once more.
    ///
    /// # Errors
    /// As [`Node::load`].
    pub async fn load_from(
        &self,
        from: impl Read + Send + 'static,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        let (upload, mut from) = (self.begin_load(), Pieces(Some(Box::new(from))));
        let cancel = options.cancel.clone().unwrap_or_default();
        while let Some(piece) = cancel.unless(from.next()).await? {
            upload.write(piece).await?;
        }
        upload.finish(options).await
    }

    /// As [`Node::load`], for a file that is handed over piece by piece.
    pub fn begin_load(&self) -> Upload {
        Upload::new(&self.local)
    }
}
