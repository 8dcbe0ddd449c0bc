//! The **budget**: how many file descriptors the databases of this process may have open.
//!
//! Quorumlite leaves half of the process's limit to the application. Its sockets and logs need what
//! they need, and the files of databases get the rest. Three rules keep them within that:
//!
//! - Whatever keeps files open for later use is a [`Holder`]. Opening a file first closes the
//!   holders that have been idle longest.
//! - Work that can queue without a thread does so, in queues whose sizes follow from [`share`].
//! - A thread that is about to use another database [reserves](reserve) the descriptors for that,
//!   and waits if they are all in use.
//!
//! Applying and syncing the log never waits, so the budget leaves a margin for that.

mod holders;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

pub use self::holders::{Holder, IDLE_TIME, Usage, register, register_expiring};
use crate::env;
use crate::error::{Error, ErrorCode, Result};
use crate::host::disk::{Cause, too_many_files};
use crate::host::per_process::PerProcess;
use crate::host::{descriptors, fork};
use crate::sync::{Condvar, Mutex};

/// A higher limit counts as this one, because each database also needs memory mappings.
const MAX_LIMIT: usize = 1 << 17;
/// For the descriptors that are not counted, such as the runtime's and those of temporary files, and
/// for the work that cannot wait.
const MARGIN: usize = 24;
/// What a member of a cluster needs without any database, including [`MARGIN`].
const NODE_DESCRIPTORS: usize = 48;
/// The databases get at least this many, however many the sockets and logs take.
const MIN_ROOM: usize = 32;
/// A reservation that has been the next one for this long may exceed the budget by a quarter of the
/// limit. Its own thread may be the one that has all those transactions open.
const STALL_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A forked child cannot close the descriptors that it has inherited, so they are not in its budget.
static STATE: PerProcess<State> = PerProcess::new();

#[derive(Default)]
struct State {
    /// The number of [`Counted`] values.
    open: AtomicUsize,
    /// The descriptors of all [`Reservation`]s.
    reserved: AtomicUsize,
    /// See [`shortages`].
    shortages: AtomicUsize,
    /// The threads that wait for a reservation, in their order.
    waiters: Mutex<VecDeque<ThreadId>>,
    waiter_left: Condvar,
}

