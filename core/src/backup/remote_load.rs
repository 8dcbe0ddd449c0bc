//! A client's loads.
//!
//! The owner stages uploads. If a client that runs as root wrote to the data directory, the owner
//! could neither read those files nor remove them when it restarts.

use std::path::Path;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::system;
use tokio::sync::Mutex;

use super::download::{interrupted, summary, transfer};
use super::load::LoadOptions;
use super::make::BackupSummary;
use crate::local::WriteOptions;
use crate::protocol::backup_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::{
    Empty, FileToLoad, RunUpload, ScriptResult, WriteUpload, request, unexpected,
};
use crate::remote::{RemoteNode, RemoteObject};
use crate::script::ScriptSummary;

/// The maximum size of the data in one request.
const CHUNK_BYTES: usize = 1 << 20;

/// See [`Node::load`](crate::Node::load). The owner reads the file.
pub(crate) async fn load_in_owner(
    node: &RemoteNode,
    path: &Path,
    options: LoadOptions,
) -> Result<BackupSummary> {
    node.check_open()?;
    let unreadable = |e: std::io::Error| {
        Error::config("CONFIG_LOAD", format!("{} cannot be read: {e}", path.display()))
    };
    let real = system::canonicalize(path).map_err(unreadable)?;
    let (device, inode) = FileId::of_target(&real).map_err(unreadable)?.numbers();
    let file = FileToLoad { path: real.into_os_string().into_encoded_bytes(), device, inode };
    let load = node.call_once(Call::Load(file).into(), options.timeout);
    summary(cancellable(node, options.cancel, load).await?)
}

/// Runs a load until it is cancelled. By then the owner may have proposed its last step.
async fn cancellable<T>(
    node: &RemoteNode,
    cancel: Option<Cancel>,
    load: impl Future<Output = Result<T>>,
) -> Result<T> {
    let cancel = Cancel::child(std::iter::once(node.closing()).chain(&cancel));
    cancel.reason().map_or(Ok(()), Err)?;
    cancel.unless(async { Ok(load.await) }).await.map_err(|error| {
        let message = "the load was interrupted, and may have taken effect";
        error.with_message(message.to_owned()).with_effect(Effect::Unknown)
    })?
}

/// See [`Upload`](crate::Upload).
pub(super) struct RemoteUpload {
    node: RemoteNode,
    state: Mutex<State>,
}

enum State {
    New,
    Open(RemoteObject),
    /// Also set during a write, so a failed or cancelled write ends the upload.
    Closed,
}

impl RemoteUpload {
    pub(super) fn new(node: &RemoteNode) -> RemoteUpload {
        RemoteUpload { node: node.clone(), state: Mutex::new(State::New) }
    }

    pub(super) async fn write(&self, bytes: Vec<u8>) -> Result<()> {
        let mut state = self.state.lock().await;
        let upload = self.take(&mut state).await?;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let call = Call::WriteUpload(WriteUpload { upload: upload.id, data: chunk.to_vec() });
            self.node.closing().unless(transfer(&upload, call)).await?;
        }
        *state = State::Open(upload);
        Ok(())
    }

    pub(super) async fn finish(&self, options: LoadOptions) -> Result<BackupSummary> {
        summary(self.apply(Call::LoadUpload, options.timeout, options.cancel).await?)
    }

    pub(super) async fn is_database(&self) -> Result<bool> {
        let state = self.state.lock().await;
        let State::Open(upload) = &*state else { return Ok(false) };
        Ok(transfer(upload, Call::IsDatabase(upload.id)).await? == Some(Body::Number(1)))
    }

    pub(super) async fn run(&self, options: WriteOptions) -> Result<ScriptSummary> {
        let WriteOptions { timeout, key } = options;
        let call = |upload| Call::RunUpload(RunUpload { upload, key });
        let Some(Body::ScriptResult(result)) = self.apply(call, timeout, None).await? else {
            return Err(unexpected());
        };
        let ScriptResult { statements, rows_affected, index, commands } = result;
        Ok(ScriptSummary { statements, rows_affected, index, commands })
    }

    pub(super) fn close(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            *state = State::Closed;
        }
    }

    /// Ends the upload with a call that changes the database.
    async fn apply(
        &self,
        call: impl FnOnce(u64) -> Call,
        timeout: Option<Duration>,
        cancel: Option<Cancel>,
    ) -> Result<Option<Body>> {
        let upload = self.take(&mut *self.state.lock().await).await?;
        let body = request::Body::from(call(upload.id));
        let load = async { upload.link.call_once(&body, timeout).await.ok_or_else(interrupted)? };
        cancellable(&self.node, cancel, load).await
    }

    async fn take(&self, state: &mut State) -> Result<RemoteObject> {
        self.node.check_open()?;
        match std::mem::replace(state, State::Closed) {
            State::New => self.node.create_object(Call::StartUpload(Empty {}).into()).await,
            State::Open(upload) => Ok(upload),
            State::Closed => Err(Error::closed()
                .with_message("this load has already finished: start a new one".to_owned())),
        }
    }
}
