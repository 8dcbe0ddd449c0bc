//! Decides each request of a device, at the member that it has dialled.
//!
//! Members trust each other, so a request that passes is rebuilt from the fields that a device may
//! set. The patterns are exhaustive: a new method or field does not compile until it is decided
//! here.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::Device;
use quorumlite_pages::proto::FetchRequest;
use quorumlite_sqlite::MAX_CHANGED_ROWS;
use quorumlite_system::proto::{self as system, Command, Receipt, RequestId};
use quorumlite_system::tokens::StoredToken;
use quorumlite_system::{Action, Key};

use crate::codec::{MAX_CHANGES_BYTES, decode, encode, malformed};
use crate::identity::scoped_id;
use crate::proto::{self, Method};
use crate::writes::{MAX_COMMAND_BYTES, MAX_STATEMENTS, not_applied};

/// Above any request of this library.
const MAX_BYTES: usize = MAX_COMMAND_BYTES + MAX_CHANGES_BYTES + (2 << 20);
const MAX_READ_BYTES: usize = 64 << 10;
/// The longest time for which the statements of a device may keep other writers waiting.
const MAX_RUN_MS: u64 = 10_000;
/// The end of the year 9999, in microseconds since 1970.
const MAX_TIME_US: i64 = 253_402_300_800_000_000;

/// Called with each client ID in a request. An error refuses the request.
type OnClient<'a> = &'a dyn Fn(u128) -> Result<()>;

/// Returns the body to handle in place of `body`.
///
/// # Errors
/// `FORBIDDEN_RIGHTS`, `FORBIDDEN_DATABASE`, `MALFORMED_MESSAGE`, or that of `on_client`.
pub(super) fn authorize(
    device: &Device,
    token: &StoredToken,
    method: u32,
    body: Bytes,
    on_client: OnClient<'_>,
) -> Result<Bytes> {
    let Ok(method) = Method::try_from(method.cast_signed()) else {
        return Err(denied("an unknown request"));
    };
    match method {
        Method::Follow
        | Method::FetchView
        | Method::FetchDatabase
        | Method::FindOutboxPositions
        | Method::Command
            if body.len() > MAX_READ_BYTES =>
        {
            Err(malformed("a replica's request"))
        }
        // Their answers have only the token's databases.
        Method::Follow | Method::FetchView => Ok(body),
        Method::FetchDatabase => {
            let FetchRequest { database, .. } = decode(body.clone(), "a request for pages")?;
            token.check_covers(&database).map(|()| body)
        }
        Method::FindOutboxPositions => {
            let proto::OutboxPositions { database, .. } = decode(body.clone(), "an outbox")?;
            token.check_covers(&database).map(|()| body)
        }
        Method::FetchSystemDatabase => Err(denied("copying the system database")),
        Method::ReadIndex => {
            // The other fields would acknowledge the leader in the name of a voter.
            let proto::BarrierRequest { timeout_ms } = decode(body, "a read")?;
            Ok(encode(&proto::BarrierRequest { timeout_ms }))
        }
        // The member reads only the index and the timeout, and does not pass the request on.
        Method::Acknowledge => Ok(body),
        Method::Command if !token.may_write => Err(read_only_token()),
        Method::Execute => {
            let proto::ExecuteRequest { writes, database, timeout_ms, run_ms, read_lease: _ } =
                decode_writes(body)?;
            // The leader refuses a write from an outbox itself, because it knows whether an earlier
            // attempt was applied while the token allowed that.
            if writes.iter().all(is_from_outbox) {
                token.check_covers(&database)?;
            } else {
                token.check_writes(&database)?;
            }
            let writes = writes.into_iter().map(|write| stamp(device, write, on_client));
            let writes = writes.collect::<Result<_>>()?;
            let run_ms = run_ms.min(MAX_RUN_MS);
            // Each write from an outbox has its own time to run, for as long as the attempt lasts.
            let timeout_ms = timeout_ms.min(2 * MAX_RUN_MS);
            Ok(encode(&proto::ExecuteRequest {
                writes,
                database,
                timeout_ms,
                run_ms,
                read_lease: 0,
            }))
        }
        Method::Command => {
            let proto::CommandRequest { command, timeout_ms, read_lease: _ } =
                decode(body, "a command")?;
            let Some(Command { id, action: Some(Action::Refuse(_)), .. }) = command else {
                return Err(denied("locks, migrations, or changing tokens or feeds"));
            };
            let id = Some(scope(device, id, on_client)?);
            let action = Some(not_applied());
            let command = Some(Command { id, action, ..Command::default() });
            Ok(encode(&proto::CommandRequest { command, timeout_ms, read_lease: 0 }))
        }
        Method::LeaseDatabases => Err(denied("holding the write lock")),
        Method::CommitPages => Err(denied("committing pages")),
        Method::Join
        | Method::JoinVia
        | Method::RemoveMember
        | Method::TransferLeadership
        | Method::ListMembers
        | Method::Promote
        | Method::Demote
        | Method::KeepVoters
        | Method::ResetClock => Err(denied("administering the cluster")),
        Method::Append
        | Method::Vote
        | Method::Transfer
        | Method::InstallSnapshot
        | Method::Ping
        | Method::ReadLease
        | Method::ReportPath
        | Method::ProbePath
        | Method::CompareFiles
        | Method::ExchangeDisputes => Err(denied("acting as a member")),
    }
}

