//! [`runtime`]: threads for nodes, in a process that is not ours.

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
use crate::host::fork::Own;
use crate::host::fork::Whole;
use crate::sync::{Condvar, Mutex};

/// Threads for work that blocks that are there from the beginning and for ever, so that nothing waits for
/// one that the system does not give.
const BLOCKING: usize = 4;
/// Those that a node needs beside them: log writer, apply thread.
const OF_A_NODE: usize = 2;
/// Nothing waits that long but where the system gives a thread that it had given a moment before no more.
const PATIENCE: Duration = Duration::from_secs(10);
const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// What [`runtime`] makes: one of tokio's.
#[derive(Debug)]
pub struct Runtime {
    tokio: tokio::runtime::Runtime,
    /// As old as its own descriptors.
    #[cfg(unix)]
    witness: Own<UnixStream>,
    #[cfg(unix)]
    witness_id: FileId,
}

#[cfg(unix)]
impl Runtime {
    fn new(tokio: tokio::runtime::Runtime) -> io::Result<Runtime> {
        let (witness, _) = UnixStream::pair()?;
        let witness = Own::new(witness)?;
        let witness_id = FileId::of_descriptor(witness.as_raw_fd())?;
        Ok(Runtime { tokio, witness, witness_id })
    }

    /// Whether something in this process has closed all descriptors, those of this runtime among them (`closerange()`
    /// in Python), or this is a child of the process that made it. Then nothing that was spawned goes on, and to
    /// spawn more may panic.
    pub fn is_lost(&self) -> bool {
        let now = FileId::of_descriptor(self.witness.as_raw_fd());
        !now.is_ok_and(|now| now == self.witness_id)
    }
}

#[cfg(windows)]
impl Runtime {
    fn new(tokio: tokio::runtime::Runtime) -> io::Result<Runtime> {
        crate::host::system::stay_loaded();
        Ok(Runtime { tokio })
    }

    /// Never on Windows, where nothing closes all handles, and nothing forks.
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

/// A runtime to open nodes on, for programs that have none of their own. All language bindings use it, one
/// for a process.
///
/// Its threads block all signals that the application could want to handle. It has no descriptor below 3.
/// And it has all the threads that nodes cannot do without, whatever the process is allowed later. Blocks;
/// not to be called from asynchronous code.
///
/// # Errors
/// `Unavailable`: the operating system gives no threads (`INTERNAL_THREADS`), or no files (`TOO_MANY_OPEN_FILES`).
/// Nothing is left behind then.
pub fn runtime() -> Result<Runtime> {
    start().map_err(|e| match Cause::of(&e) {
        Cause::TooManyFiles => too_many_files("the runtime cannot be started"),
        _ => threads::none_to_be_had(e),
    })
}

fn start() -> io::Result<Runtime> {
    let workers = std::thread::available_parallelism().map_or(2, usize::from).clamp(2, 4);
    // Tokio panics where it cannot start its first threads, and then waits for those that it has started.
    check_room(workers + BLOCKING + OF_A_NODE)?;
    build(workers)
}

fn build(workers: usize) -> io::Result<Runtime> {
    descriptors::fill_standard()?;
    let _blocked = SignalsBlocked::new();
    let _whole = Whole::new();
    let gate = Arc::new(Gate::default());
    let entering = gate.clone();
    let built = catch_unwind(AssertUnwindSafe(move || {
        Builder::new_multi_thread()
            .worker_threads(workers)
            .thread_name("quorumlite")
            .thread_keep_alive(FOR_EVER)
            .on_thread_start(move || {
                // Not always made by a thread of ours, whose mask it would have.
                threads::block_signals();
                entering.pass();
            })
            .enable_all()
            .build()
    }));
    let runtime = built.map_err(|_| no_more())??;
    if gate.open() && start_blocking(&runtime) {
        return Runtime::new(runtime);
    }
    runtime.shutdown_timeout(PATIENCE);
    Err(no_more())
}

fn no_more() -> io::Error {
    io::Error::new(io::ErrorKind::WouldBlock, "the operating system gives no more threads")
}

/// Starts `threads` threads that are there at the same time, and ends them.
fn check_room(threads: usize) -> io::Result<()> {
    let together = Arc::new(Gate::default());
    let mut started = Vec::with_capacity(threads);
    let result = (0..threads).try_for_each(|_| {
        let together = together.clone();
        started.push(threads::spawn("quorumlite", move || {
            together.wait();
            threads::id()
        })?);
        Ok(())
    });
    together.open();
    for thread in started {
        // It only waits.
        if let Ok(id) = thread.join() {
            threads::wait_for_end(id);
        }
    }
    result
}

/// Has all blocking threads started, by work that ends when there are that many.
fn start_blocking(runtime: &tokio::runtime::Runtime) -> bool {
    let all = Arc::new((Mutex::new(0), Condvar::new()));
    let meet = |all: &(Mutex<usize>, Condvar)| {
        let mut here = all.0.lock();
        *here += 1;
        all.1.notify_all();
        !all.1.wait_while_for(&mut here, |here| *here <= BLOCKING, PATIENCE)
    };
    for _ in 0..BLOCKING {
        let all = all.clone();
        let start = AssertUnwindSafe(|| runtime.spawn_blocking(move || meet(&all)));
        if catch_unwind(start).is_err() {
            return false;
        }
    }
    meet(&all)
}

/// Holds threads up until it is known that all could be started.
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
    GivenUp,
}

impl Gate {
    /// False where a thread has given up already.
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
        if self.changed.wait_while_for(&mut state, closed, PATIENCE) {
            *state = State::GivenUp;
            self.changed.notify_all();
        }
        *state == State::Open
    }

    /// Ends the calling thread where the gate does not open: then the runtime was given up while it was
    /// built, and its threads would never end by themselves.
    fn pass(&self) {
        if !self.wait() {
            resume_unwind(Box::new(()));
        }
    }
}
