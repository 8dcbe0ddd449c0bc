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

/// What a backup is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum BackupFormat {
    /// A database file that everything opens that knows SQLite, also where it may only read.
    #[default]
    Sqlite,
    /// A text of SQL statements: for the `sqlite3` shell, and for [`Node::execute_script_file`](crate::Node::execute_script_file).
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
                format!("unknown format {other:?} of a backup; use \"sqlite\" or \"sql\""),
            )),
        }
    }
}

/// How a backup is made.
#[derive(Debug, Clone, Default)]
pub struct BackupOptions {
    /// What it is: by default a database file.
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

/// What a file has in it that was written or loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BackupSummary {
    /// The log index of the content: it includes every write up to this index and none after it.
    pub index: u64,
    /// Its size in bytes.
    pub bytes: u64,
}

/// How far a backup is.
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

/// Calls `make`, which may block, once the database has all that this handle has seen, and all up to the index `after`.
pub(super) async fn copy<T: Send + 'static>(
    node: &LocalNode,
    cancel: Option<Cancel>,
    after: u64,
    make: impl FnOnce(&Database, &Cancel) -> Result<T> + Send + 'static,
) -> Result<T> {
    let core = node.core()?;
    let cancel = Cancel::child(std::iter::once(node.closing()).chain(&cancel));
    let kept = node.reads().token();
    cancel
        .unless(core.replica.wait_applied(node.position().max(after), node.deadline(None)))
        .await?;
    let database = core.consensus.database().clone();
    let _on_drop = cancel.on_drop();
    // It looks by itself whether to go on, and has cleaned up when it ends.
    let work = blocking::run(move || {
        let made = make(&database, &cancel);
        drop(kept);
        made
    });
    work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
}

pub(super) fn make(
    database: &Database,
    path: &Path,
    options: &BackupOptions,
    cancel: &Cancel,
    tell: &dyn Fn(BackupProgress),
) -> Result<BackupSummary> {
    let target = Target::prepare(path, options.overwrite)?;
    let (file, index) = produce(database, target.folder(), path, options, cancel, tell)?;
    let bytes = target.publish(&file, cancel)?;
    Ok(BackupSummary { index, bytes })
}

/// Makes the backup in `folder`, and gives its path there and its index. Errors call it `name`.
pub(super) fn produce(
    database: &Database,
    folder: &Path,
    name: &Path,
    options: &BackupOptions,
    cancel: &Cancel,
    tell: &dyn Fn(BackupProgress),
) -> Result<(PathBuf, u64)> {
    if !options.tables.is_empty() && options.format != BackupFormat::Sql {
        let message = "a database file has all tables: choose some with the format \"sql\"";
        return Err(Error::config("CONFIG_BACKUP_FORMAT", message));
    }
    let telling = |stage| move |done, total| tell(BackupProgress { stage, done, total });
    let at_once = |stage, file: &Path, work: &dyn Fn() -> Result<()>| {
        let total = files::len(file).map_err(|e| backup_failed("read", file, e))?;
        telling(stage)(0, total);
        work().map(|()| telling(stage)(total, total))
    };
    // The one before is not needed any more, and its space may be.
    let go_on_with = |file: &mut PathBuf, next| {
        let before = std::mem::replace(file, next);
        files::remove_file(&before).map_err(|e| backup_failed("remove", &before, e))
    };
    let mut file = folder.join("copy");
    let index = database.copy_with_progress(&file, cancel, &telling("copy"))?;
    if options.vacuum && options.format == BackupFormat::Sqlite {
        let compact = folder.join("compact");
        at_once("vacuum", &file, &|| vacuum_copy(&file, &compact, cancel))?;
        go_on_with(&mut file, compact)?;
    }
    at_once("check", &file, &|| check_copy(&file, cancel))?;
    if options.format == BackupFormat::Sql {
        let text = folder.join("text");
        at_once("dump", &file, &|| {
            dump(
                &file,
                &options.tables,
                BufWriter::with_capacity(1 << 20, ThrottledFile::create(&text)?),
                name,
                cancel,
            )
        })?;
        go_on_with(&mut file, text)?;
    }
    if options.compress {
        let compressed = folder.join("packed");
        compress_file(&file, &compressed, cancel, telling("compress"))?;
        go_on_with(&mut file, compressed)?;
    }
    Ok((file, index))
}
