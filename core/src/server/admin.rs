//! Serves a client's calls for status, events and administration.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::events::EventStream;
use quorumlite_cluster::consensus::codec::{malformed, policy_from_proto};

use super::client::Client;
use crate::local::LocalNode;
use crate::node::{AdminCommand, Node};
use crate::protocol;
use crate::protocol::admin_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::{AdminCall, ContentHash, Records, Reply, StoredBackups, unsupported};

pub(super) async fn handle(
    client: &Arc<Client>,
    call: AdminCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let (node, mut created) = (&client.node, 0);
    let body = match call.call.ok_or_else(unsupported)? {
        Call::Status(_) => Some(Body::Records(Records::of([node.status()?]))),
        Call::Members(_) => Some(Body::Records(Records::of(node.members().await?))),
        Call::Metrics(_) => Some(Body::Text(node.metrics_text()?)),
        Call::WaitForLeader(_) => Some(Body::Text(node.wait_for_leader(timeout).await?)),
        Call::Command(protocol::AdminCommand { name, node_id, force }) => {
            node.admin(AdminCommand { name, node_id, force }, timeout).await?;
            None
        }
        Call::KeepVoters(call) => {
            node.keep_voters(call.policy.as_ref().map(policy_from_proto), timeout).await?;
            None
        }
        Call::IssueToken(protocol::IssueToken { name, rights, expires_us, databases }) => {
            let expires = expires_us.map(Duration::from_micros);
            Some(Body::Text(
                node.issue_token(&name, rights.parse()?, expires, Some(databases)).await?,
            ))
        }
        Call::RevokeToken(name) => node.revoke_token(&name).await.map(|()| None)?,
        Call::Tokens(_) => Some(Body::Records(Records::of(node.tokens().await?))),
        Call::ContentHash(_) => {
            let content = node.content_hash().await?;
            Some(Body::ContentHash(ContentHash { hash: content.hash, index: content.index }))
        }
        Call::SyncDatabase(_) => node.sync_database().await.map(|()| None)?,
        Call::StoredBackups(_) => node.stored_backups().await?.map(|backups| {
            Body::StoredBackups(StoredBackups {
                backups: backups.into_iter().map(Into::into).collect(),
            })
        }),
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
        // After a handover, the client registers the feed with the next owner.
        if self.node.core().is_ok_and(|core| core.stop_servers.is_cancelled()) {
            return;
        }
        let (node, feed) = (Node::new(self.node.clone()), std::mem::take(&mut self.name));
        self.node.runtime().spawn(async move {
            let dropped = crate::feed::catalog::remove(&node.backend, &feed).await;
            if let Some(error) = dropped.err().filter(|e| e.code() != ErrorCode::ConfigFeedUnknown)
            {
                tracing::warn!(%feed, %error, "cannot drop a temporary feed");
            }
        });
    }
}
