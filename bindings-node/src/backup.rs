//! [`NativeBackup`] and [`NativeUpload`]: the core's `Backup` and `Upload` for JavaScript.

use std::sync::Arc;

use napi::bindgen_prelude::{BufferSlice, Object};
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::{Backup, BackupStep, LoadOptions, Upload};

use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};

/// A backup in progress.
#[napi]
pub struct NativeBackup {
    pub(crate) backup: Arc<Backup>,
}

#[napi]
impl NativeBackup {
    /// The next step: bytes, a progress, or the summary.
    #[napi]
    pub fn next<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let backup = self.backup.clone();
        start(env, false, cancel, OnCancel::Abandon, async move {
            backup.next().await.map(step_success)
        })
    }

    /// Aborts the backup if it is still running.
    #[napi]
    pub fn close(&self) {
        self.backup.close();
    }
}

fn step_success(next: BackupStep) -> Success {
    Success::custom(move |env, _| given(env, step(env, next)?))
}

/// `{ chunk }`, `{ progress }` or `{ done }`.
fn step(env: &Env, step: BackupStep) -> Result<Object<'_>> {
    let (mut o, mut fields) = (Object::new(env)?, Object::new(env)?);
    match step {
        BackupStep::Bytes(bytes) => o.set("chunk", &BufferSlice::copy_from(env, &bytes)?)?,
        BackupStep::Progress(now) => {
            fields.set("stage", now.stage)?;
            fields.set("done", now.done as f64)?;
            fields.set("total", now.total as f64)?;
            o.set("progress", fields)?;
        }
        BackupStep::Done(done) => {
            fields.set("index", done.index as f64)?;
            fields.set("bytes", done.bytes as f64)?;
            o.set("done", fields)?;
        }
    }
    Ok(o)
}

/// A file that is uploaded in chunks.
#[napi]
pub struct NativeUpload {
    pub(crate) upload: Arc<Upload>,
}

#[napi]
impl NativeUpload {
    /// Appends a chunk.
    #[napi]
    pub fn write<'e>(&self, env: &'e Env, chunk: &[u8], cancel: Cancel<'_>) -> Result<Object<'e>> {
        let (upload, chunk) = (self.upload.clone(), chunk.to_vec());
        start(env, false, cancel, OnCancel::Abandon, async move {
            upload.write(chunk).await.map(|()| Success::Done)
        })
    }

    /// Loads the uploaded file.
    #[napi]
    pub fn finish<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let upload = self.upload.clone();
        start(env, false, cancel, OnCancel::Abandon, async move {
            upload.finish(LoadOptions::default()).await.map(Success::Backup)
        })
    }

    /// Discards the uploaded data.
    #[napi]
    pub fn close(&self) {
        self.upload.close();
    }
}
