//! [`Client`]: calls other nodes over a pool of connections, one per address and lane.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::{self, Eager};
use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::sync::Mutex;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::call::{CallError, Calls, PendingCall};
use crate::connection::SendQueue;
use crate::handshake::{self, Established, dial};
use crate::outgoing::{lost, run, too_large};
use crate::resolver::{AfterFailure, Resolver};
use crate::wire::{Frame, UNANSWERED_ID};
use crate::{Lane, Limits, Link, Local, Peer, Tls};

/// Calls other nodes. Connections open on demand and reconnect with exponential backoff. Clones
/// share the pool, which closes when the last one is dropped.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
    _stop: Arc<DropGuard>,
}

struct Pool {
    tls: Option<Arc<Tls>>,
    local: Arc<dyn Local>,
    limits: Limits,
    resolver: Resolver,
    slots: Mutex<Slots>,
    stop: CancellationToken,
    suspended: watch::Sender<bool>,
    tasks: TaskTracker,
}

/// Grows with the addresses that were ever called, which are the members of one cluster.
type Slots = HashMap<(Arc<str>, Lane), Arc<Slot>>;

/// The pool's entry for one address and lane.
#[derive(Default)]
struct Slot(Mutex<SlotState>);

impl Slot {
    fn reset_backoff(&self) {
        let mut state = self.0.lock();
        state.failures = 0;
        state.last_error.take_if(|error| error.code() == ErrorCode::Suspended);
        state.skip_backoff.cancel();
    }
}

#[derive(Default)]
struct SlotState {
    phase: Phase,
    /// Consecutive attempts that failed or produced a short-lived connection.
    failures: u32,
    /// Why the last of them failed.
    last_error: Option<Error>,
    /// When the last attempt failed. The backoff counts from then.
    failed_at: Option<Instant>,
    /// Ends the backoff before the current attempt.
    skip_backoff: CancellationToken,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    /// All callers wait for the same attempt, which began then.
    Connecting(Attempt, Instant),
    Open(Arc<Connection>),
}

type Attempt = Shared<BoxFuture<'static, Result<Arc<Connection>, Error>>>;

struct Connection {
    peer: Peer,
    send_queue: SendQueue,
    calls: Arc<Calls>,
    opened: Instant,
}

/// A connection that breaks sooner than this counts as a failed attempt.
const MIN_LIFETIME: Duration = Duration::from_secs(1);

impl Client {
    /// Creates a client that identifies itself as `local`. Opens no connection yet.
    pub fn new(tls: Option<Arc<Tls>>, local: Arc<dyn Local>) -> Client {
        Self::with_limits(tls, local, Limits::default())
    }

    /// [`Client::new`] with custom limits.
    pub fn with_limits(tls: Option<Arc<Tls>>, local: Arc<dyn Local>, limits: Limits) -> Client {
        let stop = CancellationToken::new();
        let guard = Arc::new(stop.clone().drop_guard());
        let pool = Pool {
            tls,
            local,
            limits,
            resolver: Resolver::new(AfterFailure::Keep),
            slots: Mutex::default(),
            stop,
            suspended: watch::Sender::default(),
            tasks: TaskTracker::new(),
        };
        Client { pool: Arc::new(pool), _stop: guard }
    }

    /// `None` for plain TCP.
    pub fn tls(&self) -> Option<&Arc<Tls>> {
        self.pool.tls.as_ref()
    }

    /// Sends a request and waits for its response; [`Client::send`], then [`PendingCall::wait`].
    pub async fn call(
        &self,
        address: &str,
        expect: Option<&str>,
        lane: Lane,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.send(address, expect, lane, method, body, timeout).await?.wait().await
    }

