//! Starts the node in a locked directory, with its servers for HTTP and for other processes.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, DataDirectory, Slot};
use tokio_util::sync::CancellationToken;

use crate::backup::log_load_warnings;
use crate::http::BoundServer;
use crate::local::{LocalNode, ReadOptions, WriteOptions};
use crate::protocol::{OptionDigest, Owner};
use crate::server;

/// The settings in which rqlite's defaults differ from ours, with its values.
const RQLITE_DEFAULTS: [(&str, i64); 3] = [("foreign_keys", 0), ("dqs_dml", 1), ("dqs_ddl", 1)];

/// Starts the node and its listeners, unless `abandoned` is cancelled first.
pub(super) async fn start(
    config: &Config,
    directory: DataDirectory,
    slot: Slot,
    deadline: Instant,
    abandoned: &CancellationToken,
) -> Result<Arc<ClusterCore>> {
    // Bind first, so that invalid options fail before the node joins or bootstraps a cluster.
    let member = config.advertise.as_deref().or(config.listen.as_deref());
    let http = match config.http_bind_address() {
        Some(address) => Some(BoundServer::bind(&address, config.http.clone(), member).await?),
        None => None,
    };
    let url = http.as_ref().map(|http| http.url.clone());
    let core = ClusterCore::open(config, directory, url, deadline, abandoned.cancelled()).await?;
    let node = LocalNode::weak(core.clone(), slot, config);
    // No client may write before the settings are in effect.
    if config.rqlite_defaults
        && let Err(error) = set_rqlite_defaults(&node).await
        // A quarantined replica cannot read its settings, and must open to be repaired.
        && core.consensus.database().health().check_sound().is_ok()
    {
        core.shutdown().await;
        return Err(error.context("cannot set rqlite_defaults"));
    }
    // A restarted node may still be replaying its log, which the check would wait for.
    if config.boot.is_some() && !core.replica.is_behind() {
        log_load_warnings(&node).await;
    }
    let owner = describe(&core, config, http.as_ref().map_or(0, |http| http.port));
    if let Some(http) = http {
        http.start(&core, &node);
    }
    server::start(&core, config, node, owner);
    Ok(core)
}

fn describe(core: &ClusterCore, config: &Config, http_port: u16) -> Owner {
    let identity = &core.replica.identity;
    let digests = config.digests().into_iter();
    Owner {
        pid: std::process::id(),
        node_id: core.replica.node_id().to_owned(),
        cluster_id: identity.cluster_hex(),
        directory_id: identity.directory_id().unwrap_or_default().to_vec(),
        options: digests.map(|(name, sha256)| OptionDigest { name: name.into(), sha256 }).collect(),
        cluster_port: core.port().into(),
        http_port: http_port.into(),
        is_dial_out: core.replica.is_dial_out(),
    }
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
