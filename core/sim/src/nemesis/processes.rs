//! Process, clock and disk faults.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::Observed;
use quorumlite_sim_disk::calls::Fault as DiskFault;
use quorumlite_sim_disk::model::Loss;

use super::{fault_duration, names, victim, victims};
use crate::identity::name;
use crate::kernel::{self, Process};
use crate::trace::note;
use crate::world::{EventFilter, world};
use crate::{rng, supervisor};

/// The events after which a crash is most likely to expose a bug.
const CRASH_TRIGGERS: &[EventFilter] = &[
    |what| matches!(what, Observed::Appended { .. }),
    |what| matches!(what, Observed::Committed { .. }),
    |what| matches!(what, Observed::Voted { .. } | Observed::Truncated { .. }),
];

fn process_of(machine: usize) -> Option<Process> {
    world().machine(machine).running.as_ref().map(|running| running.process)
}

/// Stops `machines` at one moment, and lets them start again after `meanwhile`.
pub fn keep_down(machines: &[usize], cuts_power: bool, meanwhile: impl FnOnce()) {
    kernel::settle();
    for process in machines.iter().filter_map(|machine| process_of(*machine)) {
        kernel::pause(process);
    }
    for &machine in machines {
        let loss = cuts_power.then(|| rng::pick(&[Loss::All, Loss::LastWriteTorn, Loss::Random]));
        match loss {
            Some(loss) => {
                note!("FAULT {} loses power (unsynced data lost: {loss:?})", name(machine))
            }
            None => note!("FAULT {} is killed", name(machine)),
        }
        world().machine(machine).holds += 1;
        supervisor::stop(machine, loss);
    }
    meanwhile();
    for machine in machines {
        world().machine(*machine).holds -= 1;
    }
}

pub fn crash(cuts_power: bool) {
    let mut machines = victims();
    if rng::one_in(2)
        && let Some(machine) =
            world().wait_for_event(rng::pick(CRASH_TRIGGERS), Duration::from_secs(2))
    {
        sleep(rng::up_to(world().plan.sync * rng::within(0..=3) as u32));
        if let [only] = &mut machines[..] {
            *only = machine;
        }
    }
    keep_down(&machines, cuts_power, || sleep(fault_duration() / rng::pick(&[2, 100])));
}

/// All machines lose their power at once.
pub fn blackout() {
    keep_down(&rng::order(world().every_machine().len()), true, || ());
}

pub fn close() {
    for machine in victims() {
        note!("FAULT {} gets SIGTERM", name(machine));
        let mut machine = world().machine(machine);
        machine.down_until = kernel::now() + fault_duration() / 2;
        if let Some(running) = &machine.running {
            running.terminate.notify_one();
        }
    }
    sleep(fault_duration());
}

pub fn pause_during(machine: usize, meanwhile: impl FnOnce()) {
    stop_during(machine, false, meanwhile);
}

/// Suspends the whole machine, as closing a laptop does.
pub fn sleep_during(machine: usize, meanwhile: impl FnOnce()) {
    stop_during(machine, true, meanwhile);
}

fn stop_during(machine: usize, is_asleep: bool, meanwhile: impl FnOnce()) {
    kernel::settle();
    let Some(process) = process_of(machine).filter(|process| !kernel::is_paused(*process)) else {
        return;
    };
    kernel::pause(process);
    let start = kernel::now();
    note!("FAULT {} is {}", name(machine), if is_asleep { "asleep" } else { "paused" });
    meanwhile();
    if is_asleep {
        kernel::count_as_sleep(process, kernel::now() - start);
    }
    kernel::resume(process);
    note!("REPAIRED {} resumes", name(machine));
}

pub fn suspend(machine: usize) {
    let time = fault_duration() * rng::pick(&[1, 1, 3]);
    world().call(machine, time + Duration::from_secs(5), move |node| async move {
        note!("FAULT {} is suspended", name(machine));
        world().count("suspensions");
        node.suspend().await?;
        tokio::time::sleep(time).await;
        note!("REPAIRED {} is resumed", name(machine));
        node.resume().await
    });
}

pub fn jump_clock() {
    let machine = victim();
    // Keep clocks less than a day apart, or idempotency keys would legitimately expire.
    let by = rng::pick(&[100, 5000, 3_600_000, 40_000_000]) * rng::pick(&[-1, 1]);
    let set = |ahead_ms: i64| {
        note!("FAULT the clock of {} is {ahead_ms} ms ahead", name(machine));
        world().machine(machine).clock_ahead_ms = ahead_ms;
        if let Some(process) = process_of(machine) {
            kernel::jump_wall_clock(process, ahead_ms);
        }
    };
    set(by);
    sleep(fault_duration());
    set(0);
}

pub fn change_addresses() {
    if !world().is_formed() {
        return;
    }
    let machines = victims();
    keep_down(&machines, rng::one_in(4), || {
        for &machine in &machines {
            let mut this = world().machine(machine);
            // Connections to the old address are refused or time out.
            this.address = if rng::one_in(2) {
                SocketAddr::new(this.address.ip(), this.address.port() + 1)
            } else {
                ([10, 0, machine as u8 + 1, this.starts as u8 + 1], this.address.port()).into()
            };
        }
        note!("FAULT {} will have other addresses", names(&machines));
        sleep(fault_duration() / 2);
    });
}

pub fn stall_disk() {
    let machines = victims();
    let time = fault_duration() / 2;
    note!("FAULT the disks of {} stall for {time:.3?}", names(&machines));
    for machine in machines {
        world().machine(machine).disk_stalls_until = kernel::now() + time;
    }
    sleep(time);
}

/// For `time`, the disks of `machines` let waiting writes through only once in each `period`.
pub fn freeze_disks(machines: &[usize], period: Duration, time: Duration) {
    note!("FAULT the disks of {} answer every {period:.3?}, for {time:.3?}", names(machines));
    let end = kernel::now() + time;
    while kernel::now() < end {
        let until = end.min(kernel::now() + period);
        for machine in machines {
            world().machine(*machine).disk_frozen_until = until;
        }
        sleep(until - kernel::now() + world().plan.sync * 2);
    }
}

pub fn slow_disks() {
    freeze_disks(&victims(), rng::millis(rng::pick(&[300..=1000, 6000..=6000])), fault_duration());
}

pub fn fill_disks() {
    let machines = victims();
    note!("FAULT the disks of {} fill up", names(&machines));
    for &machine in &machines {
        let fault = DiskFault::Space(rng::within(1..=rng::pick(&[3, 40])));
        if let Some(running) = &world().machine(machine).running {
            running.watch.arm(fault);
        }
    }
    sleep(fault_duration());
    note!("REPAIRED the disks of {} have space", names(&machines));
    for machine in machines {
        if let Some(running) = &world().machine(machine).running {
            running.watch.free_space();
        }
    }
}

pub fn fail_disk() {
    let machine = victim();
    let after = rng::within(1..=rng::pick(&[3, 40]));
    let fault = rng::pick(&[DiskFault::Sync(after), DiskFault::Io(after)]);
    let Some(process) = process_of(machine) else { return };
    note!("FAULT the disk of {} fails: {fault:?}", name(machine));
    if let Some(running) = &world().machine(machine).running {
        running.watch.arm(fault);
    }
    sleep(fault_duration());
    // The disk works again for the next process.
    if process_of(machine) == Some(process) {
        keep_down(&[machine], rng::one_in(2), || ());
    }
}
