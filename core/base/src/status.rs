//! [`Status`], [`Member`] and [`ContentHash`]: what a node says of itself and its cluster.

use crate::error::{Error, ErrorKind};
use crate::role::Role;

/// The version of this library.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What a node knows about itself and its cluster at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct Status {
    /// This node's id.
    pub node_id: String,
    /// The cluster's id, 32 hexadecimal digits.
    pub cluster_id: String,
    /// Whether this node votes.
    pub role: Role,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub state: &'static str,
    /// The node that leads, as far as this node knows.
    pub leader_id: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// Why writes, and reads that need the leader, fail on this node now, and what to do about it; none where
    /// they are served.
    pub not_serving: Option<String>,
    /// The index of the last entry in this node's log (0 where it is empty).
    pub last_log_index: u64,
    /// The index up to which this node knows entries to be committed.
    pub commit_index: u64,
    /// The index up to which entries are applied to this node's database.
    pub applied_index: u64,
    /// The index up to which the database survives a power cut without the log.
    pub durable_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// Bytes of log on disk.
    pub log_bytes: u64,
    /// Writes that wait until the leader, if this node is it, puts them into the log.
    pub waiting_proposals: u64,
    /// Committed entries that wait until they are applied here.
    pub waiting_entries: u64,
    /// Reads and streams that this node carries out now.
    pub running_reads: u64,
    /// Those that wait in line for their turn.
    pub waiting_reads: u64,
    /// The address at which other nodes reach this one; none for a standalone node.
    pub address: Option<String>,
    /// The latest log index at which this replica was compared with the others and found equal; 0
    /// where it never was. See `Config::check_interval`.
    pub checked_index: u64,
    /// The first difference between replicas that was found, with the log index and the hashes.
    /// Restore the node that differs from the majority: remove its directory and join again.
    pub divergence: Option<String>,
    /// Why the last peer that was turned away at this node's port was turned away: another secret,
    /// another cluster, no TLS.
    pub last_refusal: Option<String>,
    /// That this node's clock and those of the members, or the time of the last command, are more than
    /// ten minutes apart, where they are. See `Node::reset_clock`.
    pub clock_warning: Option<String>,
    /// The log index up to which the automatic backups can be restored, as this node saw last while it led; 0 where it
    /// never did. See `Config::backups`.
    pub backup_index: u64,
    /// Why they fail, while this node leads and they do: the code of the error, and its message.
    pub backup_error: Option<String>,
    /// The version of Quorumlite.
    pub version: &'static str,
    /// The version of SQLite in it.
    pub sqlite_version: &'static str,
    /// The newest apply level that this build knows: what entries of the log can mean to it.
    pub apply_level: u32,
    /// The apply level of the cluster: what entries of the log mean now, on all members. The leader raises it
    /// once all of them know a newer one. 0 while nothing has reached this node.
    pub cluster_level: u32,
    /// 16 hexadecimal digits: of SQLite's version and options, the functions and limits, the platform. Members
    /// replicate only where this is equal.
    pub fingerprint: String,
    /// Where this node has stopped applying, if it has. See `Node::void_command` and
    /// `Node::retry_apply`.
    ///
    pub halted: Option<Halted>,
    /// How far the snapshot is that this node receives, or how far the last one came; none where it
    /// received none since it was opened.
    pub snapshot: Option<SnapshotProgress>,
    /// How many voters the cluster keeps by itself; none where that is left to the application. See
    /// `Node::keep_voters`.
    pub voters: Option<u32>,
    /// All members, with what they said when they were last asked, some seconds ago;
    /// `Node::members` asks them now.
    pub members: Vec<Member>,
}

/// A command that this node does not apply any more, nor anything after it, since its process ended
/// each time it was applied, or the node had to stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Halted {
    /// The index of its entry in the log.
    pub index: u64,
    /// How often it was tried.
    pub attempts: u32,
    /// What came of it.
    pub reason: String,
}

/// How far a copy of the database is on its way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// Bytes of the whole database.
    pub total_bytes: u64,
    /// How many of them are there.
    pub present_bytes: u64,
    /// What had to be sent for it over the network: fewer where this node had an old copy, or a part
    /// from a transfer that broke, and since pages are compressed.
    pub received_bytes: u64,
}

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its id.
    pub node_id: String,
    /// Its address; empty for a standalone node.
    pub address: String,
    /// Whether it votes.
    pub role: Role,
    /// Whether it answers; `None` where it was not asked.
    pub reachable: Option<bool>,
    /// The index that it has applied, where known.
    pub applied_index: Option<u64>,
    /// How many entries of the leader's log it lacks; only the leader knows.
    pub lag: Option<u64>,
    /// How long it took to answer, in microseconds; with the connecting, where that was necessary.
    pub round_trip_us: Option<u64>,
    /// How far its clock is ahead of this node's, in microseconds (negative: behind).
    pub clock_offset_us: Option<i64>,
    /// The version of the library that it runs, where known.
    pub version: Option<String>,
    /// How far the copy of the database is that this node sends it; none where it sends none.
    pub snapshot: Option<SnapshotProgress>,
}

impl Member {
    /// A member that was asked nothing.
    #[doc(hidden)]
    pub fn new(node_id: String, address: String, role: Role) -> Member {
        Member {
            node_id,
            address,
            role,
            reachable: None,
            applied_index: None,
            lag: None,
            round_trip_us: None,
            clock_offset_us: None,
            version: None,
            snapshot: None,
        }
    }
}

/// A hash of the logical content (schema and rows) of a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContentHash {
    /// SHA-256, 64 hexadecimal digits.
    pub hash: String,
    /// The applied index that the hash belongs to.
    pub index: u64,
}

impl Halted {
    /// The error of everything that needs what is not applied.
    #[doc(hidden)]
    pub fn error(&self) -> Error {
        let Halted { index, attempts, reason } = self;
        Error::new(
            ErrorKind::Unavailable,
            "APPLY_HALTED",
            format!(
                "this node has stopped applying before the command at log index {index}, which it \
                 tried {attempts} times and did not get over ({reason}); reads at \"none\" and \
                 \"session\" go on. void_command({index}) takes the command back on all nodes, \
                 retry_apply() tries it once more on this one"
            ),
        )
        .with_retryable(false)
    }
}
