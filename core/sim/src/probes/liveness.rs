//! After all faults are repaired, every node serves again within a bound, with no help except
//! process restarts (Alpern and Schneider, "Defining Liveness", 1985; `docs/guides/operations.md`).

use std::time::Duration;

use quorumlite::Node;

use crate::identity::name;
use crate::kernel;
use crate::trace::{broken, require};
use crate::workloads::{self, jobs};
use crate::world::world;

/// Covers TCP backoff, a retry after `open` times out, and a long statement after a restart.
pub const BOUND: Duration = Duration::from_secs(45);

/// Checks that each node serves a write and a linearizable read.
pub fn check() {
    check_on(&world().all().collect::<Vec<_>>());
}

/// Like [`check`], for `machines` only.
pub fn check_on(machines: &[usize]) {
    let deadline = kernel::now() + BOUND;
    for machine in machines {
        retry_until(*machine, deadline.saturating_sub(kernel::now()), workloads::probe);
    }
}

/// Checks that each dial-out replica serves, and that its outbox has delivered every write.
pub fn check_devices() {
    for device in world().devices() {
        retry_until(device, BOUND, workloads::probe);
        retry_until(device, BOUND, workloads::outbox::verify);
    }
    for device in world().token_devices() {
        retry_until(device, BOUND, workloads::tokens::flush);
    }
    for device in world().token_devices() {
        retry_until(device, BOUND, workloads::tokens::verify);
    }
    let devices = world().devices().chain(world().token_devices());
    let rejected: Vec<_> =
        devices.flat_map(|device| retry_until(device, BOUND, jobs::verify_reports)).collect();
    if let Some(audit) = retry_until(world().leader(), BOUND, jobs::read_audit) {
        jobs::verify(&audit, &rejected);
    }
}

/// Checks that no call hangs.
pub fn check_calls_end() {
    let is_idle = |machine| world().machine(machine).running.as_ref().is_some_and(|r| r.is_idle);
    let have_ended = world().wait_until(BOUND, || world().every_machine().all(is_idle));
    require!(have_ended, "some calls hang: {}", statuses());
}

/// Retries `work` on `machine` until it returns a value, which must happen within `bound`.
pub fn retry_until<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
    machine: usize,
    bound: Duration,
    work: fn(usize, Node) -> F,
) -> T {
    // Verifying all workloads takes dozens of round trips in a row.
    let attempt = bound.min(BOUND / 3 + world().plan.latency * 100);
    let mut result = None;
    world().wait_until(bound, || {
        result = world().call(machine, attempt, move |node| work(machine, node)).flatten();
        result.is_some()
    });
    result.unwrap_or_else(|| broken!("{} does not serve: {}", name(machine), statuses()))
}

fn statuses() -> String {
    let of = |machine| match world().status(machine) {
        None => format!("{} is not open", name(machine)),
        Some(status) => format!(
            "{} is {} in term {}, has applied {} of {}",
            status.node_id, status.state, status.term, status.applied_index, status.last_log_index
        ),
    };
    world().every_machine().map(of).collect::<Vec<_>>().join("; ")
}
