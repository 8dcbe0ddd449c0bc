//! Fault injection. Each fault is a function that breaks something, waits, and repairs it.

mod admin;
mod bit_flips;
mod devices;
mod handover;
mod links;
mod members;
mod processes;
mod progress;
mod read_leases;
mod repeated_writes;
mod scenarios;
mod sickness;
mod snapshots;

use std::sync::RwLock;
use std::thread::{scope, sleep};
use std::time::Duration;

pub use bit_flips::edit_database;
pub use devices::{issue_tokens, restart_offline};
pub use handover::lose_inherited_commit;
pub use members::begin_alone;
pub use processes::blackout;
pub use read_leases::disturb_holder;
pub use repeated_writes::disturb_repeated_writes;
pub use scenarios::interrupt_holder;

use crate::identity::name;
use crate::plan::Fault;
use crate::world::world;
use crate::{kernel, rng};

impl Fault {
    fn inject(self) {
        match self {
            Fault::Isolation if rng::one_in(2) => scenarios::replace_leader(),
            Fault::Isolation => links::isolate(victim(), fault_duration()),
            Fault::Partition => links::partition(),
            Fault::OneWay => links::one_way(),
            Fault::Bridge => links::bridge(),
            Fault::Delays => links::delay(),
            Fault::Drops => links::drop_packets(),
            Fault::SmallPackets => links::limit_packets(),
            Fault::Duplicates => links::duplicate(),
            Fault::SlowLink => links::slow_down(),
            Fault::Resets => links::reset(),
            Fault::Pause if rng::one_in(3) => {
                processes::sleep_during(victim(), || sleep(fault_duration()))
            }
            Fault::Pause => processes::pause_during(victim(), || sleep(fault_duration())),
            Fault::ClockJump => processes::jump_clock(),
            Fault::Close => processes::close(),
            Fault::Kill => processes::crash(false),
            Fault::PowerCut => processes::crash(true),
            Fault::Move => processes::change_addresses(),
            Fault::DiskFull => processes::fill_disks(),
            Fault::DiskStall if rng::one_in(2) => processes::slow_disks(),
            Fault::DiskStall => processes::stall_disk(),
            Fault::DiskFailure => processes::fail_disk(),
            Fault::Transfer => members::transfer_to(members::any_machine()),
            Fault::LaggingLeader => scenarios::elect_lagging_node(),
            Fault::ReadLease => disturb_holder(),
            Fault::LateBatch => scenarios::delay_batch(),
            Fault::SlowApply => snapshots::slow_apply(),
            Fault::RunawayWrite => scenarios::run_away(),
            Fault::Purge => snapshots::purge(),
            Fault::Snapshot => snapshots::snapshot(),
        }
    }
}

/// Each fault holds this for reading, or for writing if it must run exclusively.
static FAULTS: RwLock<()> = RwLock::new(());

/// Injects the planned faults. All are repaired when this returns.
pub fn run() {
    let plan = &world().plan;
    if plan.removes_leader {
        scenarios::remove_leader();
    }
    let end = kernel::now() + plan.duration;
    let keep_doing = |fault: &(dyn Fn() + Sync)| loop {
        sleep(rng::millis(0..=500));
        if kernel::now() >= end {
            return;
        }
        fault();
        world().count("faults");
    };
    let any_fault = || {
        let fault = rng::pick(&plan.faults);
        let _shared = FAULTS.read();
        if plan.suspends && rng::one_in(2) { processes::suspend(victim()) } else { fault.inject() }
    };
    scope(|threads| {
        for _ in 0..plan.overlap {
            threads.spawn(|| keep_doing(&any_fault));
        }
        for device in world().devices().chain(world().token_devices()) {
            threads.spawn(move || devices::run(device));
        }
        if let Some(fault) = plan.member_fault {
            keep_doing(&|| fault.inject());
        }
    });
}

/// Often the leader or the holder of the write lock, otherwise a random machine.
fn victim() -> usize {
    let leader = world().leader();
    let holder = world().status(leader).and_then(|status| status.write_lock_holder);
    match world().all().find(|machine| Some(name(*machine)) == holder) {
        Some(holder) if rng::one_in(3) => holder,
        _ if rng::one_in(2) => leader,
        _ => members::any_machine(),
    }
}

/// One machine, some, or all.
fn victims() -> Vec<usize> {
    let machines = world().plan.machines;
    match rng::below(5) {
        0 => rng::order(machines),
        1 => rng::order(machines)[..rng::within(1..=machines)].to_vec(),
        _ => vec![victim()],
    }
}

/// Too short to be noticed, about as long as an election takes, or longer than most timeouts.
fn fault_duration() -> Duration {
    rng::millis(rng::pick(&[0..=100, 100..=1500, 1000..=3000, 1000..=3000, 3000..=6000]))
}

fn names(machines: &[usize]) -> String {
    machines.iter().map(|machine| name(*machine)).collect::<Vec<_>>().join(" ")
}
