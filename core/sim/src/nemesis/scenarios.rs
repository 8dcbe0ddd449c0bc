//! Sequences of faults and calls that random timing almost never produces.

use std::sync::mpsc;
use std::thread::scope;
use std::time::Duration;

use quorumlite::Consistency;
use quorumlite::simulation::Observed;

use super::admin::{TIMEOUT, admin_call, is_healthy};
use super::members::{any_machine, transfer_to};
use super::{links, processes};
use crate::identity::name;
use crate::invariants::fresh_reads;
use crate::probes::liveness::BOUND;
use crate::probes::{liveness, write_lock};
use crate::rng;
use crate::trace::note;
use crate::workloads::{self, Client, counter, tally};
use crate::world::{EventFilter, world};

/// A leader does not transfer leadership to a voter whose responses take over 500 ms. It still
/// commits entries with that voter.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(560);

pub(super) fn other_than(machine: usize) -> Option<usize> {
    rng::order(world().plan.machines).into_iter().find(|other| *other != machine)
}

pub(super) fn increment(machine: usize) -> Option<i64> {
    world().call(machine, TIMEOUT * 2, move |node| async move {
        let client = Client::new(machine, node);
        workloads::create_schema(&client).await?;
        counter::increment(&client).await
    })?
}

pub(super) fn read(machine: usize, level: Consistency) {
    world().call(machine, TIMEOUT * 2, move |node| async move {
        let client = Client::new(machine, node);
        workloads::create_schema(&client).await?;
        counter::read(&client, level).await
    });
}

/// Isolates the leader, and reads there as soon as its successor has written. The old leader
/// notices the loss of its quorum less than a second later.
pub fn replace_leader() {
    let leader = world().leader();
    let is_elected: EventFilter = |what| matches!(what, Observed::Voted { is_elected: true, .. });
    links::isolate_during(leader, || {
        let Some(next) = world().wait_for_event(is_elected, TIMEOUT) else { return };
        // A device reports an election too, when it learns of one.
        let is_successor = next != leader && world().all().contains(&next);
        if is_successor && (0..2).any(|_| increment(next).is_some()) {
            world().count("replaced-leaders");
            read(leader, rng::pick(&[Consistency::Acknowledged, Consistency::Linearizable]));
        }
    });
}

/// Transfers leadership to a node that has not applied an acknowledged write, and reads there.
pub fn elect_lagging_node() {
    let leader = world().leader();
    let Some(next) = other_than(leader) else { return };
    let time = rng::millis(500..=3000);
    note!("FAULT the next entry takes {time:.3?} on {}", name(next));
    world().machine(next).next_apply_takes = Some(time);
    increment(leader);
    transfer_to(next);
    read(next, Consistency::Acknowledged);
    world().machine(next).next_apply_takes = None;
}

/// Lets the leader look a write up, and run it only after its successor has been sent the same
/// write.
pub fn delay_batch() {
    let leader = world().leader();
    let writer = any_machine();
    let Some(next) = other_than(leader) else { return };
    let time = rng::millis(rng::pick(&[0..=50, 200..=1500])) + world().plan.latency * 10;
    note!("FAULT the next writes wait {time:.3?} on {}", name(leader));
    world().machine(leader).next_batch_waits = Some(time);
    scope(|threads| {
        threads.spawn(|| {
            world().call(writer, TIMEOUT * 2, move |node| tally::add(writer, node, TIMEOUT))
        });
        if world().wait_until(TIMEOUT, || world().machine(leader).next_batch_waits.is_none()) {
            world().count("late-batches");
            transfer_to(next);
        }
    });
    world().machine(leader).next_batch_waits = None;
}

pub fn run_away() {
    let writer = any_machine();
    let timeout = rng::millis(100..=2000);
    note!("FAULT {} sends a write that runs away", name(writer));
    world().call(writer, TIMEOUT * 2, move |node| tally::run_away(writer, node, timeout));
}

/// Makes the leader of two commit its own removal, usually isolates it just before or after it
/// learns the outcome, and reads there after the remaining node has written. No other fault may be
/// active.
pub fn remove_leader() {
    liveness::check();
    let leader = world().leader();
    let Some(other) = other_than(leader) else { return };
    admin_call(leader, &format!("promote {}", name(other)), move |node| async move {
        node.promote(&name(other), Some(TIMEOUT)).await
    });
    world().machine(leader).may_be_removed = true;
    let set_lag = |lag| world().network.change_link(other, leader, |link| link.lag = lag);
    set_lag(SLOW_ROUND_TRIP.saturating_sub(world().plan.latency * 2));
    let (returned, has_returned) = mpsc::channel();
    scope(|threads| {
        threads.spawn(move || {
            admin_call(leader, "remove itself", move |node| async move {
                node.remove_member(&name(leader), true, Some(TIMEOUT * 2)).await
            });
            _ = returned.send(());
        });
        let is_alone = || world().status(other).is_some_and(|status| status.members.len() == 1);
        if !world().wait_until(TIMEOUT * 2, is_alone) {
            return;
        }
        world().count("removed-leaders");
        let check = || read_on_removed(leader, other);
        match rng::below(3) {
            0 => check(),
            1 => links::isolate_during(leader, check),
            _ => {
                // The next heartbeat response would tell it about its successor.
                _ = has_returned.recv_timeout(TIMEOUT);
                links::isolate_during(leader, check);
            }
        }
    });
    set_lag(Duration::ZERO);
    // The node joins again when it restarts.
    processes::keep_down(&[leader], false, || ());
    liveness::check();
}

fn read_on_removed(removed: usize, remaining: usize) {
    let Some(acknowledged) = (0..5).find_map(|_| increment(remaining)) else { return };
    let read = |level| {
        world().call(removed, TIMEOUT, move |node| async move {
            if let Some(count) = counter::read_locally(&node, level) {
                fresh_reads::check(level, acknowledged, count);
            }
        });
    };
    read(Consistency::Linearizable);
    read(Consistency::Acknowledged);
}

/// Isolates, suspends or stops the holder of the write lock just before its COMMIT, until another
/// node has written. That COMMIT must not overwrite the write. The cluster must be idle.
pub fn interrupt_holder() {
    let holder = rng::below(world().plan.machines);
    let Some(writer) = other_than(holder).filter(|_| is_healthy()) else { return };
    let needs_election = holder == world().leader();
    let (ready, is_ready) = mpsc::channel();
    let before_commit = async move {
        _ = ready.send(());
        tokio::time::sleep(rng::millis(1..=5)).await;
    };
    scope(|threads| {
        threads.spawn(move || {
            world().call(holder, BOUND / 3, move |node| async move {
                let client = Client::new(holder, node);
                _ = counter::increment_with_lock(&client, BOUND / 3, before_commit).await;
            })
        });
        if is_ready.recv_timeout(BOUND / 3).is_err() {
            return;
        }
        world().count("interrupted-holders");
        let write = || write_lock::check_released(writer, needs_election);
        match rng::below(5) {
            0 => processes::keep_down(&[holder], rng::one_in(2), write),
            1 => processes::pause_during(holder, write),
            _ => links::isolate_during(holder, write),
        }
    });
    liveness::check();
}
