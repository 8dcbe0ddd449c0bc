//! Starts and stops the process on each machine.
//!
//! A killed process never closes its files or releases their locks. Each new process therefore gets
//! a new directory, filled with what its predecessor left.

use std::sync::Arc;

use quorumlite_sim_disk::calls::Watch;
use quorumlite_sim_disk::model::{Loss, Random};

use crate::identity::name;
use crate::machine::Running;
use crate::trace::note;
use crate::world::{POLL_INTERVAL, world};
use crate::{application, kernel, rng};

/// Supervises all machines forever.
pub fn run() {
    loop {
        for machine in world().every_machine() {
            supervise(machine);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Acts as a service manager: cleans up an exited process and starts a new one when due.
fn supervise(machine: usize) {
    if world().machine(machine).running.as_ref().is_some_and(|running| running.has_exited) {
        stop(machine, None);
    }
    // A cluster bootstrapped by the new build would reject the old one.
    let is_formed = world().is_formed();
    let mut this = world().machine(machine);
    if this.running.is_some() || this.holds > 0 || this.down_until > kernel::now() {
        return;
    }
    if world().has_token(machine) && this.token.is_none() {
        return;
    }
    this.starts += 1;
    this.has_new_build |= is_formed;
    let root = world().root.join(format!("{}-{}", name(machine), this.starts));
    std::fs::create_dir(&root).expect("a folder");
    let watch = match std::mem::take(&mut this.disk) {
        (disk, None) => Watch::resume(&root, disk),
        (disk, Some(loss)) => {
            disk.after_power_cut(loss, &mut Random(rng::below(usize::MAX) as u64), &root);
            Watch::new(&root)
        }
    };
    note!("{} starts at {}", name(machine), this.address);
    world().count("starts");
    world().network.switch_on(machine, this.address.ip());
    let drift = world().plan.drift;
    let rate = rng::within(1_000_000 - drift..=1_000_000 + drift) as u32;
    let process = kernel::spawn(rate, this.clock_ahead_ms, move || application::main(machine));
    this.running = Some(Running {
        process,
        dir: root.join(if world().plan.has_places { "data/.quorumlite" } else { "data" }),
        watch,
        open: None,
        status: None,
        committed: None,
        watched: None,
        terminate: Arc::default(),
        is_idle: false,
        has_exited: false,
    });
}

/// Kills the process on `machine`; with a `loss`, by cutting the power.
pub fn stop(machine: usize, loss: Option<Loss>) {
    kernel::settle();
    let mut this = world().machine(machine);
    if let Some(running) = this.running.take() {
        kernel::kill(running.process);
        // A killed process must not run destructors.
        std::mem::forget(running.open);
        this.disk = (running.watch.into_disk(), None);
        this.next_apply_takes = None;
        this.next_batch_waits = None;
        match loss {
            None => world().network.close_all(running.process),
            Some(_) => world().network.switch_off(machine, running.process),
        }
    }
    this.disk.1 = this.disk.1.or(loss);
}
