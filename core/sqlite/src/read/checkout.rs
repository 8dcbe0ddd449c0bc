//! [`PooledConnection`]: a connection checked out for one read.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorumlite_base::cancel::{Cancel, ListenerGuard};
use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::sync::Mutex;
use rusqlite::InterruptHandle;

use crate::read::pool::{RunningRead, timeout};
use crate::read::reader::Reader;
use crate::read::readers::Readers;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::context::CACHE;
use crate::runtime::error::Failure;
use crate::state::settings::Switches;

/// Lets cancellation interrupt the connection's current read, but never a later one.
struct InterruptGuard {
    handle: Arc<Mutex<Option<Arc<InterruptHandle>>>>,
    _listener: ListenerGuard,
}

impl InterruptGuard {
    fn new(reader: &Reader, cancel: &Cancel) -> InterruptGuard {
        let handle = Arc::new(Mutex::new(Some(reader.handle.clone())));
        let interrupt_guard = handle.clone();
        // The lock ensures that no interrupt arrives after the handle is removed.
        let fire = move || interrupt_guard.lock().iter().for_each(|handle| handle.interrupt());
        InterruptGuard { handle, _listener: cancel.listen(Arc::new(fire)) }
    }
}

impl Drop for InterruptGuard {
    fn drop(&mut self) {
        self.handle.lock().take();
    }
}

impl Readers {
    /// Waits until no gate blocks reads, then checks out a connection.
    pub(crate) fn checkout(
        &self,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<PooledConnection<'_>> {
        self.checkout_for(false, false, deadline, cancel)
    }

    /// As [`Readers::checkout`]. With `speculative`, prefers a connection that already has an
    /// executor. The holder of the write lock passes a gate that is still waiting, because the
    /// transactions for which the gate waits may be waiting for the lock.
    pub(crate) fn checkout_for(
        &self,
        speculative: bool,
        is_lock_holder: bool,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<PooledConnection<'_>> {
        let shared = &*self.0;
        shared.check_sound()?;
        let cancel = Cancel::child([cancel, &shared.closing]);
        let mut pool = shared.pool.lock();
        let may_pass =
            |running| is_lock_holder && running > 0 && !shared.interrupt.load(Ordering::Relaxed);
        while !pool.admit(&cancel)? && !may_pass(pool.running) {
            shared.wait(&shared.changed, &mut pool, deadline, &cancel)?;
        }

        pool.running += 1;
        let running_read = RunningRead { shared, has_connection: false };
        let running = ActiveRead::begin(deadline, &cancel);
        let (mut reader, running_read) =
            running_read.connection(pool, speculative, deadline, &cancel)?;
        let switches = Switches(shared.switches.load(Ordering::Acquire));
        if reader.switches != switches {
            switches.apply_to(&reader.conn)?;
            reader.switches = switches;
        }
        let interrupt_guard = Some(InterruptGuard::new(&reader, &cancel));
        Ok(PooledConnection {
            interrupt_guard,
            reader,
            _running: running,
            running_read,
            deadline: Cell::new(deadline),
            cancel,
        })
    }

    /// Takes an idle connection that `fits` without waiting. For reads too short to need
    /// interrupting.
    pub(crate) fn try_checkout(
        &self,
        fits: impl Fn(&Reader) -> bool,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Option<PooledConnection<'_>> {
        let shared = &*self.0;
        shared.check_sound().ok()?;
        let switches = Switches(shared.switches.load(Ordering::Acquire));
        let mut pool = shared.pool.lock();
        if !pool.admit(cancel).ok()? || ActiveRead::is_active() {
            return None;
        }
        let fits = |idle: &Reader| idle.switches == switches && fits(idle);
        let thread = CACHE.try_with(|c| c.thread).ok();
        let own = pool.idle.iter().rposition(|idle| idle.thread == thread && fits(idle));
        let at = own.or_else(|| pool.idle.iter().rposition(fits))?;
        let mut reader = pool.idle.remove(at);
        reader.thread = thread;
        pool.running += 1;
        pool.checked_out += 1;
        pool.peak_checked_out = pool.peak_checked_out.max(pool.checked_out);
        drop(pool);
        Some(PooledConnection {
            interrupt_guard: None,
            reader,
            _running: ActiveRead::begin(deadline, cancel),
            running_read: RunningRead { shared, has_connection: true },
            deadline: Cell::new(deadline),
            cancel: cancel.clone(),
        })
    }

    /// Returns a connection from [`PooledConnection::keep`]. Pass `None` if it was closed.
    pub(crate) fn release(&self, reader: Option<Reader>) {
        let running_read = RunningRead { shared: &self.0, has_connection: true };
        if let Some(reader) = reader {
            running_read.check_in(reader);
        }
    }
}

/// A connection checked out for one read.
pub(crate) struct PooledConnection<'a> {
    interrupt_guard: Option<InterruptGuard>,
    pub(crate) reader: Reader,
    _running: ActiveRead,
    // Dropped after the connection: once no read is counted, a gate may replace the file.
    running_read: RunningRead<'a>,
    deadline: Cell<Instant>,
    cancel: Cancel,
}

impl PooledConnection<'_> {
    /// Puts the connection back into the pool.
    pub(crate) fn check_in(self) {
        let PooledConnection { reader, interrupt_guard, running_read, .. } = self;
        // Cancelling this read must not interrupt the next one.
        drop(interrupt_guard);
        running_read.check_in(reader);
    }

    /// Keeps the connection until it is passed to [`Readers::release`].
    pub(crate) fn keep(self) -> Reader {
        let PooledConnection { reader, interrupt_guard, running_read, .. } = self;
        drop(interrupt_guard);
        // The read still counts as running.
        std::mem::forget(running_read);
        reader
    }

    /// Ends a failed read. Returns `None` if a gate interrupted it and it may restart.
    pub(crate) fn failed(self, failure: Failure) -> Option<Error> {
        let error = match failure {
            Failure::Statement(error) => {
                self.check_in();
                return Some(error);
            }
            // The connection's state is unknown, so it is closed.
            Failure::Node(error) => error,
        };
        if error.code() == "SQLITE_INTERRUPT" {
            return self.interrupt_reason();
        }
        let busy = error.code().starts_with("SQLITE_BUSY");
        Some(error.with_retryable(busy))
    }

    /// The cancellation or timeout that interrupted the read, if any.
    pub(crate) fn interrupt_reason(&self) -> Option<Error> {
        self.cancel.reason().or_else(|| (env::now() >= self.deadline.get()).then(timeout))
    }

    /// Replaces the deadline.
    pub(crate) fn set_deadline(&self, deadline: Instant) {
        self.deadline.set(deadline);
        ActiveRead::set_deadline(deadline);
    }
}
