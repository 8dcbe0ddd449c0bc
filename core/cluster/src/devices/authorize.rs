//! Decides each request of a device, at the member that it has dialled.
//!
//! Members trust each other, so a request that passes is rebuilt from the fields that a device may
//! set. The patterns are exhaustive: a new method or field does not compile until it is decided here.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::token::{Device, Rights};
use sha2::{Digest, Sha256};

use crate::consensus::codec::{client_from_bytes, decode, encode, key_from_proto, malformed};
use crate::proto;
use crate::proto::Method;
use crate::routing::{MAX_COMMAND_BYTES, MAX_STATEMENTS};

/// Above any request of this library, and low enough that its log entry fits into a frame.
const MAX_BYTES: usize = MAX_COMMAND_BYTES + MAX_COMMAND_BYTES / 2;
const MAX_READ_BYTES: usize = 64 << 10;
/// The end of the year 9999, in microseconds since 1970.
const MAX_TIME_US: i64 = 253_402_300_800_000_000;

/// Called with each client ID in a request. An error refuses the request.
type OnClient<'a> = &'a dyn Fn(u128) -> Result<()>;

/// Returns the body to handle in place of `body`.
///
/// # Errors
/// `FORBIDDEN_RIGHTS`, `MALFORMED_MESSAGE`, or that of `on_client`.
pub(super) fn authorize(
    device: &Device,
    rights: Rights,
    method: u32,
    body: Bytes,
    on_client: OnClient<'_>,
) -> Result<Bytes> {
    let Ok(method) = Method::try_from(method.cast_signed()) else {
        return Err(denied("an unknown request"));
    };
    let stamp = |command| stamp(device, command, on_client);
    match method {
        Method::Follow | Method::PinImage | Method::FetchPages | Method::FetchDatabase
            if body.len() > MAX_READ_BYTES =>
        {
            Err(malformed("a replica's request"))
        }
        Method::Follow | Method::PinImage | Method::FetchPages | Method::FetchDatabase => Ok(body),
        Method::ReadIndex => {
            // The other fields would acknowledge the leader in the name of a voter.
            let proto::BarrierRequest { timeout_ms } = decode(body, "a read")?;
            Ok(encode(&proto::BarrierRequest { timeout_ms }))
        }
        // The member reads only the index and the timeout, and does not pass the request on.
        Method::Acknowledge => Ok(body),
        Method::Execute | Method::ExecuteGroup if rights != Rights::Write => Err(read_only_token()),
        Method::Execute => {
            let proto::ExecuteRequest { command, timeout_ms, read_lease: _ } = decode_writes(body)?;
            let command = command.map(stamp).transpose()?;
            Ok(encode(&proto::ExecuteRequest { command, timeout_ms, read_lease: 0 }))
        }
        Method::ExecuteGroup => {
            let proto::GroupRequest { commands, timeout_ms, lease: None, read_lease: _ } =
                decode_writes(body)?
            else {
                return Err(denied("holding the write lock"));
            };
            let commands = commands.into_iter().map(stamp).collect::<Result<_>>()?;
            Ok(encode(&proto::GroupRequest { commands, timeout_ms, lease: None, read_lease: 0 }))
        }
        Method::ReserveWrites
        | Method::RenewLease
        | Method::ReleaseLease
        | Method::LeaseDatabases
        | Method::AnnounceHolder => Err(denied("holding the write lock")),
        Method::Query | Method::CancelQuery | Method::LogBarrier => {
            Err(denied("reading through the leader"))
        }
        Method::CommitPages => Err(denied("committing pages")),
        Method::Load => Err(denied("load or VACUUM")),
        Method::Join
        | Method::JoinVia
        | Method::RemoveMember
        | Method::TransferLeadership
        | Method::ListMembers
        | Method::Promote
        | Method::Demote
        | Method::KeepVoters
        | Method::VoidCommand
        | Method::ResetClock => Err(denied("administering the cluster")),
        Method::Append
        | Method::Vote
        | Method::Transfer
        | Method::SnapshotBegin
        | Method::SnapshotChunk
        | Method::SnapshotEnd
        | Method::SnapshotPages
        | Method::Ping
        | Method::ReadLease
        | Method::ReplicaHash
        | Method::Hold
        | Method::Digests
        | Method::RequestPages => Err(denied("acting as a member")),
    }
}

