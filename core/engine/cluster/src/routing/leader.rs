//! [`Router`]: finds or waits for the leader, sends it a request, and retries.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryFutureExt;
use quorumlite_base::backoff::Backoff;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::env::{Elapsed, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_transport::{CallError, Lane};

use super::deadline::remaining_ms;
use crate::codec;
use crate::peers::Peers;
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;
use quorumlite_consensus::{Consensus, stopped_maybe_applied};

/// The pauses between the attempts with one leader.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(200));
/// A call that takes longer starts to watch for a leader change.
const SLOW_CALL: Duration = Duration::from_millis(200);
/// Do not wait for a replaced leader that had been silent for this long.
const CONTACT_TIMEOUT: Duration = Duration::from_millis(400);
/// Otherwise the old leader must answer a ping within this time...
const PING_TIMEOUT: Duration = Duration::from_millis(200);
/// ...and a write within this time. If it is partitioned, it may never learn the outcome.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);
/// The timeout of one attempt. Retrying is safe because the request ID stays the same.
pub(crate) const MAX_ATTEMPT: Duration = Duration::from_secs(5);

/// A request to the leader.
pub(crate) struct Request {
    pub method: Method,
    pub body: Bytes,
    /// For a write, the timeout of one attempt.
    pub timeout: Duration,
    /// For [`Method::Execute`], the deadline of the statements.
    pub run_until: Option<Instant>,
}

impl Request {
    pub(crate) fn new(method: Method, body: Bytes) -> Request {
        Request { method, body, timeout: MAX_ATTEMPT, run_until: None }
    }

    /// The body of an attempt that takes up to `timeout`. The remaining times are appended as a
    /// second message. Protobuf merges the two, so the body need not be encoded again.
    pub(super) fn body(&self, timeout: Duration) -> Bytes {
        let Some(run_until) = self.run_until else { return self.body.clone() };
        let timeout_ms = timeout.as_millis() as u64;
        let run_ms = remaining_ms(run_until);
        let times = proto::ExecuteRequest { timeout_ms, run_ms, ..Default::default() };
        [&self.body[..], &codec::encode(&times)].concat().into()
    }

    /// The lane and the timeout of one attempt.
    pub(super) fn limits(&self, deadline: Instant) -> (Lane, Duration) {
        let left = deadline.saturating_duration_since(env::now());
        if is_write(self.method) {
            (Lane::Data, left.min(self.timeout))
        } else {
            (Lane::Control, left.min(MAX_ATTEMPT))
        }
    }
}

/// The outcome of one attempt.
pub(super) enum Attempt<T> {
    Done(Result<T>),
    /// It was not sent, or the leader has refused it for now.
    NotExecuted(Error),
    /// It may have been executed.
    Unknown(Error),
}

/// Sends requests to the leader, and retries them when the leader changes.
pub(crate) struct Router {
    consensus: Arc<Consensus>,
    peers: Arc<Peers>,
    pub(crate) replica: Arc<Replica>,
}

impl Router {
    pub(crate) fn new(replica: &Arc<Replica>, peers: &Arc<Peers>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            replica: replica.clone(),
        })
    }

    /// Runs a request on the leader: by calling `local` if this node leads, otherwise by sending
    /// `request`.
    ///
    /// Transient failures are retried until `deadline`, so the request must be idempotent.
    /// `has_unknown_attempt` says that an earlier attempt may have taken effect. The caller sets it
    /// for attempts of its own, and this sets it for those that it makes.
    pub(crate) async fn on_leader<T, Fut>(
        &self,
        has_unknown_attempt: &mut bool,
        deadline: Instant,
        request: Request,
        local: impl Fn() -> Fut,
        decode: impl Fn(Bytes) -> Result<T>,
    ) -> Result<T>
    where
        Fut: Future<Output = Result<T>>,
    {
        let mut watch = self.consensus.leadership.watch_leader();
        let mut failures = 0;
        let mut last_leader = None;
        let uplink = self.replica.uplink.as_deref().map(|uplink| (uplink, env::now()));
        loop {
            if let Some(e) = self.replica.stopped().or_else(|| self.replica.removed()) {
                return Err(if *has_unknown_attempt { stopped_maybe_applied(&e) } else { e });
            }
            let leader = self.consensus.leadership.leader_address();
            if leader != last_leader {
                failures = 0;
                last_leader.clone_from(&leader);
            }
            let attempt = match (uplink, leader) {
                (Some((uplink, began)), _) => {
                    // Only a request that has had no effect may fail early for being offline.
                    let began = (!*has_unknown_attempt).then_some(began);
                    Box::pin(self.send_up(uplink, began, deadline, &request, &decode)).await
                }
                (None, Some((id, address))) => {
                    let asked = async {
                        if id != self.consensus.node_id() {
                            return self.send(&id, &address, deadline, &request, &decode).await;
                        }
                        classify(local().await)
                    };
                    match self.unless_replaced(&id, &address, deadline, std::pin::pin!(asked)).await
                    {
                        Some(Ok(attempt)) => attempt,
                        _ => Attempt::Unknown(no_answer(&id)),
                    }
                }
                (None, None) => Attempt::NotExecuted(self.replica.no_leader()),
            };
            let last_error = match attempt {
                // A permanent error now does not mean that earlier attempts had no effect.
                Attempt::Done(Err(e))
                    if *has_unknown_attempt
                        && matches!(e.kind(), ErrorKind::Unavailable | ErrorKind::Closed) =>
                {
                    return Err(stopped_maybe_applied(&e));
                }
                // An error without a log index shows only that this attempt had no effect. A retry
                // may find the result of the earlier one.
                Attempt::Done(Err(e))
                    if *has_unknown_attempt && is_write(request.method) && e.index().is_none() =>
                {
                    e
                }
                Attempt::Done(result) => return result,
                Attempt::NotExecuted(e) => e,
                Attempt::Unknown(e) => {
                    *has_unknown_attempt = true;
                    e
                }
            };
            watch.changed(deadline.min(env::now() + BACKOFF.pause(failures))).await;
            // An attempt without time would only replace the cause with a timeout.
            if env::now() >= deadline {
                if *has_unknown_attempt {
                    let cause = self.peers.missing_majority().unwrap_or(last_error);
                    return Err(maybe_applied(cause.message()));
                }
                return Err(last_error);
            }
            failures += 1;
        }
    }

    pub(super) async fn send<T>(
        &self,
        leader: &str,
        address: &str,
        deadline: Instant,
        request: &Request,
        decode: &impl Fn(Bytes) -> Result<T>,
    ) -> Attempt<T> {
        let (lane, timeout) = request.limits(deadline);
        let method = request.method as u32;
        let body = request.body(timeout);
        let sent =
            self.replica.client.call(address, Some(leader), lane, method, body, timeout).await;
        outcome(leader, sent, decode)
    }

    /// Makes a call whose response has a log index as its first field, and returns that.
    pub(crate) async fn index_from_leader<Fut>(
        &self,
        deadline: Instant,
        method: Method,
        body: Bytes,
        local: impl Fn() -> Fut,
    ) -> Result<u64>
    where
        Fut: Future<Output = Result<u64>>,
    {
        let local = move || local().map_ok(|index| proto::BarrierResponse { index });
        Ok(self.call_leader(deadline, method, body, local).await?.index)
    }

    /// Requests a message from the leader. `local` produces it if this node leads.
    pub(crate) async fn call_leader<M, Fut>(
        &self,
        deadline: Instant,
        method: Method,
        body: Bytes,
        local: impl Fn() -> Fut,
    ) -> Result<M>
    where
        M: prost::Message + Default,
        Fut: Future<Output = Result<M>>,
    {
        let request = Request::new(method, body);
        let decode = |body| codec::decode(body, "the leader's response");
        self.on_leader(&mut false, deadline, request, local, decode).await
    }

    /// Waits for `answer` until `deadline`. Returns `None` if the request should go to a new
    /// leader. `address` is not used if this node is the `leader`.
    pub(crate) async fn unless_replaced<T>(
        &self,
        leader: &str,
        address: &str,
        deadline: Instant,
        answer: impl Future<Output = T>,
    ) -> Option<Result<T, Elapsed>> {
        let mut answer = std::pin::pin!(answer);
        // Most calls finish quickly and need not watch the leader.
        let soon = deadline.min(env::now() + SLOW_CALL);
        match env::timeout_at(soon, answer.as_mut()).await {
            Err(_) if soon < deadline => {}
            answer => return Some(answer),
        }
        // Boxed, so that this rare case does not enlarge every call's future.
        let replaced = self.replaced(leader, address);
        tokio::select! {
            biased;
            answer = env::timeout_at(deadline, answer) => Some(answer),
            () = replaced => None,
        }
    }

    /// Returns when another node leads and `leader` will not answer any more.
    fn replaced<'a>(&'a self, leader: &'a str, address: &'a str) -> Boxed<'a, ()> {
        boxed(async move {
            let mut watch = self.consensus.leadership.watch_leader();
            let mut silent = false;
            while self.consensus.leadership.leader().is_none_or(|now| now == leader) {
                silent = self
                    .consensus
                    .leadership
                    .since_contact()
                    .is_none_or(|since_contact| since_contact >= CONTACT_TIMEOUT);
                watch.changed(env::now() + CONTACT_TIMEOUT).await;
            }
            if silent && leader != self.replica.node_id() {
                return;
            }
            let since = env::now();
            while env::since(since) < RESPONSE_GRACE {
                if leader != self.replica.node_id() {
                    let pong = env::timeout(PING_TIMEOUT, self.peers.ping(address, leader)).await;
                    if !matches!(pong, Ok(Some(_))) {
                        return;
                    }
                }
                env::sleep(PING_TIMEOUT).await;
            }
        })
    }
}

