//! [`World`]: the global state of a run.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::{self, Connecting, Listener, Observed, Simulator};
use quorumlite::{Node, Status};
use quorumlite_sim_disk::calls::BEFORE_SYNC;

use crate::invariants::Invariants;
use crate::kernel::{self, Process};
use crate::machine::Machine;
use crate::network::{self, Network};
use crate::plan::Plan;
use crate::rng;
use crate::trace::note;
use crate::workloads::Histories;

/// How often the simulator polls a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

static WORLD: OnceLock<World> = OnceLock::new();

/// Selects the events to wait for.
pub type EventFilter = fn(&Observed) -> bool;

/// The machines, the network and the recorded histories.
pub struct World {
    pub plan: Plan,
    /// The parent of all data directories.
    pub root: PathBuf,
    pub network: Network,
    pub histories: Mutex<Histories>,
    pub invariants: Mutex<Invariants>,
    /// Clients begin no more calls.
    pub is_quiescing: AtomicBool,
    machines: Vec<Mutex<Machine>>,
    /// The machine of every process, past or present.
    processes: Mutex<Vec<(Process, usize)>>,
    event_waiters: Mutex<Vec<(EventFilter, Sender<usize>)>>,
    /// Event counts, which show whether runs reach the intended states.
    counts: Mutex<BTreeMap<&'static str, u64>>,
}

/// The world of this process.
pub fn world() -> &'static World {
    WORLD.get().expect("the world is made")
}

/// Locks a simulator mutex. Never hold one while time passes: the holder could be killed.
pub trait Locked<T> {
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Locked<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().expect("a panic ends the run")
    }
}

/// The id of the node on `machine`.
pub fn name(machine: usize) -> String {
    format!("n{}", machine + 1)
}

/// The name of the calling thread's machine; empty for the simulator.
pub fn current_node() -> String {
    this_machine().map(name).unwrap_or_default()
}

fn this_machine() -> Option<usize> {
    thread_local!(static KNOWN: Cell<Option<Option<usize>>> = const { Cell::new(None) });
    if KNOWN.get().is_none() {
        let processes = WORLD.get()?.processes.locked();
        let mine = processes.iter().find(|(process, _)| *process == kernel::this_process());
        KNOWN.set(Some(mine.map(|(_, machine)| *machine)));
    }
    KNOWN.get().flatten()
}

fn caller() -> usize {
    this_machine().expect("a thread of a node")
}

