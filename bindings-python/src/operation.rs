//! [`Operation`]: one call on the core, which a thread waits for or an event loop receives.
//! Cancellation stops reads and `open`; other operations run to completion.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use quorumlite::host::Runtime;
use tokio::task::AbortHandle;

use crate::delivery::Target;
use crate::errors::Failure;
use crate::lock::lock;
use crate::outcome::{Outcome, Success};
use crate::process::{CallGuard, Process};

/// How often a waiting thread checks for signals (Ctrl-C).
const SIGNAL_SLICE: Duration = Duration::from_millis(100);

enum State {
    Running,
    Deliver(Target),
    Ended(Outcome),
    Taken,
}

/// Holds an operation's outcome.
struct Slot {
    process: &'static Process,
    state: Mutex<State>,
    ended: Condvar,
}

impl Slot {
    fn new(process: &'static Process, state: State) -> Arc<Slot> {
        Arc::new(Slot { process, state: Mutex::new(state), ended: Condvar::new() })
    }

    fn complete(&self, outcome: Outcome) {
        let mut state = lock(&self.state);
        match std::mem::replace(&mut *state, State::Taken) {
            State::Running => {
                *state = State::Ended(outcome);
                drop(state);
                self.ended.notify_all();
            }
            State::Deliver(target) => {
                drop(state);
                self.process.delivery.send(target, outcome);
            }
            State::Ended(first) => *state = State::Ended(first),
            State::Taken => {}
        }
    }

    /// Waits up to the given time, and returns whether there is an outcome.
    fn wait(&self, most: Duration) -> bool {
        let mut state = lock(&self.state);
        if matches!(*state, State::Running) {
            let waited = self.ended.wait_timeout(state, most);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        !matches!(*state, State::Running)
    }

    /// The outcome, if there is one yet; an error if it was taken already.
    fn take(&self) -> Result<Option<Outcome>, ()> {
        let mut state = lock(&self.state);
        match std::mem::replace(&mut *state, State::Taken) {
            State::Ended(outcome) => Ok(Some(outcome)),
            State::Running => {
                *state = State::Running;
                Ok(None)
            }
            other => {
                *state = other;
                Err(())
            }
        }
    }
}

/// Completes the slot even where the operation panics.
struct Completer(Option<Arc<Slot>>);

impl Completer {
    fn complete(mut self, outcome: Outcome) {
        if let Some(slot) = self.0.take() {
            slot.complete(outcome);
        }
    }
}

impl Drop for Completer {
    fn drop(&mut self) {
        if let Some(slot) = self.0.take() {
            slot.complete(Err(Failure::Panic));
        }
    }
}

/// A call on the core that runs in the background.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct Operation {
    slot: Arc<Slot>,
    /// Cancels the operation; `None` if it always runs to completion.
    end: Option<Box<dyn Fn() + Send + Sync>>,
}

impl Operation {
    /// Starts `work` on the runtime of `process`.
    pub(crate) fn start<F>(process: &'static Process, work: F) -> Result<Self, Failure>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        check_running(process)?;
        Self::spawn(process, work).map(|(operation, _)| operation)
    }

    /// Like [`Operation::start`], for a future of the core.
    pub(crate) fn start_detached<F>(py: Python<'_>, call: &CallGuard, work: F) -> PyResult<Self>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        let work = async move { work.await.map_err(Failure::from) };
        Self::start(call.process(), work).map_err(|f| f.into_py(py))
    }

    /// Like [`Operation::start`], but cancellation drops `work`.
    pub(crate) fn start_abandonable<F>(process: &'static Process, work: F) -> Result<Self, Failure>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        check_running(process)?;
        let (operation, task) = Self::spawn(process, work)?;
        Ok(operation.ending_with(move || task.abort()))
    }

    /// Like [`Operation::start_abandonable`], but polls `work` on the calling thread first, so an
    /// immediate result wakes no other thread.
    pub(crate) fn start_inline<F>(py: Python<'_>, call: &CallGuard, work: F) -> PyResult<Self>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        let process = call.process();
        let mut work = Box::pin(work);
        // Spawn without the GIL too: others may be waiting for this future.
        let started = call.without_gil(py, move || {
            check_running(process)?;
            if let Some(outcome) = poll_once(process.runtime()?, work.as_mut()) {
                return Ok(Self::ended(process, outcome));
            }
            Self::start_abandonable(process, async move { work.await.map_err(Failure::from) })
        });
        started.map_err(|f| f.into_py(py))
    }

