//! A client's questions about locks, feeds and tables, which are repeated after a takeover.

use std::time::Duration;

use quorumlite_base::env::FOREVER;
use quorumlite_base::error::Result;

use super::RemoteNode;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{MAX_POLL_MARGIN, SubscriptionCall, reply, request};

impl From<Call> for request::Body {
    fn from(call: Call) -> request::Body {
        request::Body::Subscription(SubscriptionCall { call: Some(call) })
    }
}

impl RemoteNode {
    /// Sends `call` with the default timeout.
    pub(crate) async fn look_up(&self, call: Call) -> Result<Option<reply::Body>> {
        self.ask(call.into(), None).await
    }

    /// Sends a call that waits up to `wait` for a change. Without a limit, it also outlasts an
    /// owner that is missing or suspended.
    pub(crate) async fn long_poll(
        &self,
        call: Call,
        wait: Option<Duration>,
    ) -> Result<Option<reply::Body>> {
        self.ask(call.into(), Some(self.long_poll_timeout(wait))).await
    }

    /// Adds time for reaching the owner and for its reads, so that a `wait` of zero works.
    fn long_poll_timeout(&self, wait: Option<Duration>) -> Duration {
        wait.unwrap_or(FOREVER).min(FOREVER) + self.timeout(None).min(MAX_POLL_MARGIN)
    }
}
