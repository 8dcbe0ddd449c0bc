//! Forwards the core's log records to Python's `logging`.
//!
//! Only the core's logging thread takes the GIL, under the rules in `calls.rs`. Threads that log
//! never wait for it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorumlite::host::{self, LogRecord};

use crate::convert;
use crate::errors::to_py;
use crate::process::{CallGuard, Process};

/// How long slow handlers may delay exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Logs the records at `level` and above.
#[pyfunction]
#[pyo3(name = "_start_logging")]
pub(crate) fn start_logging(py: Python<'_>, level: &Bound<'_, PyAny>) -> PyResult<()> {
    let process = Process::current();
    let call = CallGuard::begin(process).map_err(|f| f.into_py(py))?;
    let level = convert::required_text("level", level)?;
    let started = call.without_gil(py, || host::start_logging(&level, sink(process)));
    started.map_err(|e| to_py(py, e))
}

/// Logs warnings and errors, unless the application has chosen a level.
pub(crate) fn start_default(py: Python<'_>, call: &CallGuard) -> PyResult<()> {
    host::start_default_logging(sink(call.process())).map_err(|e| to_py(py, e))
}

/// Logs what the logging thread has left, on the thread that runs interpreter exit.
pub(crate) fn finish(py: Python<'_>) {
    let deadline = Instant::now() + EXIT_TIMEOUT;
    let queued = host::take_log_records();
    let undelivered = std::mem::take(&mut *undelivered());
    for record in undelivered.into_iter().chain(queued).take_while(|_| Instant::now() < deadline) {
        forward(py, vec![record]);
    }
}

fn sink(process: &'static Process) -> impl FnMut(Vec<LogRecord>) + Send {
    move |records| match CallGuard::begin(process) {
        Ok(_call) => process.calls.with_gil(|py| forward(py, records)),
        Err(_) => undelivered().extend(records),
    }
}

/// The records that the logging thread has taken after the interpreter had begun to exit.
fn undelivered() -> MutexGuard<'static, Vec<LogRecord>> {
    static RECORDS: Mutex<Vec<LogRecord>> = Mutex::new(Vec::new());
    RECORDS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn forward(py: Python<'_>, records: Vec<LogRecord>) {
    let tuples = records.into_iter().map(|r| (r.level, r.message, r.target, r.node_id, r.index));
    let module = py.import("quorumlite._logging");
    if let Err(e) = module.and_then(|it| it.call_method1("emit", (Vec::from_iter(tuples),))) {
        e.write_unraisable(py, None);
    }
}
