//! Sends administrative calls. They have no request ID, so those with an effect run at most once.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};

use super::{CallError, Link, RemoteNode, RemoteObject};
use crate::ipc::protocol::{AdminCall, admin_call, reply, request};

impl From<admin_call::Call> for request::Body {
    fn from(call: admin_call::Call) -> Self {
        request::Body::Admin(AdminCall { call: Some(call) })
    }
}

impl RemoteNode {
    /// Like [`RemoteNode::call`], but returns only the body of the reply.
    pub(crate) async fn ask(
        &self,
        body: request::Body,
        timeout: Option<Duration>,
    ) -> Result<Option<reply::Body>> {
        Ok(self.call(body, timeout).await?.0.body)
    }

    /// Like [`RemoteNode::call`], for a call that creates an object.
    pub(crate) async fn create_object(&self, body: request::Body) -> Result<RemoteObject> {
        let (reply, link) = self.call(body, None).await?;
        Ok(link.object(reply.created))
    }

    /// Sends a call that must not run twice. The next owner gets it only if it was not started.
    pub(crate) async fn call_once(
        &self,
        body: request::Body,
        timeout: Option<Duration>,
    ) -> Result<Option<reply::Body>> {
        self.handle().check_open()?;
        let deadline = env::now() + self.handle().timeout(timeout);
        let mut link = self.link(deadline).await?;
        loop {
            let remaining = timeout.map(|_| deadline.saturating_duration_since(env::now()));
            match link.call_once(&body, remaining).await {
                Some(answer) => return answer,
                None => link = self.next_link(&link, deadline).await?,
            }
        }
    }
}

impl Link {
    /// Sends a call that has an effect. Returns `None` if the owner did not start it.
    pub(crate) async fn call_once(
        &self,
        body: &request::Body,
        timeout: Option<Duration>,
    ) -> Option<Result<Option<reply::Body>>> {
        let lost = || {
            let error = self.disconnected().with_advice("the call may have taken effect");
            error.with_effect(Effect::Unknown)
        };
        Some(match self.call(body, timeout).await.map(|mut reply| reply.take_body()) {
            Ok(Err(error)) if error.kind() == ErrorKind::Closed => Err(lost()),
            Ok(answer) => answer,
            Err(CallError::NotStarted) => return None,
            Err(CallError::Lost) => Err(lost()),
            Err(CallError::Unresponsive(error)) => Err(error.with_effect(Effect::Unknown)),
            Err(CallError::Rejected(error)) => Err(error),
        })
    }

    /// The error for work that ended with this link's owner.
    pub(crate) fn disconnected(&self) -> Error {
        let message = format!("process {} has closed the node or exited", self.owner().pid);
        Error::new(ErrorCode::AttachFailed, message).with_retryable(false)
    }
}