    /// Queues a request on the connection to `address`, opening it if need be. Requests of one
    /// caller on one lane arrive in the order of these calls. With `expect`, the node that answers
    /// there must have that id.
    ///
    /// `timeout` runs from now until the response.
    ///
    /// # Errors
    /// Always [`CallError::NotSent`].
    pub async fn send(
        &self,
        address: &str,
        expect: Option<&str>,
        lane: Lane,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<PendingCall, CallError> {
        self.queue(address, expect, lane, method, body, deadline(timeout))
            .await
            .map_err(CallError::NotSent)
    }

    /// As [`Client::send`], for a request that gets no response. The caller does not learn whether
    /// it has arrived. `timeout` runs until it is queued.
    ///
    /// # Errors
    /// Always [`CallError::NotSent`].
    pub async fn notify(
        &self,
        address: &str,
        expect: Option<&str>,
        lane: Lane,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(), CallError> {
        if body.len() > lane.max_body() {
            return Err(CallError::NotSent(too_large(body.len(), lane)));
        }
        let deadline = deadline(timeout);
        let address: Arc<str> = address.into();
        let connection = self.connection_to(&address, expect, lane, deadline).await;
        let connection = connection.map_err(CallError::NotSent)?;
        let frame = Frame::request(UNANSWERED_ID, method, body);
        match env::timeout_at(deadline, connection.send_queue.push(frame)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(CallError::NotSent(lost(&address, "it was closed"))),
            Err(_) => Err(CallError::NotSent(reads_too_slowly(&address))),
        }
    }

    async fn queue(
        &self,
        address: &str,
        expect: Option<&str>,
        lane: Lane,
        method: u32,
        body: Bytes,
        deadline: Instant,
    ) -> Result<PendingCall, Error> {
        if body.len() > lane.max_body() {
            return Err(too_large(body.len(), lane));
        }
        let address: Arc<str> = address.into();
        // A connection may turn out to be closed just as the request is handed to it; the request
        // was then not sent and may take the next connection.
        let mut attempts = 2;
        loop {
            attempts -= 1;
            let connection = self.connection_to(&address, expect, lane, deadline).await?;
            let error = match connection.calls.register() {
                Ok((id, answer)) => {
                    // Dropping this unregisters the call if queueing fails or is cancelled.
                    let pending = PendingCall::new(
                        id,
                        connection.calls.clone(),
                        answer,
                        address.clone(),
                        deadline,
                    );
                    let frame = Frame::request(id, method, body.clone());
                    match env::timeout_at(deadline, connection.send_queue.push(frame)).await {
                        Ok(Ok(())) => return Ok(pending),
                        Ok(Err(_)) => lost(&address, "it was closed"),
                        Err(_) => return Err(reads_too_slowly(&address)),
                    }
                }
                Err(error) => error,
            };
            if attempts == 0 {
                return Err(error);
            }
        }
    }

    /// The pool's connection to `address`, if the node `expect` is at its other end.
    async fn connection_to(
        &self,
        address: &Arc<str>,
        expect: Option<&str>,
        lane: Lane,
        deadline: Instant,
    ) -> Result<Arc<Connection>, Error> {
        let connection = self.pool.connection(address, expect, lane, deadline).await?;
        if let Some(expect) = expect
            && connection.peer.node_id != expect
        {
            // Keep the connection: other callers may want the node that answered.
            return Err(Error::new(
                ErrorCode::PeerUnreachable,
                format!(
                    "node {:?} answers at {address}, not {expect:?}; the address of {expect:?} has \
                     changed, or two nodes advertise the same one",
                    connection.peer.node_id
                ),
            ));
        }
        Ok(connection)
    }

    /// Opens a dial-out replica's connection, outside the pool.
    ///
    /// # Errors
    /// `Forbidden` if either side refuses, otherwise `Unavailable`.
    pub async fn link(&self, address: &str) -> Result<Link, Error> {
        let pool = &self.pool;
        let limits = self.pool.limits.on(Lane::Replica);
        let dialling =
            dial(address, &pool.resolver, None, pool.tls.as_deref(), &*pool.local, Lane::Replica);
        let dialled = env::timeout(limits.connect, dialling).await;
        let established = dialled.unwrap_or_else(|_| Err(connect_timeout(address)))?;
        Ok(Link::start(established, address.into(), limits, pool.stop.child_token(), &pool.tasks))
    }

    /// Opens a TCP connection to the member `node_id` outside the pool, so that no other message is
    /// ahead on it. Returns the handshake for [`Lane::Bulk`]. The caller sets the deadlines of
    /// both.
    ///
    /// # Errors
    /// `Unavailable`; for the handshake also `Forbidden` if either side refuses.
    pub async fn connect_separately(
        &self,
        address: &str,
        node_id: &str,
    ) -> Result<impl Future<Output = Result<Link, Error>>, Error> {
        let tcp = handshake::connect(address, &self.pool.resolver, &*self.pool.local).await?;
        Ok(async move {
            let Pool { tls, local, limits, stop, tasks, .. } = &*self.pool;
            let tls = tls.as_deref();
            let established =
                handshake::initiate(tcp, address, Some(node_id), tls, &**local, Lane::Bulk).await?;
            Ok(Link::start(established, address.into(), limits.clone(), stop.child_token(), tasks))
        })
    }

    /// For how long requests to `address` have waited for their connection, or for any response on
    /// it. It is zero if the newest request is answered.
    pub fn unanswered_for(&self, address: &str, lane: Lane) -> Duration {
        let slot = self.pool.slots.lock().get(&(address.into(), lane)).cloned();
        let since = slot.and_then(|slot| match &slot.0.lock().phase {
            Phase::Connecting(_, began) => Some(*began),
            Phase::Open(open) if open.calls.closed().is_none() => open.calls.waiting_since(),
            _ => None,
        });
        since.map_or(Duration::ZERO, env::since)
    }

    /// Whether there is a connection to `address` now.
    pub fn is_connected(&self, address: &str, lane: Lane) -> bool {
        let slot = self.pool.slots.lock().get(&(address.into(), lane)).cloned();
        slot.is_some_and(|slot| match &slot.0.lock().phase {
            Phase::Open(connection) => connection.calls.closed().is_none(),
            _ => false,
        })
    }

    /// Resets the backoff for `address`, whose node is known to be up again.
    pub fn reset_backoff(&self, address: &str) {
        let slots = self.pool.slots.lock();
        for (_, slot) in slots.iter().filter(|((known, _), _)| **known == *address) {
            slot.reset_backoff();
        }
    }

    /// Performs a handshake on a new connection to get the peer's current details. A joining node
    /// learns the cluster ID this way.
    ///
    /// # Errors
    /// Always [`CallError::NotSent`].
    pub async fn hello(&self, address: &str, timeout: Duration) -> Result<Peer, CallError> {
        self.hello_to(address, None, timeout).await
    }

    /// Like [`Client::hello`], and tells the peer which node ID is expected.
    pub async fn hello_to(
        &self,
        address: &str,
        expect: Option<&str>,
        timeout: Duration,
    ) -> Result<Peer, CallError> {
        let tls = self.pool.tls.as_deref();
        let local = &*self.pool.local;
        let dialling = dial(address, &self.pool.resolver, expect, tls, local, Lane::Control);
        let hello = tokio::select! {
            biased;
            error = self.pool.interrupted() => Err(error),
            hello = env::timeout_at(deadline(timeout), dialling) => {
                hello.unwrap_or_else(|_| Err(connect_timeout(address)))
            }
        };
        Ok(hello.map_err(CallError::NotSent)?.peer)
    }

    /// Closes all connections, and fails calls with `SUSPENDED` until [`Client::resume`]. Takes a
    /// second at most.
    pub async fn suspend(&self) {
        self.pool.suspended.send_replace(true);
        // A closed tracker still accepts tasks.
        self.pool.tasks.close();
        let _ = env::timeout(SHUTDOWN_TIMEOUT, self.pool.tasks.wait()).await;
    }

    /// Allows connections again, and resets all backoffs.
    pub fn resume(&self) {
        self.pool.suspended.send_replace(false);
        for slot in self.pool.slots.lock().values() {
            slot.reset_backoff();
        }
    }

    pub fn is_suspended(&self) -> bool {
        *self.pool.suspended.borrow()
    }

    /// # Errors
    /// `Unavailable` (`SUSPENDED`) while suspended.
    pub fn check_not_suspended(&self) -> Result<(), Error> {
        if self.is_suspended() { Err(suspended()) } else { Ok(()) }
    }

    /// Reports each call of [`Client::suspend`] and [`Client::resume`].
    pub fn watch_suspended(&self) -> watch::Receiver<bool> {
        self.pool.suspended.subscribe()
    }

    /// Completes once the client is not suspended, or has shut down. Does not keep it alive.
    pub fn resumed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.pool.until_suspended(false).map(drop)
    }

    /// Closes all connections. Calls that wait for answers end as [`CallError::Lost`], those still
    /// queued and new ones as [`CallError::NotSent`]. Takes a second at most.
    pub async fn shutdown(&self) {
        self.pool.stop.cancel();
        self.pool.tasks.close();
        let _ = env::timeout(SHUTDOWN_TIMEOUT, self.pool.tasks.wait()).await;
    }
}

/// How long a shutdown waits for its cancelled tasks to exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

impl Pool {
    /// Waits for that state. Returns false after a shutdown.
    fn until_suspended(&self, is_suspended: bool) -> impl Future<Output = bool> + Send + use<> {
        let mut state = self.suspended.subscribe();
        let stop = self.stop.clone();
        async move {
            let reached = state.wait_for(|now| *now == is_suspended);
            matches!(stop.run_until_cancelled(reached).await, Some(Ok(_)))
        }
    }

