//! [`Request`] and [`Answer`]: what a handle asks of its node.
//!
//! Statements, their results and a feed's commits are encoded only if they cross the socket. The
//! other calls are small, and use their messages in both cases.

use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::changes::Commit;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_cluster::{Caller, ExternalId, Write, group_to_proto};
use quorumlite_system::leases::Claim;
use quorumlite_system::{Action, CommandResult};

use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{
    Commits, admin_call, body_of, claim_of, outbox_call, subscription_call, unexpected,
};
use crate::options::ReadOptions;

/// The low 16 bits of a client's holder IDs. No run of a node has this incarnation.
pub(crate) const CLIENT_INCARNATION: u16 = 0;

/// A client's `Caller`s are ignored: it assigns its own request IDs, and its link has its fence.
#[allow(clippy::large_enum_variant, reason = "a request is moved once, and never stored")]
pub(crate) enum Request<'a> {
    /// Waits until the files meet `level` and include the log index `after`.
    CatchUp { level: Consistency, options: &'a ReadOptions, after: u64 },
    /// Applies independent writes that fit in one commit, in order and each exactly once.
    Write { database: &'a str, writes: Vec<Write>, deadline: Instant },
    /// Changes a lock or a feed, exactly once. This works while the handle closes.
    Command { action: Action, caller: Caller, deadline: Instant },
    /// The outcome of a commit that a lost owner may have received.
    Resolve { id: ExternalId, deadline: Instant },
    /// With its timeout.
    Outbox(outbox_call::Call, Option<Duration>),
    /// With the time that `ReadFeed` waits for a commit, which is unlimited by default.
    Subscription(subscription_call::Call, Option<Duration>),
    /// With its timeout.
    Admin(admin_call::Call, Option<Duration>),
}

impl Request<'_> {
    /// Whether a client must use the socket even after its process has taken over: both ends track
    /// its claims, and only its side knows that a commit is in doubt.
    pub(super) fn continues_earlier_call(&self) -> bool {
        let is_of_client = |claim: &Claim| claim.holder as u16 == CLIENT_INCARNATION;
        match self {
            Request::Command { action, .. } => claim_of(action).is_some_and(is_of_client),
            Request::Resolve { .. } => true,
            _ => false,
        }
    }
}

impl From<subscription_call::Call> for Request<'_> {
    fn from(call: subscription_call::Call) -> Self {
        Request::Subscription(call, None)
    }
}

#[allow(clippy::large_enum_variant, reason = "an answer is moved once, and never stored")]
pub(crate) enum Answer {
    /// A result for each write, or one for a command or a resolved commit.
    Written(Vec<CommandResult>),
    Commits(Vec<Commit>),
    /// As `core/proto/ipc.proto` says for the call.
    Body(Option<Body>),
}

impl Answer {
    /// The answer of a call that returns a message.
    pub(super) fn of<'a>(
        call: impl Future<Output = Result<Option<Body>>> + Send + 'a,
    ) -> Boxed<'a, Result<Answer>> {
        boxed(async move { call.await.map(Answer::Body) })
    }

    pub(crate) fn into_written(self) -> Result<Vec<CommandResult>> {
        match self {
            Answer::Written(results) => Ok(results),
            _ => Err(unexpected()),
        }
    }

    /// The result of a command or of a resolved commit.
    pub(crate) fn into_outcome(self) -> CommandResult {
        self.into_written()?.pop().ok_or_else(unexpected)?
    }

    pub(crate) fn into_commits(self) -> Result<Vec<Commit>> {
        match self {
            Answer::Commits(commits) => Ok(commits),
            answer => body_of!(Commits, answer.into_body())?.into_vec(),
        }
    }

    /// The answer as it crosses the socket.
    pub(crate) fn into_body(self) -> Option<Body> {
        match self {
            Answer::Written(results) => Some(Body::Written(group_to_proto(results))),
            Answer::Commits(commits) => Some(Body::Commits(Commits::new(commits))),
            Answer::Body(body) => body,
        }
    }
}
