//! [`NativeQueuedWrite`]: a write of the core's queue, behind the same checks as a node.

use std::task::{Context, Poll, Waker};

use pyo3::prelude::*;
use quorumlite::{Node, QueuedWrite, Statement, WriteOptions};

use crate::errors::Failure;
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::Process;
use crate::rows;

/// Queues a write. If the queue has space, the returned operation is already complete.
pub(crate) fn enqueue(
    process: &'static Process,
    node: &Node,
    statement: Statement,
    options: WriteOptions,
) -> Result<Operation, Failure> {
    // This fixes the write's position in the queue.
    let mut taken = Box::pin(node.enqueue_with(statement, options));
    let runtime = process.runtime()?;
    let first = {
        let _inside = runtime.enter();
        taken.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    };
    let outcome = |taken: quorumlite::Result<_>| {
        taken.map(ProcessLocal::new).map(NativeQueuedWrite).map(Success::new).map_err(Failure::from)
    };
    match first {
        Poll::Ready(taken) => Ok(Operation::ended(process, outcome(taken))),
        Poll::Pending => Operation::start_abandonable(process, async move { outcome(taken.await) }),
    }
}

/// The native side of a write that was enqueued.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeQueuedWrite(ProcessLocal<QueuedWrite>);

#[pymethods]
impl NativeQueuedWrite {
    /// Cancelling the wait does not cancel the write.
    #[cfg_attr(false, returns = "Result")]
    fn wait(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, write) = self.0.begin(py)?;
        let process = self.0.process;
        let outcome = |done: quorumlite::Result<_>| {
            done.map(rows::Result::new).map(Success::new).map_err(Failure::from)
        };
        if let Some(done) = write.outcome() {
            return Ok(Operation::ended(process, outcome(done)));
        }
        let work = async move { outcome(write.wait().await) };
        Operation::start_abandonable(process, work).map_err(|f| f.into_py(py))
    }

    /// Whether it has a result.
    #[getter]
    fn done(&self, py: Python<'_>) -> PyResult<bool> {
        let (_call, write) = self.0.begin(py)?;
        Ok(write.is_done())
    }
}
