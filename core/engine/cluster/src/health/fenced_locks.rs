//! The task with which the leader releases the lock of a `quorumlite run` that is gone.
//!
//! These locks have a ttl of a day, and the leader pings their holders instead. Renewals through
//! the log would keep an idle cluster's backups and devices busy, and would be late behind a long
//! write. A new leader starts its own timeout, so an election alone releases nothing.
//!
//! A wrong decision only restarts the application: the fence rejects the old instance's writes.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_system::leases::{Claim, FENCED_LOCKS};
use quorumlite_transport::CallError;
use tracing::Instrument;

use crate::peers::Peers;
use crate::routing::Caller;
use crate::routing::failover::is_refused;
use crate::writes::Writes;

/// If a timeout ends later by more than this, the leader itself was not running.
const MAX_LATENESS: Duration = Duration::from_millis(500);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(crate) fn start(peers: &Arc<Peers>, writes: &Arc<Writes>) {
    let heartbeat = peers.replica.consensus.timing().heartbeat();
    let mut watch = peers.replica.consensus.leadership.watch_leader();
    let peers = Arc::downgrade(peers);
    let writes = Arc::downgrade(writes);
    let task = async move {
        while let Some((peers, writes)) = peers.upgrade().zip(writes.upgrade())
            && peers.replica.stopped().is_none()
        {
            if !peers.replica.consensus.leadership.is_leader() {
                drop((peers, writes));
                if !watch.state_changed().await {
                    return;
                }
                continue;
            }
            let ages = peers.replica.consensus.system_database().leases();
            let claims: Vec<_> = FENCED_LOCKS.iter().flat_map(|name| ages.claims(name)).collect();
            let checks = claims.iter().map(|claim| release_if_gone(&peers, &writes, claim));
            futures_util::future::join_all(checks).await;
            drop((peers, writes));
            // This shares the wake-ups of the heartbeats.
            env::sleep(env::coalesced_delay(heartbeat)).await;
        }
    };
    env::spawn(task.in_current_span());
}

async fn release_if_gone(peers: &Peers, writes: &Writes, claim: &Claim) {
    let leadership = &peers.replica.consensus.leadership;
    let began = env::now();
    let term = leadership.term();
    let timeout = peers.replica.consensus.timing().lock_holder_timeout();
    let is_gone = match env::timeout(timeout, has_exited(peers, claim)).await {
        Ok(has_exited) => has_exited,
        Err(_) => env::since(began) < timeout + MAX_LATENESS,
    };
    if !is_gone || !leadership.is_leader_with_quorum() || leadership.term() != term {
        return;
    }
    tracing::info!(member = claim.node_id, "releasing the lock of a supervisor that is gone");
    let deadline = env::now() + RELEASE_TIMEOUT;
    if let Err(error) = writes.command(claim.release(), Caller::default(), deadline).await {
        tracing::debug!(%error, "the lock was not released");
    }
}

/// Returns true once the holder's process has certainly ended, and false once its supervisor
/// confirms the claim or the claim has been released.
async fn has_exited(peers: &Peers, claim: &Claim) -> bool {
    let replica = &peers.replica;
    let membership = &peers.replica.consensus.membership;
    let timing = replica.consensus.timing();
    loop {
        let claims = replica.consensus.system_database().leases().claims(&claim.name);
        if replica.stopped().is_some() || claims.iter().all(|now| now.holder != claim.holder) {
            return false;
        }
        let pong = if claim.node_id == replica.node_id() {
            Some(peers.supervisors.add_to(Default::default()))
        } else {
            let holder = membership.others().find(|member| member.node_id == claim.node_id);
            let Some(address) = holder.map(|member| membership.address_of(&member)) else {
                return true;
            };
            let pong =
                peers.try_ping(&address, &claim.node_id, timing.lock_holder_timeout()).await.ok();
            if pong.is_none()
                && let Err(error) = replica.client.hello(&address, timing.heartbeat()).await
                && is_refused(&CallError::into_error(error))
            {
                return true;
            }
            pong
        };
        if pong.is_some_and(|pong| pong.fences.contains(&claim.holder)) {
            return false;
        }
        env::sleep(timing.heartbeat() / 2).await;
    }
}
