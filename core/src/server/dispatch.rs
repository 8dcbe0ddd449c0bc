//! Answers one request, from either kind of connection.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};

use super::client::Client;
use super::{admin, backups, reads, sessions, subscriptions, transactions, writes};
use crate::protocol::request::Body;
use crate::protocol::{
    Empty, MAX_REPLY_BYTES, Read, ReadMode, Reply, Request, admin_call, frame, from_micros,
    outbox_call, reply, subscription_call, unsupported,
};

/// Runs `request`, and passes the frame of its reply to `send`. With `may_block`, a read may run on
/// the polling thread.
pub(super) async fn answer(
    client: &Arc<Client>,
    request: Request,
    may_block: bool,
    send: impl FnOnce(Bytes),
) {
    let Request { id, timeout_us, released, body } = request;
    released.into_iter().for_each(|object| client.release(object));
    let finish = |result: Result<Reply>| {
        // The error of a call that the disconnect interrupted could wrongly deny its effect.
        if id != 0 && !client.ended.ended() {
            send(encode(result, id, client.local.position_upper_bound()));
        }
    };
    let mut body = match body {
        Some(Body::Cancel(call)) => return client.cancel(call),
        Some(Body::CallbackResult(result)) => return client.invocations.complete(result),
        Some(Body::Disconnect(_)) => return client.disconnect(),
        Some(Body::Ping(_)) => return finish(Ok(Reply::default())),
        Some(Body::Pong(_)) => {
            return client.local.client_probe().into_iter().for_each(|probe| probe.answered());
        }
        Some(body) => body,
        None if id == 0 => return,
        None => return finish(Err(unsupported())),
    };
    let Some(in_flight) = client.handover.admit_call() else { return finish(Ok(moved())) };
    let is_long_poll = is_long_poll(&body);
    let _in_flight = (!is_long_poll).then_some(in_flight);
    if !may_block && let Some(read) = attempt(&mut body) {
        read.set_mode(ReadMode::TryInline);
    }
    let timeout = timeout_us.map(|micros| from_micros(micros).min(FOREVER));
    let was_resent = matches!(&body, Body::Write(write) if write.resent);
    let cancel = Cancel::child([&client.ended]);
    let handler = start(client, body, timeout, &cancel);
    let work = async move {
        AssertUnwindSafe(handler).catch_unwind().await.unwrap_or_else(|_| Err(panicked()))
    };
    let result = client.run(id, is_long_poll, &cancel, work).await;
    finish(match result {
        Err(error) if was_resent && error.code() == "BUSY_ATTACHED" => {
            Err(error.with_retryable(false).with_effect(Effect::Unknown))
        }
        result => result,
    });
}

/// The reply to a call that did not start.
pub(super) fn moved() -> Reply {
    reply::Body::Moved(Empty {}).into()
}

/// Runs a call once the replica has reached the client's position.
fn start<'a>(
    client: &'a Arc<Client>,
    mut body: Body,
    timeout: Option<Duration>,
    cancel: &'a Cancel,
) -> Boxed<'a, Result<Reply>> {
    if !client.is_ahead() || !needs_position(client, &body) {
        return route(client, body, timeout, cancel);
    }
    boxed(async move {
        if attempt(&mut body).is_some() {
            return Ok(Reply::default());
        }
        client.catch_up(timeout).await?;
        route(client, body, timeout, cancel).await
    })
}

fn route<'a>(
    client: &'a Arc<Client>,
    body: Body,
    timeout: Option<Duration>,
    cancel: &'a Cancel,
) -> Boxed<'a, Result<Reply>> {
    match body {
        Body::Read(read) => boxed(reads::handle(client, read, timeout, cancel)),
        Body::Fetch(cursor) => boxed(reads::fetch(client, cursor)),
        Body::Write(call) => boxed(writes::handle(client, call, timeout)),
        Body::Subscription(call) => boxed(subscriptions::handle(client, call, timeout)),
        Body::Session(call) => boxed(sessions::handle(client, call, timeout)),
        Body::Transaction(call) => boxed(transactions::handle(client, call, timeout)),
        Body::Admin(call) => boxed(admin::handle(client, call, timeout)),
        Body::Outbox(call) => boxed(async move {
            let call = call.call.ok_or_else(unsupported)?;
            Ok(Reply { body: client.node.outbox().call(call, timeout).await?, ..Reply::default() })
        }),
        Body::Backup(call) => boxed(backups::handle(client, call, timeout)),
        Body::Cancel(_)
        | Body::Ping(_)
        | Body::Pong(_)
        | Body::CallbackResult(_)
        | Body::Disconnect(_) => boxed(async { Err(unsupported()) }),
    }
}

/// The read in `body`, if it is one that the owner may decline.
fn attempt(body: &mut Body) -> Option<&mut Read> {
    let Body::Read(read) = body else { return None };
    matches!(read.mode(), ReadMode::TryInline | ReadMode::TryBlocking).then_some(read)
}

/// Whether the call may wait indefinitely, and is repeated with the next owner.
fn is_long_poll(body: &Body) -> bool {
    use admin_call::Call::{NextEvent, WaitForLeader};
    match body {
        Body::Subscription(_) => true,
        Body::Outbox(outbox) => matches!(outbox.call, Some(outbox_call::Call::Flush(_))),
        Body::Admin(admin) => matches!(admin.call, Some(NextEvent(_) | WaitForLeader(_))),
        _ => false,
    }
}

/// Whether the call must see everything that the client has seen.
fn needs_position(client: &Client, body: &Body) -> bool {
    let level = match body {
        Body::Read(read) => read.consistency.as_deref(),
        Body::Session(call) => match &call.start {
            Some(start) => {
                start.options.as_ref().and_then(|options| options.consistency.as_deref())
            }
            None => return false,
        },
        Body::Transaction(call) => match &call.start {
            Some(options) => options.consistency.as_deref(),
            None => return false,
        },
        Body::Subscription(call) => {
            return matches!(call.call, Some(subscription_call::Call::Watch(_)));
        }
        Body::Backup(_) => None,
        _ => return false,
    };
    level.unwrap_or(client.local.consistency().as_str()) != Consistency::None.as_str()
}

fn encode(result: Result<Reply>, id: u64, position: u64) -> Bytes {
    let reply = result.unwrap_or_else(|error| reply::Body::Error((&error).into()).into());
    let encoded = frame(&Reply { id, position, ..reply });
    if encoded.len() <= MAX_REPLY_BYTES {
        return encoded;
    }
    let message = "the results of one call exceed 2 GiB: run fewer statements at once";
    let error = Error::new(ErrorKind::Busy, "BUSY_RESULT_TOO_LARGE", message);
    encode(Err(error.with_retryable(false).with_effect(Effect::Unknown)), id, position)
}

fn panicked() -> Error {
    let message = "the call failed unexpectedly in the process that owns the node; please report \
                   this with that process's log";
    Error::new(ErrorKind::Unavailable, "INTERNAL", message)
        .with_retryable(false)
        .with_effect(Effect::Unknown)
}
