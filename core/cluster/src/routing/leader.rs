//! The way to the leader: every request that only the leader can answer goes through
//! [`ClusterCore::on_leader`], which finds the leader, waits for one, and tries again.

use std::future::Future;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::env::Mistake;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_transport::{CallError, Lane};

use crate::ClusterCore;
use crate::consensus::{codec, stopped_maybe_applied, transfer_time};
use crate::proto::{self, Method};

/// The first pause between two tries; it doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(200);
/// A forwarded request is given up on a leader that does not answer for so long, and tried again:
/// with the same identity that is safe.
pub(super) const MAX_ATTEMPT: Duration = Duration::from_secs(5);

/// How long is tried to tell the leader that nobody waits for a read.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// What is sent to the leader.
pub(super) struct Request {
    pub method: Method,
    pub body: Bytes,
    /// Names a read, which is ended on the leader when nobody waits for it any more; 0 for others.
    pub read: u64,
}

impl Request {
    pub fn new(method: Method, body: Bytes) -> Request {
        Request { method, body, read: 0 }
    }
}

/// What became of one try.
enum Attempt<T> {
    Done(Result<T>),
    /// Nothing was sent, or it was certainly not carried out.
    NotSent(Error),
    /// It may have been carried out.
    Unknown(Error),
}

impl ClusterCore {
    /// Runs a request on the leader, wherever it is, until `deadline`.
    ///
    /// `local` runs it on this node when it leads; otherwise `request` is sent. A try that
    /// failed for a reason that passes is repeated, so the request must be safe to repeat. `unknown`
    /// says that it was tried before, and may have been carried out.
    pub(super) async fn on_leader<T, Fut>(
        &self,
        mut unknown: bool,
        deadline: Instant,
        request: Request,
        local: impl Fn() -> Fut,
        decode: impl Fn(Bytes) -> Result<T>,
    ) -> Result<T>
    where
        Fut: Future<Output = Result<T>>,
    {
        let mut watch = self.consensus.watch_leader();
        let mut pause = MIN_BACKOFF;
        let mut asked = None;
        loop {
            if let Some(e) = self.stopped() {
                return Err(if unknown { stopped_maybe_applied(&e) } else { e });
            }
            if let Some(e) = self.removed() {
                return Err(if unknown { stopped_maybe_applied(&e) } else { e });
            }
            self.check_not_claimed()?;
            let last;
            let leader = self.consensus.leader_address();
            if leader != asked {
                // Another leader deserves a try at once, and is not to blame for the last one.
                pause = MIN_BACKOFF;
                asked.clone_from(&leader);
            }
            let attempt = match leader {
                Some((id, address)) => {
                    let asked = async {
                        if id != self.consensus.node_id() {
                            return self.send(&id, &address, deadline, &request, &decode).await;
                        }
                        classify(local().await)
                    };
                    match self
                        .unless_replaced(
                            (&id, &address),
                            request.method,
                            deadline,
                            std::pin::pin!(asked),
                        )
                        .await
                    {
                        Some(Ok(attempt)) => attempt,
                        _ => Attempt::Unknown(no_answer(&id)),
                    }
                }
                None => Attempt::NotSent(self.no_leader()),
            };
            match attempt {
                // That this try was refused for good says nothing of those before.
                Attempt::Done(Err(e))
                    if unknown
                        && matches!(e.kind(), ErrorKind::Unavailable | ErrorKind::Closed) =>
                {
                    return Err(stopped_maybe_applied(&e));
                }
                // Nor does a refusal before it was proposed, which has no index: the next try may find what
                // the first one did.
                Attempt::Done(Err(e))
                    if unknown
                        && (is_write(request.method) || request.method == Method::Load)
                        && e.index().is_none() =>
                {
                    last = e;
                }
                Attempt::Done(result) => return result,
                Attempt::NotSent(e) => last = e,
                Attempt::Unknown(e) => {
                    unknown = true;
                    last = e;
                }
            }
            let now = env::now();
            if now >= deadline {
                return Err(if unknown { maybe_applied(last.message()) } else { last });
            }
            watch.changed(deadline.min(now + pause)).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    async fn send<T>(
        &self,
        leader: &str,
        address: &str,
        deadline: Instant,
        request: &Request,
        decode: &impl Fn(Bytes) -> Result<T>,
    ) -> Attempt<T> {
        let left = deadline.saturating_duration_since(env::now());
        let (lane, timeout) = match request.method {
            // To ask again would begin it again: it may take as long as it likes.
            Method::Query => (Lane::Data, left),
            method if is_write(method) => {
                // To the leader, and from there to the others.
                let transfer = transfer_time(2 * request.body.len());
                (Lane::Data, left.min(MAX_ATTEMPT + transfer))
            }
            // All of a file, or the end of it, for which every replica writes its database anew.
            Method::Load => (Lane::Bulk, left),
            _ => (Lane::Control, left.min(MAX_ATTEMPT)),
        };
        let (method, body) = (request.method as u32, request.body.clone());
        let mut abandoned = AbandonedRead { core: self, leader, address, read: request.read };
        let sent = self.client.call(address, Some(leader), lane, method, body, timeout).await;
        abandoned.read = 0;
        match sent {
            Ok(body) => Attempt::Done(decode(body)),
            Err(CallError::NotSent(e)) => Attempt::NotSent(e),
            Err(CallError::Lost(e) | CallError::TimedOut(e)) => Attempt::Unknown(e),
            // The leader has not stopped: it waits for a decision.
            Err(CallError::Remote(e)) if e.code() == "APPLY_HALTED" => Attempt::Done(Err(e)),
            // It is closed, or has failed: that is not the end of this node, and another one will lead.
            Err(CallError::Remote(e)) => classify(Err(other_node_ended(leader, e))),
        }
    }

    /// A cluster that has grown is one, whatever another one says.
    ///
    /// # Errors
    /// `Forbidden` where this node has begun a cluster alone and another cluster misses it.
    pub fn check_not_claimed(&self) -> Result<()> {
        match self.identity.claimed_elsewhere() {
            Some(e) if self.consensus.members().len() < 2 => Err(e),
            _ => Ok(()),
        }
    }

    /// That there is no leader, and what it means.
    pub(crate) fn no_leader(&self) -> Error {
        if let Some(refusal) = self.identity.build_refusal() {
            return refusal;
        }
        let voters: Vec<_> = self
            .consensus
            .members()
            .into_iter()
            .filter(|m| m.role == quorumlite_base::role::Role::Voter)
            .map(|m| m.node_id)
            .collect();
        Error::new(
            ErrorKind::Unavailable,
            "NO_LEADER",
            format!(
                "no node leads now: a majority of the voters ({}) must be running and reach each \
                 other; retry later",
                voters.join(", ")
            ),
        )
    }

    /// Whether this node believes that it leads.
    pub fn is_leader(&self) -> bool {
        self.consensus.is_leader()
    }

    pub(super) async fn index_from_leader<Fut>(
        &self,
        deadline: Instant,
        method: Method,
        body: Bytes,
        local: impl Fn() -> Fut,
    ) -> Result<u64>
    where
        Fut: Future<Output = Result<u64>>,
    {
        self.on_leader(false, deadline, Request::new(method, body), local, |body| {
            Ok(codec::decode::<proto::BarrierResponse>(body, "a barrier")?.index)
        })
        .await
    }

    /// Has the leader carry out a join; returns the index at which it took effect.
    pub async fn join_on_leader(
        &self,
        request: proto::JoinRequest,
        deadline: Instant,
    ) -> Result<proto::MemberResponse> {
        let local = || self.handle_join(&request);
        self.call_leader(deadline, Method::Join, codec::encode(&request), local).await
    }

    /// Has the leader let the time of commands go back to its clock.
    pub async fn reset_clock_on_leader(&self, deadline: Instant) -> Result<u64> {
        let request = proto::BarrierRequest { timeout_ms: remaining_ms(deadline) };
        let local = || self.consensus.reset_clock();
        self.member_change(deadline, Method::ResetClock, codec::encode(&request), local).await
    }

    pub(crate) async fn member_change<Fut>(
        &self,
        deadline: Instant,
        method: Method,
        body: Bytes,
        local: impl Fn() -> Fut,
    ) -> Result<u64>
    where
        Fut: Future<Output = Result<u64>>,
    {
        self.on_leader(false, deadline, Request::new(method, body), local, |body| {
            Ok(codec::decode::<proto::MemberResponse>(body, "a membership change")?.index)
        })
        .await
    }

    /// Has the leader answer with a message; `local` gives it where this node leads.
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
        let decode = |body| codec::decode(body, "the answer of a leader");
        self.on_leader(false, deadline, request, local, decode).await
    }
}

fn is_write(method: Method) -> bool {
    matches!(method, Method::Execute | Method::ExecuteGroup)
}

/// Whether the same request may succeed if it is tried again now.
pub(crate) fn is_transient(e: &Error) -> bool {
    e.kind() == ErrorKind::Unavailable && e.retryable()
}

/// The error of another node, as it is for this one.
fn other_node_ended(node: &str, e: Error) -> Error {
    let ended =
        e.kind() == ErrorKind::Closed || e.kind() == ErrorKind::Unavailable && !e.retryable();
    if !ended {
        return e;
    }
    Error::new(
        ErrorKind::Unavailable,
        "LEADER_CHANGED",
        format!("node {node} led, and does not any more: {}", e.message()),
    )
    .with_effect(e.effect())
}

fn classify<T>(result: Result<T>) -> Attempt<T> {
    match result {
        Err(e) if e.effect() == Effect::Unknown => Attempt::Unknown(e),
        Err(e) if is_transient(&e) => Attempt::NotSent(e),
        done => Attempt::Done(done),
    }
}

fn no_answer(node: &str) -> Error {
    Error::new(ErrorKind::Timeout, "TIMEOUT", format!("node {node} did not answer in time"))
}

pub(super) fn maybe_applied(why: &str) -> Error {
    Error::new(
        ErrorKind::Timeout,
        if Mistake::DenyUnknownEffect.is_made() { "TIMEOUT" } else { "TIMEOUT_MAYBE_APPLIED" },
        format!("the deadline passed, and the write may still be applied: {why}"),
    )
    .with_effect(Effect::Unknown)
}

/// A read that was sent to the leader. Dropped before it is known how that went, it is ended there.
struct AbandonedRead<'a> {
    core: &'a ClusterCore,
    leader: &'a str,
    address: &'a str,
    /// 0: nothing is to be ended.
    read: u64,
}

impl Drop for AbandonedRead<'_> {
    fn drop(&mut self) {
        if self.read == 0 {
            return;
        }
        let body = codec::encode(&proto::CancelRequest { read: self.read });
        let client = self.core.client.clone();
        let (leader, address) = (self.leader.to_owned(), self.address.to_owned());
        // Not behind the reads themselves, which may be as many as may run. An older node does not
        // know this, and reads on.
        self.core.runtime.spawn(async move {
            let method = Method::CancelQuery as u32;
            let sent =
                client.call(&address, Some(&leader), Lane::Control, method, body, CANCEL_TIMEOUT);
            if let Err(error) = sent.await {
                tracing::debug!(%leader, %error, "a read there was not cancelled");
            }
        });
    }
}

/// What is left until `deadline`, in milliseconds.
pub(crate) fn remaining_ms(deadline: Instant) -> u64 {
    let left = deadline.saturating_duration_since(env::now());
    u64::try_from(left.as_millis()).unwrap_or(u64::MAX)
}
