//! Network faults.

use std::thread::sleep;
use std::time::Duration;

use super::{fault_duration, names, victim, victims};
use crate::identity::name;
use crate::network::Link;
use crate::rng;
use crate::trace::note;
use crate::world::world;

/// Applies `degrade` to the links selected by `hit` (from, to), and `repair` after `meanwhile`.
fn degrade_links(
    what: String,
    meanwhile: impl FnOnce(),
    hit: impl Fn(usize, usize) -> bool,
    degrade: impl Fn(&mut Link),
    repair: impl Fn(&mut Link),
) {
    let change_all = |change: &dyn Fn(&mut Link)| {
        for from in world().every_machine() {
            for to in world().every_machine().filter(|to| *to != from && hit(from, *to)) {
                world().network.change_link(from, to, change);
            }
        }
    };
    note!("FAULT {what}");
    change_all(&degrade);
    meanwhile();
    change_all(&repair);
    note!("REPAIRED {what}");
}

fn wait() {
    sleep(fault_duration());
}

fn cut(what: String, meanwhile: impl FnOnce(), hit: impl Fn(usize, usize) -> bool) {
    degrade_links(what, meanwhile, hit, |link| link.cuts += 1, |link| link.cuts -= 1);
}

/// Like [`degrade_links`], for all links of some machines.
fn degrade_some(what: String, degrade: impl Fn(&mut Link), repair: impl Fn(&mut Link)) {
    let machines = victims();
    let hit = |from, to| machines.contains(&from) || machines.contains(&to);
    degrade_links(format!("{what} around {}", names(&machines)), wait, hit, degrade, repair);
}

pub fn isolate(machine: usize, time: Duration) {
    isolate_during(machine, || sleep(time));
}

pub fn isolate_during(machine: usize, meanwhile: impl FnOnce()) {
    cut(format!("{} is isolated", name(machine)), meanwhile, |from, to| {
        from == machine || to == machine
    });
}

/// Keeps a leader from replicating its log, while it still answers the requests of other nodes.
pub fn block_outgoing_during(machine: usize, meanwhile: impl FnOnce()) {
    let what = format!("the connections that {} has opened are cut", name(machine));
    let set = |is_blocked| move |link: &mut Link| link.blocks_outgoing = is_blocked;
    degrade_links(what, meanwhile, |from, _| from == machine, set(true), set(false));
}

pub fn partition() {
    let all = rng::order(world().plan.machines);
    let (these, those) = all.split_at(all.len() / 2);
    let what = format!("partition {} | {}", names(these), names(those));
    cut(what, wait, |from, to| these.contains(&from) != these.contains(&to));
}

pub fn one_way() {
    let machine = victim();
    if rng::one_in(2) {
        mute_during(machine, wait)
    } else {
        cut(format!("{} cannot receive", name(machine)), wait, |_, to| to == machine)
    }
}

pub fn mute_during(machine: usize, meanwhile: impl FnOnce()) {
    cut(format!("{} cannot send", name(machine)), meanwhile, |from, _| from == machine);
}

pub fn bridge() {
    let all = rng::order(world().plan.machines);
    let (these, those) = all[1..].split_at((all.len() - 1) / 2);
    let what = format!("only {} reaches both {} and {}", name(all[0]), names(these), names(those));
    let apart = |from, to| these.contains(&from) && those.contains(&to);
    cut(what, wait, |from, to| apart(from, to) || apart(to, from));
}

pub fn delay() {
    let delay = rng::millis(0..=500);
    let what = format!("delays of up to {delay:.0?}");
    degrade_some(what, |link| link.delay = delay, |link| link.delay = Duration::ZERO);
}

pub fn drop_packets() {
    let every = rng::pick(&[2, 5, 20]);
    let what = format!("one packet in {every} is lost");
    degrade_some(what, |link| link.drops = Some(every), |link| link.drops = None);
}

/// Which of a machine's packets a fault affects.
#[derive(Debug, Clone, Copy)]
pub enum Direction {
    Sent,
    Received,
    Both,
}

pub fn limit_packets() {
    let direction = rng::pick(&[Direction::Sent, Direction::Received, Direction::Both]);
    limit_packets_during(victim(), direction, rng::pick(&[200, 500, 1400]), wait);
}

/// The links of `machine` lose every packet of more than `bytes` bytes.
pub fn limit_packets_during(
    machine: usize,
    direction: Direction,
    bytes: usize,
    meanwhile: impl FnOnce(),
) {
    let what = format!("{} loses packets above {bytes} bytes ({direction:?})", name(machine));
    let hit = |from: usize, to: usize| match direction {
        Direction::Sent => from == machine,
        Direction::Received => to == machine,
        Direction::Both => from == machine || to == machine,
    };
    let set = |max_packet: Option<usize>| move |link: &mut Link| link.max_packet = max_packet;
    world().count("packet-limits");
    degrade_links(what, meanwhile, hit, set(Some(bytes)), set(None));
}

pub fn duplicate() {
    let every = rng::pick(&[1, 3, 10]);
    let what = format!("one message in {every} arrives twice");
    degrade_some(what, |link| link.repeats = Some(every), |link| link.repeats = None);
}

pub fn slow_down() {
    let rate = rng::pick(&[8_000, 100_000, 1_000_000]);
    degrade_some(format!("{rate} bytes a second"), |link| link.rate = Some(rate), Link::speed_up);
}

pub fn reset() {
    for _ in 0..rng::within(1..=5) {
        let appends = |what: &_| matches!(what, quorumlite::simulation::Observed::Appended { .. });
        // A request is likely to be in flight just after an append.
        world().wait_for_event(appends, rng::millis(0..=300));
        let machine = victim();
        note!("FAULT the connections of {} are reset", name(machine));
        world().network.reset(machine);
    }
}
