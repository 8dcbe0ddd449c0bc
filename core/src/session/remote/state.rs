//! [`RemoteSession`]: a client's copy of its session's state.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{ChangeCounters, Scope, Verb};

use crate::protocol::session_call::Call;
use crate::protocol::{CallbackSet, Empty, SessionCall, SessionSettings, SessionState, request};
use crate::remote::{CallbackGuard, RemoteNode, RemoteObject};
use crate::session::counters::Counters;
use crate::session::local::LocalSession;
use crate::session::options::SessionOptions;
use crate::session::pragmas::{Settings, pragma};
use crate::transaction::TransactionResult;
use crate::transaction::provisional::ReceivedResults;

pub(in crate::session) struct RemoteSession {
    pub(super) node: RemoteNode,
    pub(super) options: SessionOptions,
    /// Cancelled when the session is closed.
    pub(in crate::session) closed: Cancel,
    /// Cancelled when the session or its node is closed.
    pub(super) cancel: Cancel,
    pub(in crate::session) counters: Mutex<Counters>,
    /// The callbacks and their version, which is 0 until they are first set.
    pub(super) callbacks: Mutex<(Callbacks, u64)>,
    state: tokio::sync::Mutex<State>,
    in_transaction: AtomicBool,
    has_temporary: AtomicBool,
    /// Replaces all of the above once this process owns the node.
    promoted: OnceLock<LocalSession>,
}

#[derive(Default)]
pub(super) struct State {
    /// `None` until a call creates the session in the current owner.
    pub(super) object: Option<RemoteObject>,
    pub(super) phase: Phase,
    pub(super) settings: SessionSettings,
    pub(super) has_temporary: bool,
    pub(super) received: ReceivedResults,
    /// See `SessionCall.epoch`.
    epoch: u64,
    /// A call was abandoned, and the owner has not reported its state since.
    pub(super) needs_restore: bool,
    pub(super) registration: Registration,
}

/// The callbacks that are registered with the link of [`State::object`].
#[derive(Default)]
pub(super) struct Registration {
    pub(super) version: u64,
    /// The newest set, until the owner has confirmed it.
    pub(super) unconfirmed: Option<CallbackSet>,
    /// Oldest first. A commit may still call the older sets of its transaction.
    pub(super) guards: Vec<CallbackGuard>,
}

/// The state of the transaction, as the application sees it. Only an `Open` one exists in the owner.
#[derive(Default)]
pub(super) enum Phase {
    #[default]
    Autocommit,
    Open {
        outermost_savepoint: Option<String>,
    },
    /// A statement was cancelled. The next one fails and ends the transaction.
    Cancelled,
    /// Statements fail until ROLLBACK or COMMIT, or the application would autocommit the rest.
    Lost(Error),
    /// The transaction has ended, but a ROLLBACK still succeeds and a COMMIT fails again.
    CommitFailed(Error),
}

impl RemoteSession {
    pub(in crate::session) fn new(node: &RemoteNode, options: SessionOptions) -> RemoteSession {
        let closed = Cancel::new();
        let settings = Settings::new(false).with_connection(options.settings).to_proto();
        RemoteSession {
            node: node.clone(),
            options,
            cancel: Cancel::child([&closed, node.closing()]),
            closed,
            counters: Mutex::default(),
            callbacks: Mutex::default(),
            state: tokio::sync::Mutex::new(State { epoch: 1, settings, ..State::default() }),
            in_transaction: AtomicBool::new(false),
            has_temporary: AtomicBool::new(false),
            promoted: OnceLock::new(),
        }
    }

    pub(in crate::session) fn promoted(&self) -> Option<&LocalSession> {
        self.promoted.get()
    }

    /// Becomes local if this process owns the node and the client's copy is the whole state.
    fn promote(&self, state: &mut State) {
        let Some(node) = self.node.promoted() else { return };
        if !matches!(state.phase, Phase::Autocommit) || state.has_temporary || self.closed.ended() {
            return;
        }
        // This lock orders the promotion and `set_callbacks`.
        let mut callbacks = self.callbacks.lock();
        self.promoted.get_or_init(|| {
            let settings = Settings::from_proto(&state.settings);
            let counters = self.counters.lock().now().into();
            let local = LocalSession::with_state(node, self.options.clone(), settings, counters);
            local.set_callbacks(std::mem::take(&mut callbacks.0));
            local
        });
        drop(callbacks);
        *state = State::default();
    }

    pub(in crate::session) fn set_callbacks(&self, callbacks: Callbacks) {
        let mut current = self.callbacks.lock();
        match self.promoted() {
            Some(local) => local.set_callbacks(callbacks),
            None => *current = (callbacks, current.1 + 1),
        }
    }

    pub(in crate::session) fn in_transaction(&self) -> bool {
        self.in_transaction.load(Ordering::Acquire)
    }

    pub(in crate::session) fn has_temporary(&self) -> bool {
        self.has_temporary.load(Ordering::Acquire)
    }

    pub(in crate::session) fn index(&self) -> u64 {
        let local = self.node.promoted().map_or(0, |node| node.position_upper_bound());
        self.node.position().max(local).max(self.options.after)
    }

