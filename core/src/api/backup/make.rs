//! [`Database::backup`](crate::Database::backup).

use std::fmt;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use quorumlite_archive::Keys;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use quorumlite_cluster::backup::file::encrypt_file;
use quorumlite_cluster::backup::file::gzip::compress_file;
use quorumlite_cluster::backup::file::target::{Target, ThrottledFile};
use quorumlite_pages::MAIN;
use quorumlite_sqlite::{Connection, Limits, quick_check};

use super::scratch::Scratch;
use crate::backend::Backend;
use crate::options::ReadOptions;

/// The file format of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BackupFormat {
    /// A plain SQLite file, which can also be opened without write access.
    #[default]
    Sqlite,
    /// A SQL script, for the `sqlite3` shell or
    /// [`Database::execute_script_file`](crate::Database::execute_script_file).
    Sql,
}

quorumlite_base::enum_names!(BackupFormat, ConfigInvalid, "backup format" {
    Sqlite = "sqlite",
    Sql = "sql",
});

/// The options of a backup.
#[derive(Clone, Default)]
pub struct BackupOptions {
    /// The file format; a SQLite file by default.
    pub format: BackupFormat,
    /// Atomically replaces an existing file. Without this, an existing file is an error.
    pub overwrite: bool,
    /// Runs `VACUUM` on the copy to remove free pages. This needs disk space for two copies.
    pub vacuum: bool,
    /// Compresses with gzip. [`Database::load`](crate::Database::load),
    /// [`Config::import_file`](crate::Config::import_file) and
    /// [`Database::execute_script_file`](crate::Database::execute_script_file) accept compressed files.
    pub compress: bool,
    /// For [`BackupFormat::Sql`]: `LIKE` patterns that select tables and views, with their indexes
    /// and triggers. Empty selects all.
    pub tables: Vec<String>,
    /// Waits until this log index is applied, for example that of a write made on another node.
    pub after: u64,
    /// Cancels the backup. Dropping the future does the same.
    pub cancel: Option<Cancel>,
    /// Encrypts the backup with this key, a random string of at least 16 bytes. Only `load` and
    /// `restore` can read the result, and they need the same key.
    pub key: Option<String>,
    /// How fresh the backup must be. By default it has every acknowledged write, whatever the node's
    /// level, and so needs a majority. `session` copies this node's data however old it is, which is
    /// the default on a dial-out replica.
    pub consistency: Option<Consistency>,
}

impl fmt::Debug for BackupOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupOptions")
            .field("format", &self.format)
            .field("overwrite", &self.overwrite)
            .field("vacuum", &self.vacuum)
            .field("compress", &self.compress)
            .field("tables", &self.tables)
            .field("after", &self.after)
            .field("consistency", &self.consistency)
            .field("key", &self.key.as_ref().map(|_| ".."))
            .finish_non_exhaustive()
    }
}

/// The result of a backup or load.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupSummary {
    /// The log index of the content: it includes every write up to this index and none after it.
    pub index: u64,
    /// The file size in bytes.
    pub bytes: u64,
    /// After a load: how the schema behaves differently here than with the defaults of SQLite.
    pub warnings: Vec<String>,
}

/// The progress of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BackupProgress {
    /// `copy`, `vacuum`, `check`, `dump`, `compress` or `encrypt`. The stages that are needed run in
    /// this order.
    pub stage: &'static str,
    /// Bytes processed in this stage. Only `copy`, `compress` and `encrypt` report partial
    /// progress.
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

/// One backup, on a thread that may block.
pub(super) struct Job {
    pub(super) node: Backend,
    options: BackupOptions,
    limits: Limits,
    on_progress: Box<dyn Fn(BackupProgress) + Send>,
}

/// See [`Database::backup`](crate::Database::backup).
pub(crate) async fn backup(
    node: &Backend,
    path: PathBuf,
    options: BackupOptions,
) -> Result<BackupSummary> {
    Job::run(node, options, |_| {}, move |job| job.write_to(&path)).await
}

