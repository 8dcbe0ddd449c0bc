//! The way to a node in another process: each request's message, and its fate if the owner ends.
//!
//! Writes are resent with their IDs, other calls with an effect run at most once, and the rest are
//! repeated.

use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, FOREVER};
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::Status;
use quorumlite_cluster::Write;
use quorumlite_pages::{MemoryGuard, SharedMemory};
use quorumlite_system::CommandResult;

use super::Backend;
use super::access::Access;
use super::request::{Answer, CLIENT_INCARNATION, Request};
use crate::handle::Handle;
use crate::handle::write_queue::{GroupSender, PendingAdmission};
use crate::ipc::client::RemoteNode;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{
    AdminCommand, FindWritten, MAX_POLL_MARGIN, OutboxCall, Read, SubscriptionCall, admin_call,
    outbox_call, request, subscription_call,
};
use crate::local::LocalNode;

impl Access for RemoteNode {
    fn send<'a>(&'a self, _: &'a Backend, request: Request<'a>) -> Boxed<'a, Result<Answer>> {
        match request {
            Request::CatchUp { level, options, after } => {
                let read = request::Body::Read(Read::new(options, level, after));
                Answer::of(self.ask(read, options.timeout))
            }
            Request::Write { database, writes, deadline } => boxed(async move {
                Ok(Answer::Written(self.send_group(database, writes, deadline).await))
            }),
            Request::Command { action, deadline, .. } => {
                boxed(
                    async move { Ok(Answer::Written(vec![self.command(action, deadline).await])) },
                )
            }
            Request::Resolve { id, deadline } => {
                boxed(async move { Ok(Answer::Written(vec![self.resolve(id, deadline).await])) })
            }
            Request::Outbox(call, timeout) => Answer::of(outbox(self, call, timeout)),
            Request::Subscription(call, wait) => Answer::of(subscription(self, call, wait)),
            Request::Admin(call, timeout) => Answer::of(admin(self, call, timeout)),
        }
    }

    fn local(&self) -> Option<&LocalNode> {
        self.promoted()
    }

    fn client(&self) -> Option<&RemoteNode> {
        Some(self)
    }

    fn handle(&self) -> &Handle {
        RemoteNode::handle(self)
    }

    fn shared(&self) -> MemoryGuard {
        RemoteNode::shared(self)
    }

    fn enqueue(&self, backend: &Backend, write: Write) -> Result<PendingAdmission> {
        let sender = QueueSender(backend.clone());
        backend.queue().enter(&backend.sql.database, write, &sender, backend.runtime())
    }

    fn close(&self) -> Boxed<'static, Result<()>> {
        RemoteNode::close(self)
    }

    fn is_current(
        &self,
        shared: &SharedMemory,
        _: Consistency,
        max_staleness: Option<Duration>,
    ) -> Option<bool> {
        // The owner knows the age of the data, and the cause of its failure.
        (max_staleness.is_some() || shared.has_failed()).then_some(false)
    }

    fn is_dial_out(&self) -> bool {
        self.last_link().owner().is_dial_out
    }

    fn ids(&self) -> Result<(String, String)> {
        let link = self.last_link();
        Ok((link.owner().node_id.clone(), link.owner().cluster_id.clone()))
    }

    fn incarnation(&self) -> Result<u16> {
        Ok(CLIENT_INCARNATION)
    }

    fn status(&self) -> Result<Status> {
        RemoteNode::status(self)
    }

    fn metrics_text(&self) -> Result<String> {
        RemoteNode::metrics_text(self)
    }

    fn events(&self, _: &Backend) -> Result<EventStream> {
        RemoteNode::events(self)
    }
}

/// Sends each group of a client's queue to whichever process owns the node by then.
#[derive(Clone)]
struct QueueSender(Backend);

impl GroupSender for QueueSender {
    fn send_group<'a>(
        &'a self,
        database: &'a str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>> {
        boxed(async move {
            let count = writes.len();
            let answer = self.0.send(Request::Write { database, writes, deadline }).await;
            answer.and_then(Answer::into_written).unwrap_or_else(|error| vec![Err(error); count])
        })
    }
}

async fn outbox(
    node: &RemoteNode,
    call: outbox_call::Call,
    timeout: Option<Duration>,
) -> Result<Option<Body>> {
    let has_effect = matches!(call, outbox_call::Call::Add(_) | outbox_call::Call::ApplyAgain(_));
    let body = request::Body::Outbox(OutboxCall { call: Some(call) });
    if has_effect { node.call_once(body, timeout).await } else { node.ask(body, timeout).await }
}

async fn subscription(
    node: &RemoteNode,
    call: subscription_call::Call,
    wait: Option<Duration>,
) -> Result<Option<Body>> {
    use subscription_call::Call;
    // The time for reaching the owner and for its reads, so that a wait of zero works.
    let margin = node.handle().timeout(None).min(MAX_POLL_MARGIN);
    // An unlimited wait also outlasts an owner that is missing or suspended.
    let timeout = match &call {
        Call::ReadFeed(_) => Some(wait.unwrap_or(FOREVER).min(FOREVER) + margin),
        Call::WrittenTables(FindWritten { wait: false, .. }) => Some(margin),
        Call::WrittenTables(_)
        | Call::NextLockHolder(_)
        | Call::WaitUntilFree(_)
        | Call::FetchFeed(_)
        | Call::FeedLag(_)
        | Call::FeedEnded(_) => Some(FOREVER + margin),
        Call::LockHolder(_)
        | Call::ReleaseAbandoned(_)
        | Call::Feeds(_)
        | Call::FindFeed(_)
        | Call::Supervise(_)
        | Call::CheckKey(_)
        | Call::Databases(_)
        | Call::HasDatabase(_) => None,
    };
    let waits_for_lock = matches!(call, Call::WaitUntilFree(_));
    let answer =
        node.ask(request::Body::Subscription(SubscriptionCall { call: Some(call) }), timeout);
    if !waits_for_lock {
        return answer.await;
    }
    let link = node.link(env::now() + FOREVER).await?;
    tokio::select! {
        biased;
        // A new owner would wait for the whole lease again, so the caller requests the lock instead.
        () = link.ended() => Ok(None),
        free = answer => free,
    }
}

async fn admin(
    node: &RemoteNode,
    call: admin_call::Call,
    timeout: Option<Duration>,
) -> Result<Option<Body>> {
    use admin_call::Call;
    if !matches!(
        call,
        Call::Command(_)
            | Call::IssueToken(_)
            | Call::IssueTokenWithReadOnly(_)
            | Call::UpdateToken(_)
            | Call::RevokeToken(_)
    ) {
        return node.ask(call.into(), timeout).await;
    }
    let body = node.call_once(call.clone().into(), timeout).await?;
    if let Call::Command(AdminCommand { command: Some(Command::SetToken(token)) }) = call {
        *node.attachment().token.lock() = Some(token);
    }
    Ok(body)
}
