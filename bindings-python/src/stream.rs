//! [`NativeStream`] and [`NativeEvents`]: the core's streams of rows and of events.

use std::task::Poll;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use quorumlite::{EventStream, RowStream};

use crate::answer::{Answer, IfAbandoned};
use crate::generated::Event;
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::rows::Rows;
use crate::signals::Subject;

/// The native side of a stream of rows. When dropped, it ends the read.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeStream(ProcessLocal<RowStream>, Subject);

impl NativeStream {
    /// A stream of this process. It shares the connection of `source`, if that has one.
    pub(crate) fn new(rows: RowStream, source: Subject) -> Self {
        let own = ProcessLocal::new(rows);
        let connection = source.connection.or(Some(own.id()));
        NativeStream(own, Subject { connection, ..source })
    }
}

#[pymethods]
impl NativeStream {
    /// Returns the names of the columns, in order.
    #[cfg_attr(false, returns = "tuple[str, ...]")]
    #[getter]
    fn columns<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let rows = self.0.get().map_err(|f| f.into_py(py))?;
        PyTuple::new(py, rows.columns().iter())
    }

    /// At most `most` rows, or None at the end.
    fn next_rows(
        &self,
        py: Python<'_>,
        most: usize,
        blocking: bool,
    ) -> PyResult<Answer<Option<Rows>>> {
        let (call, rows) = self.0.call(py, self.1, blocking)?;
        let abandoned = rows.clone();
        let work = || async move { Ok(rows.next_rows(most).await?.map(Rows::new)) };
        Ok(match call.run(IfAbandoned::Continue, work)? {
            // Cancellation closes the stream, because the rows in flight are lost.
            Answer::Later(rest) => Answer::Later(rest.ending_with(move || abandoned.close())),
            ready => ready,
        })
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
            Poll::Ready(Some(event)) => Ok((true, Some(Event::from(event).into_pyobject(py)?))),
        }
    }

    /// Ends the stream. Further calls do nothing, also in a child of the process.
    fn close(&self) {
        _ = self.0.get().map(EventStream::close);
    }
}
