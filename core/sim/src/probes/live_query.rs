//! A live query never goes back, and ends with the latest result, across snapshots and repairs too
//! (`docs/guides/changes.md#live-queries`).

use std::time::Duration;

use quorumlite::Node;
use tokio::time::sleep;

use super::liveness::{self, BOUND};
use crate::identity::name;
use crate::plan::Workload;
use crate::trace::require;
use crate::workloads::{self, Client, counter};
use crate::world::world;

const RETRY_DELAY: Duration = Duration::from_millis(200);

fn is_planned() -> bool {
    world().plan.workloads.contains(&Workload::Counter)
}

/// Watches the counter until `node` is closed.
pub async fn run(machine: usize, node: Node) {
    let client = Client::new(machine, node);
    let mut last = 0;
    while is_planned() && client.node.status().is_ok() {
        sleep(RETRY_DELAY).await;
        let Some(()) = workloads::create_schema(&client).await else { continue };
        let Ok(watch) = client.call("watch", client.node.watch(counter::READ, ())).await else {
            continue;
        };
        while let Ok(Some(rows)) = client.call("the next result", watch.next(None)).await {
            let count = workloads::numbers(&rows)[0];
            require!(
                count >= last,
                "{} watches the counter go from {last} to {count}",
                name(machine)
            );
            last = count;
            world().machine(machine).running.as_mut().expect("this process").watched = Some(count);
        }
    }
}

/// Checks that every live query shows one more increment.
pub fn check_all() {
    let increment =
        |machine, node| async move { counter::increment(&Client::new(machine, node)).await };
    let Some(count) = is_planned().then(|| liveness::retry_until(0, BOUND, increment)) else {
        return;
    };
    for machine in world().all_with_devices() {
        let watched =
            || world().machine(machine).running.as_ref().and_then(|running| running.watched);
        let has_arrived = world().wait_until(BOUND, || watched() >= Some(count));
        require!(has_arrived, "{} watches {:?} instead of {count}", name(machine), watched());
    }
}
