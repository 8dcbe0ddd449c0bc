//! Triggers log purges and snapshot transfers, and interrupts them.

use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::simulation::Observed;

use super::links;
use super::processes::keep_down;
use crate::plan::MAX_LOG_BYTES;
use crate::trace::note;
use crate::workloads::ballast;
use crate::world::{EventFilter, world};
use crate::{kernel, rng};

/// How long a purge, or a snapshot, is waited for.
const TIMEOUT: Duration = Duration::from_secs(4);

pub fn slow_apply() {
    let time = rng::millis(500..=6000);
    note!("FAULT the next entry takes {time:.3?}");
    for machine in world().all() {
        world().machine(machine).next_apply_takes = Some(time);
    }
    sleep(time);
    for machine in world().all() {
        world().machine(machine).next_apply_takes = None;
    }
}

/// Writes more than a log keeps, and waits until the leader has purged some.
pub fn overflow() {
    let leader = world().leader();
    let purged = || world().status(leader).map(|status| status.purged_index);
    let before = purged();
    note!("FAULT writes exceed the log size limit");
    let bytes = MAX_LOG_BYTES as usize * rng::pick(&[5, 5, 5, 5, 5, 6, 6, 12]) / 4;
    world().call(leader, TIMEOUT, move |node| ballast::write(leader, node, bytes));
    world().wait_until(TIMEOUT / 2, || purged() != before);
}

/// Crashes the next node with an event that matches `moment`, within `syncs` syncs after it.
fn crash_after(moment: EventFilter, syncs: usize) {
    if let Some(machine) = world().wait_for_event(moment, TIMEOUT) {
        sleep(rng::up_to(world().plan.sync * syncs as u32));
        keep_down(&[machine], !rng::one_in(4), || sleep(rng::millis(0..=500)));
    }
}

pub fn purge() {
    scope(|threads| {
        if rng::one_in(2) {
            threads.spawn(|| crash_after(|what| matches!(what, Observed::Purged { .. }), 2));
        }
        overflow();
    });
}

pub fn snapshot() {
    let leader = world().leader();
    let Some(away) = rng::order(world().plan.machines).into_iter().find(|other| *other != leader)
    else {
        return;
    };
    if rng::one_in(2) {
        keep_down(&[away], rng::one_in(2), overflow);
    } else {
        scope(|threads| {
            threads.spawn(|| links::isolate(away, rng::millis(1500..=3000)));
            overflow();
        });
    }
    let installs: EventFilter = |what| matches!(what, Observed::Installing { .. });
    let began = kernel::now();
    match rng::below(3) {
        0 => crash_after(installs, 10),
        1 => slow_apply(),
        _ => _ = world().wait_for_event(installs, TIMEOUT),
    }
    note!("REPAIRED snapshot fault after {:.3?}", kernel::now() - began);
}
