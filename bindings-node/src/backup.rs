//! [`NativeBackup`] and [`NativeUpload`]: the core's `Backup` and `Upload` for JavaScript.

use std::sync::Arc;

use napi::bindgen_prelude::{BufferSlice, Object};
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::{Backup, BackupStep, LoadOptions, Upload};

use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::Success;

/// A backup under way.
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
            backup.next().await.map(Success::Step)
        })
    }

    /// Ends it, unless it has ended.
    #[napi]
    pub fn close(&self) {
        self.backup.close();
    }
}

/// `{ piece }`, `{ progress }` or `{ done }`.
pub(crate) fn step(env: &Env, step: BackupStep) -> Result<Object<'_>> {
    let (mut o, mut fields) = (Object::new(env)?, Object::new(env)?);
    match step {
        BackupStep::Bytes(bytes) => o.set("piece", &BufferSlice::copy_from(env, &bytes)?)?,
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

/// A file that is handed over piece by piece.
#[napi]
pub struct NativeUpload {
    pub(crate) upload: Arc<Upload>,
}

#[napi]
impl NativeUpload {
    /// Adds to what has come.
    #[napi]
    pub fn write<'e>(&self, env: &'e Env, piece: &[u8], cancel: Cancel<'_>) -> Result<Object<'e>> {
        let (upload, piece) = (self.upload.clone(), piece.to_vec());
        start(env, false, cancel, OnCancel::Abandon, async move {
            upload.write(piece).await.map(|()| Success::Done)
        })
    }

    /// Loads what has come.
    #[napi]
    pub fn finish<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let upload = self.upload.clone();
        start(env, false, cancel, OnCancel::Abandon, async move {
            upload.finish(LoadOptions::default()).await.map(Success::Backup)
        })
    }

    /// Throws away what has come.
    #[napi]
    pub fn close(&self) {
        self.upload.close();
    }
}
