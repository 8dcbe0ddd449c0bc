//! Repeated leadership transfers.

use std::time::Duration;

use quorumlite::{ErrorKind, Node};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::TEST_TIMEOUT;

/// Repeatedly transfers leadership for `total` and returns the number of term increases. Runs
/// longer if most transfers failed on a busy machine.
pub async fn move_leadership(nodes: &[Node], every: Duration, total: Duration) -> u64 {
    let term = || nodes.iter().map(|n| n.status().expect("a status").term).max().expect("a node");
    let before = term();
    let end = Instant::now() + total;
    let mut pace = interval(every);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut turn = 0;
    let too_few = || u128::from(term() - before) <= total.as_millis() / every.as_millis() / 4;
    while Instant::now() < end || too_few() && Instant::now() < end + TEST_TIMEOUT {
        pace.tick().await;
        // Send the request to each node in turn, leader or not.
        let asked = &nodes[turn % nodes.len()];
        turn += 1;
        let Some(leader) = asked.status().expect("a status").leader_id else { continue };
        let at = nodes.iter().position(|n| n.status().expect("a status").node_id == leader);
        let next = &nodes[(at.expect("a member leads") + 1) % nodes.len()];
        let next = next.status().expect("a status").node_id;
        if let Err(e) = asked.transfer_leadership(&next, Some(Duration::from_secs(5))).await {
            // A transfer may not complete, or be refused if the target is unreachable. Any other
            // error is a bug.
            let passes = matches!(e.kind(), ErrorKind::Unavailable | ErrorKind::Timeout);
            assert!(passes || e.code().as_str() == "CONFIG_QUORUM", "{e:?}");
        }
    }
    term() - before
}
