//! Runs Python's signal handlers on top of a call that blocks the thread, even within a statement.
//!
//! The call is paused meanwhile and keeps what it holds, so a handler must not wait for it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::errors::Failure;
use crate::process::{CallGuard, Process};

/// What a call may hold.
#[derive(Clone, Copy)]
pub(crate) struct Subject {
    /// The key of its node. `None` stands for every node.
    pub(crate) node: Option<u64>,
    /// Identifies the connection of a transaction, a session or a stream.
    pub(crate) connection: Option<usize>,
}

/// Why a call has no result.
pub(crate) struct Stopped {
    pub(crate) cause: Failure,
    /// Its future may be polled again.
    pub(crate) is_unfinished: bool,
}

thread_local! {
    /// The call that runs. A stale value is never read.
    static RUNNING: Cell<Option<(&'static Process, Subject)>> = const { Cell::new(None) };
    /// Why that call is stopping.
    static CAUSE: Cell<Option<Failure>> = const { Cell::new(None) };
    /// The calls below the handlers that run.
    static PAUSED: RefCell<Vec<Subject>> = const { RefCell::new(Vec::new()) };
}

/// Runs `call` on this thread, which has entered the runtime and released the GIL.
pub(crate) fn block_on<T>(
    process: &'static Process,
    subject: Subject,
    call: impl Future<Output = T>,
) -> Result<T, Stopped> {
    RUNNING.set(Some((process, subject)));
    let ended =
        catch_unwind(AssertUnwindSafe(|| quorumlite_ffi::block_on(call, Some(should_stop))));
    match (ended, CAUSE.take()) {
        (Ok(Some(value)), None) => Ok(value),
        (ended, cause) => Err(Stopped {
            cause: cause.unwrap_or(Failure::Panic),
            is_unfinished: matches!(ended, Ok(None)),
        }),
    }
}

fn should_stop() -> bool {
    let Some((process, subject)) = RUNNING.get() else { return false };
    let cause = CAUSE.take().or_else(|| check(process, subject).err());
    // The handlers may have made calls.
    RUNNING.set(Some((process, subject)));
    let stops = cause.is_some();
    CAUSE.set(cause);
    stops
}

fn check(process: &'static Process, subject: Subject) -> Result<(), Failure> {
    // This fails once the interpreter's exit waits for the thread.
    let _call = CallGuard::begin(process)?;
    process.runtime()?;
    PAUSED.with_borrow_mut(|paused| paused.push(subject));
    let handled = process.calls.with_gil(|py| py.check_signals());
    PAUSED.with_borrow_mut(Vec::pop);
    handled.map_err(Failure::Raised)?;
    if process.forked() { Err(Failure::Forked) } else { Ok(()) }
}

/// Whether the caller is a handler on top of a call to the node `key`, which closing waits for.
pub(crate) fn has_paused_node(key: u64) -> bool {
    has_paused(|paused| paused.node.is_none_or(|node| node == key))
}

/// Whether the caller is a handler on top of a call on the connection of `subject`.
pub(crate) fn has_paused_connection(subject: Subject) -> bool {
    subject.connection.is_some() && has_paused(|paused| paused.connection == subject.connection)
}

fn has_paused(matches: impl Fn(&Subject) -> bool) -> bool {
    PAUSED.with_borrow(|paused| paused.iter().any(matches))
}
