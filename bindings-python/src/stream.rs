//! [`NativeStream`] and [`NativeEvents`]: the core's streams of rows and of events.

use std::task::Poll;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use quorumlite::{EventStream, RowStream};

use crate::gc::converting;
use crate::generated::Event;
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::rows::Rows;

/// The native side of a stream of rows. When dropped, it ends the read.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeStream(ProcessLocal<RowStream>);

impl NativeStream {
    /// A stream of this process.
    pub(crate) fn new(rows: RowStream) -> Self {
        NativeStream(ProcessLocal::new(rows))
    }
}

#[pymethods]
impl NativeStream {
    /// Returns `tuple[str, ...]`: the names of the columns, in order.
    #[getter]
    fn columns<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let rows = self.0.get().map_err(|f| f.into_py(py))?;
        converting(py, || PyTuple::new(py, rows.columns().iter()))
    }

    /// Returns `Rows | None`: at most `most` rows, or None at the end.
    fn next_rows(&self, py: Python<'_>, most: usize) -> PyResult<Operation> {
        let (_call, abandoned) = self.0.begin(py)?;
        let operation = self.0.finish(py, async move |rows| {
            rows.next_rows(most).await.map(|rows| Success::new(rows.map(Rows::new)))
        })?;
        // Cancellation closes the stream, because the rows in flight are lost.
        Ok(operation.ending_with(move || abandoned.close()))
    }

    /// Ends the read. Further calls do nothing, also in a child of the process.
    fn close(&self) {
        _ = self.0.get().map(RowStream::close);
    }
}

/// The native side of a stream of events.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeEvents(pub(crate) ProcessLocal<EventStream>);

#[pymethods]
impl NativeEvents {
    /// Waits until `take` has a result. Cancelling the wait loses no event.
    fn ready(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, events) = self.0.begin(py)?;
        self.0.run(py, async move {
            events.ready().await;
            Ok(Success::Done)
        })
    }

    /// Whether it is known what comes next, and the fields of a `quorumlite.Event`, or None at the
    /// end.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<(bool, Option<Bound<'py, PyDict>>)> {
        match self.0.get().map_err(|f| f.into_py(py))?.try_next() {
            Poll::Pending => Ok((false, None)),
            Poll::Ready(None) => Ok((true, None)),
            Poll::Ready(Some(event)) => {
                converting(py, || Ok((true, Some(Event::from(event).into_pyobject(py)?))))
            }
        }
    }

    /// Ends the stream. Further calls do nothing, also in a child of the process.
    fn close(&self) {
        _ = self.0.get().map(EventStream::close);
    }
}
