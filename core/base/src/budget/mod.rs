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

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

pub use self::holders::{Holder, IDLE_TIME, Usage, register, register_expiring};
use crate::env;
use crate::error::Result;
use crate::host::disk::{Cause, too_many_files};
use crate::host::per_process::PerProcess;
use crate::host::{descriptors, fork};
use crate::sync::Mutex;

/// A higher limit counts as this one, because each database also needs memory mappings.
const MAX_LIMIT: usize = 1 << 17;
/// For the descriptors that are not counted, such as the runtime's and those of temporary files, and
/// for the work that cannot wait.
const MARGIN: usize = 24;
/// What a member of a cluster needs without any database, including [`MARGIN`].
const NODE_DESCRIPTORS: usize = 48;
/// The databases get at least this many, however many the sockets and logs take.
const MIN_ROOM: usize = 32;
/// A reservation that has waited this long may exceed the budget by a quarter of the limit. Its own
/// thread may be the one that has all those transactions open.
const STALL_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The number of [`Counted`] values. A forked child inherits the descriptors along with it.
static OPEN: AtomicUsize = AtomicUsize::new(0);
static RESERVATIONS: PerProcess<Reservations> = PerProcess::new();

#[derive(Default)]
struct Reservations {
    descriptors: AtomicUsize,
    /// Held by the thread that gets the next reservation.
    next: Mutex<()>,
}

/// Counts one descriptor of a database, until it is dropped.
pub struct Counted(());

/// Keeps other threads from counting on some descriptors, until it is dropped.
pub struct Reservation(usize);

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
    let others = fork::open_descriptors().saturating_sub(OPEN.load(SeqCst));
    (limit / 2).saturating_sub(others + MARGIN).max(limit / 8).max(MIN_ROOM)
}

/// Whether `count` more descriptors fit without closing any.
pub fn has_room(count: usize) -> bool {
    OPEN.load(SeqCst) + count <= room()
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
    make_room(1);
    let mut opened = open();
    // The application may have taken more than its half. Closing cannot help if the limit was
    // lowered below what is open, and what is closed could then not be opened again.
    if lacks_descriptors(&opened) && fork::open_descriptors() < limit() {
        holders::close_until(|| {
            opened = open();
            !lacks_descriptors(&opened)
        });
    }
    let opened = opened?;
    OPEN.fetch_add(1, SeqCst);
    Ok((opened, Counted(())))
}

fn lacks_descriptors<T>(opened: &io::Result<T>) -> bool {
    opened.as_ref().is_err_and(|error| Cause::of(error) == Cause::TooManyFiles)
}

/// Waits until `count` more descriptors fit. The caller opens them, and then drops the result.
///
/// # Errors
/// `OUT_OF_RESOURCES` after `timeout`.
pub fn reserve(count: usize, timeout: Duration) -> Result<Reservation> {
    let deadline = env::now() + timeout.min(env::FOREVER);
    let reservations = RESERVATIONS.get();
    let _next = reservations.next.lock();
    let stalled_at = deadline.min(env::now() + STALL_TIME);
    loop {
        let needed = reservations.descriptors.load(SeqCst) + count;
        let may_exceed = || OPEN.load(SeqCst) + needed <= room() + limit() / 4;
        if make_room(needed) || (env::now() >= stalled_at && may_exceed()) {
            reservations.descriptors.fetch_add(count, SeqCst);
            return Ok(Reservation(count));
        }
        if env::now() >= deadline {
            return Err(too_many_files("too many databases have an open transaction"));
        }
        env::block_for(POLL_INTERVAL);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, SeqCst);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        RESERVATIONS.get().descriptors.fetch_sub(self.0, SeqCst);
    }
}
