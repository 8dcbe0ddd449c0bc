//! [`runtime`]: a tokio runtime that is safe to embed in another language's process.

use std::io;
use std::ops::Deref;
#[cfg(unix)]
use std::os::fd::AsRawFd;
#[cfg(unix)]
use std::os::unix::net::UnixStream;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;

use super::threads::{self, SignalsBlocked};
use crate::error::Result;
use crate::host::descriptors;
use crate::host::disk::{Cause, too_many_files};
#[cfg(unix)]
use crate::host::folder::FileId;
#[cfg(unix)]
use crate::host::fork::CloseOnFork;
use crate::host::fork::ForkGuard;
use crate::sync::{Condvar, Mutex};

/// Blocking threads that are started up front and never exit, so that work still runs when the OS
/// refuses new threads.
const BLOCKING_THREADS: usize = 4;
/// Each node limits the threads that wait for its write locks. With Tokio's limit of 512, the
/// waiters of two nodes could leave no thread for the holders.
const MAX_BLOCKING_THREADS: usize = 1 << 16;
/// A node's dedicated threads: the log writer and the apply thread.
const NODE_THREADS: usize = 2;
/// Expires only if the OS refuses a thread just after [`check_thread_limit`] succeeded.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The tokio runtime that [`runtime`] creates.
#[derive(Debug)]
pub struct Runtime {
    tokio: tokio::runtime::Runtime,
    /// Opened along with tokio's descriptors, to detect that they were closed.
    #[cfg(unix)]
    sentinel: CloseOnFork<UnixStream>,
    #[cfg(unix)]
    sentinel_id: FileId,
}

#[cfg(unix)]
impl Runtime {
    fn new(tokio: tokio::runtime::Runtime) -> io::Result<Runtime> {
        let (sentinel, _) = UnixStream::pair()?;
        let sentinel = CloseOnFork::new(sentinel)?;
        let sentinel_id = FileId::of_descriptor(sentinel.as_raw_fd())?;
        Ok(Runtime { tokio, sentinel, sentinel_id })
    }

    /// Whether the runtime is unusable because the process closed all descriptors (Python's
    /// `closerange()`), or is a forked child. Its tasks then make no progress, and spawning may
    /// panic.
    pub fn is_lost(&self) -> bool {
        let now = FileId::of_descriptor(self.sentinel.as_raw_fd());
        !now.is_ok_and(|now| now == self.sentinel_id)
    }
}

#[cfg(windows)]
impl Runtime {
    fn new(tokio: tokio::runtime::Runtime) -> io::Result<Runtime> {
        crate::host::system::pin_library();
        Ok(Runtime { tokio })
    }

    /// Always false: Windows has neither `fork()` nor a call that closes all handles.
    pub fn is_lost(&self) -> bool {
        false
    }
}

impl Deref for Runtime {
    type Target = tokio::runtime::Runtime;

    fn deref(&self) -> &tokio::runtime::Runtime {
        &self.tokio
    }
}

/// Creates a runtime for programs that have none. Each language binding uses one per process.
///
/// Its threads block all signals that the application might handle, and it uses no descriptor below
/// 3. Essential threads start up front, so a later thread limit cannot stall a node. This call
/// blocks: do not make it from async code.
///
/// # Errors
/// `Unavailable` if the OS refuses threads (`OUT_OF_RESOURCES`) or descriptors
/// (`OUT_OF_RESOURCES`). Nothing is leaked.
pub fn runtime() -> Result<Runtime> {
    start().map_err(|e| match Cause::of(&e) {
        Cause::TooManyFiles => too_many_files("cannot start the async runtime"),
        _ => threads::spawn_error(e),
    })
}

fn start() -> io::Result<Runtime> {
    let workers = std::thread::available_parallelism().map_or(2, usize::from).clamp(2, 4);
    // If tokio cannot start all its workers, it panics and then waits for those that did start.
    check_thread_limit(workers + BLOCKING_THREADS + NODE_THREADS)?;
    build(workers)
}

fn build(workers: usize) -> io::Result<Runtime> {
    descriptors::fill_standard()?;
    let _blocked = SignalsBlocked::new();
    let _no_fork = ForkGuard::new();
    let gate = Arc::new(Gate::default());
    let entering = gate.clone();
    let built = catch_unwind(AssertUnwindSafe(move || {
        Builder::new_multi_thread()
            .worker_threads(workers)
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .thread_name("quorumlite")
            .thread_keep_alive(FOREVER)
            .on_thread_start(move || {
                // The parent may be an application thread with a different signal mask.
                threads::block_signals();
                entering.pass();
            })
            .enable_all()
            .build()
    }));
    let runtime = built.map_err(|_| thread_limit_error())??;
    if gate.open() && start_blocking(&runtime) {
        return Runtime::new(runtime);
    }
    runtime.shutdown_timeout(START_TIMEOUT);
    Err(thread_limit_error())
}

fn thread_limit_error() -> io::Error {
    io::Error::new(io::ErrorKind::WouldBlock, "the operating system cannot create more threads")
}

/// Checks that `threads` more threads can exist at once, by starting and joining them.
fn check_thread_limit(threads: usize) -> io::Result<()> {
    let together = Arc::new(Gate::default());
    let mut started = Vec::with_capacity(threads);
    let mut result = Ok(());
    for _ in 0..threads {
        let together = together.clone();
        let wait = move || {
            together.wait();
            threads::id()
        };
        match threads::spawn("quorumlite", wait) {
            Ok(thread) => started.push(thread),
            Err(error) => {
                result = Err(error);
                break;
            }
        }
    }
    together.open();
    for thread in started {
        // The thread only waits, so it cannot panic.
        if let Ok(id) = thread.join() {
            threads::wait_for_exit(id);
        }
    }
    result
}

/// Starts all blocking threads by submitting jobs that wait for each other.
fn start_blocking(runtime: &tokio::runtime::Runtime) -> bool {
    let all = Arc::new((Mutex::new(0), Condvar::new()));
    let rendezvous = |all: &(Mutex<usize>, Condvar)| {
        let mut here = all.0.lock();
        *here += 1;
        all.1.notify_all();
        !all.1.wait_while_for(&mut here, |here| *here <= BLOCKING_THREADS, START_TIMEOUT)
    };
    for _ in 0..BLOCKING_THREADS {
        let all = all.clone();
        let start = AssertUnwindSafe(|| runtime.spawn_blocking(move || rendezvous(&all)));
        if catch_unwind(start).is_err() {
            return false;
        }
    }
    rendezvous(&all)
}

/// Blocks new threads until all of them have started.
#[derive(Default)]
struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default, Clone, Copy, PartialEq)]
enum State {
    #[default]
    Closed,
    Open,
    Abandoned,
}

impl Gate {
    /// Returns false if a thread has already timed out.
    fn open(&self) -> bool {
        let mut state = self.state.lock();
        if *state == State::Closed {
            *state = State::Open;
        }
        self.changed.notify_all();
        *state == State::Open
    }

    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        let closed = |state: &mut State| *state == State::Closed;
        if self.changed.wait_while_for(&mut state, closed, START_TIMEOUT) {
            *state = State::Abandoned;
            self.changed.notify_all();
        }
        *state == State::Open
    }

    /// Exits the calling thread if the gate never opens. Building the runtime has then failed, and
    /// nothing else would stop the thread.
    fn pass(&self) {
        if !self.wait() {
            resume_unwind(Box::new(()));
        }
    }
}
