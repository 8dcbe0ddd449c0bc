//! Backups and loads for JavaScript. See `ts/backup.ts`.

use std::sync::Arc;

use napi::bindgen_prelude::{BufferSlice, Object};
use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{Backup, BackupStep, LoadOptions, Upload};

use crate::generated::{BackupOptions, BackupProgress, BackupSummary};
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::ts;

/// Without a path, the steps of the backup have its bytes.
#[napi]
pub fn begin_backup(
    node: &NativeNode,
    path: Option<String>,
    o: BackupOptions,
) -> Call<NativeBackup> {
    Call::now(|| {
        let path = path.map(|path| absolute(path.into()));
        Ok(NativeBackup { backup: node.node.begin_backup(path, o.try_into()?).into() })
    })
}

#[napi]
pub fn begin_load(node: &NativeNode) -> NativeUpload {
    NativeUpload { upload: node.node.begin_load().into() }
}

#[napi]
pub fn load(
    node: &NativeNode,
    path: String,
    key: Option<String>,
    cancel: Cancel<'_>,
) -> Call<BackupSummary> {
    let node = node.node.clone();
    let path = absolute(path.into());
    let options = LoadOptions { key, ..LoadOptions::default() };
    Call::abandoned(cancel, async move { node.load(path, options).await.map(Into::into) }).spawned()
}

/// A backup in progress.
#[napi]
pub struct NativeBackup {
    backup: Arc<Backup>,
}

#[napi]
impl NativeBackup {
    /// Resolves to `{ chunk }`, `{ progress }` or `{ done }`.
    #[napi]
    pub fn next(&self, cancel: Cancel<'_>) -> Call<ts::NativeBackupStep> {
        let backup = self.backup.clone();
        Call::abandoned(cancel, async move { backup.next().await.map(step) }).spawned()
    }

    /// Aborts the backup if it is still running.
    #[napi]
    pub fn close(&self) {
        self.backup.close();
    }
}

fn step(step: BackupStep) -> Lazy {
    Lazy::new(move |env| {
        let mut o = Object::new(env)?;
        match step {
            BackupStep::Bytes(bytes) => o.set("chunk", &BufferSlice::copy_from(env, &bytes)?)?,
            BackupStep::Progress(now) => o.set("progress", BackupProgress::from(now))?,
            BackupStep::Done(done) => o.set("done", BackupSummary::from(done))?,
        }
        Ok(o)
    })
}

/// A file that is uploaded in chunks.
#[napi]
pub struct NativeUpload {
    upload: Arc<Upload>,
}

#[napi]
impl NativeUpload {
    /// Appends a chunk.
    #[napi]
    pub fn write(&self, chunk: &[u8], cancel: Cancel<'_>) -> Call {
        let upload = self.upload.clone();
        let chunk = chunk.to_vec();
        Call::abandoned(cancel, async move { upload.write(chunk).await }).spawned()
    }

    /// Loads the uploaded file.
    #[napi]
    pub fn finish(&self, key: Option<String>, cancel: Cancel<'_>) -> Call<BackupSummary> {
        let upload = self.upload.clone();
        let options = LoadOptions { key, ..LoadOptions::default() };
        Call::abandoned(cancel, async move { upload.finish(options).await.map(Into::into) })
            .spawned()
    }

    /// Discards the uploaded data.
    #[napi]
    pub fn close(&self) {
        self.upload.close();
    }
}
