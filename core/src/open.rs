//! [`Node::open`]: starts the local node, its HTTP server and its listener for the command line
//! tool.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, Slot};

use crate::backup::log_load_warnings;
use crate::http::BoundServer;
use crate::ipc;
use crate::local::{LocalNode, ReadOptions, WriteOptions};
use crate::node::Node;

/// The settings in which rqlite's defaults differ from ours, with its values.
const RQLITE_DEFAULTS: [(&str, i64); 3] = [("foreign_keys", 0), ("dqs_dml", 1), ("dqs_ddl", 1)];

impl Node {
    /// Opens a data directory: a standalone database, the first node of a cluster, or a node that
    /// joins one. `:memory:` stands for a standalone database without files, which is gone with its
    /// last handle. Returns when the node can serve. Must be called on a tokio runtime, which has
    /// to live as long as the node.
    ///
    /// # Errors
    /// `Config` for invalid options or an unusable directory, `Forbidden` if the cluster rejects
    /// this node, `Unavailable` if it is unreachable, `Corruption` if the directory is damaged.
    pub fn open(config: Config) -> impl Future<Output = Result<Node>> + Send {
        boxed(async move {
            config.validate()?;
            // Spawn a task, so that a half-opened directory is closed even if the caller cancels.
            let (_waiting, waits) = tokio::sync::oneshot::channel::<()>();
            let abandoned = async move { _ = waits.await };
            let opening = env::spawn(async move {
                let starter =
                    move |config, slot, deadline| start(config, slot, deadline, abandoned);
                LocalNode::open(config, starter).await.map(Node::new)
            });
            opening.await.unwrap_or_else(|e| {
                Err(Error::new(
                    ErrorKind::Unavailable,
                    "START_FAILED",
                    format!("opening the node did not complete: {e}"),
                ))
            })
        })
    }
}

/// Starts the node and its listeners, unless `abandoned` completes first.
async fn start(
    config: Config,
    slot: Slot,
    deadline: Instant,
    abandoned: impl Future<Output = ()> + Send,
) -> Result<Arc<ClusterCore>> {
    // Bind first, so that invalid options fail before the node joins or bootstraps a cluster.
    let member = config.advertise.as_deref().or(config.listen.as_deref());
    let server = match &config.http.address {
        Some(address) => Some(BoundServer::bind(address, config.http.clone(), member).await?),
        None => None,
    };
    let http_url = server.as_ref().map(|server| server.url.clone());
    let core = ClusterCore::open(&config, http_url, deadline, abandoned).await?;
    let node = LocalNode::weak(core.clone(), slot, &config);
    // No client may write before the settings are in effect.
    if config.rqlite_defaults
        && let Err(error) = set_rqlite_defaults(&node).await
    {
        core.shutdown().await;
        return Err(error.context("cannot set rqlite_defaults"));
    }
    // A restarted node may still be replaying its log, which the check would wait for.
    if config.boot.is_some() && !core.replica.is_behind() {
        log_load_warnings(&node).await;
    }
    if let Some(server) = server {
        server.start(&core, &node);
    }
    ipc::open(&core, &config, Node::new(node));
    Ok(core)
}

/// Writes only the settings that differ, so that a member can restart without a leader.
async fn set_rqlite_defaults(node: &LocalNode) -> Result<()> {
    let local = ReadOptions { consistency: Some(Consistency::None), ..ReadOptions::default() };
    let mut changes = Vec::new();
    for (name, value) in RQLITE_DEFAULTS {
        let pragma = format!("PRAGMA quorumlite_{name}");
        let current = node.query_with(Statement::from(pragma.as_str()), local.clone()).await?;
        if current.values() != [[Value::Integer(value)]] {
            changes.push(Statement::from(format!("{pragma} = {value}")));
        }
    }
    let results = node.write(changes.into(), WriteOptions::default()).await?;
    if let Some(last) = results.last() {
        node.core()?.replica.wait_applied(last.index, node.deadline(None)).await?;
    }
    Ok(())
}
