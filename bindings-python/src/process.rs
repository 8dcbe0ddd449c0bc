//! [`Process`]: per-process state (the runtime, open nodes and result delivery), and its handling
//! at exit and after a fork. A [`CallGuard`] guards each use of it.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use pyo3::exceptions::PyImportError;
use pyo3::ffi;
use pyo3::prelude::*;
use quorumlite::host::Runtime;
use quorumlite::{Node, driver};
use tokio::sync::mpsc;

use crate::calls::Calls;
use crate::delivery::{Delivery, deliver};
use crate::errors::{Failure, to_py};
use crate::lock::lock;

/// How long the interpreter's exit may wait for open nodes to close, including a handover.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long it may wait in any case for threads to leave native code.
const MIN_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// The state of one process. Never dropped: a runtime that is torn down while the interpreter
/// finalizes would wait for threads that wait for the interpreter.
pub(crate) struct Process {
    /// The value of [`FORKS`] at creation.
    forks: u64,
    runtime: OnceLock<Runtime>,
    starting: Mutex<()>,
    open: Mutex<HashMap<u64, Node>>,
    next_key: AtomicU64,
    stopping: AtomicBool,
    /// Which threads are inside of native code.
    pub(crate) calls: Calls,
    /// Delivers results to event loops.
    pub(crate) delivery: Delivery,
    // A forked child cannot use the parent's threads, locks or nodes, so it gets its own state.
    child: OnceLock<Box<Process>>,
}

/// The error of an import outside of the main interpreter: threads, open nodes and exception types
/// belong to the process, and what one interpreter made must not reach another.
pub(crate) fn refuse_sub_interpreter() -> PyResult<()> {
    // SAFETY: both are called with a thread state attached, which is how a module is initialized.
    let id = unsafe { ffi::PyInterpreterState_GetID(ffi::PyInterpreterState_Get()) };
    if id == 0 {
        return Ok(());
    }
    Err(PyImportError::new_err(
        "quorumlite runs in the main interpreter only, not in a sub-interpreter: use it from a \
         thread or another process; under mod_wsgi, set WSGIApplicationGroup %{GLOBAL}",
    ))
}

static FIRST: OnceLock<Process> = OnceLock::new();

/// How many forks lie between the import and this process. Each call asks several times, which is
/// too often for a system call.
static FORKS: AtomicU64 = AtomicU64::new(0);

/// To be called when the module is imported.
#[cfg(unix)]
pub(crate) fn count_forks() -> PyResult<()> {
    extern "C" fn in_child() {
        FORKS.fetch_add(1, Ordering::Relaxed);
    }
    // SAFETY: the handler only adds to an atomic, and Python never unloads the module that has it.
    match unsafe { libc::pthread_atfork(None, None, Some(in_child)) } {
        0 => Ok(()),
        code => Err(std::io::Error::from_raw_os_error(code).into()),
    }
}

/// Windows has none.
#[cfg(windows)]
pub(crate) fn count_forks() -> PyResult<()> {
    Ok(())
}

impl Process {
    fn new() -> Self {
        Process {
            forks: FORKS.load(Ordering::Relaxed),
            runtime: OnceLock::new(),
            starting: Mutex::new(()),
            open: Mutex::new(HashMap::new()),
            next_key: AtomicU64::new(1),
            stopping: AtomicBool::new(false),
            calls: Calls::default(),
            delivery: Delivery::new(),
            child: OnceLock::new(),
        }
    }

