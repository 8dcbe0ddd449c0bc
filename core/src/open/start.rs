//! Starts the node in a locked directory, with its servers for HTTP and for other processes.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, DataDirectory, Slot, has_accepted_import};
use tokio_util::sync::CancellationToken;

use crate::api::backup::{Scratch, log_load_warnings};
use crate::api::http::BoundServer;
use crate::backend::Backend;
use crate::ipc::protocol::{OptionDigest, Owner};
use crate::local::LocalNode;
use crate::server;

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
        Some(address) => Some(BoundServer::bind(&address, config.http_options(), member).await?),
        None => None,
    };
    let url = http.as_ref().map(|http| http.url.clone());
    let had_imported = has_accepted_import(config.dir());
    let core = ClusterCore::open(config, directory, url, deadline, abandoned.cancelled()).await?;
    let node = LocalNode::weak(core.clone(), slot, config);
    let dir = config.dir().to_owned();
    _ = env::blocking::run(move || Scratch::remove_abandoned(&dir)).await;
    let has_just_imported = !had_imported && core.is_founder() && has_accepted_import(config.dir());
    // The warnings are skipped while the node replays its log, because they would wait for that.
    if has_just_imported && !core.replica.is_behind() {
        log_load_warnings(&Backend::direct(node.clone())).await;
    }
    let owner = describe(&core, &node, config, http.as_ref().map_or(0, |http| http.port));
    if let Some(http) = http {
        http.start(&core, &node);
    }
    server::start(&core, config, node, owner);
    Ok(core)
}

fn describe(core: &ClusterCore, node: &LocalNode, config: &Config, http_port: u16) -> Owner {
    let identity = &core.replica.identity;
    let digests = core.option_digests().into_iter();
    Owner {
        pid: std::process::id(),
        node_id: core.replica.node_id().to_owned(),
        cluster_id: identity.cluster_hex(),
        directory_id: identity.directory_id().to_vec(),
        options: digests.map(|(name, sha256)| OptionDigest { name: name.into(), sha256 }).collect(),
        cluster_port: core.port().into(),
        http_port: http_port.into(),
        is_dial_out: node.is_dial_out(),
        has_token: node.has_token(),
        settings: node.settings().to_bits(),
        database: node.default_database(),
        // A client that took over with them would keep an exclusive owner from restarting.
        node_options: config.may_be_client().then(|| config.node_options()),
    }
}
