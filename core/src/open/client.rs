//! Builds a client's handle from its first connection to the owner.

use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_cluster::config::Config;

use super::takeover::{self, Eligibility};
use crate::api::node::Node;
use crate::backend::Backend;
use crate::ipc::client::{Attachment, Dialer, Link, RemoteNode};
use crate::local::LocalNode;

/// `host` is set only in tests, where this process owns the node but connects through its socket
/// (`Config::through_socket`). It is closed with the client.
pub(super) async fn open(
    config: &Config,
    dialer: Arc<Dialer>,
    link: Link,
    eligibility: Eligibility,
    host: Option<LocalNode>,
) -> Result<Node> {
    let fence = dialer.fence;
    let attachment = Attachment::new(dialer, link);
    let node = RemoteNode::new(attachment.clone(), host, config)?;
    takeover::spawn(config.clone(), attachment, node.pool().mount().clone(), eligibility);
    if let Err(error) = node.refresh_status().await {
        // Closing can fail only if writes are queued.
        _ = node.close().await;
        return Err(error);
    }
    let settings = config.settings();
    Ok(Node::on(Backend::remote(node).with(|sql| {
        sql.fence = fence;
        sql.settings = settings.or(sql.settings);
    })))
}
