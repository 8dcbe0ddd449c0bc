//! Runs the calls of a client's sessions.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::Result;

use super::client::Client;
use crate::protocol::reply::Body;
use crate::protocol::{Empty, Reply, SessionCall};
use crate::session::HostedSession;

/// The timeout of a call is that of its session's options.
pub(super) async fn handle(
    client: &Arc<Client>,
    mut call: SessionCall,
    _timeout: Option<Duration>,
) -> Result<Reply> {
    let is_new = call.session == 0;
    let session = match is_new {
        true => Arc::new(HostedSession::new(&client.local, call.start.take().unwrap_or_default())?),
        false => client.get::<HostedSession>(call.session)?,
    };
    // The token comes first, so that a drain either waits for this call or refuses it.
    let shutdown_delay = session.begins_work(&call).then(|| client.delay_shutdown());
    if shutdown_delay.is_some() && client.is_draining() {
        return Ok(Body::Moved(Empty {}).into());
    }
    let callbacks = call.callbacks.take().map(|set| client.callbacks(set)).transpose()?;
    let (mut reply, stream) = session.call(call, callbacks, shutdown_delay.clone()).await?;
    if let Some(stream) = stream {
        let cursor = client.cursor(stream).await;
        reply.body = Some(cursor.map_or_else(|error| Body::Error((&error).into()), Body::Cursor));
    }
    // This comes last, so that a cancelled call leaves no object behind.
    if is_new {
        reply.created = client.insert(session);
    }
    Ok(reply)
}