/// Marks `command` as the device's, so that every replica restricts its statements.
fn stamp(
    device: &Device,
    command: proto::Command,
    on_client: OnClient<'_>,
) -> Result<proto::Command> {
    let proto::Command {
        client,
        sequence,
        acked_below,
        seed: _,
        statements,
        steps,
        key,
        locked,
        outbox,
        device: _,
        fence: _,
    } = command;
    if locked.is_some() || steps.iter().any(|step| !step.repeats.is_empty()) {
        return Err(denied("holding the write lock"));
    }
    // Their results cannot be checked, and each name would occupy memory on every replica.
    if steps.iter().any(|step| !step.functions.is_empty()) {
        return Err(denied("user-defined functions in writes"));
    }
    let is_plausible = (acked_below..u64::MAX / 2).contains(&sequence)
        && steps.iter().all(|step| (0..MAX_TIME_US).contains(&step.timestamp_us));
    if !is_plausible {
        return Err(malformed("a write"));
    }
    on_client(client_from_bytes(&client)?)?;
    let key = key.as_ref().map(key_from_proto).transpose()?.map(|key| proto::Key {
        name: scoped_id(device.id, &key.name).to_vec(),
        request: key.request.to_vec(),
    });
    let client = scoped_id(device.id, &client).to_vec();
    let Device { id, name, key_hash } = device.clone();
    let device = Some(proto::Device { id, name, key_hash: key_hash.to_vec() });
    Ok(proto::Command {
        client,
        sequence,
        acked_below,
        seed: 0,
        statements,
        steps,
        key,
        locked: None,
        outbox,
        device,
        fence: None,
    })
}

/// What the cluster uses for a device's client ID or idempotency key. A device can read those of
/// others in its replica, and could otherwise use them first to suppress their writes.
pub fn scoped_id(device_id: u64, id: &[u8]) -> [u8; 16] {
    let hash = Sha256::digest([b"quorumlite device", &device_id.to_be_bytes()[..], id].concat());
    std::array::from_fn(|i| hash[i])
}

/// Decodes an `ExecuteRequest` or a `GroupRequest`. It first counts their parts without allocating,
/// because two bytes can decode to hundreds.
fn decode_writes<M: Message + Default>(body: Bytes) -> Result<M> {
    #[derive(Message)]
    struct Commands(#[prost(message, repeated, tag = "1")] Vec<()>);
    /// Protobuf merges the occurrences of a singular field.
    #[derive(Message)]
    struct Merged(#[prost(message, required, tag = "1")] Parts);
    #[derive(Message)]
    struct Parts {
        #[prost(message, repeated, tag = "5")]
        statements: Vec<()>,
        #[prost(message, repeated, tag = "6")]
        steps: Vec<()>,
    }
    let Commands(commands) = decode(body.clone(), "a write")?;
    let Merged(Parts { statements, steps }) = decode(body.clone(), "a write")?;
    if body.len() > MAX_BYTES
        || commands.len() + statements.len() + steps.len() > 4 * MAX_STATEMENTS
    {
        return Err(denied("a write of this size"));
    }
    decode(body, "a write")
}

/// The error for a write with a token that only allows reading.
pub(crate) fn read_only_token() -> Error {
    let message = "this device's token only allows reading: issue it with rights=\"write\"";
    Error::new(ErrorKind::Forbidden, "FORBIDDEN_RIGHTS", message)
}

fn denied(what: &str) -> Error {
    let message = format!("a device token does not allow {what}: use a member of the cluster");
    Error::new(ErrorKind::Forbidden, "FORBIDDEN_RIGHTS", message)
}
