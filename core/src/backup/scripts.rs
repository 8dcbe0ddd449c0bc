//! Runs a script as replicated statements or, if it is a dump that needs plain SQLite, on a copy
//! of the database that is then loaded.

use std::io::{Cursor, Read};
use std::path::PathBuf;

use bytes::Bytes;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::host::files::File;
use quorumlite_cluster::backup_file::AutoDecompress;
use quorumlite_cluster::backup_file::gzip::with_file_name;
use quorumlite_sqlite::{invalid_script, run_on_scratch, unreadable_script};

use super::download::run_blocking;
use super::load::{LoadOptions, load_file};
use super::make::copy;
use super::scratch::{StagingDir, scratch};
use super::upload::Upload;
use crate::backend::{Backend, Route};
use crate::local::{LocalNode, WriteOptions};
use crate::script::{ScriptKind, ScriptSummary, classify, run_read, run_script};

/// Streams of at least this many bytes are spooled to the data directory.
const SPOOL_BYTES: usize = 8 << 20;
/// How often a dump runs again after a concurrent write.
const RETRIES: u32 = 3;
/// The errors that a valid dump can get from our stricter settings.
const REFUSALS: [&str; 3] = ["SQLITE_ERROR", "SQLITE_CONSTRAINT_FOREIGNKEY", "SQLITE_TOOBIG"];

type Reader = Box<dyn Read + Send>;

/// A script that can be read repeatedly. It may be compressed with gzip.
#[derive(Clone)]
pub(crate) enum Script {
    Text(Bytes),
    File(PathBuf),
}

impl Script {
    async fn open(&self) -> Result<Reader> {
        let raw: Reader = match self.clone() {
            Script::Text(text) => Box::new(Cursor::new(text)),
            Script::File(path) => {
                Box::new(run_blocking(move || File::open(&path).map_err(unreadable_script)).await?)
            }
        };
        Ok(Box::new(AutoDecompress::new(raw)))
    }
}

/// See [`Node::execute_script`](crate::Node::execute_script).
pub(crate) fn execute_script(
    node: &Backend,
    script: Script,
    options: WriteOptions,
) -> Boxed<'_, Result<ScriptSummary>> {
    boxed(async move {
        if options.key.is_some() {
            return Err(invalid_script(
                "a script cannot have an idempotency key, because it may consist of several writes",
            ));
        }
        let (text, cancel) = (script.open().await?, Cancel::child([node.closing()]));
        let _on_drop = cancel.on_drop();
        let kind = run_blocking(move || classify(text, &cancel)).await?;
        if kind == ScriptKind::Ordinary {
            return run_script(node, script.open().await?, options).await;
        }
        let Route::Local(local) = node.route() else {
            return upload(node, script.open().await?, options).await;
        };
        if kind == ScriptKind::PlainDump {
            match run_script(node, script.open().await?, options.clone()).await {
                // It is one transaction, so nothing was applied.
                Err(e) if REFUSALS.contains(&e.code()) => {}
                result => return result,
            }
        }
        let mut retries = 0;
        loop {
            // A copy of a lagging replica would always conflict.
            run_read(node, "SELECT 1 FROM sqlite_schema LIMIT 1".into(), &options).await?;
            match run_on_copy(local, script.open().await?, &options).await {
                Err(e) if e.kind() == ErrorKind::Conflict && e.retryable() && retries < RETRIES => {
                    retries += 1;
                }
                result => return result,
            }
        }
    })
}

/// See [`Node::execute_script_from`](crate::Node::execute_script_from).
pub(crate) fn execute_stream(
    node: &Backend,
    stream: Reader,
    options: WriteOptions,
) -> Boxed<'_, Result<ScriptSummary>> {
    boxed(async move {
        let (head, rest) = read_chunk(stream).await?;
        if head.len() < SPOOL_BYTES {
            return execute_script(node, Script::Text(head.into()), options).await;
        }
        upload(node, Box::new(Cursor::new(head).chain(rest)), options).await
    })
}

/// Stages the script in the data directory, and runs it in the process that owns the node.
async fn upload(node: &Backend, mut from: Reader, options: WriteOptions) -> Result<ScriptSummary> {
    let upload = Upload::new(node);
    loop {
        let (chunk, rest) = read_chunk(from).await?;
        if chunk.is_empty() {
            return upload.run(options).await;
        }
        upload.write(chunk).await?;
        from = rest;
    }
}

async fn read_chunk(mut from: Reader) -> Result<(Vec<u8>, Reader)> {
    run_blocking(move || {
        let mut chunk = Vec::new();
        (&mut from).take(SPOOL_BYTES as u64).read_to_end(&mut chunk).map_err(unreadable_script)?;
        Ok((chunk, from))
    })
    .await
}

async fn run_on_copy(
    node: &LocalNode,
    text: Reader,
    options: &WriteOptions,
) -> Result<ScriptSummary> {
    // The copy is no older than this state. If it has a later write, the load conflicts.
    let base = node.core()?.consensus.database().applied();
    let folder = scratch(node)?;
    let (_folder, file, done) = copy(node, None, base.index(), move |database, cancel| {
        let folder = StagingDir::make(folder)?;
        let file = folder.path().join("scratch");
        database.copy_to(&file, cancel)?;
        let done = run_on_scratch(&file, text, cancel)?;
        Ok((folder, file, done))
    })
    .await?;
    let options = LoadOptions { timeout: options.timeout, cancel: None };
    let loaded = load_file(node, file.clone(), Some(base.data_version), options).await;
    let index = loaded.map_err(|e| with_file_name(e, &file, "the dump"))?.index;
    let (statements, rows_affected) = (done.statements, done.rows_affected);
    Ok(ScriptSummary { statements, rows_affected, index, commands: 1 })
}
