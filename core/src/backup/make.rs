//! [`Node::backup`](crate::Node::backup) and [`Node::serialize`](crate::Node::serialize).

use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_cluster::backup_file::gzip::compress_file;
use quorumlite_cluster::backup_file::target::{Target, ThrottledFile};
use quorumlite_sqlite::{Database, check_copy, dump, vacuum_copy};

use crate::local::LocalNode;

/// The file format of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum BackupFormat {
    /// A plain SQLite file, which can also be opened without write access.
    #[default]
    Sqlite,
    /// A SQL script, for the `sqlite3` shell or
    /// [`Node::execute_script_file`](crate::Node::execute_script_file).
    Sql,
}

impl FromStr for BackupFormat {
    type Err = Error;

    fn from_str(s: &str) -> Result<Self> {
        match s {
            "sqlite" => Ok(BackupFormat::Sqlite),
            "sql" => Ok(BackupFormat::Sql),
            other => Err(Error::config(
                "CONFIG_BACKUP_FORMAT",
                format!("unknown backup format {other:?}; use \"sqlite\" or \"sql\""),
            )),
        }
    }
}

/// The options of a backup.
#[derive(Debug, Clone, Default)]
pub struct BackupOptions {
    /// The file format; a SQLite file by default.
    pub format: BackupFormat,
    /// Atomically replaces an existing file. Without this, an existing file is an error.
    pub overwrite: bool,
    /// Runs `VACUUM` on the copy to remove free pages. This needs disk space for two copies.
    pub vacuum: bool,
    /// Compresses with gzip. [`Node::load`](crate::Node::load),
    /// [`Config::boot`](crate::Config::boot) and
    /// [`Node::execute_script_file`](crate::Node::execute_script_file) accept compressed files.
    pub compress: bool,
    /// For [`BackupFormat::Sql`]: `LIKE` patterns that select tables and views, with their indexes
    /// and triggers. Empty selects all.
    pub tables: Vec<String>,
    /// Waits until this log index is applied, for example that of a write made on another node.
    pub after: u64,
    /// Cancels the backup. Dropping the future does the same.
    pub cancel: Option<Cancel>,
}

/// The result of a backup or load.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupSummary {
    /// The log index of the content: it includes every write up to this index and none after it.
    pub index: u64,
    /// The file size in bytes.
    pub bytes: u64,
    /// After a load, the [warnings about settings](crate::Node::load_warnings).
    pub warnings: Vec<String>,
}

/// The progress of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BackupProgress {
    /// `copy`, `vacuum`, `check`, `dump` or `compress`. The stages that are needed run in this
    /// order.
    pub stage: &'static str,
    /// Bytes processed in this stage. Only `copy` and `compress` report partial progress.
    pub done: u64,
    /// Bytes that this stage reads.
    pub total: u64,
}

/// One step of a [`Backup`](crate::Backup).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupStep {
    /// The current progress. A slow caller may miss updates, but never the last one.
    Progress(BackupProgress),
    /// The next bytes (at most 1 MiB) of a backup without a path, once all of it is checked.
    Bytes(Vec<u8>),
    /// The backup is complete.
    Done(BackupSummary),
}

/// See [`Node::backup`](crate::Node::backup).
pub(crate) async fn backup(
    node: &LocalNode,
    path: impl Into<PathBuf>,
    options: BackupOptions,
) -> Result<BackupSummary> {
    let (path, cancel) = (path.into(), options.cancel.clone());
    copy(node, cancel, options.after, move |database, cancel| {
        make(database, &path, &options, cancel, &|_| {})
    })
    .await
}

/// See [`Node::serialize`](crate::Node::serialize).
pub(crate) async fn serialize(node: &LocalNode) -> Result<Vec<u8>> {
    copy(node, None, 0, |database, cancel| {
        let folder = MemoryFolder::new()?;
        let file = folder.path().join("copy");
        database.copy_to(&file, cancel)?;
        check_copy(&file, cancel)?;
        files::read(&file).map_err(|e| backup_failed("read", &file, e))
    })
    .await
}

/// Calls `make`, which may block, once this handle's position and `after` are applied.
pub(super) async fn copy<T: Send + 'static>(
    node: &LocalNode,
    cancel: Option<Cancel>,
    after: u64,
    make: impl FnOnce(&Database, &Cancel) -> Result<T> + Send + 'static,
) -> Result<T> {
    let core = node.core()?;
    let cancel = Cancel::child(std::iter::once(node.closing()).chain(&cancel));
    let read_guard = node.reads().token();
    cancel
        .unless(core.replica.wait_applied(node.position().max(after), node.deadline(None)))
        .await?;
    let database = core.consensus.database().clone();
    let _on_drop = cancel.on_drop();
    // `make` checks for cancellation itself, and cleans up before it returns.
    let work = blocking::run(move || {
        let made = make(&database, &cancel);
        drop(read_guard);
        made
    });
    work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
}

pub(super) fn make(
    database: &Database,
    path: &Path,
    options: &BackupOptions,
    cancel: &Cancel,
    on_progress: &dyn Fn(BackupProgress),
) -> Result<BackupSummary> {
    let target = Target::prepare(path, options.overwrite)?;
    let (file, index) = produce(database, target.folder(), path, options, cancel, on_progress)?;
    let bytes = target.publish(&file, cancel)?;
    Ok(BackupSummary { index, bytes, warnings: Vec::new() })
}

/// Builds the backup in `folder` and returns its path and log index. Errors call it `name`.
pub(super) fn produce(
    database: &Database,
    folder: &Path,
    name: &Path,
    options: &BackupOptions,
    cancel: &Cancel,
    on_progress: &dyn Fn(BackupProgress),
) -> Result<(PathBuf, u64)> {
    if !options.tables.is_empty() && options.format != BackupFormat::Sql {
        let message =
            "a SQLite backup includes all tables: to select tables, use the format \"sql\"";
        return Err(Error::config("CONFIG_BACKUP_FORMAT", message));
    }
    let stage_progress =
        |stage| move |done, total| on_progress(BackupProgress { stage, done, total });
    let run_stage = |stage, file: &Path, work: &dyn Fn() -> Result<()>| {
        let total = files::len(file).map_err(|e| backup_failed("read", file, e))?;
        stage_progress(stage)(0, total);
        work().map(|()| stage_progress(stage)(total, total))
    };
    // Delete the previous stage's file to free its space.
    let replace_file = |file: &mut PathBuf, next| {
        let before = std::mem::replace(file, next);
        files::remove_file(&before).map_err(|e| backup_failed("remove", &before, e))
    };
    let mut file = folder.join("copy");
    let index = database.copy_with_progress(&file, cancel, &stage_progress("copy"))?;
    if options.vacuum && options.format == BackupFormat::Sqlite {
        let compact = folder.join("compact");
        run_stage("vacuum", &file, &|| vacuum_copy(&file, &compact, cancel))?;
        replace_file(&mut file, compact)?;
    }
    run_stage("check", &file, &|| check_copy(&file, cancel))?;
    if options.format == BackupFormat::Sql {
        let text = folder.join("text");
        run_stage("dump", &file, &|| {
            dump(
                &file,
                &options.tables,
                BufWriter::with_capacity(1 << 20, ThrottledFile::create(&text)?),
                name,
                cancel,
            )
        })?;
        replace_file(&mut file, text)?;
    }
    if options.compress {
        let compressed = folder.join("packed");
        compress_file(&file, &compressed, cancel, stage_progress("compress"))?;
        replace_file(&mut file, compressed)?;
    }
    Ok((file, index))
}
