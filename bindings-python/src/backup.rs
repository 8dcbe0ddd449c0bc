//! [`NativeBackup`] and [`NativeUpload`]: the core's `Backup` and `Upload`, behind the same checks as a node.

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quorumlite::{Backup, BackupStep, Cancel, LoadOptions, Upload};

use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;

/// A backup in progress.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeBackup(pub(crate) ProcessLocal<Backup>);

#[pymethods]
impl NativeBackup {
    /// Returns `bytes | tuple[str, int, int] | tuple[int, int]`: output, progress or summary.
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.finish(py, |backup| async move {
            backup.next().await.map(|step| Success::custom(move |py| step_to_py(py, step)))
        })
    }

    /// Aborts the backup if it is still running.
    fn close(&self) {
        _ = self.0.get().map(Backup::close);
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
pub(crate) struct NativeUpload(pub(crate) ProcessLocal<Upload>);

#[pymethods]
impl NativeUpload {
    fn write(&self, py: Python<'_>, chunk: &[u8]) -> PyResult<Operation> {
        let chunk = chunk.to_vec();
        self.0.finish(py, |upload| async move { upload.write(chunk).await.map(|()| Success::Done) })
    }

    /// Returns `tuple[int, int, list[str]]`.
    fn finish(&self, py: Python<'_>) -> PyResult<Operation> {
        let cancel = Cancel::new();
        let options = LoadOptions { cancel: Some(cancel.clone()), ..LoadOptions::default() };
        let operation =
            self.0.finish(py, async move |it| it.finish(options).await.map(load_summary))?;
        Ok(operation.ending_with(move || cancel.cancel()))
    }

    /// Discards the uploaded data.
    fn close(&self) {
        _ = self.0.get().map(Upload::close);
    }
}