    /// Waits for a suspension or a shutdown, and returns the error for calls.
    fn interrupted(&self) -> impl Future<Output = Error> + Send + use<> {
        self.until_suspended(true)
            .map(|is_open| if is_open { suspended() } else { Error::closed() })
    }

    /// Returns the connection to `address`, waiting until `deadline`. A new connection sends
    /// `expect` in its hello.
    async fn connection(
        self: &Arc<Self>,
        address: &Arc<str>,
        expect: Option<&str>,
        lane: Lane,
        deadline: Instant,
    ) -> Result<Arc<Connection>, Error> {
        let slot = self.slots.lock().entry((address.clone(), lane)).or_default().clone();
        let attempt = {
            let mut state = slot.0.lock();
            match &state.phase {
                // If the peer no longer supports the cluster's feature version, a new handshake
                // tells it why it is refused.
                Phase::Open(connection)
                    if connection.calls.closed().is_none()
                        && connection.peer.build.supports(self.local.feature_version()) =>
                {
                    return Ok(connection.clone());
                }
                Phase::Open(connection) => {
                    state.failures = if env::since(connection.opened) < MIN_LIFETIME {
                        state.failures.saturating_add(1)
                    } else {
                        0
                    };
                    self.connect(&slot, &mut state, address, expect, lane)
                }
                Phase::Connecting(attempt, _) => attempt.clone(),
                Phase::Idle => self.connect(&slot, &mut state, address, expect, lane),
            }
        };
        env::timeout_at(deadline, attempt).await.unwrap_or_else(|_| {
            // During backoff, the last error is more useful than a timeout.
            Err(slot.0.lock().last_error.clone().unwrap_or_else(|| connect_timeout(address)))
        })
    }

