//! Runs one seed.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite::simulation::InjectedBug;
use tracing::Level;

use crate::invariants::bounds;
use crate::plan::{Plan, Sickness};
use crate::probes::{equal_state, live_query, liveness, pages, write_lock};
use crate::trace::{self, note};
use crate::world::World;
use crate::{hooks, kernel, nemesis, supervisor, workloads};

/// How long after the last fault retransmissions and reconnections can still delay messages.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// The options of one run.
pub struct Run {
    pub seed: u64,
    pub bug: Option<InjectedBug>,
    /// The only fault of the run, instead of those that the seed selects.
    pub only: Option<Sickness>,
    /// An empty folder.
    pub root: PathBuf,
    /// The index, among the allowed CPU cores, of the core to pin this process to.
    pub core: usize,
    pub shows_trace: bool,
    pub log: Option<Level>,
}

impl Run {
    /// Runs the seed and exits with the verdict. The process must have no other thread.
    pub fn start(self) -> ! {
        configure_process(self.core);
        InjectedBug::choose(self.bug);
        kernel::start(self.seed);
        let mut plan = kernel::with_random(Plan::draw);
        if let Some(sickness) = self.only {
            plan.reduce_to(sickness);
        }
        trace::start(self.root.display().to_string(), self.shows_trace, self.log);
        let world = World::create(plan, self.root);
        hooks::install();
        std::thread::spawn(|| world.network.run());
        std::thread::spawn(supervisor::run);
        note!("seed {}: {:?}", self.seed, world.plan);

        if let Some(sickness) = self.only {
            liveness::check();
            world.is_quiescing.store(true, Ordering::Relaxed);
            liveness::check_calls_end();
            std::thread::sleep(RECOVERY_TIME);
            sickness.inject();
            equal_state::check_all();
            trace::pass(&world.counts());
        }
        if world.plan.begins_alone() {
            nemesis::begin_alone();
        }
        if !world.plan.faults_during_bootstrap {
            liveness::check();
            if world.plan.checks_write_lock {
                write_lock::check_commits();
            }
            nemesis::issue_tokens();
        }
        nemesis::run();
        note!("ALL FAULTS REPAIRED");
        liveness::check();
        nemesis::issue_tokens();
        for device in world.devices().chain(world.token_devices()) {
            nemesis::restart_offline(device);
        }
        if world.plan.ends_in_blackout {
            nemesis::blackout();
        }
        world.is_quiescing.store(true, Ordering::Relaxed);
        liveness::check_calls_end();
        liveness::check();
        if world.plan.repeats_writes {
            nemesis::disturb_repeated_writes();
        }
        // A requested membership change can take effect at any later time.
        if world.plan.checks_write_lock && world.plan.member_fault.is_none() {
            std::thread::sleep(RECOVERY_TIME);
            liveness::check();
            write_lock::check_commits();
            write_lock::check_runaway();
            nemesis::interrupt_holder();
            nemesis::lose_inherited_commit();
        }
        for _ in (0..4).filter(|_| world.plan.checks_read_leases) {
            nemesis::disturb_holder();
            liveness::check();
        }
        if let Some(sickness) = world.plan.sickness {
            std::thread::sleep(RECOVERY_TIME);
            liveness::check();
            sickness.inject();
        }

        // Each needs a cluster whose members stay as they are.
        if world.plan.has_places && world.plan.member_fault.is_none() && !world.plan.removes_leader
        {
            std::thread::sleep(RECOVERY_TIME);
            pages::check_all();
            pages::check_locks();
            nemesis::edit_database();
        }

        liveness::check_devices();
        note!("CLUSTER IS IDLE");
        liveness::retry_until(world.leader(), Duration::from_secs(60), workloads::verify);
        if world.plan.has_places {
            pages::check_all();
        }
        live_query::check_all();
        equal_state::check_all();
        bounds::check();
        trace::pass(&format!("{} seconds={}", world.counts(), kernel::now().as_secs()))
    }
}

/// Tunes the process. Only the CPU affinity affects results, since nodes size their pools by core
/// count.
fn configure_process(core: usize) {
    // SAFETY: each call gets valid output pointers, with their sizes.
    unsafe {
        let mut cores: libc::cpu_set_t = std::mem::zeroed();
        libc::sched_getaffinity(0, size_of_val(&cores), &raw mut cores);
        let allowed: Vec<_> =
            (0..libc::CPU_SETSIZE as usize).filter(|i| libc::CPU_ISSET(*i, &cores)).collect();
        libc::CPU_ZERO(&mut cores);
        libc::CPU_SET(allowed[core % allowed.len()], &mut cores);
        libc::sched_setaffinity(0, size_of_val(&cores), &raw const cores);
        // A woken thread need not preempt its waker, which is about to block.
        if libc::sched_getscheduler(0) == libc::SCHED_OTHER {
            libc::sched_setscheduler(
                0,
                libc::SCHED_BATCH,
                &libc::sched_param { sched_priority: 0 },
            );
        }
        // Killed processes keep their files.
        let mut files = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut files);
        files.rlim_cur = files.rlim_max.min(1 << 16);
        libc::setrlimit(libc::RLIMIT_NOFILE, &raw const files);
    }
}
