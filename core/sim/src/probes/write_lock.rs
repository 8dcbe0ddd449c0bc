//! On a healthy cluster every IMMEDIATE transaction gets the write lock and commits, and a holder
//! that is unreachable loses the lock within 3 s (`docs/transactions.md`).

use std::thread::scope;
use std::time::Duration;

use tokio::time::sleep;

use super::liveness::{self, BOUND};
use crate::identity::name;
use crate::trace::{broken, note, require};
use crate::workloads::{Client, counter};
use crate::world::world;
use crate::{kernel, rng};

/// The 3 s, measured by the slowest clock.
const RELEASE_TIME: Duration = Duration::from_millis(3160);

/// Runs two IMMEDIATE transactions and a single write on every node, all at once. No fault may be
/// active or recent.
pub fn check_commits() {
    note!("ALL NODES COMPETE FOR THE WRITE LOCK");
    scope(|threads| {
        for machine in world().all() {
            threads.spawn(move || check_commits_on(machine));
        }
    });
    world().count("lock-checks");
}

fn check_commits_on(machine: usize) {
    let result = world().call(machine, BOUND * 2, move |node| async move {
        let client = &Client::new(machine, node);
        let pause = || async { sleep(rng::millis(0..=50) + world().plan.latency * 2).await };
        let (first, second, _) = tokio::join!(
            counter::increment_with_lock(client, BOUND, pause()),
            counter::increment_with_lock(client, BOUND, pause()),
            async {
                pause().await;
                counter::increment(client).await
            },
        );
        first.and(second)
    });
    let result = result.unwrap_or_else(|| broken!("a transaction on {} hangs", name(machine)));
    if let Err(error) = result {
        broken!("a transaction on {} fails with {}: {error}", name(machine), error.code())
    }
}

/// Checks that `writer` can write in time, given that the holder has just become unreachable and
/// the cluster is otherwise idle. If that `needs_election`, only the liveness bound applies,
/// because votes can split any number of times.
pub fn check_released(writer: usize, needs_election: bool) {
    let (began, plan) = (kernel::now(), &world().plan);
    liveness::retry_until(writer, BOUND, |machine, node| async move {
        counter::increment(&Client::new(machine, node)).await
    });
    let waited = kernel::now() - began;
    // Allow for the write itself, and for a retry after its timeout.
    let allowance = (plan.latency + plan.sync + plan.apply) * 12 + Duration::from_millis(100);
    require!(
        needs_election || waited <= RELEASE_TIME + allowance,
        "{} waited {waited:.3?} for an unreachable holder",
        name(writer)
    );
}
