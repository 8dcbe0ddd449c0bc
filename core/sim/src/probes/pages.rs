//! On a healthy cluster, every node has every database, and the write lock keeps its promises
//! (`docs/guides/existing-applications.md`).

use std::thread::{scope, sleep};
use std::time::Duration;

use super::liveness::{self, BOUND};
use crate::identity::{current_node, name};
use crate::trace::{broken, note, require};
use crate::workloads::pages::{Client, allow};
use crate::world::world;

const THREADS: usize = 3;
const TRANSACTIONS: usize = 8;

/// Checks both databases on every node, and that each node can write.
pub fn check_all() {
    async fn check(database: usize) -> Option<()> {
        let check = move || {
            Client::connect(database)
                .and_then(|client| client.read_and_append().and(client.verify()))
        };
        tokio::task::spawn_blocking(move || allow(check())).await.ok()?
    }
    // The nodes take turns, since their transactions would conflict on a link too slow for read
    // leases.
    for machine in world().all_with_devices() {
        scope(|threads| {
            threads.spawn(|| liveness::retry_until(machine, BOUND, |_, _| check(0)));
            liveness::retry_until(machine, BOUND, |_, _| check(1));
        });
    }
}

/// No fault may be active or recent. On slow links and disks, an early lock is rightly given up.
pub fn check_locks() {
    let plan = &world().plan;
    if plan.latency.max(plan.sync).max(plan.apply) > Duration::from_millis(2) {
        return;
    }
    note!("ALL NODES READ AND THEN WRITE");
    let failures: usize = scope(|threads| {
        let machines = world().all().flat_map(|machine| [machine; THREADS]);
        let all: Vec<_> =
            machines.map(|machine| threads.spawn(move || on(machine, compete))).collect();
        all.into_iter().map(|thread| thread.join().expect("it does not panic")).sum()
    });
    let total = plan.machines * THREADS * TRANSACTIONS;
    // A quarter as many readers begin with the same statement, and each may spoil one prediction.
    require!(failures * 4 <= total, "{failures} of {total} transactions have failed");

    note!("A READER HAS AN EARLY LOCK");
    scope(|threads| {
        threads.spawn(|| {
            on(0, |client| client.read_and_append().and(client.read(|_| sleep(BOUND / 3))).is_ok())
        });
        sleep(Duration::from_secs(2));
        let has_written = on(plan.machines - 1, |client| client.read_and_append().is_ok());
        require!(has_written, "a reader keeps the write lock from a writer");
    });
}

/// Returns how many transactions have failed. Meanwhile, no read may see what the file lacks.
fn compete(client: &Client) -> usize {
    let check = |position| {
        let in_file = allow(client.position_in_file()).unwrap_or(position);
        require!(position <= in_file, "{} reads {position} before it is committed", current_node());
    };
    let mut failures = 0;
    for round in 0..TRANSACTIONS {
        failures += usize::from(allow(client.read_and_append()).is_none());
        if round % 4 == 3 {
            allow(client.read(check));
        }
    }
    failures
}

fn on<T: Send + 'static>(machine: usize, work: fn(&Client) -> T) -> T {
    let run = move |_| async move {
        tokio::task::spawn_blocking(move || Client::connect(0).map(|client| work(&client))).await
    };
    match world().call(machine, BOUND * 2, run) {
        Some(Ok(Ok(result))) => result,
        _ => broken!("a connection on {} fails or hangs", name(machine)),
    }
}
