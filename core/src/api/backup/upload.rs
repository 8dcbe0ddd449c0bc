//! [`Upload`]: a file that arrives in chunks and is loaded when complete.

use std::fmt;
use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_cluster::backup::file::AutoDecompress;
use quorumlite_cluster::backup::file::gzip::{next_chunk, with_file_name};
use quorumlite_cluster::backup::file::target::ThrottledFile;
use tokio::sync::Mutex;

use super::load::{LoadOptions, load};
use super::make::BackupSummary;
use super::scratch::Scratch;
use crate::api::script::{ScriptSummary, execute_script};
use crate::backend::Backend;
use crate::options::WriteOptions;

/// A file being received, from [`Database::begin_load`](crate::Database::begin_load). It is stored in the
/// data directory until it is loaded or dropped. The database does not change before then.
pub struct Upload {
    node: Backend,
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
    _folder: Scratch,
}

impl Upload {
    /// See [`Database::begin_load`](crate::Database::begin_load).
    pub(crate) fn new(node: &Backend) -> Upload {
        Upload { node: node.clone(), state: Mutex::new(State::New) }
    }

    /// Appends `bytes` to the file.
    ///
    /// # Errors
    /// `Unavailable` (`BACKUP_FAILED`) if the disk is full or fails; `Closed`, also after an error.
    pub async fn write(&self, bytes: Vec<u8>) -> Result<()> {
        let mut state = self.state.lock().await;
        *state = State::Open(self.take(&mut state, bytes).await?);
        Ok(())
    }

    /// Appends all of `from`, which may block.
    pub(crate) async fn write_all(&self, mut from: impl Read + Send + 'static) -> Result<()> {
        loop {
            let chunk;
            (chunk, from) =
                blocking(move || Ok((next_chunk(&mut from).map_err(unreadable)?, from))).await?;
            if chunk.is_empty() {
                return Ok(());
            }
            self.write(chunk).await?;
        }
    }

    /// Loads the received file, as [`Database::load`](crate::Database::load) does.
    ///
    /// # Errors
    /// As [`Database::load`](crate::Database::load).
    pub async fn finish(&self, options: LoadOptions) -> Result<BackupSummary> {
        let received = self.take(&mut *self.state.lock().await, Vec::new()).await?;
        let loaded = load(&self.node, received.path.clone(), options).await;
        loaded.map_err(|error| with_file_name(error, &received.path, "the stream"))
    }

    /// Whether the received file begins like a SQLite database, possibly compressed with gzip.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOAD`) for damaged gzip data; `Unavailable` (`BACKUP_FAILED`) if the disk
    /// fails.
    pub async fn is_database(&self) -> Result<bool> {
        const MAGIC: &[u8] = b"SQLite format 3\0";
        let state = self.state.lock().await;
        let State::Open(received) = &*state else { return Ok(false) };
        let head = AutoDecompress::new(Box::new(received.open()?)).take(MAGIC.len() as u64);
        blocking(move || Ok(next_chunk(head).map_err(unreadable)? == MAGIC)).await
    }

    /// Runs the received file as a script, which may be compressed with gzip.
    ///
    /// # Errors
    /// As [`Database::execute_script`](crate::Database::execute_script).
    pub async fn run(&self, options: WriteOptions) -> Result<ScriptSummary> {
        let received = self.take(&mut *self.state.lock().await, Vec::new()).await?;
        execute_script(&self.node, received.open()?, options).await
    }

    /// Discards the received data, unless a call is in progress.
    pub fn close(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            *state = State::Closed;
        }
    }

    /// Takes the file out of `state`, and appends `bytes`.
    async fn take(&self, state: &mut State, bytes: Vec<u8>) -> Result<Received> {
        self.node.check_open()?;
        let before = std::mem::replace(state, State::Closed);
        let node = self.node.clone();
        blocking(move || {
            let mut received = match before {
                State::Open(received) => received,
                State::New => {
                    let folder = Scratch::new(&node)?;
                    let path = folder.path().join("received");
                    Received { file: ThrottledFile::create(&path)?, path, _folder: folder }
                }
                State::Closed => {
                    return Err(Error::closed()
                        .with_message("this load has already finished: start a new one".into()));
                }
            };
            received
                .file
                .write_all(&bytes)
                .map_err(|e| backup_failed("write", &received.path, e))?;
            Ok(received)
        })
        .await
    }
}

impl Received {
    fn open(&self) -> Result<File> {
        File::open(&self.path).map_err(|e| backup_failed("read", &self.path, e))
    }
}

fn unreadable(error: std::io::Error) -> Error {
    Error::new(ErrorCode::ConfigLoad, format!("the stream cannot be read: {error}"))
        .with_source(error)
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").finish_non_exhaustive()
    }
}
