//! Forwards the core's log records to Python's `logging`.
//!
//! Only the core's logging thread takes the GIL, under the rules in `calls.rs`. Threads that log
//! never wait for it.

use std::mem::ManuallyDrop;

use pyo3::prelude::*;
use pyo3::types::PyList;
use quorumlite::host::LogRecord;

use crate::convert;
use crate::errors::to_py;
use crate::process::{CallGuard, Process};

/// Has `emit` called with lists of records: level, message, target, node id and log index.
#[pyfunction]
#[pyo3(name = "_start_logging")]
pub(crate) fn start_logging(
    py: Python<'_>,
    level: &Bound<'_, PyAny>,
    emit: Py<PyAny>,
) -> PyResult<()> {
    let process = Process::current();
    let call = CallGuard::begin(process).map_err(|f| f.into_py(py))?;
    let level = convert::required_text("level", level)?;
    // Leak it: the logging thread may end when Python objects can no longer be touched.
    let emit = ManuallyDrop::new(emit);
    let sink = move |records: Vec<LogRecord>| {
        // Drop the records once the interpreter is exiting.
        if let Ok(_call) = CallGuard::begin(process) {
            process.calls.with_gil(|py| {
                if let Err(e) = forward_records(py, &emit, records) {
                    e.write_unraisable(py, None);
                }
            });
        }
    };
    let started = call.without_gil(py, || quorumlite::host::start_logging(&level, sink));
    started.map_err(|e| to_py(py, e))
}

fn forward_records(py: Python<'_>, emit: &Py<PyAny>, records: Vec<LogRecord>) -> PyResult<()> {
    let list = PyList::empty(py);
    for r in records {
        list.append((r.level, r.message, r.target, r.node_id, r.index))?;
    }
    emit.call1(py, (list,)).map(drop)
}
