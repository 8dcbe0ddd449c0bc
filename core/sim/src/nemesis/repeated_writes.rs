//! Network faults while only the flags are written. On a busy database, all writers soon wait for
//! one commit or one lock, so few calls meet a node that is cut off and does not know it yet.

use std::thread::{scope, sleep};
use std::time::Duration;

use super::links::{self, Direction};
use super::members::any_machine;
use super::victim;
use crate::probes::liveness::{self, BOUND};
use crate::trace::note;
use crate::workloads::flags::{self, Goal, Schedule};
use crate::world::world;
use crate::{kernel, rng};

const FAULTS: usize = 2;
/// How long the clients have to open their connections.
const PREPARATION_TIME: Duration = Duration::from_millis(400);
/// A fault ends sooner if all goals are reached.
const FAULT_TIME: Duration = Duration::from_secs(3);

pub fn disturb_repeated_writes() {
    note!("ALL NODES REPEAT WRITES");
    liveness::retry_until(world().leader(), BOUND, flags::create_databases);
    for _ in 0..FAULTS {
        write_during_fault();
        liveness::check();
    }
    liveness::retry_until(world().leader(), BOUND, flags::verify);
}

fn write_during_fault() {
    let start = kernel::now() + PREPARATION_TIME;
    let goals = flags::DATABASES.map(Goal::next);
    scope(|threads| {
        for goal in &goals {
            let never_waits = any_machine();
            for machine in world().all() {
                let waits = machine != never_waits && rng::one_in(2);
                let schedule = Schedule { start, end: start + FAULT_TIME, waits };
                let goal = goal.clone();
                let client = move |node| flags::pursue(machine, node, goal, schedule);
                threads.spawn(move || world().call(machine, BOUND, client));
            }
        }
        sleep(PREPARATION_TIME);
        let wait = || {
            world().wait_until(FAULT_TIME, || goals.iter().all(Goal::is_reached));
            sleep(rng::millis(0..=300));
        };
        if rng::one_in(2) {
            links::isolate_during(victim(), wait);
        } else {
            links::limit_packets_during(victim(), Direction::Sent, 1400, wait);
        }
    });
}
