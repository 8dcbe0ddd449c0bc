//! Faults of dial-out replicas. They run in addition to the faults of the members.

use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::Observed;
use quorumlite::{Consistency, Node};

use super::processes::{keep_down, pause_during, suspend};
use super::{FAULTS, fault_duration, links, snapshots};
use crate::identity::name;
use crate::probes::liveness;
use crate::rng;
use crate::trace::{note, require};
use crate::workloads::{Client, tokens};
use crate::world::{EventFilter, world};

/// How long a fault waits for the moment that it aims at.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Lets the devices that wait for a token start.
pub fn issue_tokens() {
    for device in world().token_devices() {
        if world().machine(device).token.is_none() {
            let token = liveness::retry_until(world().leader(), liveness::BOUND, tokens::issue);
            world().machine(device).token = Some(token);
        }
    }
}

/// Cuts the power of `device` while commits arrive. It starts offline, and must read its databases.
pub fn restart_offline(device: usize) {
    world().wait_until(TIMEOUT, || world().machine(device).has_opened);
    world().wait_for_event(|what| matches!(what, Observed::Committed { .. }), TIMEOUT);
    sleep(rng::up_to(world().plan.latency * 3 + world().plan.sync * 4));
    cut_power_and_read(device);
}

fn cut_power_and_read(device: usize) {
    links::isolate_during(device, || {
        keep_down(&[device], true, || ());
        // Without its first copy, it cannot open offline.
        if !world().machine(device).has_opened {
            return;
        }
        world().wait_until(liveness::BOUND, || world().status(device).is_some());
        let read = || world().call(device, TIMEOUT, move |node| read_locally(device, node));
        let is_readable = world().wait_until(TIMEOUT * 3, || read().flatten().is_some());
        require!(is_readable, "{} cannot read offline after a power cut", name(device));
        world().count("offline-restarts");
    });
}

async fn read_locally(device: usize, node: Node) -> Option<()> {
    if world().has_token(device) {
        return tokens::read_locally(device, node).await;
    }
    let client = Client::new(device, node);
    client.read("SELECT count(*) FROM sqlite_schema", Consistency::Session).await.map(drop)
}

/// Injects a few faults on `device`, and repairs them.
pub fn run(device: usize) {
    // Otherwise a fault may interrupt the first copy.
    if !rng::one_in(4) {
        world().wait_until(TIMEOUT, || world().machine(device).has_opened);
    }
    for _ in 0..rng::within(1..=3) {
        sleep(rng::millis(0..=700));
        let _shared = FAULTS.read();
        inject(device);
        world().count("device-faults");
    }
}

fn inject(device: usize) {
    let wait = || sleep(fault_duration() / 2);
    let after = |moment: EventFilter| {
        world().wait_for_event(moment, TIMEOUT);
        sleep(rng::up_to(world().plan.sync * rng::pick(&[0, 3, 10])));
    };
    // An acknowledgement is likely to be in flight just after a commit.
    after(|what| matches!(what, Observed::Committed { .. }));
    match rng::below(9) {
        0 => restart_offline(device),
        1 | 2 => keep_down(&[device], rng::one_in(2), wait),
        3 => links::isolate_during(device, wait),
        4 => pause_during(device, wait),
        5 => suspend(device),
        6 | 7 => {
            note!("FAULT the connection of {} is reset", name(device));
            world().network.reset(device);
        }
        _ => {
            keep_down(&[device], rng::one_in(2), snapshots::overflow);
            after(|what| matches!(what, Observed::Installing { .. }));
            if rng::one_in(2) {
                cut_power_and_read(device);
            }
        }
    }
}
