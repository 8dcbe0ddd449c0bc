//! [`Lease`]: a connection of the pool while one read has it, and what ends that.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, ThreadId};
use std::time::Instant;

use quorumlite_base::cancel::{Cancel, Listening};
use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::sync::Mutex;
use rusqlite::InterruptHandle;

use crate::policy::analyze;
use crate::read::pool::{Reader, Turn, timeout};
use crate::read::readers::Readers;
use crate::runtime::active_read::Running;
use crate::runtime::error::Failure;
use crate::state::settings::Switches;

thread_local! {
    static THREAD: ThreadId = thread::current().id();
}

/// While it lives, what ends a lease interrupts its statement; never a later one.
struct Armed {
    handle: Arc<Mutex<Option<Arc<InterruptHandle>>>>,
    _listening: Listening,
}

impl Armed {
    fn new(reader: &Reader, cancel: &Cancel) -> Armed {
        let handle = Arc::new(Mutex::new(Some(reader.handle.clone())));
        let armed = handle.clone();
        // Locked meanwhile: once the handle is taken out nothing arrives any more.
        let fire = move || armed.lock().iter().for_each(|handle| handle.interrupt());
        Armed { handle, _listening: cancel.listen(Arc::new(fire)) }
    }
}

impl Drop for Armed {
    fn drop(&mut self) {
        self.handle.lock().take();
    }
}

impl Readers {
    /// Waits until no gate holds reads back and gives a connection.
    pub(crate) fn lease(
        &self,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<Lease<'_>> {
        self.lease_for(false, deadline, cancel)
    }

    /// As [`Readers::lease`]; `trial`: one on which a transaction was tried before, if there is one.
    pub(crate) fn lease_for(
        &self,
        trial: bool,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<Lease<'_>> {
        let shared = &*self.0;
        let cancel = Cancel::child([cancel, &shared.closing]);
        let mut pool = shared.pool.lock();
        while pool.gates > 0 && !pool.closed {
            shared.wait(&shared.changed, &mut pool, deadline, &cancel)?;
        }
        if pool.closed {
            return Err(Error::closed());
        }
        if let Some(error) = cancel.why() {
            return Err(error);
        }
        pool.running += 1;
        let turn = Turn { shared, has_connection: false };
        let running = Running::begin(deadline, &cancel);
        let (mut reader, turn) = turn.connection(pool, trial, deadline, &cancel)?;
        let switches = Switches(shared.switches.load(Ordering::Acquire));
        if reader.switches != switches {
            switches.put_into_force(&reader.conn)?;
            // As on the writer: what it knows of views.
            analyze::reload(&reader.conn)?;
            reader.switches = switches;
        }
        let armed = Some(Armed::new(&reader, &cancel));
        Ok(Lease { armed, reader, _running: running, turn, deadline: Cell::new(deadline), cancel })
    }

    /// An idle connection that `fits`, if one can be had without waiting, for what ends too soon to be interrupted.
    pub(crate) fn try_lease(
        &self,
        fits: impl Fn(&Reader) -> bool,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Option<Lease<'_>> {
        let shared = &*self.0;
        let switches = Switches(shared.switches.load(Ordering::Acquire));
        let mut pool = shared.pool.lock();
        if pool.gates > 0 || pool.closed || cancel.ended() || Running::is_active() {
            return None;
        }
        let fits = |idle: &Reader| idle.switches == switches && fits(idle);
        let thread = THREAD.try_with(|id| *id).ok();
        let own = pool.idle.iter().rposition(|idle| idle.thread == thread && fits(idle));
        let at = own.or_else(|| pool.idle.iter().rposition(fits))?;
        let mut reader = pool.idle.remove(at);
        reader.thread = thread;
        pool.running += 1;
        pool.leased += 1;
        pool.most_leased = pool.most_leased.max(pool.leased);
        drop(pool);
        Some(Lease {
            armed: None,
            reader,
            _running: Running::begin(deadline, cancel),
            turn: Turn { shared, has_connection: true },
            deadline: Cell::new(deadline),
            cancel: cancel.clone(),
        })
    }

    /// Takes back what [`Lease::keep`] gave; none where it was closed.
    pub(crate) fn let_go(&self, reader: Option<Reader>) {
        let turn = Turn { shared: &self.0, has_connection: true };
        if let Some(reader) = reader {
            turn.give_back(reader);
        }
    }
}

/// A connection, while one read has it.
pub(crate) struct Lease<'a> {
    armed: Option<Armed>,
    pub(crate) reader: Reader,
    _running: Running,
    // After the connection, which is closed before its turn ends: under a gate the file may be
    // replaced.
    turn: Turn<'a>,
    deadline: Cell<Instant>,
    cancel: Cancel,
}

impl Lease<'_> {
    /// Puts the connection back into the pool.
    pub(crate) fn give_back(self) {
        let Lease { reader, armed, turn, .. } = self;
        // Nobody may interrupt the next read by what was to end this one.
        drop(armed);
        turn.give_back(reader);
    }

    /// Keeps the connection beyond this call, until [`Readers::let_go`] is given it.
    pub(crate) fn keep(self) -> Reader {
        let Lease { reader, armed, turn, .. } = self;
        drop(armed);
        // It stays in the count.
        std::mem::forget(turn);
        reader
    }

    /// Ends a read that failed. None: a gate interrupted it, and it may begin again.
    pub(crate) fn failed(self, failure: Failure) -> Option<Error> {
        let error = match failure {
            Failure::Statement(error) => {
                self.give_back();
                return Some(error);
            }
            // The connection may be in a state that others must not see, so it is closed.
            Failure::Node(error) => error,
        };
        if error.code() == "SQLITE_INTERRUPT" {
            return self.why();
        }
        let busy = error.code().starts_with("SQLITE_BUSY");
        Some(error.with_retryable(busy))
    }

    /// Why the read was interrupted, where it was not a gate.
    pub(crate) fn why(&self) -> Option<Error> {
        self.cancel.why().or_else(|| (env::now() >= self.deadline.get()).then(timeout))
    }

    /// Sets another deadline.
    pub(crate) fn until(&self, deadline: Instant) {
        self.deadline.set(deadline);
        Running::until(deadline);
    }
}
