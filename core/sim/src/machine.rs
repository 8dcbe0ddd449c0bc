//! [`Machine`]: a disk, an address, and the process that runs there.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::{Node, Status};
use quorumlite_sim_disk::calls::Watch;
use quorumlite_sim_disk::model::{Disk, Loss};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::kernel::Process;
use crate::plan::Plan;
use crate::rng;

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
    /// A device that needs a token does not start until it has one.
    pub token: Option<String>,
    pub has_new_build: bool,
    /// Its removal was requested, and the request may still arrive at any time.
    pub may_be_removed: bool,
    /// It has the disk of a replaced member, so the cluster should reject its node.
    pub has_replaced_disk: bool,
    /// How often its files were put back from a copy. Its node rejoins each time.
    pub restored_copies: u64,
    /// Its files were damaged, so its node may be quarantined or rejoin.
    pub has_flipped_bits: bool,
    /// Plain SQLite changes a database before the next process opens its node.
    pub edits_database: bool,
    pub clock_ahead_ms: i64,
    /// Syncs wait until then.
    pub disk_stalls_until: Duration,
    /// Writes and syncs wait until then.
    pub disk_frozen_until: Duration,
    /// How long the next entries take to apply.
    pub next_apply_takes: Option<Duration>,
    /// How long the leader's next writes wait after they were looked up.
    pub next_batch_waits: Option<Duration>,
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
    /// The last result of its live query of the counter.
    pub watched: Option<i64>,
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
            holds: u32::from(machine > 0 && plan.begins_alone()),
            starts: 0,
            has_opened: false,
            token: None,
            has_new_build: !plan.is_upgraded || machine >= plan.machines,
            may_be_removed: false,
            has_replaced_disk: false,
            restored_copies: 0,
            has_flipped_bits: false,
            edits_database: false,
            clock_ahead_ms: 0,
            disk_stalls_until: Duration::ZERO,
            disk_frozen_until: Duration::ZERO,
            next_apply_takes: None,
            next_batch_waits: None,
        }
    }

    /// Whether the current process has had a disk error.
    pub fn has_disk_failed(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.watch.injected() > 0)
    }
}
