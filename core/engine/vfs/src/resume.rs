//! Takes a commit to the next owner of the node, after the last one has ended without answering.
//!
//! The cluster crate's `links/takeover.rs` has the node's side.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Resume};

use crate::client::{Client, RETRY_INTERVAL, is_node_gone};
use crate::mount::Mount;

/// Sends `request` until an owner answers it, for up to `timeout`. The node had `applied` that log
/// index before the first attempt.
pub(crate) fn resume(
    mount: &Mount,
    mut request: Resume,
    applied: u64,
    timeout: Duration,
) -> Result<Reply> {
    let deadline = env::now() + timeout;
    loop {
        let mut client = Client::default();
        let connected = client.connect(|| mount.connect());
        let reply = connected.and_then(|()| client.call(Call::Resume(request.clone()), timeout));
        let Err(error) = reply else { return reply };
        if error.effect() == Effect::Unknown {
            request.sent_after = Some(applied);
        }
        if is_node_gone(&error) && env::now() < deadline {
            env::block_for(RETRY_INTERVAL);
            continue;
        }
        // Only the node can say that an earlier attempt has had no effect.
        let is_answer = client.is_connected();
        if request.sent_after.is_some() && !is_answer && error.effect() == Effect::None {
            let error = error.context("the commit may still take effect");
            return Err(error.with_effect(Effect::Unknown));
        }
        return Err(error);
    }
}