    /// Sends a read that depends on no session state as a read of the node, so it needs no session
    /// in the owner. It may block if it has a token to `cancel` it.
    pub(in crate::session) fn try_query(
        &self,
        statement: &Statement,
        cancel: Option<&Cancel>,
    ) -> Result<Option<TransactionResult>> {
        let (sql, callbacks) = (&statement.sql, self.callbacks.lock().0.clone());
        // The lock is released at once: `cancel` may run a callback that uses the session.
        let idle = self.state.try_lock().ok().filter(|state| !state.needs_restore);
        let Some(settings) = idle.map(|state| state.settings.connection()) else { return Ok(None) };
        if !self.is_plain_read(sql)
            || self.has_temporary()
            || self.options.after != 0
            || self.node.promoted().is_some()
        {
            return Ok(None);
        }
        let options = self.options.of_read(Cancel::child(cancel.into_iter().chain([&self.closed])));
        match self.node.try_query(statement, settings, &options, cancel.is_some()) {
            Err(error)
                if callbacks.missing_callback(&error).is_some()
                    || self.options.needs_lossy_retry(&error) =>
            {
                Ok(None)
            }
            rows => Ok(rows?.map(TransactionResult::of_rows)),
        }
    }

    /// Whether `sql` is a read outside a transaction that depends on no session state, except
    /// perhaps on temporary objects.
    pub(super) fn is_plain_read(&self, sql: &str) -> bool {
        !self.in_transaction()
            && !self.closed.ended()
            && Verb::of(sql) == Verb::Read
            && pragma(sql).is_none()
            && Scope::without_objects(sql) == Scope::Replicated
            && !self.callbacks.lock().0.has_hooks()
            && self.counters.lock().named_in(sql) == ChangeCounters::default()
    }
}

/// Exclusive access to the session for one call.
pub(in crate::session) struct Turn<'a> {
    pub(super) session: &'a RemoteSession,
    pub(super) state: tokio::sync::MutexGuard<'a, State>,
    /// Set while a call runs that may change the state: the phase if its future is dropped.
    pub(super) if_dropped: Option<Phase>,
}

impl<'a> Turn<'a> {
    /// Waits for earlier calls. The turn is of no use if the session is promoted afterwards.
    pub(in crate::session) async fn new(session: &'a RemoteSession) -> Turn<'a> {
        let mut state = session.state.lock().await;
        session.promote(&mut state);
        Turn { session, state, if_dropped: None }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state.phase, Phase::Open { .. })
    }

    /// Leaves the transaction, if one is open.
    pub(super) fn end(&mut self, phase: Phase) {
        if self.is_open() {
            self.session.counters.lock().settle();
            self.state.received = ReceivedResults::default();
        }
        self.state.phase = phase;
        let guards = &mut self.state.registration.guards;
        guards.drain(..guards.len().saturating_sub(1));
    }

    /// Makes the owner roll back, refuse the calls so far, and adopt the client's state.
    pub(super) fn reset(&mut self, phase: Phase) {
        self.end(phase);
        self.state.epoch += 1;
        self.state.needs_restore = true;
        let Some(object) = &self.state.object else { return };
        // The next call would do this too, but other writers must not wait for that.
        let link = object.link.clone();
        let body = request::Body::Session(self.message(Call::Sync(Empty {})));
        self.session.node.runtime().spawn(async move { _ = link.call(&body, None).await });
    }

    /// Stops the callbacks of an interrupted statement, which a driver would otherwise run during the
    /// next one. Some may still be in transit, so the next call registers a new set, unless the open
    /// transaction needs the old ones.
    pub(super) fn interrupt_callbacks(&mut self) {
        if self.is_open() {
            self.state.registration.guards.iter().for_each(CallbackGuard::interrupt);
        } else if !self.state.registration.guards.is_empty() {
            self.state.registration.guards.clear();
            self.session.callbacks.lock().1 += 1;
        }
    }

    /// Addresses `call` to the session, which it creates or restores as necessary.
    pub(super) fn message(&self, call: Call) -> SessionCall {
        let id = self.state.object.as_ref().map_or(0, |object| object.id);
        SessionCall {
            session: id,
            start: (id == 0).then(|| self.session.options.to_proto()),
            epoch: self.state.epoch,
            restore: (id == 0 || self.state.needs_restore).then(|| SessionState {
                counters: self.session.counters.lock().to_proto(),
                settings: Some(self.state.settings.clone()),
                ..SessionState::default()
            }),
            call: Some(call),
            ..SessionCall::default()
        }
    }
}

impl Drop for Turn<'_> {
    /// Publishes the session's state, even if the call was cancelled.
    fn drop(&mut self) {
        if let Some(phase) = self.if_dropped.take() {
            self.reset(phase);
            self.interrupt_callbacks();
        }
        let has_ended = matches!(self.state.phase, Phase::Autocommit | Phase::CommitFailed(_));
        self.session.in_transaction.store(!has_ended, Ordering::Release);
        self.session.has_temporary.store(self.state.has_temporary, Ordering::Release);
    }
}
