//! One call on a [`Link`].
//!
//! A call that may block starts on a direct connection. If its caller stops blocking or drops it, a
//! task reads the reply and delivers it like those of the main connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, FOREVER, park_until};
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use super::direct::{Exchange, Outcome, blocking_limit, may_block};
use super::link::{CallError, Link, Shared};
use crate::protocol::{Reply, reply, request, to_micros};

/// The time that the owner has to answer a ping.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest pause between pings while a call outlasts its timeout.
const MAX_PING_INTERVAL: Duration = Duration::from_secs(10);
/// How often a blocked thread checks for cancellation.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// How long a thread blocks on the main connection, whose task may need that very thread. The owner
/// runs no blocking call there.
const MAIN_BLOCKING_LIMIT: Duration = Duration::from_millis(100);

impl Link {
    /// Sends one call. The owner enforces `timeout`. Dropping the future cancels the call, and
    /// releases any object that it creates. The link has ended if the error is `Lost`.
    pub(crate) fn call<'a>(
        &'a self,
        body: &'a request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'a, Result<Reply, CallError>> {
        boxed(async move {
            let (shared, started) = (self.shared(), env::now());
            let mut call = Call::start(shared, body, timeout, may_block())?;
            let timeout = timeout.unwrap_or(shared.default_timeout).min(FOREVER);
            // A slow call moves to the runtime, which can ping meanwhile.
            let patience = timeout.min(PING_TIMEOUT);
            let direct = poll_fn(|cx| {
                let left = patience.checked_sub(env::since(started));
                let Some((limit, left)) = blocking_limit().zip(left) else {
                    return Poll::Ready(None);
                };
                let result = call.advance(limit.min(left));
                if call.exchange.is_none() {
                    return Poll::Ready(result);
                }
                cx.waker().wake_by_ref();
                Poll::Pending
            });
            if let Some(result) = direct.await {
                return result;
            }
            tokio::select! {
                biased;
                result = call.delivered() => result,
                () = silence(shared, started, timeout) => {
                    Err(CallError::Unresponsive(shared.unresponsive()))
                }
            }
        })
    }

    /// Like [`Link::call`], on a thread that may have no runtime. Runs the checks of `cancel`.
    /// Returns `None`, and cancels the call, if it has no reply within `limit` for any reason.
    /// Without a direct connection, the limit is at most 100 ms, and zero on a runtime's only thread.
    pub(crate) fn call_blocking(
        &self,
        body: &request::Body,
        timeout: Option<Duration>,
        limit: Duration,
        cancel: &Cancel,
    ) -> Option<Reply> {
        let started = env::now();
        let mut call = Call::start(self.shared(), body, timeout, true).ok()?;
        while !cancel.ended() {
            let is_direct = call.exchange.is_some();
            if !is_direct && self.shared().runtime.may_need_this_thread() {
                return None;
            }
            let limit = if is_direct { limit } else { limit.min(MAIN_BLOCKING_LIMIT) };
            let wait = limit.checked_sub(env::since(started))?.min(CHECK_INTERVAL);
            let result = if is_direct {
                call.advance(wait)
            } else {
                park_until(unconstrained(call.delivered()), Some(env::now() + wait), || false).ok()
            };
            if let Some(result) = result {
                return result.ok();
            }
            cancel.run_check();
        }
        None
    }
}

/// Completes once `timeout` has passed and a ping is unanswered. An earlier ping could not change
/// the outcome, so the first one is sent just in time.
async fn silence(shared: &Shared, started: Instant, timeout: Duration) {
    let sleep = |time: Duration| shared.runtime.in_context(|| env::sleep(time));
    let first_ping = timeout.saturating_sub(PING_TIMEOUT).max(timeout.min(PING_TIMEOUT));
    sleep(first_ping.saturating_sub(env::since(started))).await;
    loop {
        let is_answered = shared.ping();
        sleep(PING_TIMEOUT).await;
        if !is_answered() {
            return;
        }
        sleep(first_ping.min(MAX_PING_INTERVAL)).await;
    }
}

/// A call in progress has either an exchange or a receiver. Dropping it cancels it.
struct Call<'a> {
    shared: &'a Arc<Shared>,
    id: u64,
    exchange: Option<Exchange>,
    receiver: Option<oneshot::Receiver<Reply>>,
}

impl<'a> Call<'a> {
    fn start(
        shared: &'a Arc<Shared>,
        body: &request::Body,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> Result<Call<'a>, CallError> {
        let (id, frame) =
            shared.encode(body, timeout.map(to_micros)).map_err(CallError::Rejected)?;
        let mut call = Call { shared, id, exchange: None, receiver: None };
        call.send(frame, may_block)?;
        Ok(call)
    }

    fn send(&mut self, frame: Bytes, may_block: bool) -> Result<(), CallError> {
        let shared = self.shared;
        if may_block && let Some(connection) = shared.pool.take(&shared.runtime) {
            self.exchange = Some(Exchange::new(connection, frame));
            return Ok(());
        }
        self.receiver = Some(shared.register(self.id));
        if shared.outbox.send(frame) { Ok(()) } else { Err(CallError::NotStarted) }
    }

    /// Blocks on the direct connection, if there is one. Returns `None` if the call continues.
    fn advance(&mut self, limit: Duration) -> Option<Result<Reply, CallError>> {
        let shared = self.shared;
        let outcome = self.exchange.as_mut()?.advance(limit);
        let outcome = outcome.or_else(|| shared.ended.is_cancelled().then_some(Outcome::Lost))?;
        let exchange = self.exchange.take()?;
        match outcome {
            Outcome::Answered(reply) => {
                shared.pool.put(exchange.connection);
                (shared.on_position)(reply.position);
                Some(unless_moved(reply))
            }
            Outcome::Unread => {
                drop(exchange.connection);
                self.send(exchange.request, true).err().map(Err)
            }
            Outcome::Lost => {
                // The receiver fails when the link has ended.
                self.receiver = Some(shared.register(self.id));
                shared.request_disconnect();
                None
            }
        }
    }

    /// Moves the direct exchange, if there is one, to a task.
    fn detach(&mut self) {
        let Some(mut exchange) = self.exchange.take() else { return };
        self.receiver = Some(self.shared.register(self.id));
        let shared = self.shared.clone();
        self.shared.runtime.spawn(async move {
            let outcome = shared.ended.run_until_cancelled(exchange.finish()).await;
            match outcome {
                Some(Outcome::Answered(reply)) => {
                    shared.pool.put(exchange.connection);
                    shared.deliver(reply);
                }
                Some(Outcome::Unread) => _ = shared.outbox.send(exchange.request),
                Some(Outcome::Lost) | None => shared.request_disconnect(),
            }
        });
    }

    /// Waits until a task delivers the reply. Cancel safe.
    async fn delivered(&mut self) -> Result<Reply, CallError> {
        self.detach();
        let reply = self.receiver.as_mut().ok_or(CallError::Lost)?.await;
        self.receiver = None;
        unless_moved(reply.map_err(|_| CallError::Lost)?)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.detach();
        if let Some(receiver) = &mut self.receiver {
            receiver.close();
            match receiver.try_recv() {
                Ok(reply) => self.shared.discard(&reply),
                Err(_) => self.shared.cancel(self.id),
            }
        }
    }
}

fn unless_moved(reply: Reply) -> Result<Reply, CallError> {
    match reply.body {
        Some(reply::Body::Moved(_)) => Err(CallError::NotStarted),
        _ => Ok(reply),
    }
}
