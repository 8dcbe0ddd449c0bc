//! [`NativeBackup`] and [`NativeUpload`]: the core's `Backup` and `Upload`, behind the same checks as a node.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quorumlite::{Backup, BackupStep, Cancel, LoadOptions, Upload};

use crate::errors::Failure;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{Call, Process};

/// A core object that belongs to one process.
struct Held<T> {
    process: &'static Process,
    inner: Arc<T>,
}

impl<T> Held<T> {
    fn new(inner: T) -> Self {
        Held { process: Process::current(), inner: Arc::new(inner) }
    }

    fn start<F>(&self, py: Python<'_>, work: impl FnOnce(Arc<T>) -> F) -> PyResult<Operation>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        let _call = Call::begin(self.process).map_err(|f| f.into_py(py))?;
        let work = work(self.inner.clone());
        let work = async move { work.await.map_err(Failure::from) };
        Operation::start(self.process, work).map_err(|f| f.into_py(py))
    }
}

impl<T> Drop for Held<T> {
    fn drop(&mut self) {
        if self.process.forked() {
            // After a fork, leak it: it belongs to the parent's threads.
            std::mem::forget(self.inner.clone());
        }
    }
}

/// A backup in progress.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeBackup(Held<Backup>);

impl NativeBackup {
    pub(crate) fn new(backup: Backup) -> Self {
        NativeBackup(Held::new(backup))
    }
}

#[pymethods]
impl NativeBackup {
    /// The next step: bytes, the fields of a progress, or those of the summary.
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.start(py, |backup| async move {
            backup.next().await.map(|step| Success::custom(move |py| step_to_py(py, step)))
        })
    }

    /// Aborts the backup if it is still running.
    fn close(&self) {
        if !self.0.process.forked() {
            self.0.inner.close();
        }
    }
}

/// Converts a step of [`NativeBackup::next`].
fn step_to_py(py: Python<'_>, step: BackupStep) -> PyResult<Py<PyAny>> {
    let step = match step {
        BackupStep::Bytes(bytes) => PyBytes::new(py, &bytes).into_any(),
        BackupStep::Progress(p) => (p.stage, p.done, p.total).into_pyobject(py)?.into_any(),
        BackupStep::Done(done) => (done.index, done.bytes).into_pyobject(py)?.into_any(),
    };
    Ok(step.unbind())
}

/// The result of a load: its log index and its size in bytes.
pub(crate) fn load_summary(summary: quorumlite::BackupSummary) -> Success {
    Success::new((summary.index, summary.bytes, summary.warnings))
}

/// A file that is uploaded in chunks.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeUpload(Held<Upload>);

impl NativeUpload {
    pub(crate) fn new(upload: Upload) -> Self {
        NativeUpload(Held::new(upload))
    }
}

#[pymethods]
impl NativeUpload {
    fn write(&self, py: Python<'_>, chunk: &[u8]) -> PyResult<Operation> {
        let chunk = chunk.to_vec();
        self.0.start(py, |upload| async move { upload.write(chunk).await.map(|()| Success::Done) })
    }

    fn finish(&self, py: Python<'_>) -> PyResult<Operation> {
        let cancel = Cancel::new();
        let options = LoadOptions { cancel: Some(cancel.clone()), ..LoadOptions::default() };
        let finish =
            |upload: Arc<Upload>| async move { upload.finish(options).await.map(load_summary) };
        Ok(self.0.start(py, finish)?.ending_with(move || cancel.cancel()))
    }

    /// Discards the uploaded data.
    fn close(&self) {
        if !self.0.process.forked() {
            self.0.inner.close();
        }
    }
}