/// Counts one descriptor of a database, until it is dropped.
pub struct Counted(&'static State);

/// Keeps other threads from counting on some descriptors, until it is dropped.
pub struct Reservation {
    state: &'static State,
    count: usize,
}

/// The process's limit on descriptors, which the application may change at any time.
pub fn limit() -> usize {
    match env::simulation::simulator() {
        // The simulated machines share one process, whose limit must not affect a run.
        Some(_) => MAX_LIMIT,
        None => descriptors::limit().map_or(MAX_LIMIT, |limit| limit.min(MAX_LIMIT)),
    }
}

/// That `percent` of the descriptors which the databases of one node can expect.
pub fn share(percent: usize) -> usize {
    (limit() / 2).saturating_sub(NODE_DESCRIPTORS) * percent / 100
}

/// How many descriptors the databases may have now.
fn room() -> usize {
    let limit = limit();
    let others = fork::open_descriptors().saturating_sub(open_now());
    (limit / 2).saturating_sub(others + MARGIN).max(limit / 8).max(MIN_ROOM)
}

/// Whether `count` more descriptors fit without closing any.
pub fn has_room(count: usize) -> bool {
    open_now() + count <= room()
}

/// Closes idle holders until `count` more descriptors fit, and returns whether they do. Blocks.
pub fn make_room(count: usize) -> bool {
    if has_room(count) {
        return true;
    }
    // Finding the oldest means looking at all, so a large budget frees several at once.
    let wanted = count + room() / 64;
    holders::close_until(|| has_room(wanted));
    has_room(count)
}

/// Opens one file of a database, after making room for it. Blocks, but waits for nobody.
pub fn open<T>(open: impl Fn() -> io::Result<T>) -> io::Result<(T, Counted)> {
    let state = STATE.get();
    // Threads that open files at the same time must not all count on the same free descriptor.
    let _reservation = Reservation::new(state, 1);
    make_room(state.reserved.load(SeqCst));
    let mut opened = open();
    // The application may have taken more than its half. Closing cannot help if the limit was
    // lowered below what is open, and what is closed could then not be opened again.
    if lacks_descriptors(&opened) && fork::open_descriptors() < limit() {
        state.shortages.fetch_add(1, SeqCst);
        holders::close_until(|| {
            opened = open();
            !lacks_descriptors(&opened)
        });
    }
    let opened = opened?;
    state.open.fetch_add(1, SeqCst);
    Ok((opened, Counted(state)))
}

/// How often [`open`] has found no free descriptor in the process, even if it could then close one.
pub fn shortages() -> usize {
    STATE.get().shortages.load(SeqCst)
}

fn lacks_descriptors<T>(opened: &io::Result<T>) -> bool {
    opened.as_ref().is_err_and(|error| Cause::of(error) == Cause::TooManyFiles)
}

/// Waits until `count` more descriptors fit. The caller opens them, and then drops the result.
///
/// # Errors
/// After `timeout`: `OUT_OF_RESOURCES` if the descriptors do not fit, and `TIMEOUT` if they would
/// but earlier reservations are still waiting.
pub fn reserve(count: usize, timeout: Duration) -> Result<Reservation> {
    let deadline = env::now() + timeout.min(env::FOREVER);
    let state = STATE.get();
    let me = std::thread::current().id();
    let mut waiters = state.waiters.lock();
    waiters.push_back(me);
    let is_behind = |waiters: &mut VecDeque<ThreadId>| waiters.front() != Some(&me);
    let has_timed_out = state.waiter_left.wait_while_for(&mut waiters, is_behind, timeout);
    let fits = !has_timed_out && waiters.unlocked(|| wait_for_room(count, deadline));
    let reservation = fits.then(|| Reservation::new(state, count));
    waiters.retain(|waiter| *waiter != me);
    state.waiter_left.notify_all();
    if has_timed_out && fits_beyond_budget(state.reserved.load(SeqCst) + count) {
        return Err(queue_timeout());
    }
    reservation.ok_or_else(|| too_many_files("too many databases have an open transaction"))
}

/// Closing a holder writes to its files, so the first waiter blocks all others if the disk hangs.
fn queue_timeout() -> Error {
    Error::new(
        ErrorCode::Timeout,
        "timed out while waiting for the files of other databases to be closed: retry, and if this \
         persists, check whether the disk responds and whether the limit (ulimit -n) is too low",
    )
    .with_retryable(true)
}

/// Returns false if `count` descriptors do not fit beside the reserved ones by the `deadline`.
fn wait_for_room(count: usize, deadline: Instant) -> bool {
    let stalled_at = env::now() + STALL_TIME;
    loop {
        let needed = STATE.get().reserved.load(SeqCst) + count;
        if make_room(needed) || (env::now() >= stalled_at && fits_beyond_budget(needed)) {
            return true;
        }
        if env::now() >= deadline {
            return false;
        }
        env::block_for(POLL_INTERVAL);
    }
}

/// Whether `count` more descriptors fit into what is allowed after [`STALL_TIME`].
fn fits_beyond_budget(count: usize) -> bool {
    open_now() + count <= room() + limit() / 4
}

fn open_now() -> usize {
    STATE.get().open.load(SeqCst)
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, SeqCst);
    }
}

impl Reservation {
    fn new(state: &'static State, count: usize) -> Reservation {
        state.reserved.fetch_add(count, SeqCst);
        Reservation { state, count }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.state.reserved.fetch_sub(self.count, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use super::*;

    /// Meets the test when its close begins, and again before that ends.
    struct OnHungDisk(Barrier);

    impl Holder for OnHungDisk {
        fn usage(&self) -> Usage {
            Usage::IdleSince(env::now())
        }

        fn close_if_idle(&self) {
            self.0.wait();
            self.0.wait();
        }
    }

    #[test]
    fn a_disk_that_hangs_is_not_reported_as_a_lack_of_descriptors() {
        let holder = Arc::new(OnHungDisk(Barrier::new(2)));
        let weak = Arc::downgrade(&holder);
        register(weak);
        let first = std::thread::spawn(|| reserve(limit(), Duration::ZERO).err());
        holder.0.wait();

        let timeout = Duration::from_millis(10);
        let small = reserve(1, timeout).err().unwrap();
        let large = reserve(limit(), timeout).err().unwrap();
        holder.0.wait();

        assert_eq!((small.code(), small.retryable()), (ErrorCode::Timeout, true));
        assert_eq!(large.code(), ErrorCode::OutOfResources);
        assert_eq!(first.join().unwrap().unwrap().code(), ErrorCode::OutOfResources);
        assert!(reserve(1, timeout).is_ok());
    }
}
