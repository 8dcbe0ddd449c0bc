//! [`Call`]: runs a future of the core for a caller that blocks, or for an event loop.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorumlite::{Error, ErrorCode};

use crate::errors::Failure;
use crate::operation::{Operation, poll_once};
use crate::outcome::Success;
use crate::process::{CallGuard, Process};
use crate::signals::{self, Subject};

/// How long an event loop may get immediate answers before its other tasks have a turn.
const TURN: Duration = Duration::from_millis(1);

type Work<T> = Pin<Box<dyn Future<Output = quorumlite::Result<T>> + Send>>;

/// The result of a [`Call`]. The type stubs show only `T`, which is all that `_tasks.call` returns.
pub(crate) enum Answer<T> {
    Ready(T),
    /// Only for a caller that does not block.
    Later(Operation),
}

/// Becomes `None`, whereas `()` would become a tuple.
pub(crate) struct Done;

/// What becomes of a call whose caller stops waiting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfAbandoned {
    /// Its future is dropped. That ends a read, or the transaction of a statement.
    Stop,
    Continue,
}

/// A call that has passed the checks for `fork()` and exit.
pub(crate) struct Call<'py> {
    py: Python<'py>,
    guard: CallGuard,
    subject: Subject,
    blocking: bool,
}

impl<'py> Call<'py> {
    pub(crate) fn begin(
        py: Python<'py>,
        process: &'static Process,
        subject: Subject,
        blocking: bool,
    ) -> PyResult<Self> {
        let guard = CallGuard::begin(process).map_err(|f| f.into_py(py))?;
        if process.stopping() {
            return Err(Failure::closed().into_py(py));
        }
        Ok(Call { py, guard, subject, blocking })
    }

    pub(crate) fn subject(&self) -> Subject {
        self.subject
    }

    /// Fails if other code has closed our descriptors, whose numbers may now be those of its files.
    /// That takes a system call, so it is only for calls that may commit.
    pub(crate) fn check_descriptors(&self) -> PyResult<()> {
        self.guard.process().runtime().map(drop).map_err(|f| f.into_py(self.py))
    }

    /// Runs the future of `make` without the GIL: to its end if the caller blocks, and otherwise
    /// until it waits.
    pub(crate) fn run<T, F>(
        self,
        if_abandoned: IfAbandoned,
        make: impl FnOnce() -> F,
    ) -> PyResult<Answer<T>>
    where
        F: Future<Output = quorumlite::Result<T>> + Send + 'static,
        T: for<'any> IntoPyObject<'any> + Send + 'static,
    {
        let Call { py, guard, subject, blocking } = self;
        let process = guard.process();
        // The future is made in place. Moving it would copy all the room for its later states.
        let work: Pin<Box<F>> = Box::into_pin(Box::write(Box::new_uninit(), make()));
        let work: Work<T> = work;
        let answer = guard.without_gil(py, move || {
            if blocking {
                block(process, subject, if_abandoned, work).map(Answer::Ready)
            } else {
                start(process, if_abandoned, work)
            }
        });
        answer.map_err(|f| f.into_py(py))
    }

    /// Runs `work`, which ends a transaction or a session. A signal handler that has paused a call on
    /// that connection cannot wait for it, so it only begins then.
    pub(crate) fn end(
        self,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> PyResult<Answer<Done>> {
        let work = || async move {
            work.await;
            Ok(Done)
        };
        if self.blocking && signals::has_paused_connection(self.subject) {
            Call { blocking: false, ..self }.run(IfAbandoned::Continue, work)?;
            return Ok(Answer::Ready(Done));
        }
        self.run(IfAbandoned::Continue, work)
    }
}

fn block<T: Send + 'static>(
    process: &'static Process,
    subject: Subject,
    if_abandoned: IfAbandoned,
    mut work: Work<T>,
) -> Result<T, Failure> {
    if signals::has_paused_connection(subject) {
        work = without_waiting(work);
    }
    let runtime = process.unchecked_runtime()?;
    let _context = runtime.enter();
    match signals::block_on(process, subject, work.as_mut()) {
        Ok(result) => Ok(result?),
        Err(stopped) => {
            if process.forked() {
                // A signal handler has forked, and the call belongs to the parent.
                std::mem::forget(work);
            } else if stopped.is_unfinished && if_abandoned == IfAbandoned::Continue {
                runtime.spawn(work);
            }
            Err(stopped.cause)
        }
    }
}

/// The call that a signal handler has paused may hold the connection until the handler returns.
fn without_waiting<T: 'static>(mut work: Work<T>) -> Work<T> {
    Box::pin(poll_fn(move |context| match work.as_mut().poll(context) {
        Poll::Pending => Poll::Ready(Err(Error::new(
            ErrorCode::ConfigDeadlock,
            "this signal handler has paused a call on the same transaction, session or stream, and \
             would wait for it: raise an exception in the handler, or make this call afterwards",
        ))),
        ready => ready,
    }))
}

fn start<T>(
    process: &'static Process,
    if_abandoned: IfAbandoned,
    mut work: Work<T>,
) -> Result<Answer<T>, Failure>
where
    T: for<'any> IntoPyObject<'any> + Send + 'static,
{
    match poll_once(process.unchecked_runtime()?, work.as_mut()) {
        Some(result) if has_had_its_turn() => {
            Ok(Answer::Later(Operation::ended(process, result.map(Success::new))))
        }
        Some(result) => result.map(Answer::Ready),
        None => {
            let work = async move { Ok(Success::new(work.await?)) };
            let (operation, task) = Operation::spawn(process, work)?;
            Ok(Answer::Later(match if_abandoned {
                IfAbandoned::Stop => operation.ending_with(move || task.abort()),
                IfAbandoned::Continue => operation,
            }))
        }
    }
}

/// True once in each [`TURN`], so that a task whose calls never wait does not starve the others.
fn has_had_its_turn() -> bool {
    thread_local! {
        static TURN_ENDS: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let now = Instant::now();
    let is_over = TURN_ENDS.get().is_none_or(|end| end <= now);
    if is_over {
        TURN_ENDS.set(Some(now + TURN));
    }
    is_over
}

impl<'py, T: IntoPyObject<'py>> IntoPyObject<'py> for Answer<T> {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        match self {
            Answer::Ready(value) => value.into_bound_py_any(py),
            Answer::Later(operation) => operation.into_bound_py_any(py),
        }
    }
}

impl<'py> IntoPyObject<'py> for Done {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        Ok(py.None().into_bound(py))
    }
}