/// Interprets the answer of `node`.
pub(super) fn outcome<T>(
    node: &str,
    sent: Result<Bytes, CallError>,
    decode: &impl Fn(Bytes) -> Result<T>,
) -> Attempt<T> {
    match sent {
        Ok(body) => Attempt::Done(decode(body)),
        Err(CallError::NotSent(e)) => Attempt::NotExecuted(e),
        Err(CallError::Lost(e) | CallError::TimedOut(e)) => Attempt::Unknown(e),
        // If the leader has closed or failed, retry with the next one.
        Err(CallError::Remote(e)) => classify(Err(other_node_ended(node, e))),
    }
}

pub(super) fn is_write(method: Method) -> bool {
    matches!(method, Method::Execute | Method::Command | Method::CommitPages)
}

/// Whether the same request may succeed if it is tried again now.
pub(crate) fn is_transient(e: &Error) -> bool {
    e.kind() == ErrorKind::Unavailable
        && e.retryable()
        && !matches!(e.code(), ErrorCode::OutOfResources)
}

/// Turns the leader's shutdown or failure into a retryable error.
fn other_node_ended(node: &str, e: Error) -> Error {
    let ended =
        e.kind() == ErrorKind::Closed || e.kind() == ErrorKind::Unavailable && !e.retryable();
    if !ended {
        return e;
    }
    Error::new(
        ErrorCode::LeaderChanged,
        format!("node {node} is no longer the leader: {}", e.message()),
    )
    .with_effect(e.effect())
}

fn classify<T>(result: Result<T>) -> Attempt<T> {
    match result {
        Err(e) if e.effect() == Effect::Unknown => Attempt::Unknown(e),
        Err(e) if is_transient(&e) => Attempt::NotExecuted(e),
        done => Attempt::Done(done),
    }
}

pub(super) fn no_answer(node: &str) -> Error {
    Error::new(ErrorCode::Timeout, format!("node {node} did not respond in time"))
}

pub(crate) fn maybe_applied(reason: &str) -> Error {
    Error::new(
        if InjectedBug::DenyUnknownEffect.is_active() {
            ErrorCode::Timeout
        } else {
            ErrorCode::TimeoutMaybeApplied
        },
        format!("the call timed out, and the write may still be applied: {reason}"),
    )
    .with_effect(Effect::Unknown)
}

pub(crate) fn replaced() -> Error {
    Error::new(ErrorCode::LeaderChanged, "the leader changed during the write")
        .with_effect(Effect::Unknown)
}