impl Job {
    /// Calls `work` once the files meet [`BackupOptions::consistency`] and [`BackupOptions::after`].
    pub(super) async fn run<T: Send + 'static>(
        node: &Backend,
        options: BackupOptions,
        on_progress: impl Fn(BackupProgress) + Send + 'static,
        work: impl FnOnce(&Job) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if !options.tables.is_empty() && options.format != BackupFormat::Sql {
            let message =
                "a SQLite backup includes all tables: to select tables, use the format \"sql\"";
            return Err(Error::invalid(message));
        }
        Keys::new(options.key.as_deref(), &[])?;
        let cancel = node.cancel_with(&options.cancel);
        let in_flight = node.writes().token();
        let default =
            if node.is_dial_out() { Consistency::Session } else { Consistency::Acknowledged };
        let consistency = Some(options.consistency.unwrap_or(default));
        let read = ReadOptions { consistency, ..ReadOptions::default() };
        cancel.unless(node.catch_up(&read, options.after)).await?;
        cancel.unless(check_chosen(node)).await?;
        let _on_drop = cancel.on_drop();
        let job = Job {
            node: node.clone(),
            options,
            limits: Limits { cancel, ..Limits::none() },
            on_progress: Box::new(on_progress),
        };
        // `work` checks for cancellation itself, and cleans up before it returns.
        blocking(move || (work(&job), in_flight).0).await
    }

    pub(super) fn write_to(&self, path: &Path) -> Result<BackupSummary> {
        let target = Target::prepare(path, self.options.overwrite)?;
        let (file, index) = self.produce(target.folder(), path)?;
        let bytes = target.publish(&file, &self.limits.cancel)?;
        Ok(BackupSummary { index, bytes, warnings: Vec::new() })
    }

    /// Builds the backup in `folder`, and returns its path and its log index. Errors call it
    /// `name`.
    pub(super) fn produce(&self, folder: &Path, name: &Path) -> Result<(PathBuf, u64)> {
        let Some(key) = &self.options.key else { return self.produce_plain(folder, name) };
        // No plain text may reach the destination's disk, even in a file that is deleted again.
        let scratch = Scratch::new(&self.node)?;
        let (plain, index) = self.produce_plain(scratch.path(), name)?;
        let file = folder.join("encrypted");
        self.stage("encrypt", &plain, || {
            encrypt_file(&plain, &file, key, &self.limits.cancel, self.progress("encrypt"))
        })?;
        Ok((file, index))
    }

    fn produce_plain(&self, folder: &Path, name: &Path) -> Result<(PathBuf, u64)> {
        let Job { options, limits, .. } = self;
        let mut file = folder.join("copy");
        let index = self.copy(&file)?;
        if options.vacuum && options.format == BackupFormat::Sqlite {
            self.convert("vacuum", &mut file, |from, to| {
                Connection::open_private(from)?.vacuum_into(to, limits)
            })?;
        }
        self.stage("check", &file, || check(&file, &limits.cancel))?;
        if options.format == BackupFormat::Sql {
            self.convert("dump", &mut file, |from, to| {
                let mut text = BufWriter::with_capacity(1 << 20, ThrottledFile::create(to)?);
                Connection::open_private(from)?.dump(&options.tables, &mut text, name, limits)
            })?;
        }
        if options.compress {
            self.convert("compress", &mut file, |from, to| {
                compress_file(from, to, &limits.cancel, self.progress("compress"))
            })?;
        }
        Ok((file, index))
    }

    /// Only this stage holds a snapshot. Returns its log index.
    fn copy(&self, file: &Path) -> Result<u64> {
        let sql = self.node.sql();
        let position = self.node.position().max(self.options.after);
        let mut connection =
            Connection::open(sql.pool.mount(), &sql.database, self.node.vfs_options(None))?;
        connection.native().set_speculative(true);
        connection.copy_to(file, &self.limits, self.progress("copy"))?;
        Ok(connection.native().index().max(position))
    }

    /// Replaces `file` with what `work` makes of it.
    fn convert(
        &self,
        stage: &'static str,
        file: &mut PathBuf,
        work: impl FnOnce(&Path, &Path) -> Result<()>,
    ) -> Result<()> {
        let from = std::mem::replace(file, file.with_file_name(stage));
        self.stage(stage, &from, || work(&from, file))?;
        files::remove_file(&from).map_err(|e| backup_failed("remove", &from, e))
    }

    fn stage(
        &self,
        stage: &'static str,
        file: &Path,
        work: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let total = files::len(file).map_err(|e| backup_failed("read", file, e))?;
        self.progress(stage)(0, total);
        work().map(|()| self.progress(stage)(total, total))
    }

    fn progress(&self, stage: &'static str) -> impl Fn(u64, u64) {
        move |done, total| (self.on_progress)(BackupProgress { stage, done, total })
    }
}

/// Keeps `main` from being taken for all the data of a node that has other databases.
async fn check_chosen(node: &Backend) -> Result<()> {
    if node.sql().is_chosen || &*node.sql().database != MAIN {
        return Ok(());
    }
    if node.find_databases(vec!["*".to_owned()]).await?.iter().all(|name| name == MAIN) {
        return Ok(());
    }
    let message = "this node has several databases, and a backup file holds only one. Name each, also \
                   main: database(NAME).backup(), --database NAME, .use NAME in the shell, or db=NAME \
                   over HTTP. The option backups covers all of them";
    Err(Error::new(ErrorCode::ConfigDatabaseUnknown, message))
}

fn check(copy: &Path, cancel: &Cancel) -> Result<()> {
    let Some(problem) = quick_check(&mut Connection::open_private(copy)?, cancel)? else {
        return Ok(());
    };
    let message = format!(
        "the copy of the database is damaged: {problem}. If this recurs, back up another node"
    );
    Err(Error::new(ErrorCode::CorruptionDatabase, message))
}
