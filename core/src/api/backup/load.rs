//! [`Database::load`](crate::Database::load): checks a private copy of the file, and then replaces the
//! pages of the database with it in one transaction.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_archive::Keys;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::{absolute, files};
use quorumlite_cluster::backup::file::{with_decompressed, with_decrypted};
use quorumlite_cluster::load_receipt;
use quorumlite_sqlite::{Connection, Limits, integrity_check};

use super::make::BackupSummary;
use super::scratch::Scratch;
use super::warnings::log_load_warnings;
use crate::backend::Backend;
use crate::options::ReadOptions;

/// The options of a load.
#[derive(Clone, Default)]
pub struct LoadOptions {
    /// The timeout of each step; the node's if unset. The load as a whole has no time limit.
    pub timeout: Option<Duration>,
    /// Cancels the load until its commit begins. Dropping the future does the same.
    pub cancel: Option<Cancel>,
    /// The key of an encrypted backup. With a key, a file that is not encrypted is refused.
    pub key: Option<String>,
}

impl fmt::Debug for LoadOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadOptions")
            .field("timeout", &self.timeout)
            .field("key", &self.key.as_ref().map(|_| ".."))
            .finish_non_exhaustive()
    }
}

/// See [`Database::load`](crate::Database::load).
pub(crate) fn load(
    node: &Backend,
    path: PathBuf,
    options: LoadOptions,
) -> Boxed<'_, Result<BackupSummary>> {
    boxed(async move {
        let keys = Keys::new(options.key.as_deref(), &[])?;
        let cancel = node.cancel_with(&options.cancel);
        let timeout = options.timeout;
        let read = ReadOptions {
            consistency: Some(Consistency::Linearizable),
            timeout,
            ..ReadOptions::default()
        };
        cancel.unless(node.catch_up(&read, 0)).await?;
        // Opening it would adopt whatever file is at its path.
        let name = &node.sql().database.to_string();
        let is_new = node.sql().pool.mount().places().has_place(name)
            && !node.find_databases(vec![name.clone()]).await?.contains(name);
        let _on_drop = cancel.on_drop();
        let in_flight = node.writes().token();
        let own = node.clone();
        let limits = Limits { cancel, ..Limits::none() };
        let (index, bytes) = blocking(move || {
            (replace(&own, &absolute(path), &keys, is_new, timeout, limits), in_flight).0
        })
        .await?;
        Ok(BackupSummary { index, bytes, warnings: log_load_warnings(node).await })
    })
}

/// Returns the log index of the commit, and the new size of the database. Blocks.
fn replace(
    node: &Backend,
    file: &Path,
    keys: &Keys,
    is_new: bool,
    timeout: Option<Duration>,
    mut limits: Limits,
) -> Result<(u64, u64)> {
    let folder = Scratch::new(node)?;
    let sql = node.sql();
    let mut path = folder.path().join("copy");
    let check = |file: &Path| {
        checked_copy(file, &path, &limits).map_err(|error| match error.code() {
            ErrorCode::BackupFailed | ErrorCode::ConfigLoad => error,
            _ => limits
                .cancel
                .reason()
                .unwrap_or_else(|| unusable(file, error.message()).with_source(error)),
        })
    };
    let (mut copy, is_empty_dump) =
        with_decrypted(file, keys, folder.path(), &limits.cancel, |file| {
            with_decompressed(file, folder.path(), &limits.cancel, check)
        })?;
    let mut database = if is_new { None } else { open_if_readable(node, timeout, &limits)? };
    // Other tools dump a misspelled table or file just as they dump an empty database.
    if is_empty_dump
        && !is_new
        && database.as_mut().map_or(Ok(true), |database| has_objects(database, &limits))?
    {
        let reason = "the script creates nothing, so it would only delete all data. Check the \
                      command that made it. To empty the database, drop its tables";
        return Err(unusable(file, reason));
    }
    let Some(mut database) = database else {
        let bytes = copy.size(&limits)?;
        drop(copy);
        let index = sql.pool.mount().load(&sql.database, &path, node.vfs_options(timeout))?;
        node.advance_to(index);
        return Ok((index, bytes));
    };
    // Open connections can follow neither another encoding nor another page size.
    let encoding = database.pragma("encoding", &limits)?;
    if encoding != copy.pragma("encoding", &limits)? {
        let own = encoding.as_str().unwrap_or_default();
        let advice = "rewrite it with sqlite3 old.db .dump | sqlite3 new.db";
        return Err(unusable(file, &format!("its text encoding is not {own}: {advice}")));
    }
    let page_size = database.pragma("page_size", &limits)?;
    if page_size != copy.pragma("page_size", &limits)? {
        path = folder.path().join("resized");
        copy.run(&format!("PRAGMA page_size = {}", page_size.as_i64().unwrap_or(0)), &limits)?;
        copy.vacuum_into(&path, &limits).map_err(|error| match error.kind() {
            ErrorKind::Sql => {
                unusable(file, &format!("its page size cannot be changed: {}", error.message()))
            }
            _ => error,
        })?;
        copy = Connection::open_private(&path)?;
    }
    let bytes = copy.size(&limits)?;
    drop(copy);
    limits.lock_deadline = node.deadline(timeout);
    database.native().attach(load_receipt(), true);
    let index = database.replace_with(&path, &limits)?;
    node.advance_to(index);
    Ok((index, bytes))
}

/// Returns `None` if no node has the database's current version.
fn open_if_readable(
    node: &Backend,
    timeout: Option<Duration>,
    limits: &Limits,
) -> Result<Option<Connection>> {
    let sql = node.sql();
    let open = || {
        let mut database =
            Connection::open(sql.pool.mount(), &sql.database, node.vfs_options(timeout))?;
        database.pragma("schema_version", limits).map(|_| database)
    };
    match open() {
        Err(error) if error.code() == ErrorCode::CorruptionPages => Ok(None),
        opened => opened.map(Some),
    }
}

/// Makes `copy` from `file`, which is a database or SQL text. Also returns whether it is text that
/// creates nothing.
fn checked_copy(file: &Path, copy: &Path, limits: &Limits) -> Result<(Connection, bool)> {
    // SQLite takes such a file for a database without tables, but it is what a failed backup leaves.
    if files::len(file).map_err(|error| unusable(file, &error.to_string()))? <= 1 {
        return Err(unusable(file, "it is empty"));
    }
    let is_text = match Connection::open_foreign(file, limits) {
        Err(error) if error.code() == ErrorCode::SQLITE_NOTADB => {
            let filled = Connection::open_private(copy)?.run_file(file, limits);
            filled.map_err(|error| error.context("file is not a database, and fails as SQL"))?;
            true
        }
        opened => opened?.copy_to(copy, limits, |_, _| {}).map(|()| false)?,
    };
    let mut copy = Connection::open_private(copy)?;
    if let Some(problem) = integrity_check(&mut copy, &limits.cancel)? {
        return Err(unusable(file, &format!("it is damaged: {problem}")));
    }
    copy.check_not_old_replica().map_err(|error| unusable(file, error.message()))?;
    let is_empty_dump = is_text && !has_objects(&mut copy, limits)?;
    Ok((copy, is_empty_dump))
}

/// Whether the schema has anything but SQLite's own tables.
fn has_objects(database: &mut Connection, limits: &Limits) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' LIMIT 1";
    Ok(!database.run(sql, limits)?.is_empty())
}

fn unusable(file: &Path, reason: &str) -> Error {
    Error::new(ErrorCode::ConfigLoad, format!("{} cannot be loaded: {reason}", file.display()))
}
