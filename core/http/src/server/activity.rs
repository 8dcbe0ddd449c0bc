//! [`Activity`]: the state of a connection, from which the accept loop decides when to close it.
//!
//! The loop inspects all connections once a second, so a request needs no timer. The decision to
//! close and the admission of a request take the same lock: a connection is never closed as idle
//! after its handler has started, which would make the client resend an applied write.

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::body::Reservation;
use crate::security::auth::{Auth, Grant};

/// For the TLS handshake and the headers of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the idle timeouts of common proxies and connection pools.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long a client may leave the socket's send buffer full.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
enum Phase {
    /// All responses have been written, and no further byte has arrived.
    Idle,
    Head,
    Request,
    /// hyper has buffered the end of the response.
    Flush,
}

/// A request whose handler has started.
pub struct Admitted {
    pub grant: Grant,
    pub may_write: bool,
    pub _body: Reservation,
}

struct State {
    phase: Phase,
    /// When the last `Idle` or `Head` phase began.
    since: Instant,
    blocked_since: Option<Instant>,
    admitted: Option<Admitted>,
    /// Whether any request has been trusted.
    trusted: bool,
    closed: bool,
}

impl State {
    fn is_evictable(&self) -> bool {
        self.admitted.as_ref().is_none_or(|request| !request.grant.trusted && !request.may_write)
    }
}

pub struct Activity {
    /// The address from which the connection came.
    pub client: IpAddr,
    state: Mutex<State>,
}

impl Activity {
    pub fn accepted(client: IpAddr) -> Activity {
        let state = Mutex::new(State {
            phase: Phase::Head,
            since: Instant::now(),
            blocked_since: None,
            admitted: None,
            trusted: false,
            closed: false,
        });
        Activity { client, state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn on_read(&self) {
        let mut state = self.state();
        if matches!(state.phase, Phase::Idle) {
            state.phase = Phase::Head;
            state.since = Instant::now();
        }
    }

    pub fn on_request(&self) {
        self.state().phase = Phase::Request;
    }

    /// Returns false if the connection is being closed. The handler must then not run.
    pub fn admit(&self, request: Admitted) -> bool {
        let mut state = self.state();
        state.trusted |= request.grant.trusted;
        state.admitted = Some(request);
        !state.closed
    }

    pub fn on_response_end(&self) {
        self.state().phase = Phase::Flush;
    }

    pub fn on_write(&self, blocked: bool) {
        let mut state = self.state();
        state.blocked_since = blocked.then(|| state.blocked_since.unwrap_or_else(Instant::now));
    }

    pub fn on_flushed(&self) {
        let mut state = self.state();
        state.blocked_since = None;
        if matches!(state.phase, Phase::Flush) {
            state.phase = Phase::Idle;
            state.since = Instant::now();
            state.admitted = None;
        }
    }

    /// Whether every response so far has been written completely.
    pub fn is_between_requests(&self) -> bool {
        matches!(self.state().phase, Phase::Idle | Phase::Head)
    }

    /// Returns true if the caller must close the connection, because it has timed out or its user
    /// has lost the permission for a running read.
    pub fn expire(&self, now: Instant, auth: &Auth) -> bool {
        let mut state = self.state();
        let timed_out = match state.phase {
            Phase::Idle => now > state.since + IDLE_TIMEOUT,
            Phase::Head => now > state.since + HEAD_TIMEOUT,
            _ => state.blocked_since.is_some_and(|since| now > since + WRITE_TIMEOUT),
        };
        let read = state.admitted.as_ref().filter(|request| !request.may_write);
        let revoked = read.is_some_and(|request| !auth.allows(&request.grant));
        state.closed |= timed_out || revoked;
        state.closed
    }

    /// For a connection that may be evicted: when it was last used, and whether it is trusted.
    pub fn eviction_rank(&self) -> Option<(Instant, bool)> {
        let state = self.state();
        state.is_evictable().then_some((state.since, state.trusted))
    }

    /// Returns true if the caller may, and must, close the connection.
    pub fn evict(&self) -> bool {
        let mut state = self.state();
        let evictable = state.is_evictable();
        state.closed |= evictable;
        state.closed
    }
}
