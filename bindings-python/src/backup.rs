//! [`NativeBackup`] and [`NativeUpload`]: the core's `Backup` and `Upload`, behind the same checks as a node.

use pyo3::prelude::*;

use quorumlite::{Backup, BackupStep, Cancel, LoadOptions, Upload};

use crate::convert::{self, Any};
use crate::generated::{BackupProgress, BackupSummary};
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;

/// A backup in progress.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeBackup(pub(crate) ProcessLocal<Backup>);

#[pymethods]
impl NativeBackup {
    /// Returns output, progress or summary.
    #[cfg_attr(false, returns = "bytes | dict[str, Any]")]
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.finish(py, |backup| async move {
            Ok(match backup.next().await? {
                BackupStep::Bytes(bytes) => Success::new(bytes),
                BackupStep::Progress(now) => Success::new(BackupProgress::from(now)),
                BackupStep::Done(done) => summary(done),
            })
        })
    }

    /// Aborts the backup if it is still running.
    fn close(&self) {
        _ = self.0.get().map(Backup::close);
    }
}

/// The result of a backup or a load.
pub(crate) fn summary(summary: quorumlite::BackupSummary) -> Success {
    Success::new(BackupSummary::from(summary))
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

    #[cfg_attr(false, returns = "dict[str, Any]")]
    fn finish(&self, py: Python<'_>, key: Any<'_, '_>) -> PyResult<Operation> {
        let key = convert::optional_text("key", key)?;
        let cancel = Cancel::new();
        let options = LoadOptions { cancel: Some(cancel.clone()), key, ..LoadOptions::default() };
        let operation =
            self.0.finish(py, async move |upload| upload.finish(options).await.map(summary))?;
        Ok(operation.ending_with(move || cancel.cancel()))
    }

    /// Discards the uploaded data.
    fn close(&self) {
        _ = self.0.get().map(Upload::close);
    }
}
