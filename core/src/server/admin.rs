//! Serves a client's calls for status, events and administration.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::events::EventStream;
use quorumlite_cluster::codec::malformed;

use super::client::Client;
use crate::api::node::Node;
use crate::backend::Request;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{AdminCall, Records, Reply, unsupported};
use crate::local::LocalNode;

pub(super) async fn handle(
    client: &Arc<Client>,
    call: AdminCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let node = &client.node;
    let mut created = 0;
    let body = match call.call.ok_or_else(unsupported)? {
        Call::Status(_) => Some(Body::Records(Records::of([node.status()?]))),
        Call::Metrics(_) => Some(Body::Text(node.metrics_text()?)),
        Call::Events(_) => {
            created = client.insert(Arc::new(node.events()?));
            None
        }
        Call::NextEvent(id) => {
            let events = client.get::<EventStream>(id)?;
            events.next().await.map(|event| Body::Event(event.into()))
        }
        Call::Console(port) => {
            let port = u16::try_from(port).map_err(|_| malformed("the console's port"))?;
            let console = node.console(port).await?;
            let url = console.url.clone();
            created = client.insert(Arc::new(console));
            Some(Body::Text(url))
        }
        Call::TemporaryFeed(name) => {
            let node = client.local.another_weak();
            created = client.insert(Arc::new(FeedGuard { node, name }));
            None
        }
        call => node.backend.ask(Request::Admin(call, timeout)).await?,
    };
    Ok(Reply { created, body, ..Reply::default() })
}

/// Drops a temporary feed. It has its own handle, because the client's closes on a disconnect.
struct FeedGuard {
    node: LocalNode,
    name: String,
}

impl Drop for FeedGuard {
    fn drop(&mut self) {
        // After a takeover, the client registers the feed with the next owner.
        if self.node.core().is_ok_and(|core| core.servers.stop.is_cancelled()) {
            return;
        }
        let node = Node::new(self.node.clone());
        let feed = std::mem::take(&mut self.name);
        self.node.handle().runtime.spawn(async move {
            let dropped = crate::api::feed::catalog::remove(&node.backend, &feed).await;
            if let Some(error) = dropped.err().filter(|e| e.code() != ErrorCode::ConfigFeedUnknown)
            {
                tracing::warn!(%feed, %error, "cannot drop a temporary feed");
            }
        });
    }
}
