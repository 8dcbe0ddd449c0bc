//! Detects that this node was removed.
//!
//! The leader sends nothing to a removed node. But each ping response says whether the sender is in
//! the committed membership, so a node without a leader pings the others.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;

use super::service::MembershipService;

/// The interval of checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks for removal until the node stops.
pub(crate) fn start(service: &Arc<MembershipService>) {
    let weak = Arc::downgrade(service);
    env::spawn(async move {
        while let Some(service) =
            weak.upgrade().filter(|service| service.replica.stopped().is_none())
        {
            if service.consensus.leadership.leader().is_none()
                && service.replica.removed().is_none()
            {
                service.peers.poll_membership().await;
            }
            let resumed = service.replica.client.resumed();
            drop(service);
            env::sleep(POLL_INTERVAL).await;
            resumed.await;
        }
    });
}
