//! [`Delivery`]: brings results of operations back to event loops.
//!
//! One thread of its own asks for the GIL, so that the runtime's workers, which also carry
//! heartbeats, never wait for Python code.

use std::sync::Mutex;
use std::sync::mpsc::{self, Sender};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyList;

use crate::errors::Failure;
use crate::lock::lock;
use crate::outcome::{Outcome, Success};

/// The destination of a result: a future and its event loop.
pub(crate) struct Target {
    /// An event loop, as `quorumlite._tasks` describes it.
    pub(crate) event_loop: Py<PyAny>,
    /// A future of that loop.
    pub(crate) future: Py<PyAny>,
}

pub(crate) struct Completion {
    target: Target,
    outcome: Outcome,
}

impl Completion {
    /// Leaks the Python objects. Dropping them would run their destructors on the next thread that
    /// enters native code.
    pub(crate) fn forget(self) {
        std::mem::forget(self.target);
    }
}

enum State {
    Idle,
    Running(Sender<Completion>),
    Stopped,
}

/// The thread that brings results back, started on first use.
pub(crate) struct Delivery(Mutex<State>);

impl Delivery {
    /// No thread yet.
    pub(crate) fn new() -> Self {
        Delivery(Mutex::new(State::Idle))
    }

    /// Starts the thread, which passes each batch of results to `handle`.
    pub(crate) fn start(
        &self,
        handle: impl Fn(Vec<Completion>) + Send + 'static,
    ) -> Result<(), Failure> {
        let mut state = lock(&self.0);
        match *state {
            State::Running(_) => return Ok(()),
            State::Stopped => return Err(Failure::closed()),
            State::Idle => {}
        }
        let (parcels, incoming) = mpsc::channel::<Completion>();
        quorumlite::host::spawn_thread("quorumlite-loop", move || {
            while let Ok(first) = incoming.recv() {
                // Deliver everything that is ready with one acquisition of the GIL.
                handle(std::iter::once(first).chain(incoming.try_iter()).collect());
            }
        })?;
        *state = State::Running(parcels);
        Ok(())
    }

    /// Hands a result over. After [`Delivery::stop`] it is dropped: its loop no longer runs.
    pub(crate) fn send(&self, target: Target, outcome: Outcome) {
        let completion = Completion { target, outcome };
        match &*lock(&self.0) {
            State::Running(parcels) => {
                if let Err(unsent) = parcels.send(completion) {
                    unsent.0.forget();
                }
            }
            State::Idle | State::Stopped => completion.forget(),
        }
    }

    /// Stops the thread after it has delivered the queued results.
    pub(crate) fn stop(&self) {
        *lock(&self.0) = State::Stopped;
    }
}

/// Wakes each loop once, with all of its results.
pub(crate) fn deliver(py: Python<'_>, batch: Vec<Completion>) {
    type Results = Vec<(Py<PyAny>, Outcome)>;
    let mut by_loop: Vec<(Py<PyAny>, Results)> = Vec::new();
    for Completion { target, outcome } in batch {
        let at = match by_loop.iter().position(|(l, _)| l.is(&target.event_loop)) {
            Some(at) => at,
            None => {
                by_loop.push((target.event_loop, Vec::new()));
                by_loop.len() - 1
            }
        };
        by_loop[at].1.push((target.future, outcome));
    }
    for (event_loop, results) in by_loop {
        if let Err(e) = wake(py, event_loop.bind(py), results) {
            // A closed loop has no waiting tasks.
            if !e.is_instance_of::<PyRuntimeError>(py) {
                e.write_unraisable(py, Some(event_loop.bind(py)));
            }
        }
    }
}

fn wake(
    py: Python<'_>,
    event_loop: &Bound<'_, PyAny>,
    results: Vec<(Py<PyAny>, Outcome)>,
) -> PyResult<()> {
    static RESOLVE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let resolve = RESOLVE.import(py, "quorumlite._tasks", "resolve")?;
    let items = PyList::empty(py);
    for (future, outcome) in results {
        match outcome.map_err(|f| f.into_py(py)).and_then(|s: Success| s.into_py(py)) {
            Ok(value) => items.append((future, value, py.None()))?,
            Err(e) => items.append((future, py.None(), e.into_value(py)))?,
        }
    }
    event_loop.call_method1("call_soon_threadsafe", (resolve, items))?;
    Ok(())
}
