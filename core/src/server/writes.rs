//! Runs a client's writes with its request IDs.

use std::time::Duration;

use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_cluster::codec::{malformed, statements_from_proto, step_from_proto};
use quorumlite_cluster::{Caller, ExternalId, MAX_GROUP_WRITES, Write, group_to_proto, proto};
use quorumlite_system::proto::RequestId;
use quorumlite_system::{CommandResult, Key};

use super::client::Client;
use crate::backend::Request;
use crate::ipc::protocol::write_call::Call;
use crate::ipc::protocol::{Reply, WriteCall, claim_of, reply, unsupported};

pub(super) async fn handle(
    client: &Client,
    call: WriteCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let WriteCall { resent, call } = call;
    let node = &client.node.backend;
    let deadline = node.deadline(timeout);
    let fence = node.sql().fence;
    let results = match call.ok_or_else(unsupported)? {
        Call::Group(group) if group.writes.len() > MAX_GROUP_WRITES => {
            return Err(malformed("a group of writes"));
        }
        Call::Group(group) => {
            let writes = group.writes.into_iter().map(|write| decode_write(write, resent, fence));
            let writes = writes.collect::<Result<_>>()?;
            let write = Request::Write { database: &group.database, writes, deadline };
            node.send(write).await?.into_written()?
        }
        Call::Command(command) => {
            let id = decode_id(command.id, resent)?;
            let action = command.action.ok_or_else(unsupported)?;
            // A replaced instance can still release its locks.
            let caller =
                Caller { id: Some(id), fence: fence.filter(|_| claim_of(&action).is_none()) };
            let command = Request::Command { action: action.clone(), caller, deadline };
            let outcome = async { node.send(command).await?.into_outcome() };
            vec![client.claims.track(&action, outcome).await]
        }
        Call::Resolve(id) => {
            let id = decode_id(Some(id), true)?;
            node.send(Request::Resolve { id, deadline }).await?.into_written()?
        }
    };
    results.iter().try_for_each(|result| check_handover(client, result))?;
    Ok(reply::Body::Written(group_to_proto(results)).into())
}

/// Fails with `Closed` if the owner's shutdown interrupted the write. The client then resends it.
fn check_handover(client: &Client, result: &CommandResult) -> Result<()> {
    let was_interrupted = result.as_ref().is_err_and(|error| {
        error.kind() == ErrorKind::Closed
            || (error.code() == ErrorCode::StoppedMaybeApplied && client.is_draining())
    });
    if was_interrupted { Err(Error::closed()) } else { Ok(()) }
}

fn decode_id(id: Option<RequestId>, resent: bool) -> Result<ExternalId> {
    let id = id.ok_or_else(|| malformed("a request ID"))?;
    Ok(ExternalId {
        client: id.client(),
        sequence: id.sequence,
        acked_below: id.acked_below,
        resent,
    })
}

fn decode_write(write: proto::Write, resent: bool, fence: Option<i64>) -> Result<Write> {
    let receipt = write.receipt.unwrap_or_default();
    Ok(Write {
        steps: write.steps.into_iter().map(step_from_proto).collect::<Result<_>>()?,
        key: Key::from_bytes(&receipt.key),
        caller: Caller { id: Some(decode_id(receipt.id, resent)?), fence },
        ..statements_from_proto(write.statements)?.into()
    })
}
