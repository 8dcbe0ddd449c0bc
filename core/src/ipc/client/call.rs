//! One call on a [`Link`].

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::{self, FOREVER, park_until};
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use super::link::{CallError, Link, Shared};
use crate::ipc::protocol::{Reply, reply, request, to_micros};

/// The time that the owner has to answer a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest pause between pings while a call outlasts its timeout.
const MAX_PING_INTERVAL: Duration = Duration::from_secs(10);
/// How long a synchronous method waits for the owner. The link's task may need that very thread.
const BLOCKING_LIMIT: Duration = Duration::from_millis(100);

impl Link {
    /// Sends one call. The owner enforces `timeout`. Dropping the future cancels the call, and
    /// releases any object that it creates. The link has ended if the error is `Lost`.
    pub(crate) fn call<'a>(
        &'a self,
        body: &'a request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'a, Result<Reply, CallError>> {
        boxed(async move {
            let shared = self.shared();
            let mut call = PendingCall::start(shared, body, timeout)?;
            tokio::select! {
                biased;
                result = call.reply() => result,
                () = silence(shared, timeout.unwrap_or(shared.default_timeout).min(FOREVER)) => {
                    Err(CallError::Unresponsive(shared.unresponsive()))
                }
            }
        })
    }

    /// Like [`Link::call`], on a thread that may have no runtime. Returns `None` if there is no
    /// reply within [`BLOCKING_LIMIT`], and at once on a runtime's only thread.
    pub(crate) fn call_blocking(&self, body: &request::Body) -> Option<Reply> {
        if self.shared().runtime.may_need_this_thread() {
            return None;
        }
        let mut call = PendingCall::start(self.shared(), body, None).ok()?;
        park_until(unconstrained(call.reply()), Some(env::now() + BLOCKING_LIMIT), || false)
            .ok()?
            .ok()
    }
}

/// Completes once `timeout` has passed and a ping is unanswered. An earlier ping could not change
/// the outcome, so the first one is sent just in time.
async fn silence(shared: &Shared, timeout: Duration) {
    let sleep = |time: Duration| shared.runtime.in_context(|| env::sleep(time));
    let first_ping = timeout.saturating_sub(PING_TIMEOUT).max(timeout.min(PING_TIMEOUT));
    sleep(first_ping).await;
    loop {
        let is_answered = shared.ping();
        sleep(PING_TIMEOUT).await;
        if !is_answered() {
            return;
        }
        sleep(first_ping.min(MAX_PING_INTERVAL)).await;
    }
}

/// Dropping a call before its reply cancels it.
struct PendingCall<'a> {
    shared: &'a Shared,
    id: u64,
    receiver: Option<oneshot::Receiver<Reply>>,
}

impl<'a> PendingCall<'a> {
    fn start(
        shared: &'a Shared,
        body: &request::Body,
        timeout: Option<Duration>,
    ) -> Result<PendingCall<'a>, CallError> {
        let (id, frame) =
            shared.encode(body, timeout.map(to_micros)).map_err(CallError::Rejected)?;
        let call = PendingCall { shared, id, receiver: Some(shared.register(id)) };
        if shared.send_queue.send(frame) { Ok(call) } else { Err(CallError::NotStarted) }
    }

    async fn reply(&mut self) -> Result<Reply, CallError> {
        let reply = self.receiver.as_mut().ok_or(CallError::Lost)?.await;
        self.receiver = None;
        match reply.map_err(|_| CallError::Lost)? {
            Reply { body: Some(reply::Body::Moved(_)), .. } => Err(CallError::NotStarted),
            reply => Ok(reply),
        }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if let Some(receiver) = &mut self.receiver {
            receiver.close();
            match receiver.try_recv() {
                Ok(reply) => self.shared.release(reply.created),
                Err(_) => self.shared.cancel(self.id),
            }
        }
    }
}
