//! What the package does when the interpreter exits.

use pyo3::prelude::*;

use crate::logging;
use crate::process::Process;

/// Closes every open node of this process, within 10 seconds. Registered with `atexit`.
#[pyfunction]
#[pyo3(name = "_shutdown")]
pub(crate) fn shutdown(py: Python<'_>) {
    // An abandoned thread may hold the lock of a log handler.
    if Process::current().shutdown(py) {
        logging::finish(py);
    }
}
