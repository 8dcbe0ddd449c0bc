//! Backups to a file or stream, and loading one into the cluster.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;

use super::Database;
use crate::api::backup::{
    Backup, BackupOptions, BackupStep, BackupSummary, LoadOptions, Upload, backup, load,
    load_warnings,
};
use crate::api::transaction::check_enclosing;

impl Database {
    /// Writes an online backup of this database to `path`. It is a consistent snapshot that
    /// includes every acknowledged write: see [`BackupOptions::consistency`]. It neither waits for
    /// readers nor blocks writers. If the node has other databases, call it on the result of
    /// [`Node::database`](crate::Node::database), also for `main`.
    ///
    /// It works on any node. The file is built, checked and synced in a
    /// folder beside `path`; the SQL format also needs space there for a copy of the
    /// database. With [`BackupOptions::key`], the unencrypted copy is in the data directory instead.
    ///
    /// By default the result is a plain SQLite file, readable only by this user, with the same pages, rowids,
    /// `user_version` and `application_id`.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// let options = BackupOptions { overwrite: true, ..Default::default() };
    /// let summary = node.backup("backup.db", options).await?;
    /// println!("{} bytes, up to log index {}", summary.bytes, summary.index);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Config` if the file exists and `overwrite` is off (`CONFIG_EXISTS`) or cannot be
    /// created (`CONFIG_INVALID`), or if no database was chosen among several
    /// (`CONFIG_DATABASE_UNKNOWN`). `Unavailable` without a majority, or if the disk is full or fails
    /// (`BACKUP_FAILED`). `Corruption` if the local database is damaged. An existing file is left unchanged.
    pub async fn backup(
        &self,
        path: impl Into<PathBuf>,
        options: BackupOptions,
    ) -> Result<BackupSummary> {
        backup(&self.backend, path.into(), options).await
    }

    /// Like [`Database::backup`], but writes to `to`, which may block, and flushes it. Writing starts
    /// after the whole backup is checked. `overwrite` is ignored.
    ///
    /// # Errors
    /// As [`Database::backup`]; `Unavailable` (`BACKUP_FAILED`) if `to` fails.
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
            let is_last = summary.is_some();
            to = blocking(move || {
                let written =
                    to.write_all(&bytes).and_then(|()| if is_last { to.flush() } else { Ok(()) });
                written.map(|()| to).map_err(|e| backup_failed("write", Path::new("the stream"), e))
            })
            .await?;
            if let Some(summary) = summary {
                return Ok(summary);
            }
        }
    }

    /// Like [`Database::backup`], one step at a time, starting at the first [`Backup::next`]. Without a
    /// `path`, the steps carry the bytes, which are staged in the data directory.
    pub fn begin_backup(&self, path: Option<PathBuf>, options: BackupOptions) -> Backup {
        Backup::new(&self.backend, path, options)
    }

    /// Returns the bytes that [`Database::backup`] would write, as fresh as this handle's reads. They
    /// are staged in the data directory.
    ///
    /// # Errors
    /// As [`Database::backup`]; `Unavailable` (`BACKUP_FAILED`) if memory runs out.
    pub async fn serialize(&self) -> Result<Vec<u8>> {
        let consistency = Some(self.backend.consistency());
        let options = BackupOptions { consistency, ..BackupOptions::default() };
        let backup = self.sibling(self.name()).begin_backup(None, options);
        let mut content = Vec::new();
        loop {
            match backup.next().await? {
                BackupStep::Progress(_) => {}
                BackupStep::Bytes(bytes) => {
                    let reserved = content.try_reserve(bytes.len());
                    reserved.map_err(|e| backup_failed("read", Path::new("the copy"), e.into()))?;
                    content.extend(bytes);
                }
                BackupStep::Done(_) => return Ok(content),
            }
        }
    }

    /// Replaces **the entire database** on all nodes with a SQLite file or a SQL dump. It can
    /// be called on any node, and takes effect atomically at one log index.
    ///
    /// The file is only read, and may be compressed with gzip, or encrypted by [`Database::backup`].
    /// It is copied and checked before
    /// anything changes. Its pages then replace the database's in one transaction, which holds the
    /// write lock and goes through the log, so each node temporarily needs about four times its
    /// size in free space. Open connections carry on, and feeds record the difference. Locks,
    /// idempotency keys and tokens are kept. Any [warnings about the settings](Database::load_warnings)
    /// are logged and returned.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// let summary = node.load("backup.db", LoadOptions::default()).await?;
    /// for warning in summary.warnings {
    ///     eprintln!("{warning}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOAD`) if the file is empty, unreadable or damaged, or has another key or text
    /// encoding.
    /// Otherwise as [`Database::execute`].
    pub async fn load(
        &self,
        path: impl Into<PathBuf>,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        check_enclosing(&self.backend)?;
        load(&self.backend, path.into(), options).await
    }

    /// Like [`Database::load`], but reads from `from`, which may block. This node needs space for one
    /// more copy.
    ///
    /// # Errors
    /// As [`Database::load`].
    pub async fn load_from(
        &self,
        from: impl Read + Send + 'static,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        check_enclosing(&self.backend)?;
        let upload = self.begin_load();
        self.backend.cancel_with(&options.cancel).unless(upload.write_all(from)).await?;
        upload.finish(options).await
    }

    /// Like [`Database::load`], for a file that the caller supplies in chunks.
    pub fn begin_load(&self) -> Upload {
        Upload::new(&self.backend)
    }

    /// Describes how the current schema behaves differently here than with the defaults of rqlite
    /// and SQLite: enforced foreign keys, and views and triggers that fail on strings in double
    /// quotes. Each warning names the option that changes that. Call it after loading a file or a
    /// dump.
    ///
    /// # Errors
    /// As [`Database::query`].
    pub fn load_warnings(&self) -> impl Future<Output = Result<Vec<String>>> + Send {
        boxed(load_warnings(&self.backend))
    }
}
