//! [`LocalUpload`]: stages an upload in the data directory.

use std::io::{Read, Write};
use std::path::PathBuf;

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;
use quorumlite_cluster::backup_file::AutoDecompress;
use quorumlite_cluster::backup_file::gzip::{next_chunk, with_file_name};
use quorumlite_cluster::backup_file::target::ThrottledFile;
use tokio::sync::Mutex;

use super::load::{LoadOptions, load_file};
use super::make::BackupSummary;
use super::scratch::{StagingDir, scratch};
use super::scripts::{Script, execute_script};
use crate::backend::Backend;
use crate::local::{LocalNode, WriteOptions};
use crate::script::ScriptSummary;

/// See [`Upload`](crate::Upload).
pub(super) struct LocalUpload {
    node: LocalNode,
    state: Mutex<State>,
}

enum State {
    New,
    Open(Received),
    /// Also set while a chunk is written, so a failed or cancelled write ends the upload.
    Closed,
}

struct Received {
    file: ThrottledFile,
    path: PathBuf,
    _folder: StagingDir,
}

impl LocalUpload {
    pub(super) fn new(node: &LocalNode) -> LocalUpload {
        LocalUpload { node: node.clone(), state: Mutex::new(State::New) }
    }

    pub(super) async fn write(&self, bytes: Vec<u8>) -> Result<()> {
        let mut state = self.state.lock().await;
        let before = std::mem::replace(&mut *state, State::Closed);
        *state = State::Open(self.add(before, bytes).await?);
        Ok(())
    }

    pub(super) async fn finish(&self, options: LoadOptions) -> Result<BackupSummary> {
        let received = self.take().await?;
        let file = File::open(&received.path).and_then(|file| file.len());
        // A pipe whose writer failed yields nothing or a newline. SQLite accepts both as a database.
        if file.is_ok_and(|bytes| bytes <= 1) {
            return Err(Error::config("CONFIG_LOAD", "the stream cannot be loaded: it is empty"));
        }
        let loaded = load_file(&self.node, received.path.clone(), None, options).await;
        loaded.map_err(|e| with_file_name(e, &received.path, "the stream"))
    }

    pub(super) async fn is_database(&self) -> Result<bool> {
        const MAGIC: &[u8] = b"SQLite format 3\0";
        let state = self.state.lock().await;
        let State::Open(Received { path, .. }) = &*state else { return Ok(false) };
        let file = File::open(path).map_err(|e| backup_failed("read", path, e))?;
        let head = AutoDecompress::new(Box::new(file)).take(MAGIC.len() as u64);
        Ok(Chunks(Some(Box::new(head))).next().await?.is_some_and(|head| head == MAGIC))
    }

    pub(super) async fn run(&self, options: WriteOptions) -> Result<ScriptSummary> {
        let Received { path, _folder, .. } = self.take().await?;
        let backend = Backend::Local(self.node.clone());
        execute_script(&backend, Script::File(path), options).await
    }

    pub(super) fn close(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            *state = State::Closed;
        }
    }

    async fn take(&self) -> Result<Received> {
        let before = std::mem::replace(&mut *self.state.lock().await, State::Closed);
        self.add(before, Vec::new()).await
    }

    async fn add(&self, before: State, bytes: Vec<u8>) -> Result<Received> {
        let (folder, read_guard) = (scratch(&self.node)?, self.node.reads().token());
        let added = blocking::run(move || {
            let _read_guard = read_guard;
            let mut received = match before {
                State::Open(received) => received,
                State::New => {
                    let folder = StagingDir::make(folder)?;
                    let path = folder.path().join("received");
                    Received { file: ThrottledFile::create(&path)?, path, _folder: folder }
                }
                State::Closed => {
                    return Err(Error::closed().with_message(
                        "this load has already finished: start a new one".to_string(),
                    ));
                }
            };
            let written = received.file.write_all(&bytes);
            written.map_err(|e| backup_failed("write", &received.path, e))?;
            Ok(received)
        });
        added.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
    }
}

/// Reads chunks asynchronously from a blocking reader.
pub(crate) struct Chunks(pub(crate) Option<Box<dyn Read + Send>>);

impl Chunks {
    /// The next chunk, or `None` at the end. A read error becomes `CONFIG_LOAD`.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let mut from = self.0.take().ok_or_else(Error::closed)?;
        let read = blocking::run(move || next_chunk(&mut from).map(|chunk| (chunk, from)));
        let read = read.await.map_err(|e| Error::closed().with_source(e))?;
        let (chunk, from) = read.map_err(|e| {
            Error::config("CONFIG_LOAD", format!("the stream cannot be read: {e}")).with_source(e)
        })?;
        self.0 = Some(from);
        Ok(Some(chunk).filter(|chunk| !chunk.is_empty()))
    }
}
