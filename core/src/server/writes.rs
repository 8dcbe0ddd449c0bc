//! Runs a client's writes with its request IDs.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_cluster::consensus::codec::{
    key_from_proto, malformed, results_to_proto, statement_from_proto, statements_from_proto,
};
use quorumlite_cluster::{ExternalId, GroupedWrite, group_to_proto};
use quorumlite_sqlite::CommandResult;

use super::client::Client;
use crate::lock::check_name;
use crate::protocol::write_call::Call;
use crate::protocol::{
    ClaimAction, ClaimWrite, GroupEntry, Reply, RequestId, Write, WriteCall, reply, unsupported,
};
use crate::write_queue::{GroupSender, group_len};

pub(super) async fn handle(
    client: &Arc<Client>,
    call: WriteCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let (WriteCall { resent, call }, node) = (call, &client.local);
    let deadline = node.deadline(timeout);
    let result = match call.ok_or_else(unsupported)? {
        Call::Write(Write { request_id, statements, key }) => {
            let (id, statements) =
                (decode_id(request_id, resent)?, statements_from_proto(statements)?);
            node.write_within(statements, key, deadline.into(), Some(id)).await
        }
        Call::Group(group) => {
            let writes = decode_group(client, group.entries, resent)?;
            let results = node.core()?.send_group(&writes, deadline).await;
            results.iter().try_for_each(|result| check_handover(client, result))?;
            return Ok(reply::Body::Group(group_to_proto(results)).into());
        }
        Call::Claim(ClaimWrite { request_id, claim, action }) => {
            let id = decode_id(request_id, resent)?;
            let claim = claim.ok_or_else(|| malformed("a claim"))?;
            check_name(&claim.name)?;
            let action = ClaimAction::try_from(action).map_err(|_| unsupported())?;
            let write = node.write_claim(claim.clone(), action, deadline, Some(id));
            client.claims.0.track(claim, action, write).await
        }
        Call::Resolve(id) => match node.resolve(decode_id(Some(id), true)?, deadline).await {
            Some(result) => result,
            None => return Ok(Reply::default()),
        },
    };
    check_handover(client, &result)?;
    Ok(reply::Body::Written(results_to_proto(&result?)).into())
}

/// Fails with `Closed` if the owner's shutdown interrupted the write. The client then resends it.
fn check_handover(client: &Client, result: &CommandResult) -> Result<()> {
    let was_interrupted = result.as_ref().is_err_and(|error| {
        error.kind() == ErrorKind::Closed
            || (error.code() == "STOPPED_MAYBE_APPLIED" && client.is_draining())
    });
    if was_interrupted { Err(Error::closed()) } else { Ok(()) }
}

fn decode_id(id: Option<RequestId>, resent: bool) -> Result<ExternalId> {
    Ok(ExternalId { resent, ..ExternalId::try_from(id.unwrap_or_default())? })
}

fn decode_group(
    client: &Client,
    entries: Vec<GroupEntry>,
    resent: bool,
) -> Result<Vec<GroupedWrite>> {
    let mut writes = Vec::new();
    for GroupEntry { request_id, statement, key } in entries {
        writes.push(GroupedWrite {
            caller: client.local.caller(Some(decode_id(request_id, resent)?)),
            statement: statement_from_proto(statement.unwrap_or_default())?,
            key: key.as_ref().map(key_from_proto).transpose()?,
        });
    }
    // The group becomes one log entry, whose size is limited.
    if group_len(writes.iter()) < writes.len() {
        return Err(malformed("a group of writes"));
    }
    Ok(writes)
}
