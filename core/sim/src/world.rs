//! [`World`]: the simulated environment of a run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::Observed;
use quorumlite::{Node, Status};

use crate::lock::Locked;
use crate::machine::Machine;
use crate::network::Network;
use crate::plan::Plan;
use crate::{kernel, rng};

/// How often the simulator polls a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(25);

static WORLD: OnceLock<World> = OnceLock::new();

/// Selects the events to wait for.
pub type EventFilter = fn(&Observed) -> bool;

/// The plan, the machines and the network.
pub struct World {
    pub plan: Plan,
    /// The parent of all data directories.
    pub root: PathBuf,
    pub network: Network,
    /// Clients begin no more calls.
    pub is_quiescing: AtomicBool,
    machines: Vec<Mutex<Machine>>,
    event_waiters: Mutex<Vec<(EventFilter, Sender<usize>)>>,
    /// Event counts, which show whether runs reach the intended states.
    counts: Mutex<BTreeMap<&'static str, u64>>,
}

/// The world of this process.
pub fn world() -> &'static World {
    WORLD.get().expect("the world is made")
}

impl World {
    /// Creates the global world, with all machines off.
    pub fn create(plan: Plan, root: PathBuf) -> &'static World {
        let machines = plan.machines + plan.devices + plan.token_devices;
        WORLD.get_or_init(|| World {
            root,
            network: Network::new(machines, plan.latency),
            is_quiescing: AtomicBool::new(false),
            machines: (0..machines).map(|i| Mutex::new(Machine::new(i, &plan))).collect(),
            event_waiters: Mutex::default(),
            counts: Mutex::default(),
            plan,
        })
    }

    /// The numbers of the members' machines.
    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.plan.machines
    }

    /// The numbers of the machines with a dial-out replica that has no token.
    pub fn devices(&self) -> std::ops::Range<usize> {
        self.plan.machines..self.plan.machines + self.plan.devices
    }

    /// The numbers of the machines that have all databases.
    pub fn all_with_devices(&self) -> std::ops::Range<usize> {
        0..self.devices().end
    }

    /// The numbers of the machines that have only the databases of a token.
    pub fn token_devices(&self) -> std::ops::Range<usize> {
        self.devices().end..self.machines.len()
    }

    pub fn every_machine(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    pub fn has_token(&self, machine: usize) -> bool {
        self.token_devices().contains(&machine)
    }

    pub fn is_device(&self, machine: usize) -> bool {
        machine >= self.plan.machines
    }

    pub fn machine(&self, machine: usize) -> MutexGuard<'_, Machine> {
        self.machines[machine].locked()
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

    /// Wakes the threads that wait for `event`, which occurred on `machine`.
    pub fn notify(&self, machine: usize, event: &Observed) {
        for (_, waiter) in self.event_waiters.locked().extract_if(.., |(filter, _)| filter(event)) {
            _ = waiter.send(machine);
        }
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
