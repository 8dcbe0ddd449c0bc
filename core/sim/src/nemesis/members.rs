//! Membership changes and disk replacements.

use std::thread::sleep;
use std::time::Duration;

use quorumlite::VoterPolicy;
use quorumlite::simulation::{self, Observed};
use quorumlite_sim_disk::model::{Disk, Loss};

use super::admin::{TIMEOUT, admin_call, is_healthy};
use super::processes::keep_down;
use super::{FAULTS, fault_duration, links, victim};
use crate::identity::name;
use crate::invariants::invariants;
use crate::plan::MemberFault;
use crate::probes::liveness;
use crate::rng;
use crate::trace::note;
use crate::world::{EventFilter, world};

/// The most entries that Raft sends in one message.
const MAX_APPEND_ENTRIES: usize = 300;

impl MemberFault {
    pub(super) fn inject(self) {
        if !world().is_formed() {
            return;
        }
        match self {
            MemberFault::Removal => remove(),
            MemberFault::Roles => change_role(),
            MemberFault::EmptyDisk => empty_disk(),
            MemberFault::OldDisk => old_disk(),
            MemberFault::BitFlip => super::bit_flips::flip(),
        }
    }
}

pub fn any_machine() -> usize {
    rng::below(world().plan.machines)
}

pub fn transfer_to(machine: usize) {
    let to = name(machine);
    admin_call(any_machine(), &format!("let {to} lead"), |node| async move {
        node.transfer_leadership(&to, Some(TIMEOUT)).await
    });
}

fn remove() {
    let machine = victim();
    let id = name(machine);
    world().machine(machine).may_be_removed = true;
    if rng::one_in(3) {
        admin_call(machine, "leave", |node| async move { node.leave(false, Some(TIMEOUT)).await })
    } else {
        admin_call(any_machine(), &format!("remove {id}"), |node| async move {
            node.remove_member(&id, false, Some(TIMEOUT)).await
        })
    }
}

fn change_role() {
    let id = name(victim());
    match rng::below(5) {
        0 | 1 => admin_call(any_machine(), &format!("demote {id}"), |node| async move {
            node.demote(&id, false, Some(TIMEOUT)).await
        }),
        2 | 3 => admin_call(any_machine(), &format!("promote {id}"), |node| async move {
            node.promote(&id, Some(TIMEOUT)).await
        }),
        _ => admin_call(any_machine(), "keep three voters", |node| async move {
            let policy = VoterPolicy::new(3).replace_after(Duration::from_secs(1));
            node.keep_voters(Some(policy), Some(TIMEOUT)).await
        }),
    }
}

fn swap_disk(machine: usize, other: &mut (Disk, Option<Loss>)) {
    std::mem::swap(&mut world().machine(machine).disk, other);
    invariants().forget(machine);
}

/// Lets the other machines start only when the first has more entries than fit into one message.
pub fn begin_alone() {
    liveness::check_on(&[0]);
    world().call(0, liveness::BOUND, |node| async move {
        let Some(core) = simulation::core(&node) else { return };
        for _ in 0..MAX_APPEND_ENTRIES {
            // The entries are empty, so the log stays too small to be purged.
            _ = core.consensus.log_barrier().await;
        }
    });
    for machine in world().every_machine().skip(1) {
        world().machine(machine).holds -= 1;
    }
}

/// Isolates `machine` for longer than an election takes, as soon as it has the beginning of the
/// log. After [`begin_alone`], the first machine is the only voter there.
fn interrupt_replay(machine: usize) {
    let replays: EventFilter =
        |what| matches!(what, Observed::Appended { entry, .. } if entry.index == 1);
    if world().wait_for_event(replays, TIMEOUT * 3) == Some(machine) {
        world().count("interrupted-replays");
        links::isolate(machine, TIMEOUT);
    }
}

fn empty_disk() {
    if !world().wait_until(TIMEOUT, is_healthy) {
        return;
    }
    let machine = victim();
    let mut other = Default::default();
    keep_down(&[machine], rng::one_in(2), || {
        note!("FAULT {} has lost its disk", name(machine));
        world().count("empty-disks");
        sleep(fault_duration() / 10);
        swap_disk(machine, &mut other);
    });
    if machine == 0 && world().plan.begins_alone() {
        interrupt_replay(machine);
    } else if rng::one_in(3) {
        links::isolate(machine, fault_duration());
    }
    // An operator mounts the old volume by mistake, and later corrects that.
    if rng::one_in(3) && world().wait_until(TIMEOUT, is_healthy) {
        for is_replaced in [true, false] {
            keep_down(&[machine], false, || {
                note!(
                    "FAULT {} has the {} disk",
                    name(machine),
                    if is_replaced { "replaced" } else { "new" }
                );
                world().machine(machine).has_replaced_disk = is_replaced;
                swap_disk(machine, &mut other);
            });
            sleep(fault_duration());
        }
    }
}

/// Puts back a copy of the files, which the node detects, or a snapshot of the disk, which it cannot.
/// No other fault may occur until it has caught up: a rejoin needs a majority without this node, and
/// Raft assumes that members keep acknowledged data.
fn old_disk() {
    let machine = victim();
    let mut copy = Default::default();
    keep_down(&[machine], false, || copy = world().machine(machine).disk.clone());
    sleep(fault_duration());
    let _exclusive = FAULTS.write();
    liveness::check();
    keep_down(&[machine], false, || {
        let others: Vec<_> = world().all().filter(|other| *other != machine).collect();
        liveness::check_on(&others);
        note!("FAULT {} has an old copy of its disk", name(machine));
        world().count("old-disks");
        swap_disk(machine, &mut copy);
        if rng::one_in(2) {
            note!("FAULT the files of {} are copies", name(machine));
            world().count("copied-files");
            world().machine(machine).restored_copies += 1;
        }
    });
    liveness::check();
}
