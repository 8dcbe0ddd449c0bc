//! On a healthy cluster every IMMEDIATE transaction gets the write lock and commits. A holder that
//! is unreachable loses the lock within 3 s, and a write that runs away loses it at its timeout
//! (`docs/concepts/transactions.md`).

use std::thread::scope;
use std::time::Duration;

use quorumlite::simulation::ConflictCause;
use tokio::time::sleep;

use super::liveness::{self, BOUND};
use crate::identity::name;
use crate::plan::Workload;
use crate::trace::{broken, note, require};
use crate::workloads::{Client, counter, size_limit, tally};
use crate::world::world;
use crate::{kernel, rng};

/// The 3 s, measured by the slowest clock.
const RELEASE_TIME: Duration = Duration::from_millis(3160);

/// How long the leader takes to give up a write that is stuck.
const STUCK_TIME: Duration = Duration::from_millis(300);

/// The time for a write, and for a retry after its timeout.
fn allowance() -> Duration {
    let plan = &world().plan;
    (plan.latency + plan.sync + plan.apply) * 12 + Duration::from_millis(100)
}

/// Checks that a write that runs away delays the next one until its own timeout, and no longer. The
/// cluster must be idle.
pub fn check_runaway() {
    let [first, second] = [(); 2].map(|()| rng::below(world().plan.machines));
    let began = kernel::now();
    let timeout = Duration::from_secs(1) + allowance();
    scope(|threads| {
        threads.spawn(|| {
            world().call(first, BOUND, move |node| tally::run_away(first, node, timeout))
        });
        std::thread::sleep(rng::up_to(timeout / 2));
        let has_written = world().call(second, BOUND, move |node| tally::add(second, node, BOUND));
        let waited = kernel::now() - began;
        require!(
            has_written == Some(true) && waited <= timeout * 11 / 10 + STUCK_TIME + allowance(),
            "{} waited {waited:.3?} for a write with a timeout of {timeout:.3?}",
            name(second)
        );
    });
    world().count("runaway-writes");
}

/// Runs two IMMEDIATE transactions and a single write on every node, all at once, and a write that
/// exceeds the size limit if there is one. No fault may be active or recent.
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
        let oversized = async {
            if world().plan.workloads.contains(&Workload::SizeLimit) {
                size_limit::exceed(client).await;
            }
        };
        let ((), first, second, _) = tokio::join!(
            oversized,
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
    // These workloads make commits fail on purpose, and so those of the lock's next holders.
    let fails_commits =
        |workload: &Workload| matches!(workload, Workload::Unique | Workload::Locks);
    let may_conflict = world().plan.workloads.iter().any(fails_commits) && !world().is_quiescing();
    if let Err(error) = result
        && !(may_conflict && error.has_cause(ConflictCause::StaleBase))
    {
        broken!("a transaction on {} fails with {}: {error}", name(machine), error.code())
    }
}

/// Checks that `writer` can write in time, given that the holder has just become unreachable and
/// the cluster is otherwise idle. If that `needs_election`, only the liveness bound applies,
/// because votes can split any number of times.
pub fn check_released(writer: usize, needs_election: bool) {
    let began = kernel::now();
    liveness::retry_until(writer, BOUND, |machine, node| async move {
        counter::increment(&Client::new(machine, node)).await
    });
    let waited = kernel::now() - began;
    require!(
        needs_election || waited <= RELEASE_TIME + allowance(),
        "{} waited {waited:.3?} for an unreachable holder",
        name(writer)
    );
}
