//! Runs Python's signal handlers while SQLite executes a read on the calling thread.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use quorumlite::Cancel;

use crate::lock::lock;
use crate::process::{CallGuard, Process, detached};

thread_local! {
    /// The nodes that this thread reads from while it runs handlers, by their keys.
    static READING: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

/// Runs a `read` of the node `key` on this thread, without the GIL. An exception from a signal
/// handler cancels it, and is the result.
pub(crate) fn interruptible<T: Send>(
    py: Python<'_>,
    call: &CallGuard,
    key: u64,
    read: impl FnOnce(Cancel) -> quorumlite::Result<T> + Send,
) -> PyResult<T> {
    let raised = Arc::new(Mutex::new(None));
    let cancel = cancel_on_signal(call.process(), key, raised.clone());
    let result = detached(py, call, || read(cancel));
    lock(&raised).take().map_or(result, Err)
}

/// Cancels this thread's read of the node `key` if a signal handler raises. The exception is
/// stored in `raised`.
fn cancel_on_signal(
    process: &'static Process,
    key: u64,
    raised: Arc<Mutex<Option<PyErr>>>,
) -> Cancel {
    Cancel::with_check(move || {
        // At exit the node is being closed, which ends the read.
        if process.stopping() {
            return true;
        }
        let result = process.calls.with_gil(|py| check(py, key));
        let should_continue = result.is_ok();
        if let Err(error) = result {
            *lock(&raised) = Some(error);
        }
        should_continue
    })
}

fn check(py: Python<'_>, key: u64) -> PyResult<()> {
    struct Reading;
    impl Drop for Reading {
        fn drop(&mut self) {
            READING.with_borrow_mut(Vec::pop);
        }
    }
    READING.with_borrow_mut(|nodes| nodes.push(key));
    let _reading = Reading;
    py.check_signals()
}

/// Whether the caller is such a handler, on top of a read of the node `key`. Closing that node
/// waits for its reads, but this one continues only when the handler has returned.
pub(crate) fn handled_in_read_of(key: u64) -> bool {
    READING.with_borrow(|nodes| nodes.contains(&key))
}