    /// Starts a connection attempt after the current backoff.
    fn connect(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        state: &mut SlotState,
        address: &Arc<str>,
        expect: Option<&str>,
        lane: Lane,
    ) -> Attempt {
        let (done, result) = oneshot::channel();
        state.skip_backoff = CancellationToken::new();
        let waited = state.failed_at.take().map(env::since).unwrap_or_default();
        let pause = self.limits.back_off(state.failures).saturating_sub(waited);
        let pause = state.skip_backoff.clone().run_until_cancelled_owned(env::sleep(pause));
        let attempt: Attempt =
            async move { result.await.unwrap_or_else(|_| Err(Error::closed())) }.boxed().shared();
        state.phase = Phase::Connecting(attempt.clone(), env::now());
        // A separate task, so that the attempt continues if its first caller times out.
        let pool = self.clone();
        let slot = slot.clone();
        let address = address.clone();
        let expect = expect.map(str::to_owned);
        env::spawn_tracked(&self.tasks, async move {
            let result = tokio::select! {
                biased;
                error = pool.interrupted() => Err(error),
                result = pool.open(&address, expect.as_deref(), lane, pause) => result,
            };
            {
                let mut state = slot.0.lock();
                match &result {
                    Ok(connection) => {
                        state.phase = Phase::Open(connection.clone());
                        state.last_error = None;
                    }
                    Err(error) => {
                        state.phase = Phase::Idle;
                        state.last_error = Some(error.clone());
                        state.failed_at = Some(env::now());
                        state.failures = state.failures.saturating_add(1);
                    }
                }
            }
            let _ = done.send(result);
        });
        attempt
    }

    async fn open(
        self: &Arc<Self>,
        address: &Arc<str>,
        expect: Option<&str>,
        lane: Lane,
        pause: impl Future,
    ) -> Result<Arc<Connection>, Error> {
        pause.await;
        let dialling =
            dial(address, &self.resolver, expect, self.tls.as_deref(), &*self.local, lane);
        let Established { reader, writer, peer } = env::timeout(self.limits.connect, dialling)
            .await
            .unwrap_or_else(|_| Err(connect_timeout(address)))?;
        let (send_queue, queue) = SendQueue::new(&self.limits);
        let calls = Arc::new(Calls::default());
        let limits = self.limits.clone();
        let running =
            run(limits, self.interrupted(), address.clone(), calls.clone(), reader, writer, queue);
        if lane.is_eager() {
            env::spawn_tracked(&self.tasks, Eager::new(running));
        } else {
            env::spawn_tracked(&self.tasks, running);
        }
        Ok(Arc::new(Connection { peer, send_queue, calls, opened: env::now() }))
    }
}

impl Limits {
    /// Exponential backoff, reduced by up to half at random so that nodes do not reconnect
    /// simultaneously.
    fn back_off(&self, failures: u32) -> Duration {
        let Some(earlier_failures) = failures.checked_sub(1) else { return Duration::ZERO };
        Backoff::new(self.min_back_off, self.max_back_off).with_jitter(0.5).pause(earlier_failures)
    }
}

/// Caps the timeout at a year to avoid overflow.
fn deadline(timeout: Duration) -> Instant {
    env::now() + timeout.min(Duration::from_secs(365 * 24 * 3600))
}

fn suspended() -> Error {
    Error::new(
        ErrorCode::Suspended,
        "this node is suspended and cannot reach its cluster; call resume",
    )
}

fn connect_timeout(address: &str) -> Error {
    Error::new(
        ErrorCode::PeerUnreachable,
        format!("{address} cannot be reached in time; check that its node is running"),
    )
}

fn reads_too_slowly(address: &str) -> Error {
    Error::new(
        ErrorCode::PeerUnreachable,
        format!("{address} is reading requests too slowly; nothing was sent in time"),
    )
}
