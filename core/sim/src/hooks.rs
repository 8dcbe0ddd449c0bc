//! Connects the core's simulation hooks to the network, the trace and the invariants.

use std::ffi::{c_char, c_int};
use std::io;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use quorumlite::simulation::{self, Connecting, Listener, Observed, Simulator, Stage};
use quorumlite_sim_disk::calls::{BEFORE_SYNC, BEFORE_WRITE};
use rusqlite::auto_extension::{init_auto_extension, register_auto_extension};
use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, ffi};

use crate::identity::{caller, this_machine};
use crate::invariants::invariants;
use crate::probes::equal_state;
use crate::trace::note;
use crate::world::world;
use crate::{kernel, network, rng};

struct Hooks;

pub fn install() {
    simulation::install(&Hooks);
    BEFORE_SYNC.get_or_init(|| sync);
    BEFORE_WRITE.get_or_init(|| write);
    quorumlite_sqlite::initialize().expect("SQLite is unused");
    // SAFETY: this operation takes a seed and a connection, which may be null. The extension opens
    // no connection and closes none.
    unsafe {
        let seed = rng::within(1..=1 << 30) as c_int;
        let none = std::ptr::null_mut::<ffi::sqlite3>();
        ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_PRNG_SEED, seed, none);
        register_auto_extension(add_sleep).expect("SQLite takes it");
    }
}

/// Gives a connection the function `sleep(ms)`, which returns 1. Computing takes no simulated time.
unsafe extern "C" fn add_sleep(
    db: *mut ffi::sqlite3,
    error: *mut *mut c_char,
    _: *const ffi::sqlite3_api_routines,
) -> c_int {
    let add = |connection: Connection| {
        connection.create_scalar_function("sleep", 1, FunctionFlags::SQLITE_UTF8, |call| {
            sleep(Duration::from_millis(call.get::<u32>(0)?.into()));
            Ok(1)
        })
    };
    // SAFETY: SQLite passes a connection that it is opening.
    unsafe { init_auto_extension(db, error, add) }
}

fn write() {
    // The simulator itself writes to flip bits.
    let Some(machine) = this_machine() else { return };
    let frozen_until = world().machine(machine).disk_frozen_until;
    // By a slow clock, the caller would miss the moment in which a slow disk works, and each of its
    // writes would take a whole period.
    kernel::sleep_until(frozen_until);
}

fn sync() {
    write();
    let stalled_until = world().machine(caller()).disk_stalls_until;
    sleep(stalled_until.saturating_sub(kernel::now()) + rng::up_to(world().plan.sync));
}

impl Simulator for Hooks {
    fn connect(&self, address: SocketAddr) -> Connecting {
        Box::pin(network::connect(&world().network, caller(), address))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        network::listen(&world().network, address)
    }

    fn disk_space(&self) -> (u64, u64) {
        let is_full = world()
            .machine(caller())
            .running
            .as_ref()
            .is_some_and(|running| running.watch.is_full());
        (if is_full { 0 } else { 32 << 30 }, 64 << 30)
    }

    fn disk_number(&self) -> u64 {
        world().machine(caller()).restored_copies
    }

    fn observe(&self, what: Observed) {
        let machine = caller();
        if let Observed::Committed { index, .. } = what
            && world()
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
                world().count("truncations");
            }
            Observed::Purged { upto } => {
                note!("purges its log up to {upto}");
                world().count("purges");
            }
            Observed::Quarantined { evidence } => {
                note!("is quarantined: {evidence}");
                world().count("quarantines");
                equal_state::see_quarantine(machine, evidence);
            }
            Observed::Installing { index } => {
                note!("installs a snapshot at {index}");
                world().count("snapshots");
            }
        }
        let received = world().network.received(machine);
        invariants().observe(machine, &what, received);
        world().notify(machine, &what);
    }

    fn delay(&self, stage: Stage) {
        let extra = match stage {
            Stage::Apply => world().machine(caller()).next_apply_takes.take(),
            Stage::Execute => world().machine(caller()).next_batch_waits.take(),
            Stage::Publish => None,
        };
        if let Some(time) = extra {
            note!("takes {time:.3?} at {stage:?}");
        }
        sleep(extra.unwrap_or_default() + rng::up_to(world().plan.apply));
    }
}
