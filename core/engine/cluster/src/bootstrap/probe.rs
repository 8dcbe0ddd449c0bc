//! Checks the `join` and `peers` options of a client, which does not start a node of its own.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_transport::srv::is_service;
use quorumlite_transport::{CallError, Client, Tls};

use crate::config::Config;
use crate::directory::{StoredIdentity, unhex};
use crate::identity::Identity;
use quorumlite_base::random::random_node_id;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the answers from the addresses in `join` and `peers` show that the node `node_id` is in
/// their cluster already. Service names are not resolved.
///
/// # Errors
/// `FORBIDDEN_CLUSTER` if one of them is not in the cluster with this hexadecimal ID.
pub async fn check_same_cluster(config: &Config, node_id: &str, cluster_id: &str) -> Result<bool> {
    // Only the owner knows which authorities the device still trusts.
    if config.parsed_token()?.is_some() {
        return Ok(false);
    }
    // Under the node's own name, disconnecting would end its leases of write locks.
    let cluster_id = unhex(cluster_id);
    let stored = StoredIdentity { node_id: random_node_id()?, cluster_id, ..Default::default() };
    let identity = Arc::new(Identity::new(stored, None, config, Vec::new()));
    let client = Client::new(Tls::from_config(&config.security()?)?, identity);
    let mut hellos = Vec::new();
    for address in config.join.iter().chain(&config.peers).filter(|a| !is_service(a)) {
        hellos.push(client.hello(address, PROBE_TIMEOUT.min(config.timeout)));
    }
    let answers = join_all(hellos).await;
    client.shutdown().await;
    let mut members = Vec::new();
    for answer in answers {
        match answer.map_err(CallError::into_error) {
            Ok(peer) if peer.cluster_id == cluster_id => members.push(peer.node_id),
            Err(error) if error.code() == ErrorCode::ForbiddenCluster => return Err(error),
            _ => {}
        }
    }
    let have_all_answered = members.len() == config.join.len() + config.peers.len();
    Ok(have_all_answered || members.iter().any(|member| member != node_id))
}
