//! Backups to a file or stream, and loading one into the cluster.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_cluster::archive::StoredBackup;

use super::Node;
use crate::backend::Route;
use crate::backup::{
    Backup, BackupOptions, BackupStep, BackupSummary, Chunks, LoadOptions, Upload, backup,
    load_file, load_in_owner, load_warnings, serialize,
};
use crate::protocol::reply::Body;
use crate::protocol::{Empty, admin_call, backup_call, unexpected};

impl Node {
    /// Writes an online backup of this node's database to `path`. It is a consistent snapshot that
    /// includes everything this handle has written or read. Reads and writes pause briefly at most.
    ///
    /// It works on any node, even without a leader. The file is built, checked and synced in a
    /// folder beside `path`; the SQL format also needs space there for a copy of the
    /// database. If another process owns the node, it builds the file in the data directory first.
    ///
    /// The result is a plain SQLite file, readable only by this user, with the same pages, rowids,
    /// `user_version` and `application_id`. Quorumlite's internal tables are removed.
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
    /// `Config` if the file exists and `overwrite` is off (`CONFIG_BACKUP_EXISTS`) or cannot be
    /// created (`CONFIG_BACKUP_PATH`). `Unavailable` (`BACKUP_FAILED`) if the disk is full or
    /// fails. `Busy` (`BUSY_IMAGE`) if reads or writes prevented a snapshot, or the owner exited.
    /// `Corruption` if the local database is damaged. An existing file is left unchanged.
    pub async fn backup(
        &self,
        path: impl Into<PathBuf>,
        options: BackupOptions,
    ) -> Result<BackupSummary> {
        if let Route::Local(node) = self.backend.route() {
            return backup(node, path, options).await;
        }
        let backup = self.begin_backup(Some(path.into()), options);
        loop {
            if let BackupStep::Done(summary) = backup.next().await? {
                return Ok(summary);
            }
        }
    }

    /// Like [`Node::backup`], but writes to `to`, which may block, and flushes it. Writing starts
    /// after the whole backup is checked. `overwrite` is ignored.
    ///
    /// # Errors
    /// As [`Node::backup`]; `Unavailable` (`BACKUP_FAILED`) if `to` fails.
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
            let written = blocking::run(move || {
                to.write_all(&bytes)?;
                if is_last {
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

    /// Like [`Node::backup`], one step at a time, starting at the first [`Backup::next`]. Without a
    /// `path`, the steps carry the bytes, which are staged in the data directory.
    pub fn begin_backup(&self, path: Option<PathBuf>, options: BackupOptions) -> Backup {
        Backup::new(&self.backend, path, options)
    }

    /// Lists this cluster's full backups in the store of [`Config::backups`](crate::Config::backups),
    /// oldest first. Returns `None` if this node lacks that option.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_STORE`) or `Unavailable` (`STORE_FAILED`) if the store cannot be
    /// listed; `Closed`.
    pub fn stored_backups(&self) -> impl Future<Output = Result<Option<Vec<StoredBackup>>>> + Send {
        boxed(async move {
            let call = backup_call::Call::StoredBackups(Empty {});
            match self.backend.route() {
                Route::Local(node) => node.closing().unless(node.core()?.backups.list()).await,
                Route::Remote(node) => match node.ask(call.into(), None).await? {
                    Some(Body::StoredBackups(list)) => {
                        Ok(Some(list.backups.into_iter().map(Into::into).collect()))
                    }
                    None => Ok(None),
                    _ => Err(unexpected()),
                },
            }
        })
    }

    /// Syncs this node's database file, which raises [`Status::durable_index`](crate::Status) to
    /// the applied index. Writes are durable without it: it only shortens the replay of the log
    /// after a power failure.
    ///
    /// # Errors
    /// `Closed`, or a disk failure, which stops the node.
    pub async fn sync_database(&self) -> Result<()> {
        let node = match self.backend.route() {
            Route::Local(node) => node,
            Route::Remote(node) => {
                let call = admin_call::Call::SyncDatabase(Empty {});
                return node.ask(call.into(), None).await.map(drop);
            }
        };
        let database = node.core()?.consensus.database().clone();
        let read_guard = node.reads().token();
        let synced = blocking::run(move || {
            let _read_guard = read_guard;
            database.barrier().map(drop)
        });
        synced.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
    }

    /// Returns the bytes that [`Node::backup`] would write. It uses no disk, and memory for twice
    /// the database. If another process owns the node, it stages a copy in the data directory.
    ///
    /// # Errors
    /// `Busy` (`BUSY_IMAGE`) and `Corruption` as for [`Node::backup`]; `Unavailable`
    /// (`BACKUP_FAILED`) if memory runs out.
    pub async fn serialize(&self) -> Result<Vec<u8>> {
        if let Route::Local(node) = self.backend.route() {
            return serialize(node).await;
        }
        let (backup, mut content) = (self.begin_backup(None, BackupOptions::default()), Vec::new());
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
    /// The file is only read, and may be compressed with gzip. Content that cannot be replicated is
    /// rejected before anything changes. The file goes through the log, so each node temporarily
    /// needs about four times its size in free space. At the end, writes pause for about the time
    /// of two copies. Members and settings are kept, but not idempotency keys. Any
    /// [warnings about the settings](Node::load_warnings) are logged and returned.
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
    /// `Config` (`CONFIG_LOAD`) if the file is unreadable or damaged; the statement's error for a
    /// schema that cannot be replicated; `Conflict` (`LOAD_SUPERSEDED`) if another file was loaded
    /// meanwhile; `Unavailable` and `Timeout` as for [`Node::execute`]; `ATTACH_FAILED` as for
    /// [`Node::admin`].
    pub async fn load(
        &self,
        path: impl Into<PathBuf>,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        let path: PathBuf = path.into();
        match self.backend.route() {
            Route::Local(node) => load_file(node, path, None, options).await,
            Route::Remote(node) => load_in_owner(node, &path, options).await,
        }
    }

    /// Like [`Node::load`], but reads from `from`, which may block. This node needs space for one
    /// more copy.
    ///
    /// # Errors
    /// As [`Node::load`].
    pub async fn load_from(
        &self,
        from: impl Read + Send + 'static,
        options: LoadOptions,
    ) -> Result<BackupSummary> {
        let (upload, mut from) = (self.begin_load(), Chunks(Some(Box::new(from))));
        let cancel = options.cancel.clone().unwrap_or_default();
        while let Some(chunk) = cancel.unless(from.next()).await? {
            upload.write(chunk).await?;
        }
        upload.finish(options).await
    }

    /// Like [`Node::load`], for a file that the caller supplies in chunks.
    pub fn begin_load(&self) -> Upload {
        Upload::new(&self.backend)
    }

    /// Describes how the current schema behaves differently here than with the defaults of rqlite
    /// and SQLite: enforced foreign keys, and views and triggers that fail on strings in double
    /// quotes. Each warning names the setting to change. Call it after loading a file or a dump.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn load_warnings(&self) -> impl Future<Output = Result<Vec<String>>> + Send {
        boxed(load_warnings(&self.backend))
    }
}
