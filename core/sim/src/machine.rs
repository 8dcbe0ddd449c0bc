//! [`Machine`]: a disk, an address, and the process that runs there.
//!
//! A killed process never closes its files or releases their locks. Each new process therefore gets
//! a new directory, filled with what its predecessor left.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::{Node, Status};
use quorumlite_sim_disk::calls::Watch;
use quorumlite_sim_disk::model::{Disk, Loss, Random};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::kernel::{self, Process};
use crate::plan::Plan;
use crate::trace::note;
use crate::world::{name, world};
use crate::{application, rng};

/// The state that survives process restarts.
pub struct Machine {
    pub address: SocketAddr,
    pub running: Option<Running>,
    /// The disk while no process runs, and the loss to apply at the next start after a power cut.
    pub disk: (Disk, Option<Loss>),
    /// The earliest time for the next start.
    pub down_until: Duration,
    /// The number of faults that currently prevent a start.
    pub holds: u32,
    /// The number of process starts.
    pub starts: u32,
    pub has_opened: bool,
    pub has_new_build: bool,
    /// Its removal was requested, and the request may still arrive at any time.
    pub may_be_removed: bool,
    /// It has the disk of a replaced member, so the cluster should reject its node.
    pub has_replaced_disk: bool,
    pub clock_ahead_ms: i64,
    pub disk_stalls_until: Duration,
    pub next_command_takes: Option<Duration>,
}

/// A process on a machine.
pub struct Running {
    pub process: Process,
    /// The directory of its node.
    pub dir: PathBuf,
    pub watch: Watch,
    /// The node, if it is open.
    pub open: Option<(Handle, Node)>,
    pub status: Option<Status>,
    /// The last reported commit index. A leader repeats it with every message.
    pub committed: Option<u64>,
    /// SIGTERM.
    pub terminate: Arc<Notify>,
    /// Its clients have ended.
    pub is_idle: bool,
    pub has_exited: bool,
}

impl Machine {
    pub fn new(machine: usize, plan: &Plan) -> Machine {
        Machine {
            address: SocketAddr::from(([10, 0, machine as u8 + 1, 1], 7000)),
            running: None,
            disk: Default::default(),
            down_until: rng::millis(0..=rng::pick(&[0, 100, 1000])),
            holds: 0,
            starts: 0,
            has_opened: false,
            has_new_build: !plan.is_upgraded,
            may_be_removed: false,
            has_replaced_disk: false,
            clock_ahead_ms: 0,
            disk_stalls_until: Duration::ZERO,
            next_command_takes: None,
        }
    }

    /// Whether the current process has had a disk error.
    pub fn has_disk_failed(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.watch.injected() > 0)
    }
}

/// Acts as a service manager: cleans up an exited process and starts a new one when due.
pub fn supervise(machine: usize) {
    if world().machine(machine).running.as_ref().is_some_and(|running| running.has_exited) {
        stop(machine, None);
    }
    // A cluster bootstrapped by the new build would reject the old one.
    let is_formed = world().is_formed();
    let mut this = world().machine(machine);
    if this.running.is_some() || this.holds > 0 || this.down_until > kernel::now() {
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
        dir: root.join("data"),
        watch,
        open: None,
        status: None,
        committed: None,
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
        this.next_command_takes = None;
        match loss {
            None => world().network.close_all(running.process),
            Some(_) => world().network.switch_off(machine, running.process),
        }
    }
    this.disk.1 = this.disk.1.or(loss);
}
