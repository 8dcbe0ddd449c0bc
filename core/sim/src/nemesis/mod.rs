//! Fault injection. Each fault is a function that breaks something, waits, and repairs it.

mod links;
mod members;
mod processes;
mod scenarios;
mod snapshots;

use std::sync::RwLock;
use std::thread::{scope, sleep};
use std::time::Duration;

pub use members::MemberFault;
pub use processes::blackout;
pub use scenarios::interrupt_holder;

use crate::world::{name, world};
use crate::{kernel, rng};

/// Faults that a correct cluster survives at any time and in any combination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// One machine is cut off from all others.
    Isolation,
    /// Two groups are cut off from each other.
    Partition,
    /// A machine can send but not receive, or the reverse.
    OneWay,
    /// Two groups reach each other only through one machine.
    Bridge,
    /// Packets take up to 500 ms longer.
    Delays,
    /// Packets are lost.
    Drops,
    /// Messages arrive twice, up to 3 s apart.
    Duplicates,
    /// The links of a machine carry 64 kbit/s to 8 Mbit/s.
    SlowLink,
    /// Connections are reset.
    Resets,
    /// SIGSTOP.
    Pause,
    /// A wall clock jumps by up to 11 hours in either direction.
    ClockJump,
    /// SIGTERM.
    Close,
    /// SIGKILL.
    Kill,
    /// Machines lose their power, and writes that were not synced.
    PowerCut,
    /// Machines restart with new addresses.
    Move,
    /// Syncs take seconds.
    DiskStall,
    /// A disk is full, fails a sync, or fails altogether.
    DiskFailure,
    /// Leadership is transferred.
    Transfer,
    /// Leadership is transferred to a node that is slow to apply.
    LaggingLeader,
    /// A command takes seconds.
    LongStatement,
    /// Heavy writes force log purges.
    Purge,
    /// A machine is offline during a purge and needs a snapshot.
    Snapshot,
}

impl Fault {
    pub const ALL: &[Fault] = {
        use Fault::*;
        &[
            Isolation,
            Partition,
            OneWay,
            Bridge,
            Delays,
            Drops,
            Duplicates,
            SlowLink,
            Resets,
            Pause,
            ClockJump,
            Close,
            Kill,
            PowerCut,
            Move,
            DiskStall,
            DiskFailure,
            Transfer,
            LaggingLeader,
            LongStatement,
            Purge,
            Snapshot,
        ]
    };

    fn inject(self) {
        match self {
            Fault::Isolation => links::isolate(victim(), fault_duration()),
            Fault::Partition => links::partition(),
            Fault::OneWay => links::one_way(),
            Fault::Bridge => links::bridge(),
            Fault::Delays => links::delay(),
            Fault::Drops => links::drop_packets(),
            Fault::Duplicates => links::duplicate(),
            Fault::SlowLink => links::slow_down(),
            Fault::Resets => links::reset(),
            Fault::Pause => processes::pause_during(victim(), || sleep(fault_duration())),
            Fault::ClockJump => processes::jump_clock(),
            Fault::Close => processes::close(),
            Fault::Kill => processes::crash(false),
            Fault::PowerCut => processes::crash(true),
            Fault::Move => processes::change_addresses(),
            Fault::DiskStall => processes::stall_disk(),
            Fault::DiskFailure => processes::fail_disk(),
            Fault::Transfer => members::transfer_to(members::any_machine()),
            Fault::LaggingLeader => scenarios::elect_lagging_node(),
            Fault::LongStatement => snapshots::long_statement(),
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
        let _shared = FAULTS.read();
        rng::pick(&plan.faults).inject();
    };
    scope(|threads| {
        for _ in 0..plan.overlap {
            threads.spawn(|| keep_doing(&any_fault));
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
