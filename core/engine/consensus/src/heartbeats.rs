//! The leader's heartbeat timer.
//!
//! openraft's own timer is off. This one shares its wake-ups with the node's other timers, and does
//! not wake an idle node that has no other members.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::env;

use crate::instance::Raft;
use crate::leadership::is_single_node_leader;
use crate::read::freshness::Freshness;

/// Sends heartbeats and updates `freshness` while this node leads. Returns when Raft has stopped.
pub(crate) async fn run(raft: Raft, freshness: Arc<Freshness>, interval: Duration) {
    let note_freshness = || freshness.lead(&raft.metrics().borrow_watched());
    let mut server = raft.server_changes();
    loop {
        let (is_leader, is_alone) = {
            let now = server.borrow_and_update();
            (now.state == ServerState::Leader, is_single_node_leader(&now))
        };
        note_freshness();
        let lead = async {
            let mut metrics = raft.metrics();
            while is_alone && metrics.changed().await.is_ok() {
                note_freshness();
                // They change several times with every write.
                env::sleep(interval).await;
            }
            while raft.trigger().heartbeat().await.is_ok() {
                env::sleep(env::coalesced_delay(interval)).await;
                note_freshness();
            }
        };
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() { return },
            () = lead, if is_leader => return,
        }
    }
}
