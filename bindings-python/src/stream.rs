//! [`NativeStream`]: the core's `RowStream`, behind the same checks as a node.

use std::mem::ManuallyDrop;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorumlite::RowStream;

use crate::errors::Failure;
use crate::gc::converting;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{Call, Process};
use crate::rows::Rows;
use crate::tuples::Tuples;

/// The native side of a stream of rows. When dropped, it ends the read.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeStream {
    process: &'static Process,
    /// None only while it is dropped.
    rows: Option<Arc<RowStream>>,
}

impl NativeStream {
    /// A stream of this process.
    pub(crate) fn new(rows: RowStream) -> Self {
        NativeStream { process: Process::current(), rows: Some(Arc::new(rows)) }
    }

    fn rows(&self, py: Python<'_>) -> PyResult<&Arc<RowStream>> {
        if self.process.forked() {
            return Err(Failure::Forked.into_py(py));
        }
        self.rows.as_ref().ok_or_else(|| Failure::closed().into_py(py))
    }
}

impl Drop for NativeStream {
    fn drop(&mut self) {
        if self.process.forked() {
            // After a fork, leak it: it belongs to the parent's threads.
            let _ = ManuallyDrop::new(self.rows.take());
        }
    }
}

#[pymethods]
impl NativeStream {
    /// The names of the columns, in order.
    #[getter]
    fn columns<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        converting(py, || PyTuple::new(py, self.rows(py)?.columns().iter()))
    }

    /// The next rows, at most `most`, or None at the end.
    fn next_rows(&self, py: Python<'_>, most: usize) -> PyResult<Operation> {
        let _call = Call::begin(self.process).map_err(|f| f.into_py(py))?;
        let rows = self.rows(py)?.clone();
        // Cancellation closes the stream, because the rows in flight are lost.
        let abandoned = rows.clone();
        let work = async move {
            rows.next_rows(most)
                .await
                .map(|rows| Success::new(rows.map(Rows::new)))
                .map_err(Failure::from)
        };
        let operation = Operation::start(self.process, work).map_err(|f| f.into_py(py))?;
        Ok(operation.ending_with(move || abandoned.close()))
    }

    /// The next batch as plain tuples, or None at the end.
    fn next_tuples(&self, py: Python<'_>) -> PyResult<Operation> {
        let call = Call::begin(self.process).map_err(|f| f.into_py(py))?;
        let rows = self.rows(py)?.clone();
        let work =
            async move { rows.next_batch().await.map(|rows| Success::new(rows.map(Tuples::new))) };
        Operation::start_inline(py, &call, work)
    }

    /// Ends the read. Further calls do nothing, also in a child of the process.
    fn close(&self) {
        if !self.process.forked()
            && let Some(rows) = &self.rows
        {
            rows.close();
        }
    }
}
