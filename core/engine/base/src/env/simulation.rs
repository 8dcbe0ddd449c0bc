//! Hooks through which `core/sim` replaces the network, observes nodes and delays threads.
//!
//! They need the `simulation` feature and debug assertions. In other builds `simulator()` is a
//! constant `None`, and the compiler removes the hooks.

#![cfg_attr(not(feature = "simulation"), allow(dead_code, unused_imports))]

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

pub use super::injected_bug::{IS_SUPPORTED, InjectedBug};

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// A connection that is being made.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// The environment of all nodes in this process. The calling thread identifies the node.
pub trait Simulator: Sync {
    /// Replaces TCP's `connect`.
    fn connect(&self, address: SocketAddr) -> Connecting;

    /// Replaces TCP's `bind` and `listen`.
    ///
    /// # Errors
    /// The address is in use.
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;

    /// The free and total bytes of the calling node's disk.
    fn disk_space(&self) -> (u64, u64);

    /// A number that changes when the calling node's files are replaced by copies.
    fn disk_number(&self) -> u64;

    /// Reports an event on the calling node.
    fn observe(&self, what: Observed);

    /// Blocks the calling thread for as long as `stage` is to take.
    fn delay(&self, stage: Stage);
}

/// A point at which a thread may be slow, although it waits for nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Before committed entries are applied.
    Apply,
    /// The files have the entries, and the system database does not.
    Publish,
    /// The leader has looked some writes up, and has not run them.
    Execute,
}

/// One end of a simulated connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// Reads without consuming the bytes.
    fn poll_peek(&mut self, cx: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>>;
}

/// Accepts simulated connections until dropped.
pub trait Listener: Send + Sync {
    /// Accepts a connection and returns it with the peer's address.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn Stream>, SocketAddr)>;

    /// The bound address.
    fn local_addr(&self) -> SocketAddr;
}

/// Identifies a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// Its log index.
    pub index: u64,
    /// The term of the leader that made it.
    pub term: u64,
    /// CRC32C of the payload.
    pub checksum: u32,
}

/// An internal event that the node's public API does not expose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observed {
    /// The node considers its vote durable.
    Voted {
        /// The term of the vote.
        term: u64,
        /// The node that received the vote.
        candidate: String,
        /// Whether the candidate is known to have a majority.
        is_elected: bool,
    },
    /// The node appends a log entry.
    Appended {
        /// The new entry.
        entry: Entry,
        /// The previous entry's term.
        previous_term: Option<u64>,
    },
    /// The node truncates its log.
    Truncated {
        /// The first index removed.
        from: u64,
    },
    /// The node advances its commit index.
    Committed {
        /// The new commit index.
        index: u64,
        /// The term of the entry at that index.
        term: u64,
    },
    /// The node applies an entry.
    Applying(Entry),
    /// The node purges its log.
    Purged {
        /// The last index removed.
        upto: u64,
    },
    /// The node quarantines its replica.
    Quarantined {
        /// The evidence of damage.
        evidence: String,
    },
    /// The node starts installing a snapshot.
    Installing {
        /// The log index of the snapshot.
        index: u64,
    },
}

/// Installs `simulator` for all nodes in this process. Later calls have no effect.
pub fn install(simulator: &'static dyn Simulator) {
    _ = SIMULATOR.set(simulator);
    let disk_space = || SIMULATOR.get().map_or((0, 0), |simulator| simulator.disk_space());
    _ = crate::host::disk::SIMULATED.set(disk_space);
}

#[inline(always)]
pub fn simulator() -> Option<&'static dyn Simulator> {
    if IS_SUPPORTED { SIMULATOR.get().copied() } else { None }
}

/// Reports an event to the simulator, if one is installed.
#[inline(always)]
pub fn observe(what: impl FnOnce() -> Observed) {
    if let Some(simulator) = simulator() {
        simulator.observe(what());
    }
}

/// Lets the simulator delay this thread, if one is installed.
#[inline(always)]
pub fn delay(stage: Stage) {
    if let Some(simulator) = simulator() {
        simulator.delay(stage);
    }
}
