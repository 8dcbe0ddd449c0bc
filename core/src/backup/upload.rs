//! [`Upload`]: a file that arrives in chunks and is loaded when complete.

use std::fmt;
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
use crate::local::{LocalNode, WriteOptions};
use crate::script::{ScriptSummary, run_script};

/// A file being received, from [`Node::begin_load`](crate::Node::begin_load). It is stored in the
/// data directory until it is loaded or dropped. The database does not change before then.
pub struct Upload {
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

impl Upload {
    /// See [`Node::begin_load`](crate::Node::begin_load).
    pub(crate) fn new(node: &LocalNode) -> Upload {
        Upload { node: node.clone(), state: Mutex::new(State::New) }
    }

    /// Appends `bytes` to the file.
    ///
    /// # Errors
    /// `Unavailable` (`BACKUP_FAILED`) if the disk is full or fails; `Closed`, also after an error.
    pub async fn write(&self, bytes: Vec<u8>) -> Result<()> {
        let mut state = self.state.lock().await;
        let before = std::mem::replace(&mut *state, State::Closed);
        *state = State::Open(self.add(before, bytes).await?);
        Ok(())
    }

    /// Loads the received file, as [`Node::load`](crate::Node::load) does.
    ///
    /// # Errors
    /// As [`Node::load`](crate::Node::load).
    pub async fn finish(&self, options: LoadOptions) -> Result<BackupSummary> {
        let received = self.take().await?;
        let file = File::open(&received.path).and_then(|file| file.len());
        // A pipe whose writer failed yields no bytes, which SQLite would accept as a database.
        if file.is_ok_and(|bytes| bytes == 0) {
            return Err(Error::config("CONFIG_LOAD", "the stream cannot be loaded: it is empty"));
        }
        let loaded = load_file(&self.node, received.path.clone(), options).await;
        loaded.map_err(|e| with_file_name(e, &received.path, "the stream"))
    }

    /// Whether the received file begins like a SQLite database, possibly compressed with gzip.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOAD`) for damaged gzip data; `Unavailable` (`BACKUP_FAILED`) if the disk
    /// fails.
    pub async fn is_database(&self) -> Result<bool> {
        const MAGIC: &[u8] = b"SQLite format 3\0";
        let state = self.state.lock().await;
        let State::Open(Received { path, .. }) = &*state else { return Ok(false) };
        let file = File::open(path).map_err(|e| backup_failed("read", path, e))?;
        let head = AutoDecompress::new(Box::new(file)).take(MAGIC.len() as u64);
        Ok(Chunks(Some(Box::new(head))).next().await?.is_some_and(|head| head == MAGIC))
    }

    /// Runs the received file as a script, which may be compressed with gzip.
    ///
    /// # Errors
    /// As [`Node::execute_script`](crate::Node::execute_script).
    pub async fn run(&self, options: WriteOptions) -> Result<ScriptSummary> {
        let Received { path, _folder, .. } = self.take().await?;
        let script = File::open(&path).map_err(|e| backup_failed("read", &path, e))?;
        run_script(&self.node, Box::new(script), options).await
    }

    /// Discards the received data, unless a call is in progress.
    pub fn close(&self) {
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
                    return Err(Error::closed().with_message("this load has ended".to_string()));
                }
            };
            let written = received.file.write_all(&bytes);
            written.map_err(|e| backup_failed("write", &received.path, e))?;
            Ok(received)
        });
        added.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").finish_non_exhaustive()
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
