//! The leader's claims to the addresses of its members.
//!
//! A **claim** is a handshake in which a leader says which member it expects. It keeps an empty node
//! at that address from [creating a cluster](crate::bootstrap::claimed). That node waits only
//! briefly, so the leader repeats the handshake often while the member does not answer.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_transport::Lane;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::peers::Peers;

/// The shortest time from one claim to the next.
const INTERVAL: Duration = Duration::from_millis(200);
/// The timeout of a claim, and so the longest time until the next.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(500);

/// Makes the claims whenever this node leads, until it stops.
pub(crate) fn start(peers: &Arc<Peers>, tracker: &TaskTracker, stop: &CancellationToken) {
    let peers = peers.clone();
    let task = async move {
        let replica = &peers.replica;
        let leadership = &replica.consensus.leadership;
        let mut watch = leadership.watch_leader();
        while replica.stopped().is_none() {
            replica.identity.set_leads(leadership.is_leader_with_quorum());
            if leadership.is_leader() && !replica.has_only_copy() {
                tokio::join!(claim_addresses(&peers), env::sleep(INTERVAL));
                replica.client.resumed().await;
            } else if !watch.state_changed().await {
                break;
            }
        }
        replica.identity.set_leads(false);
    };
    env::spawn_tracked(tracker, stop.clone().run_until_cancelled_owned(task));
}

async fn claim_addresses(peers: &Peers) {
    let replica = &peers.replica;
    let membership = &replica.consensus.membership;
    let mut claims = Vec::new();
    for member in membership.others() {
        let address = membership.address_of(&member);
        let is_connected = replica.client.is_connected(&address, Lane::Control);
        if !is_connected || peers.answer(&member.node_id).is_none() {
            claims.push(async move {
                _ = replica.client.hello_to(&address, Some(&member.node_id), TIMEOUT).await;
            });
        }
    }
    join_all(claims).await;
}
