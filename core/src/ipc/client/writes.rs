//! A client's writes. The client creates their request IDs, and resends them after a takeover, so a
//! new owner applies none twice.

use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_cluster::codec::{statement_to_proto, step_to_proto};
use quorumlite_cluster::{ExternalId, RequestId, Write, check_size, group_from_proto, proto};
use quorumlite_consensus::stopped_maybe_applied;
use quorumlite_system::proto::{self as system_proto, Command, Receipt};
use quorumlite_system::{Action, CommandResult, Key};

use super::{CallError, RemoteNode};
use crate::ipc::protocol::write_call::Call;
use crate::ipc::protocol::{WriteCall, WriteGroup, reply, request, unexpected};

impl RemoteNode {
    /// Replicas keep the result of the request until it is dropped.
    pub(crate) fn begin_request(&self) -> RequestId {
        self.dialer().request_ids.begin()
    }

    /// Changes a lock or a feed. This works while the handle closes.
    pub(crate) async fn command(&self, action: Action, deadline: Instant) -> CommandResult {
        let request = self.begin_request();
        let command = Command {
            id: Some(request.to_proto()),
            action: Some(action.clone()),
            ..Command::default()
        };
        let delivery = Delivery { node: self, deadline, in_doubt: false };
        self.dialer().claims.track(&action, delivery.send_one(Call::Command(command))).await
    }

    /// The outcome of a commit that a lost owner may have received. Fails with `CONFLICT` if it has
    /// none. If no owner answers in time, the error's effect is unknown.
    pub(crate) async fn resolve(&self, id: ExternalId, deadline: Instant) -> CommandResult {
        let id = system_proto::RequestId::new(id.client, id.sequence, id.acked_below);
        Delivery { node: self, deadline, in_doubt: true }.send_one(Call::Resolve(id)).await
    }

    /// Returns a result for each write. This works while the handle closes.
    pub(crate) async fn send_group(
        &self,
        database: &str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Vec<CommandResult> {
        let count = writes.len();
        // A write that is too large is alone in its group, so this rejects no other.
        if let [Write { statements, .. }] = &writes[..]
            && let Err(error) =
                check_size(statements.iter().map(Statement::size).sum(), statements.len())
        {
            return vec![Err(error)];
        }
        let requests: Vec<_> = writes.iter().map(|_| self.begin_request()).collect();
        let writes = writes.into_iter().zip(&requests).map(encode).collect();
        let call = Call::Group(WriteGroup { database: database.to_owned(), writes });
        Delivery { node: self, deadline, in_doubt: false }.send(call, count).await
    }
}

fn encode((write, request): (Write, &RequestId)) -> proto::Write {
    let id = Some(request.to_proto());
    let key = write.key.map(Key::to_bytes).unwrap_or_default();
    proto::Write {
        receipt: Some(Receipt { id, key, ..Receipt::default() }),
        statements: write.statements.iter().map(statement_to_proto).collect(),
        steps: write.steps.iter().map(step_to_proto).collect(),
        ..proto::Write::default()
    }
}

/// Sends one call to each owner in turn, until one answers.
struct Delivery<'a> {
    node: &'a RemoteNode,
    deadline: Instant,
    /// An owner may have proposed the write without reporting its outcome.
    in_doubt: bool,
}

impl Delivery<'_> {
    async fn send_one(self, call: Call) -> CommandResult {
        self.send(call, 1).await.swap_remove(0)
    }

    /// Returns `count` results.
    async fn send(mut self, call: Call, count: usize) -> Vec<CommandResult> {
        let _in_flight = self.node.handle().writes.token();
        let results = self.repeat(call).await.and_then(|body| match body {
            Some(reply::Body::Written(group)) if group.results.len() == count => {
                group_from_proto(group).map_err(unconfirmed)
            }
            _ => Err(unconfirmed(unexpected())),
        });
        let results = results.unwrap_or_else(|error| vec![Err(error); count]);
        results.into_iter().map(|result| self.qualify(result)).collect()
    }

    async fn repeat(&mut self, call: Call) -> Result<Option<reply::Body>> {
        let mut body = request::Body::Write(WriteCall { resent: self.in_doubt, call: Some(call) });
        let mut link = self.node.link(self.deadline).await?;
        loop {
            let timeout = self.deadline.saturating_duration_since(env::now());
            match link.call(&body, Some(timeout)).await.map(|mut reply| reply.take_body()) {
                // The owner closed while the write was in flight.
                Ok(Err(error)) if error.kind() == ErrorKind::Closed => self.in_doubt = true,
                Ok(result) => return result,
                Err(CallError::NotStarted) => {}
                Err(CallError::Lost) => self.in_doubt = true,
                Err(CallError::Unresponsive(error)) => return Err(unconfirmed(error)),
                Err(CallError::Rejected(error)) => return Err(error),
            }
            if let request::Body::Write(call) = &mut body {
                call.resent = self.in_doubt;
            }
            link = self.node.next_link(&link, self.deadline).await?;
        }
    }

    /// Only an error from the log proves that a write in doubt was not applied.
    fn qualify<T>(&self, result: Result<T>) -> Result<T> {
        match result {
            Err(error) if self.in_doubt && error.index().is_none() && !error.maybe_applied() => {
                Err(unconfirmed(error))
            }
            result => result,
        }
    }
}

/// The error for a write whose outcome is unknown because of `cause`.
fn unconfirmed(cause: Error) -> Error {
    if cause.kind() == ErrorKind::Closed {
        return stopped_maybe_applied(&cause);
    }
    let message =
        format!("the node's owner did not confirm the write, which may be applied: {cause}");
    Error::new(ErrorCode::TimeoutMaybeApplied, message)
        .with_effect(Effect::Unknown)
        .with_source(cause)
}