    /// Starts `work` even if the interpreter is exiting: it has begun, and others may wait for it.
    pub(crate) fn spawn<F>(
        process: &'static Process,
        work: F,
    ) -> Result<(Self, AbortHandle), Failure>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let slot = Slot::new(process, State::Running);
        let completer = Completer(Some(slot.clone()));
        let task = process.runtime()?.spawn(async move {
            let outcome = work.await;
            completer.complete(outcome);
        });
        Ok((Operation { slot, end: None }, task.abort_handle()))
    }

    /// Sets the function that cancellation calls.
    pub(crate) fn ending_with(self, end: impl Fn() + Send + Sync + 'static) -> Self {
        Operation { end: Some(Box::new(end)), ..self }
    }

    /// An operation that has ended already.
    pub(crate) fn ended(process: &'static Process, outcome: Outcome) -> Self {
        Operation { slot: Slot::new(process, State::Ended(outcome)), end: None }
    }

    fn taken() -> PyErr {
        PyRuntimeError::new_err("the result of this operation was already taken")
    }
}

/// Returns `None` if `work` is pending. Nothing wakes it until it is spawned.
pub(crate) fn poll_once<T>(
    runtime: &Runtime,
    work: Pin<&mut (impl Future<Output = quorumlite::Result<T>> + ?Sized)>,
) -> Option<Result<T, Failure>> {
    let _context = runtime.enter();
    match catch_unwind(AssertUnwindSafe(|| work.poll(&mut Context::from_waker(Waker::noop())))) {
        Ok(Poll::Ready(result)) => Some(result.map_err(Failure::from)),
        Ok(Poll::Pending) => None,
        Err(_) => Some(Err(Failure::Panic)),
    }
}

/// No operation begins while the interpreter exits.
fn check_running(process: &Process) -> Result<(), Failure> {
    if process.stopping() { Err(Failure::closed()) } else { Ok(()) }
}

#[pymethods]
impl Operation {
    /// Waits, without the GIL, and returns the result. Signals are handled meanwhile; an exception
    /// from a signal handler ends the waiting, and a read or an opening, but not a write.
    pub(crate) fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let process = self.slot.process;
        loop {
            let call = CallGuard::begin(process);
            if let Err(Failure::Forked) = call {
                return Err(Failure::Forked.into_py(py));
            }
            match self.slot.take() {
                Ok(Some(Ok(success))) => return success.into_py(py),
                Ok(Some(Err(failure))) => return Err(failure.into_py(py)),
                Ok(None) => {}
                Err(()) => return Err(Self::taken()),
            }
            // The interpreter is exiting, and would wait for this thread.
            let call = call.map_err(|f| f.into_py(py))?;
            let ended = call.without_gil(py, || self.slot.wait(SIGNAL_SLICE));
            if ended {
                continue;
            }
            if let Err(raised) = py.check_signals() {
                self.cancel();
                return Err(raised);
            }
            if let Err(lost) = process.runtime() {
                return Err(lost.into_py(py));
            }
        }
    }

    /// Whether `wait` would return immediately.
    #[getter]
    fn done(&self) -> bool {
        self.slot.process.forked() || !matches!(*lock(&self.slot.state), State::Running)
    }

    /// Stops a read or `open`. Other operations continue.
    fn cancel(&self) {
        if !self.slot.process.forked()
            && let Some(end) = &self.end
        {
            end();
        }
    }

    /// Sets the result on `future` through `event_loop.call_soon_threadsafe`.
    fn deliver(&self, py: Python<'_>, event_loop: Py<PyAny>, future: Py<PyAny>) -> PyResult<()> {
        let process = self.slot.process;
        let _call = CallGuard::begin(process).map_err(|f| f.into_py(py))?;
        process.start_delivery().map_err(|f| f.into_py(py))?;
        let target = Target { event_loop, future };
        let mut state = lock(&self.slot.state);
        match std::mem::replace(&mut *state, State::Taken) {
            State::Running => *state = State::Deliver(target),
            State::Ended(outcome) => {
                drop(state);
                process.delivery.send(target, outcome);
            }
            other => {
                *state = other;
                return Err(Self::taken());
            }
        }
        Ok(())
    }
}
