//! [`ProcessLocal`]: a core object behind the same checks for `fork()` and exit as a node.

use std::sync::Arc;

use pyo3::prelude::*;

use crate::answer::Call;
use crate::errors::Failure;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{CallGuard, Process};
use crate::signals::Subject;

/// A core object that a forked child must not use or drop: its threads exist only in the parent.
pub(crate) struct ProcessLocal<T> {
    pub(crate) process: &'static Process,
    value: Arc<T>,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(value: T) -> Self {
        ProcessLocal { process: Process::current(), value: Arc::new(value) }
    }

    /// Begins a call.
    pub(crate) fn begin(&self, py: Python<'_>) -> PyResult<(CallGuard, Arc<T>)> {
        Ok((CallGuard::begin(self.process).map_err(|f| f.into_py(py))?, self.value.clone()))
    }

    /// Begins a call that may run on this thread.
    pub(crate) fn call<'py>(
        &self,
        py: Python<'py>,
        subject: Subject,
        blocking: bool,
    ) -> PyResult<(Call<'py>, Arc<T>)> {
        Ok((Call::begin(py, self.process, subject, blocking)?, self.value.clone()))
    }

    /// Differs from that of every other object that is alive.
    pub(crate) fn id(&self) -> usize {
        Arc::as_ptr(&self.value).addr()
    }

    /// The object, for calls that run no Python code. They also work while the interpreter exits.
    pub(crate) fn get(&self) -> Result<&T, Failure> {
        if self.process.forked() { Err(Failure::Forked) } else { Ok(&self.value) }
    }

    /// Starts `work`, which cancellation drops.
    pub(crate) fn run<F>(&self, py: Python<'_>, work: F) -> PyResult<Operation>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        let work = async move { work.await.map_err(Failure::from) };
        Operation::start_abandonable(self.process, work).map_err(|f| f.into_py(py))
    }

    /// Starts `work` on the object. It continues if the caller stops waiting.
    pub(crate) fn finish<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(Arc<T>) -> F,
    ) -> PyResult<Operation>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        let (call, value) = self.begin(py)?;
        Operation::start_detached(py, &call, work(value))
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.process.forked() {
            std::mem::forget(self.value.clone());
        }
    }
}
