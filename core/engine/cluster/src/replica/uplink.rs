//! [`Uplink`]: a dial-out replica's connection, as its callers see it. `dial_out` maintains it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_transport::{CallError, Link, Traffic};
use tokio::sync::{Notify, Semaphore, watch};

use super::decided_writes::DecidedWrites;
use crate::codec;
use crate::proto::Method;
use quorumlite_consensus::transfer_time;

/// A call that is followed by this much silence causes a probe.
const PROBE_DELAY: Duration = Duration::from_secs(1);
/// Fewer than a member handles at once, so that polls and probes never wait behind calls.
const MAX_CALLS: usize = 192;

#[derive(Default)]
pub(crate) struct Uplink {
    pub state: watch::Sender<UplinkState>,
    /// A caller is waiting for a connection.
    pub wanted: Notify,
    pub decided: Arc<DecidedWrites>,
}

#[derive(Default)]
pub(crate) struct UplinkState {
    pub connection: Option<Arc<Connection>>,
    /// The replica is fetching pages, and so does not follow the log.
    pub is_copying: bool,
    /// The member's applied index when the connection was made.
    pub first_index: u64,
    /// Why there is no connection.
    pub error: Option<Error>,
    /// Calls that began before this time fail with `error`, instead of waiting for another attempt.
    pub fails_before: Option<Instant>,
}

impl Uplink {
    pub(crate) fn connection(&self) -> Option<Arc<Connection>> {
        self.state.borrow().connection.clone()
    }

    /// Why there is no connection, if there is none.
    pub(crate) fn error(&self) -> Option<Error> {
        let state = self.state.borrow();
        let error = || state.error.clone().unwrap_or_else(|| offline("it is still connecting"));
        state.connection.is_none().then(error)
    }
}

/// The error of a replica that has no connection.
pub(crate) fn offline(reason: &str) -> Error {
    let message = format!(
        "this replica is not connected to its cluster ({reason}): retry when it is connected. \
         Offline, only the outbox and the native API's option offline_writes can change rows"
    );
    Error::new(ErrorCode::Offline, message)
}

/// A [`Link`] that is probed while calls wait. An idle one sends too little to notice soon that a
/// network change has left it half-open.
pub(crate) struct Connection {
    pub link: Link,
    /// The duration of the first request.
    pub round_trip: Duration,
    decided: Arc<DecidedWrites>,
    calls: Semaphore,
    /// The bytes of the unanswered requests, plus one for each.
    pending: watch::Sender<usize>,
}

/// See [`Connection::expect_traffic`].
pub(crate) struct Pending<'a>(&'a watch::Sender<usize>, usize);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|bytes| *bytes -= self.1);
    }
}

impl Connection {
    pub(crate) fn new(link: Link, round_trip: Duration, uplink: &Uplink) -> Connection {
        let calls = Semaphore::new(MAX_CALLS);
        let pending = watch::Sender::new(0);
        Connection { link, round_trip, decided: uplink.decided.clone(), calls, pending }
    }

    pub(crate) async fn call(
        &self,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let _permit = self.calls.acquire().await;
        let _pending = self.expect_traffic(body.len());
        self.link.call(method as u32, body, timeout).await
    }

    /// Enables probes until the result is dropped, allowing time to send `bytes` first.
    pub(crate) fn expect_traffic(&self, bytes: usize) -> Pending<'_> {
        self.pending.send_modify(|pending| *pending += bytes + 1);
        Pending(&self.pending, bytes + 1)
    }

    /// Sends a request without side effects, and waits for as long as the connection lasts.
    pub(crate) async fn ask(&self, method: Method, request: impl prost::Message) -> Result<Bytes> {
        let answer = self.call(method, codec::encode(&request), env::FOREVER).await;
        answer.map_err(CallError::into_error)
    }

    /// Returns when a probe has gone unanswered for `timeout`, besides the time for sending earlier
    /// requests.
    pub(crate) async fn silent(&self, traffic: &Traffic, timeout: Duration) -> Error {
        let mut pending = self.pending.subscribe();
        loop {
            _ = pending.wait_for(|bytes| *bytes > 0).await;
            let received = traffic.received();
            env::sleep(PROBE_DELAY).await;
            if traffic.received() != received {
                continue;
            }
            let timeout = timeout + transfer_time(*pending.borrow());
            _ = self.link.call(Method::Follow as u32, Bytes::new(), timeout).await;
            if traffic.received() == received {
                return offline(&format!("{} has stopped responding", self.link.peer.node_id));
            }
        }
    }
}

impl quorumlite_consensus::Source for &Connection {
    async fn fetch(&self, method: Method, request: &FetchRequest) -> Result<Bytes> {
        let body = self.ask(method, request.clone()).await?;
        let begins_copy = method == Method::FetchDatabase && request.snapshot == 0;
        if begins_copy
            && let FetchResponse { state: Some(state), .. } = codec::decode(body.clone(), "pages")?
            && let Some(question) = self.decided.question(&request.database, state.index)
        {
            let answer = self.ask(Method::FindOutboxPositions, question).await?;
            self.decided.note_answer(codec::decode(answer, "the positions of an outbox")?).await?;
        }
        Ok(body)
    }
}
