//! Answers one request.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};

use super::client::Client;
use super::{admin, writes};
use crate::backend;
use crate::ipc::protocol::request::Body;
use crate::ipc::protocol::{
    Empty, MAX_POLL_MARGIN, MAX_REPLY_BYTES, Reply, Request, admin_call, frame, from_micros,
    outbox_call, reply, unsupported,
};
use crate::options::ReadOptions;

/// Runs `request`, and sends its reply.
pub(super) async fn answer(client: &Arc<Client>, Request { id, timeout_us, body }: Request) {
    let finish = |result: Result<Reply>| {
        // The error of a call that the disconnect interrupted could wrongly deny its effect.
        if id != 0 && !client.ended.ended() {
            client.send_queue.send(encode(result, id));
        }
    };
    let body = match body {
        Some(Body::Cancel(call)) => return client.cancel(call),
        Some(Body::Release(object)) => return client.release(object),
        Some(Body::Disconnect(_)) => return client.disconnect(),
        Some(Body::Ping(_)) => return finish(Ok(Reply::default())),
        Some(body) => body,
        None => return finish(Err(unsupported())),
    };
    let Some(in_flight) = client.drain.admit_call() else {
        return finish(Ok(reply::Body::Moved(Empty {}).into()));
    };
    let is_long_poll = is_long_poll(&body);
    let _in_flight = (!is_long_poll).then_some(in_flight);
    let timeout = timeout_us.map(|micros| from_micros(micros).min(FOREVER));
    let was_resent = matches!(&body, Body::Write(write) if write.resent);
    let handler = AssertUnwindSafe(run(client, body, timeout));
    let work = async move { handler.catch_unwind().await.unwrap_or_else(|_| Err(panicked())) };
    finish(match client.run(id, is_long_poll, &Cancel::child([&client.ended]), work).await {
        Err(error) if was_resent && error.code() == ErrorCode::BusyLimit => {
            Err(error.with_retryable(false).with_effect(Effect::Unknown))
        }
        result => result,
    });
}

fn run(client: &Arc<Client>, body: Body, timeout: Option<Duration>) -> Boxed<'_, Result<Reply>> {
    let node = &client.node.backend;
    match body {
        // The client runs the read itself afterwards.
        Body::Read(read) => boxed(async move {
            let options = ReadOptions { timeout, ..read.options()? };
            node.catch_up(&options, read.after).await.map(|()| Reply::default())
        }),
        Body::Write(call) => boxed(writes::handle(client, call, timeout)),
        Body::Subscription(call) => boxed(async move {
            let call = call.call.ok_or_else(unsupported)?;
            let margin = node.timeout(None).min(MAX_POLL_MARGIN);
            let wait = node.timeout(timeout).saturating_sub(margin);
            let body = node.ask(backend::Request::Subscription(call, Some(wait))).await?;
            Ok(Reply { body, ..Reply::default() })
        }),
        Body::Admin(call) => boxed(admin::handle(client, call, timeout)),
        Body::Outbox(call) => boxed(async move {
            let call = call.call.ok_or_else(unsupported)?;
            let body = node.ask(backend::Request::Outbox(call, timeout)).await?;
            Ok(Reply { body, ..Reply::default() })
        }),
        Body::Cancel(_) | Body::Release(_) | Body::Ping(_) | Body::Disconnect(_) => {
            boxed(async { Err(unsupported()) })
        }
    }
}

/// Whether the call may wait indefinitely, and is repeated with the next owner.
fn is_long_poll(body: &Body) -> bool {
    use admin_call::Call::{NextEvent, WaitForLeader};
    match body {
        Body::Read(_) | Body::Subscription(_) => true,
        Body::Outbox(outbox) => matches!(outbox.call, Some(outbox_call::Call::Flush(_))),
        Body::Admin(admin) => matches!(admin.call, Some(NextEvent(_) | WaitForLeader(_))),
        _ => false,
    }
}

fn encode(result: Result<Reply>, id: u64) -> Vec<u8> {
    let reply = result.unwrap_or_else(|error| reply::Body::Error((&error).into()).into());
    let encoded = frame(&Reply { id, ..reply });
    if encoded.len() <= MAX_REPLY_BYTES {
        return encoded;
    }
    let message = "the results of one call exceed 2 GiB: run fewer statements at once";
    let error = Error::new(ErrorCode::BusyResultTooLarge, message);
    encode(Err(error.with_retryable(false).with_effect(Effect::Unknown)), id)
}

fn panicked() -> Error {
    let message = "the call failed unexpectedly in the process that owns the node; please report \
                   this with that process's log";
    Error::new(ErrorCode::Internal, message).with_retryable(false).with_effect(Effect::Unknown)
}
