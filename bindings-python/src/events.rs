//! [`NativeEvents`]: the core's `EventStream`, behind the same checks as a node.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::task::Poll;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorumlite::EventStream;

use crate::errors::Failure;
use crate::gc::converting;
use crate::generated::Event;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{Call, Process};

/// The native side of a stream of events.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeEvents {
    process: &'static Process,
    /// None only while it is dropped.
    events: Option<Arc<EventStream>>,
}

impl NativeEvents {
    /// A stream of this process.
    pub(crate) fn new(events: EventStream) -> Self {
        NativeEvents { process: Process::current(), events: Some(Arc::new(events)) }
    }

    fn events(&self, py: Python<'_>) -> PyResult<&Arc<EventStream>> {
        if self.process.forked() {
            return Err(Failure::Forked.into_py(py));
        }
        self.events.as_ref().ok_or_else(|| Failure::closed().into_py(py))
    }
}

impl Drop for NativeEvents {
    fn drop(&mut self) {
        if self.process.forked() {
            // After a fork, leak it: it belongs to the parent's threads.
            let _ = ManuallyDrop::new(self.events.take());
        }
    }
}

#[pymethods]
impl NativeEvents {
    /// Waits until `take` has a result. Cancelling the wait loses no event.
    fn ready(&self, py: Python<'_>) -> PyResult<Operation> {
        let _call = Call::begin(self.process).map_err(|f| f.into_py(py))?;
        let events = self.events(py)?.clone();
        let work = async move {
            events.ready().await;
            Ok(Success::Done)
        };
        Operation::start_abandonable(self.process, work).map_err(|f| f.into_py(py))
    }

    /// Whether it is known what comes next, and the fields of a `quorumlite.Event`, or None at the end.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<(bool, Option<Bound<'py, PyDict>>)> {
        match self.events(py)?.try_next() {
            Poll::Pending => Ok((false, None)),
            Poll::Ready(None) => Ok((true, None)),
            Poll::Ready(Some(event)) => {
                converting(py, || Ok((true, Some(Event::from(event).into_pyobject(py)?))))
            }
        }
    }

    /// Ends the stream. Further calls do nothing, also in a child of the process.
    fn close(&self) {
        if !self.process.forked()
            && let Some(events) = &self.events
        {
            events.close();
        }
    }
}
