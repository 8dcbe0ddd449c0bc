//! What `core/sim` plugs into: it stands in for the network, is told what each node does, and holds threads up.
//!
//! There is no simulator but in a build with the feature `simulation` and with debug assertions. In any other one
//! `simulator()` is a constant, and the compiler removes all that depends on it.

#![cfg_attr(not(feature = "simulation"), allow(dead_code, unused_imports))]

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

pub use super::mistake::{IS_POSSIBLE, Mistake};

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// A connection that is being made.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// The world around all nodes of this process. It knows by the calling thread which node is meant.
pub trait Simulator: Sync {
    /// In place of TCP's `connect`.
    fn connect(&self, address: SocketAddr) -> Connecting;

    /// In place of TCP's `bind` and `listen`.
    ///
    /// # Errors
    /// The address is in use.
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;

    /// The calling node has done something.
    fn observe(&self, what: Observed);

    /// The calling thread begins to apply a command, which takes as long as this does not return.
    fn apply(&self);
}

/// One end of a simulated connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// As a read, which leaves the bytes where they are.
    fn poll_peek(&mut self, cx: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>>;
}

/// Where simulated connections come in, until it is dropped.
pub trait Listener: Send + Sync {
    /// The next connection, and where it comes from.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn Stream>, SocketAddr)>;

    /// Where it listens.
    fn local_addr(&self) -> SocketAddr;
}

/// An entry of the log, as far as it takes to tell it from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// Its log index.
    pub index: u64,
    /// The term of the leader that made it.
    pub term: u64,
    /// CRC32C of what it carries.
    pub checksum: u32,
}

/// What a node has done that none of its calls shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observed {
    /// It counts on having stored its vote.
    Voted {
        /// In which term.
        term: u64,
        /// For whom.
        candidate: String,
        /// A majority is known to have voted so.
        is_elected: bool,
    },
    /// It puts an entry into its log.
    Appended {
        /// That entry.
        entry: Entry,
        /// The term of the one before it.
        previous_term: Option<u64>,
    },
    /// It cuts its log.
    Truncated {
        /// The first log index that goes.
        from: u64,
    },
    /// It takes its log for committed.
    Committed {
        /// Up to this log index.
        index: u64,
        /// The term of the entry there.
        term: u64,
    },
    /// It hands an entry to SQLite.
    Applying(Entry),
    /// It has purged its log.
    Purged {
        /// The last log index that went.
        upto: u64,
    },
    /// It begins to put a snapshot in the place of its database.
    Installing {
        /// The log index of the snapshot.
        index: u64,
    },
}

/// From here on all nodes of this process live in `simulator`. Only the first call counts.
pub fn install(simulator: &'static dyn Simulator) {
    _ = SIMULATOR.set(simulator);
}

#[inline(always)]
pub fn simulator() -> Option<&'static dyn Simulator> {
    if IS_POSSIBLE { SIMULATOR.get().copied() } else { None }
}

/// Tells the simulator, if there is one.
#[inline(always)]
pub fn observe(what: impl FnOnce() -> Observed) {
    if let Some(simulator) = simulator() {
        simulator.observe(what());
    }
}
