//! [`Problem`]: why a member that answers pings is nevertheless slow.
//!
//! Each member reports its [`Vitals`] in ping responses, and the node that asked judges them.

use std::fmt;
use std::time::{Duration, Instant};

use quorumlite_base::env;

use crate::proto;
use quorumlite_consensus::Consensus;

/// A disk with a higher `Stall::recent` is slow.
const SLOW_DISK: Duration = Duration::from_secs(2);
/// A disk with a lower `Stall::recent` is fast. The gap keeps similar disks from exchanging roles.
const FAST_DISK: Duration = Duration::from_millis(500);
/// A leader whose data is older may be slower than the other voters.
const DELAYED_STALENESS: Duration = Duration::from_secs(1);
/// A member whose data is older can count as behind.
const MAX_STALENESS: Duration = Duration::from_secs(3);

/// What a member has measured about itself.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Vitals {
    pub applied_index: u64,
    /// See `Stall::recent`.
    disk_stall: Duration,
    /// A test write to its disk is unfinished.
    is_probing_disk: bool,
    /// See `Status::staleness_us`; if its data has never been current, the time since it opened.
    staleness: Duration,
    /// The process ID of a client that lost the write lock and has not responded since.
    suspended_client: Option<u32>,
    /// See `Transfers::is_receiving`.
    is_receiving_snapshot: bool,
}

/// See `Member::problem`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    SlowDisk,
    LosesLargePackets,
    Behind,
    /// It is behind, and a snapshot is bringing it up to date.
    CatchingUp,
    SuspendedClient(u32),
}

/// [`Vitals::has_fast_disk`] for this node.
pub(crate) fn has_fast_disk(consensus: &Consensus) -> bool {
    consensus.disk_stall().recent < FAST_DISK
}

impl Vitals {
    pub(crate) fn measure(
        consensus: &Consensus,
        opened: Instant,
        suspended_client: Option<u32>,
    ) -> Vitals {
        Vitals {
            applied_index: consensus.system_database().applied_index(),
            disk_stall: consensus.disk_stall().recent,
            is_probing_disk: consensus.is_probing_disk(),
            staleness: consensus.reads.staleness().unwrap_or_else(|| env::since(opened)),
            suspended_client,
            is_receiving_snapshot: consensus.transfers().is_receiving(),
        }
    }

    pub(crate) fn from_ping(pong: &proto::PingResponse) -> Vitals {
        Vitals {
            applied_index: pong.applied_index,
            disk_stall: Duration::from_millis(pong.disk_stall_ms),
            is_probing_disk: pong.is_probing_disk,
            staleness: Duration::from_millis(pong.staleness_ms),
            suspended_client: pong.suspended_client,
            is_receiving_snapshot: pong.is_receiving_snapshot,
        }
    }

    /// A ping response with only these values.
    pub(crate) fn to_ping(self) -> proto::PingResponse {
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        proto::PingResponse {
            applied_index: self.applied_index,
            disk_stall_ms: milliseconds(self.disk_stall),
            is_probing_disk: self.is_probing_disk,
            staleness_ms: milliseconds(self.staleness),
            suspended_client: self.suspended_client,
            is_receiving_snapshot: self.is_receiving_snapshot,
            ..Default::default()
        }
    }

    pub(crate) fn has_slow_disk(&self) -> bool {
        self.disk_stall >= SLOW_DISK
    }

    pub(crate) fn has_fast_disk(&self) -> bool {
        self.disk_stall < FAST_DISK
    }

    /// Whether a test write has yet to show if the disk is slow.
    pub(crate) fn awaits_probe(&self) -> bool {
        self.is_probing_disk && !self.has_slow_disk()
    }

    /// Whether a leader with these values should compare itself with the other voters.
    pub(crate) fn is_delayed(&self) -> bool {
        !self.has_fast_disk() || self.staleness >= DELAYED_STALENESS
    }

    /// The most serious problem. `expected` is an index that another member applied some time ago:
    /// stale data alone is no fault, because a large commit makes every member's data stale.
    pub(crate) fn problem(&self, expected: u64) -> Option<Problem> {
        if self.has_slow_disk() {
            Some(Problem::SlowDisk)
        } else if self.staleness >= MAX_STALENESS && self.applied_index < expected {
            Some(if self.is_receiving_snapshot { Problem::CatchingUp } else { Problem::Behind })
        } else {
            self.suspended_client.map(Problem::SuspendedClient)
        }
    }
}

impl Problem {
    /// Whether somebody should look into it.
    pub(crate) fn is_fault(self) -> bool {
        self != Problem::CatchingUp
    }

    /// Whether it keeps the member from storing or applying writes in time.
    pub(crate) fn slows_replication(self) -> bool {
        !matches!(self, Problem::SuspendedClient(_))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::SlowDisk => f.write_str(
                "its disk is slow or hangs. Check that disk and what else uses it, or replace the \
                 member",
            ),
            Problem::LosesLargePackets => f.write_str(
                "its network loses large packets, while small ones arrive. Check the MTU of its \
                 interfaces and tunnels, and that no firewall drops ICMP",
            ),
            Problem::Behind => f.write_str(
                "it is more than 3 s behind the other members. If it does not catch up, check its \
                 status, its network and its load",
            ),
            Problem::CatchingUp => f.write_str("it is receiving a snapshot"),
            Problem::SuspendedClient(pid) => write!(
                f,
                "its client process {pid} does not respond, and has lost the write lock. Resume \
                 or end that process"
            ),
        }
    }
}
