//! [`Relay`]: the core's `CallbackRelay` for Python.
//!
//! Python pulls each call, so callbacks never run above Rust or SQLite stack frames (see `calls.rs`).

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorumlite::Callbacks;
use quorumlite::driver::CallbackRelay;

use crate::convert;
use crate::operation::Operation;
use crate::rows::tuple_of;
use crate::transaction::ProcessLocal;

/// Callback index, method, group and arguments.
type Invocation<'py> = (u32, &'static str, u32, Bound<'py, PyTuple>);

/// Delivers callback invocations to the thread that waits for their statement.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct Relay(pub(crate) ProcessLocal<CallbackRelay>);

#[pymethods]
impl Relay {
    /// Makes `take` return when `operation` finishes.
    fn watch(&self, py: Python<'_>, operation: &Operation) -> PyResult<()> {
        operation.when_done(self.0.begin(py)?.1.waker());
        Ok(())
    }

    /// Waits briefly for the next invocation.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Option<Invocation<'py>>> {
        let (call, relay) = self.0.begin(py)?;
        let Some(next) = call.without_gil(py, || relay.next_call()) else {
            return self.0.process().runtime().map(|_| None).map_err(|f| f.into_py(py));
        };
        Ok(Some((next.callback, next.method, next.group, tuple_of(py, &next.arguments)?)))
    }

    /// Returns the result of the last invocation to SQLite.
    fn answer(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let (_call, relay) = self.0.begin(py)?;
        relay.reply(Ok(convert::result(value)?));
        Ok(())
    }

    /// Fails the last invocation.
    fn fail(&self, py: Python<'_>, message: String) -> PyResult<()> {
        self.0.begin(py)?.1.reply(Err(Callbacks::failure(message)));
        Ok(())
    }
}

/// Whether a user-defined function overrides the built-in one called `name`.
#[pyfunction]
pub(crate) fn can_override(name: &str) -> bool {
    quorumlite::Callbacks::can_override(name)
}

/// Passes an uncatchable exception to `sys.unraisablehook`.
#[pyfunction]
pub(crate) fn unraisable(py: Python<'_>, error: Bound<'_, PyAny>, culprit: &Bound<'_, PyAny>) {
    if let Ok(_call) = crate::process::Call::begin(crate::process::Process::current()) {
        PyErr::from_value(error).write_unraisable(py, Some(culprit));
    }
}