fn is_from_outbox(write: &proto::Write) -> bool {
    write.receipt.as_ref().is_some_and(|receipt| receipt.outbox.is_some())
}

/// Marks `write` as the device's, so that the leader restricts its statements and checks its token.
fn stamp(device: &Device, write: proto::Write, on_client: OnClient<'_>) -> Result<proto::Write> {
    let proto::Write { receipt, statements, steps, is_http: _, clock, keys, requires, changes } =
        write;
    let Receipt { id, key, outbox, device: _, fence: _, outcome: _, is_error: _, changed_keys: _ } =
        receipt.unwrap_or_default();
    let mut times =
        steps.iter().map(|step| step.timestamp_us).chain(clock.map(|it| it.timestamp_us));
    if !times.all(|time| (0..MAX_TIME_US).contains(&time)) {
        return Err(malformed("a write"));
    }
    let key = match Key::from_bytes(&key) {
        Some(key) => Key { name: scoped_id(device.id, &key.name), ..key }.to_bytes(),
        None if key.is_empty() => key,
        None => return Err(malformed("an idempotency key")),
    };
    let id = Some(scope(device, id, on_client)?);
    let name = device.name.clone();
    let key_hash = device.key_hash.to_vec();
    let device = Some(system::Device { id: device.id, name, key_hash });
    let receipt = Some(Receipt { id, key, outbox, device, ..Receipt::default() });
    Ok(proto::Write { receipt, statements, steps, is_http: false, clock, keys, requires, changes })
}

/// The request ID that the cluster uses in place of `id`.
fn scope(device: &Device, id: Option<RequestId>, on_client: OnClient<'_>) -> Result<RequestId> {
    let is_plausible = |id: &RequestId| (id.acked_below..u64::MAX / 2).contains(&id.sequence);
    let id = id.filter(is_plausible).ok_or_else(|| malformed("a request ID"))?;
    on_client(id.client())?;
    let client = u128::from_be_bytes(scoped_id(device.id, &id.client().to_be_bytes()));
    // Clients with the same high half share one limit on stored results.
    Ok(RequestId { client_high: device.id, client_low: client as u64, ..id })
}

/// First counts the parts of the request without allocating,
/// because two bytes can decode to hundreds.
fn decode_writes(body: Bytes) -> Result<proto::ExecuteRequest> {
    #[derive(Message)]
    struct Writes(#[prost(message, repeated, tag = "1")] Vec<()>);
    /// Protobuf merges the occurrences of a singular field.
    #[derive(Message)]
    struct Merged(#[prost(message, required, tag = "1")] Parts);
    #[derive(Message)]
    struct Parts {
        #[prost(message, repeated, tag = "2")]
        statements: Vec<()>,
        #[prost(message, repeated, tag = "3")]
        steps: Vec<()>,
        #[prost(message, repeated, tag = "6")]
        keys: Vec<()>,
        #[prost(message, repeated, tag = "7")]
        requires: Vec<()>,
        #[prost(message, required, tag = "8")]
        changes: Changes,
    }
    #[derive(Message)]
    struct Changes {
        #[prost(message, repeated, tag = "1")]
        tables: Vec<()>,
        #[prost(message, repeated, tag = "2")]
        rows: Vec<()>,
    }
    let Writes(writes) = decode(body.clone(), "a write")?;
    let Merged(Parts { statements, steps, keys, requires, changes }) =
        decode(body.clone(), "a write")?;
    let parts: usize = [writes, statements, steps, keys, requires].iter().map(Vec::len).sum();
    let rows = changes.tables.len().max(changes.rows.len());
    if body.len() > MAX_BYTES || parts > 4 * MAX_STATEMENTS || rows > MAX_CHANGED_ROWS {
        return Err(denied("a write of this size"));
    }
    decode(body, "a write")
}

fn read_only_token() -> Error {
    let message = "this device's token only allows reading: issue it with rights=\"write\"";
    Error::new(ErrorCode::ForbiddenRights, message)
}

fn denied(what: &str) -> Error {
    let message = format!("a device token does not allow {what}: use a member of the cluster");
    Error::new(ErrorCode::ForbiddenRights, message)
}
