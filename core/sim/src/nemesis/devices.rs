//! Faults of dial-out replicas. They run in addition to the faults of the members.

use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::Observed;

use super::processes::{keep_down, pause_during, suspend};
use super::{FAULTS, fault_duration, links, snapshots};
use crate::identity::name;
use crate::rng;
use crate::trace::note;
use crate::world::{EventFilter, world};

/// How long a fault waits for the moment that it aims at.
const TIMEOUT: Duration = Duration::from_secs(3);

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
        0..3 => keep_down(&[device], rng::one_in(2), wait),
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
                keep_down(&[device], true, || ());
            }
        }
    }
}