    /// The state of the calling process.
    pub(crate) fn current() -> &'static Process {
        let mut process = FIRST.get_or_init(Process::new);
        while process.forked() {
            process = process.child.get_or_init(|| Box::new(Process::new()));
        }
        process
    }

    /// Whether the caller runs in a child of this process. Nothing else of a forked state may be
    /// touched: its locks may be held by threads that no longer exist.
    pub(crate) fn forked(&self) -> bool {
        self.forks != FORKS.load(Ordering::Relaxed)
    }

    /// The runtime, started on first use.
    pub(crate) fn runtime(&self) -> Result<&Runtime, Failure> {
        if let Some(runtime) = self.runtime.get() {
            return if runtime.is_lost() { Err(Failure::Lost) } else { Ok(runtime) };
        }
        let _guard = lock(&self.starting);
        if self.runtime.get().is_none() {
            let runtime = quorumlite::host::runtime()?;
            // Cannot be set already: `starting` is held.
            let _ = self.runtime.set(runtime);
        }
        self.runtime.get().ok_or(Failure::Panic)
    }

    /// As [`Process::runtime`], without the system call that finds out whether it is lost.
    pub(crate) fn unchecked_runtime(&self) -> Result<&Runtime, Failure> {
        self.runtime.get().map_or_else(|| self.runtime(), Ok)
    }

    /// Starts the delivery thread. CallGuard it before setting a target, so that the caller sees
    /// any failure.
    pub(crate) fn start_delivery(&'static self) -> Result<(), Failure> {
        self.delivery.start(move |batch| match CallGuard::begin(self) {
            Ok(_call) => self.calls.with_gil(|py| deliver(py, batch)),
            Err(_) => {
                for completion in batch {
                    completion.forget();
                }
            }
        })
    }

    /// Whether the interpreter is on its way out: no operation may start any more.
    pub(crate) fn stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Notes an open node, so that exit closes it. The key is for [`Process::forget`].
    pub(crate) fn register(&self, node: Node) -> u64 {
        let key = self.next_key.fetch_add(1, Ordering::Relaxed);
        lock(&self.open).insert(key, node);
        key
    }

    /// The node of that key, until it has closed.
    pub(crate) fn registered(&self, key: u64) -> Option<Node> {
        lock(&self.open).get(&key).cloned()
    }

    /// Takes a node that has closed off the list.
    pub(crate) fn forget(&self, key: u64) {
        // Dropped outside the lock: the last handle may run the core's own clean-up.
        let _node = lock(&self.open).remove(&key);
    }

    /// The runtime, if it has been started and is still usable.
    pub(crate) fn running_runtime(&self) -> Option<&Runtime> {
        self.runtime.get().filter(|runtime| !runtime.is_lost())
    }

    /// Closes the open nodes, and returns whether all calls have ended.
    pub(crate) fn shutdown(&self, py: Python<'_>) -> bool {
        self.stopping.store(true, Ordering::Release);
        py.detach(|| self.close_all())
    }

    fn close_all(&self) -> bool {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        if let Some(runtime) = self.running_runtime() {
            let nodes: Vec<(u64, Node)> =
                lock(&self.open).iter().map(|(key, node)| (*key, node.clone())).collect();
            let (running, mut all_done) = mpsc::channel::<()>(1);
            for (_, node) in nodes {
                let running = running.clone();
                runtime.spawn(async move {
                    let _ = node.close().await;
                    drop(running);
                });
            }
            runtime.spawn(async move {
                driver::close_shared().await;
                drop(running);
            });
            // Nothing is ever sent: it ends when the last node has dropped its sender.
            let _ = quorumlite::host::park_until(all_done.recv(), Some(deadline), || false);
        }
        self.delivery.stop();
        // Waiting threads look every 100 ms whether they are to end.
        self.calls.end(deadline.max(Instant::now() + MIN_DRAIN_TIMEOUT))
    }
}

/// A call in progress. It lasts until its result is a Python object.
pub(crate) struct CallGuard(&'static Process);

impl CallGuard {
    /// Begins a call, unless this is a child of the process or the interpreter is exiting.
    pub(crate) fn begin(process: &'static Process) -> Result<Self, Failure> {
        // After a fork not even the lock may be touched.
        if process.forked() {
            return Err(Failure::Forked);
        }
        process.calls.enter()?;
        Ok(CallGuard(process))
    }

    pub(crate) fn process(&self) -> &'static Process {
        self.0
    }

    /// Runs `work` without the GIL.
    pub(crate) fn without_gil<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce() -> T + Send,
    ) -> T {
        let calls = &self.0.calls;
        let result = py.detach(|| {
            let result = catch_unwind(AssertUnwindSafe(work));
            calls.before_gil_acquire();
            result
        });
        calls.after_gil_acquire();
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        // A signal handler may have forked during the call.
        if !self.0.forked() {
            self.0.calls.leave();
        }
    }
}

/// Runs a part of the core on the calling thread, without the GIL.
pub(crate) fn detached<T: Send>(
    py: Python<'_>,
    call: &CallGuard,
    work: impl FnOnce() -> quorumlite::Result<T> + Send,
) -> PyResult<T> {
    match call.without_gil(py, || catch_unwind(AssertUnwindSafe(work))) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(e)) => Err(to_py(py, e)),
        Err(_) => Err(Failure::Panic.into_py(py)),
    }
}