impl World {
    /// Creates the global world, with all machines off.
    pub fn create(plan: Plan, root: PathBuf) -> &'static World {
        let world = WORLD.get_or_init(|| World {
            root,
            network: Network::new(plan.machines, plan.latency),
            histories: Mutex::default(),
            invariants: Mutex::default(),
            is_quiescing: AtomicBool::new(false),
            machines: (0..plan.machines).map(|i| Mutex::new(Machine::new(i, &plan))).collect(),
            processes: Mutex::default(),
            event_waiters: Mutex::default(),
            counts: Mutex::default(),
            plan,
        });
        simulation::install(world);
        BEFORE_SYNC.get_or_init(|| sync);
        std::thread::spawn(|| world.network.run());
        std::thread::spawn(|| {
            loop {
                world.all().for_each(crate::machine::supervise);
                sleep(POLL_INTERVAL);
            }
        });
        world
    }

    /// The numbers of all machines.
    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.plan.machines
    }

    pub fn machine(&self, machine: usize) -> MutexGuard<'_, Machine> {
        self.machines[machine].locked()
    }

    /// Registers the calling process on `machine`. Each process calls this first.
    pub fn enter(&self, machine: usize) {
        self.processes.locked().push((kernel::this_process(), machine));
    }

    pub fn is_quiescing(&self) -> bool {
        self.is_quiescing.load(Ordering::Relaxed)
    }

    /// Whether each machine has been a member.
    pub fn is_formed(&self) -> bool {
        self.all().all(|machine| self.machine(machine).has_opened)
    }

    /// The last polled status of the node on `machine`, if it is open.
    pub fn status(&self, machine: usize) -> Option<Status> {
        self.machine(machine).running.as_ref()?.status.clone()
    }

    /// The machine that last claimed leadership in the highest term, or else any machine.
    pub fn leader(&self) -> usize {
        let statuses = self.all().filter_map(|machine| Some((self.status(machine)?, machine)));
        let leaders = statuses.filter(|(status, _)| status.state == "leader");
        let leader = leaders.max_by_key(|(status, _)| status.term);
        leader.map_or_else(|| rng::below(self.plan.machines), |(_, machine)| machine)
    }

    /// Runs `work` in the application on `machine`. `None` if its node is closed, or on timeout.
    pub fn call<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        machine: usize,
        timeout: Duration,
        work: impl FnOnce(Node) -> F + Send + 'static,
    ) -> Option<T> {
        let (runtime, node) = self.machine(machine).running.as_ref()?.open.clone()?;
        let (result, results) = mpsc::channel();
        runtime.spawn(async move { _ = result.send(work(node).await) });
        results.recv_timeout(timeout).ok()
    }

    /// Waits up to `timeout` for an event that matches `moment`, and returns its machine.
    pub fn wait_for_event(&self, moment: EventFilter, timeout: Duration) -> Option<usize> {
        let (machine, machines) = mpsc::channel();
        self.event_waiters.locked().push((moment, machine));
        machines.recv_timeout(timeout).ok()
    }

    /// Waits up to `timeout` for `holds` to return true. Returns false on timeout.
    pub fn wait_until(&self, timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
        let deadline = kernel::now() + timeout;
        while !holds() {
            if kernel::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL);
        }
        true
    }

    pub fn count(&self, what: &'static str) {
        *self.counts.locked().entry(what).or_default() += 1;
    }

    /// The event counts, as `name=number`.
    pub fn counts(&self) -> String {
        let counts = self.counts.locked();
        counts.iter().map(|(what, count)| format!("{what}={count}")).collect::<Vec<_>>().join(" ")
    }
}

fn sync() {
    let stalled_until = world().machine(caller()).disk_stalls_until;
    sleep(stalled_until.saturating_sub(kernel::now()) + rng::up_to(world().plan.sync));
}

impl Simulator for World {
    fn connect(&self, address: SocketAddr) -> Connecting {
        Box::pin(network::connect(&world().network, caller(), address))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        network::listen(&world().network, address)
    }

    fn observe(&self, what: Observed) {
        let machine = caller();
        if let Observed::Committed { index, .. } = what
            && self
                .machine(machine)
                .running
                .as_mut()
                .is_some_and(|r| r.committed.replace(index) == Some(index))
        {
            return;
        }
        match &what {
            Observed::Appended { entry, .. } => {
                note!("appends {} of term {}", entry.index, entry.term)
            }
            Observed::Applying(entry) => note!("applies {}", entry.index),
            Observed::Committed { index, .. } => note!("commits {index}"),
            Observed::Voted { term, candidate, is_elected } => {
                note!(
                    "{} {candidate} in term {term}",
                    if *is_elected { "is led by" } else { "votes for" }
                );
            }
            Observed::Truncated { from } => {
                note!("truncates its log from {from}");
                self.count("truncations");
            }
            Observed::Purged { upto } => {
                note!("has purged its log up to {upto}");
                self.count("purges");
            }
            Observed::Installing { index } => {
                note!("installs a snapshot at {index}");
                self.count("snapshots");
            }
        }
        let received = self.network.received(machine);
        self.invariants.locked().observe(machine, &what, received);
        for (_, wait_for_event) in
            self.event_waiters.locked().extract_if(.., |(moment, _)| moment(&what))
        {
            _ = wait_for_event.send(machine);
        }
    }

    fn apply(&self) {
        let takes = self.machine(caller()).next_command_takes.take();
        if let Some(time) = takes {
            note!("applies a command that takes {time:.3?}");
            sleep(time);
        }
        sleep(rng::up_to(self.plan.apply));
    }

    fn after_commit(&self) {
        sleep(rng::up_to(self.plan.apply));
    }
}
