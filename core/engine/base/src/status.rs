//! [`Status`], [`Member`] and [`ContentHash`]: the state of a node and its cluster.
//!
//! Every language's types are generated from these structs: run `make generate` after a change.

pub use crate::problem::Problem;
use crate::problem::{ProblemCode, ProblemSeverity};
use crate::role::Role;
pub use crate::token::TokenInfo;

/// The version of this library.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The state of a node and its cluster at one moment, as that node sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct Status {
    /// This node's ID.
    pub node_id: String,
    /// The cluster's ID: 32 hexadecimal digits.
    pub cluster_id: String,
    /// Whether this node is a voter or a learner.
    pub role: Role,
    /// The Raft state. One of `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub state: &'static str,
    /// The leader's ID, or `None` if this node knows of no leader.
    pub leader_id: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// Why writes, and reads that need the leader, currently fail on this node, and what to do.
    /// `None` if the node serves them.
    pub not_serving: Option<String>,
    /// Everything that needs attention. A code occurs once for each of its causes, such as two
    /// files or two feeds.
    pub problems: Vec<Problem>,
    /// The index of the last entry in this node's log, or 0 if the log is empty.
    pub last_log_index: u64,
    /// The highest log index that this node knows to be committed.
    pub commit_index: u64,
    /// The highest log index applied to this node's database.
    pub applied_index: u64,
    /// The highest log index that the files keep after a power failure without replaying the log.
    pub durable_index: u64,
    /// The highest index purged from the log.
    pub purged_index: u64,
    /// The size of the log on disk, in bytes.
    pub log_bytes: u64,
    /// The number of writes that this node, as leader, is running or has yet to run.
    pub waiting_proposals: u64,
    /// The number of committed log entries that this node has yet to apply.
    pub waiting_entries: u64,
    /// The address at which other nodes reach this one, or `None` for a standalone node.
    pub address: Option<String>,
    /// The log index at which the last scrub that found no damage began, or 0 if there was none
    /// since the node opened. See `Config::check_interval`.
    pub checked_index: u64,
    /// The highest log index that the automatic backups are known to restore, or 0. Members other
    /// than the leader learn it within a few seconds. See `Config::backups`.
    pub backup_index: u64,
    /// The version of Quorumlite.
    pub version: &'static str,
    /// The version of the bundled SQLite.
    pub sqlite_version: &'static str,
    /// The newest feature version that this build supports.
    pub feature_version: u32,
    /// The cluster's feature version, which determines how all members apply log entries. The
    /// leader raises it once every member supports a newer one. It is 0 until this node has
    /// received an entry.
    pub cluster_feature_version: u32,
    /// The progress of the current or latest snapshot transfer to this node, or `None` if there was
    /// none since it was opened.
    pub snapshot: Option<SnapshotProgress>,
    /// The number of voters that the cluster maintains automatically, or `None` if the application
    /// manages them. See `Node::keep_voters`.
    pub voters: Option<u32>,
    /// All members, as of the last poll a few seconds ago. `Node::members` polls them now.
    pub members: Vec<Member>,
    /// The node that holds the write lock of a database, or `None` if this node knows of none. Only
    /// that node and the leader know, and the leader names another node for a second after its last
    /// write.
    pub write_lock_holder: Option<String>,
    /// How long the oldest transaction on this node has held a write lock, in microseconds.
    pub write_lock_held_us: Option<u64>,
    /// The number of connections that wait on this node for a write lock. Single writes wait on the
    /// leader, as one connection: see `waiting_proposals`.
    pub write_lock_waiters: u64,
    /// The change feeds, by name, as far as this node has applied the log.
    pub feeds: Vec<FeedInfo>,
    /// The URL of this node's HTTP server, or `None` if it has none. See `Config::http`.
    pub http_url: Option<String>,
    /// The ID of the process that runs the node. Other processes that have the directory open are
    /// its clients.
    pub owner_pid: u32,
    /// Whether the node is suspended. See `Node::suspend`.
    pub suspended: bool,
    /// Whether this dial-out replica has a connection to a member, or this member has a leader.
    pub connected: bool,
    /// An upper bound on the age of this node's data, in microseconds. `None` if the data has not
    /// been current since the node opened or the machine woke from sleep.
    pub staleness_us: Option<u64>,
    /// How many more voters can fail before writes stop, as of the last poll of the members. It is
    /// also 0 if they have stopped already, and `None` on a dial-out replica.
    pub failures_tolerated: Option<u32>,
    /// Whether a majority of the voters works without this node, as of the last poll of the
    /// members. `Node::members` polls them now.
    pub can_stop: bool,
    /// The age of the last full backup in microseconds, or `None` if none is known.
    pub backup_age_us: Option<u64>,
    /// The age of the oldest write that the automatic backups lack, in microseconds. It is 0 if
    /// they lack none, and `None` if no member is known to have the option `backups`.
    pub backup_lag_us: Option<u64>,
    /// The size of the database without its free pages, in bytes.
    pub database_used_bytes: u64,
    /// The free space on the disk of the data directory in bytes, or `None` if it is unknown.
    pub disk_free_bytes: Option<u64>,
    /// The member on which `quorumlite run` runs the application's one active instance, or `None`
    /// if there is no such instance now.
    pub active_node: Option<String>,
    /// The percentage of this node's reads at `acknowledged` that used no network, since it opened.
    /// `None` before the first such read.
    pub local_read_percent: Option<u32>,
    /// The paths of up to 100 files that this node has set aside, because they were not the
    /// cluster's databases. They stay until you delete them.
    pub kept_files: Vec<String>,
    /// The names of up to 100 SQLite files that match a `--database` on this machine, but are not
    /// replicated because no command has opened them for writing.
    pub unreplicated_files: Vec<String>,
    /// The size of the WAL files of this node's open databases in bytes, as of a few seconds ago.
    pub wal_bytes: u64,
    /// For how many more seconds the chain in the option `cert` is valid. It is 0 once that has
    /// expired, and `None` without the option.
    pub certificate_seconds_left: Option<u64>,
}

serialize_fields!(Status:
    node_id, cluster_id, role, state, leader_id, term, not_serving, problems, last_log_index,
    commit_index, applied_index, durable_index, purged_index, log_bytes, waiting_proposals,
    waiting_entries, address, checked_index, backup_index, version, sqlite_version, feature_version,
    cluster_feature_version, snapshot, voters, members, write_lock_holder, write_lock_held_us,
    write_lock_waiters, feeds, http_url, owner_pid, suspended, connected, staleness_us,
    failures_tolerated, can_stop, backup_age_us, backup_lag_us, database_used_bytes,
    disk_free_bytes, active_node, local_read_percent, kept_files, unreplicated_files, wal_bytes,
    certificate_seconds_left,
);

impl Status {
    /// The messages of the problems with this code, one on each line, or `None` if there are none.
    pub fn problem(&self, code: ProblemCode) -> Option<String> {
        let found = self.problems.iter().filter(|problem| problem.is(code));
        found.map(|problem| problem.message.clone()).reduce(|all, next| format!("{all}\n{next}"))
    }

    /// Sets `not_serving` and its problem, for a client that has lost the node's owner.
    #[doc(hidden)]
    pub fn set_not_serving(&mut self, reason: String) {
        self.not_serving = Some(reason.clone());
        self.problems.retain(|problem| !problem.is(ProblemCode::NotServing));
        let problem = Problem::new(ProblemCode::NotServing, ProblemSeverity::Critical, reason);
        self.problems.insert(0, problem);
    }
}

/// The definition and progress of a change feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedInfo {
    /// The feed's name.
    pub name: String,
    /// The database to which the feed belongs. The feed records its changes, unless it has
    /// `databases`.
    pub database: String,
    /// The tables that the feed records. It is empty if the feed records all tables.
    pub tables: Vec<String>,
    /// The position of the newest record.
    pub position: u64,
    /// The highest acknowledged position.
    pub acknowledged: u64,
    /// The number of unacknowledged records.
    pub lag: u64,
    /// The size of the unacknowledged records, in bytes.
    pub lag_bytes: u64,
    /// The size limit for unacknowledged records, in bytes.
    pub max_bytes: u64,
    /// Whether the feed has discarded its changes and stopped recording. `quorumlite health` fails
    /// until it is dropped.
    pub lost: bool,
    /// The URL to which the cluster sends the changes, or `None` if the application consumes them.
    pub webhook_url: Option<String>,
    /// Whether the webhook is paused after a restore. See `Database::resume_feed`.
    pub paused: bool,
    /// Why this node's last attempt to send the webhook failed, if it did.
    pub error: Option<String>,
    /// The names and patterns of the databases that the feed follows instead of its own, if any.
    pub databases: Vec<String>,
    /// Whether the feed is lost at its size limit. Otherwise the writes that would exceed it fail.
    pub lossy: bool,
}

serialize_fields!(FeedInfo:
    name, database, tables, position, acknowledged, lag, lag_bytes, max_bytes, lost, webhook_url,
    paused, error, databases, lossy,
);

/// The progress of a snapshot transfer, which copies the database from one node to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// The size of the database, in bytes.
    pub total_bytes: u64,
    /// The number of bytes of the database that the receiver has.
    pub present_bytes: u64,
    /// The number of bytes sent over the network. Pages that the receiver already has are skipped.
    pub received_bytes: u64,
}

serialize_fields!(SnapshotProgress: total_bytes, present_bytes, received_bytes);

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// The member's ID.
    pub node_id: String,
    /// The member's address. It is empty for a standalone node.
    pub address: String,
    /// Whether the member is a voter or a learner.
    pub role: Role,
    /// Whether the member responded, or `None` if it was not polled.
    pub reachable: Option<bool>,
    /// The highest log index that the member has applied, if known.
    pub applied_index: Option<u64>,
    /// The number of log entries by which the member trails the leader. Only the leader reports it.
    pub lag: Option<u64>,
    /// The member's response time in microseconds, including any time to connect.
    pub round_trip_us: Option<u64>,
    /// How far the member's clock is ahead of this node's, in microseconds. It is negative if the
    /// member's clock is behind.
    pub clock_offset_us: Option<i64>,
    /// The member's version of Quorumlite, if known.
    pub version: Option<String>,
    /// The progress of the snapshot that this node is sending to the member, if any.
    pub snapshot: Option<SnapshotProgress>,
    /// The URL of the member's HTTP server, as of its last response. It is `None` if the member has
    /// no server, or has not responded since this node opened.
    pub http_url: Option<String>,
    /// Why the member is slow although it responds, and what to do: its disk is slow or hangs, its
    /// network loses large packets, it is behind the others, or one of its client processes is
    /// suspended. `None` if it has no such problem or did not respond.
    pub problem: Option<String>,
    /// `active` if `quorumlite run` runs the application on the member, and `standby` if it waits
    /// to do so. `None` if the member has no supervising `run`, or did not respond.
    pub application: Option<String>,
    /// Whether the member holds a read lease, as of its last response. Its reads at `acknowledged`
    /// then use no network, and writes wait until it has applied them.
    pub has_read_lease: bool,
}

serialize_fields!(Member:
    node_id, address, role, reachable, applied_index, lag, round_trip_us, clock_offset_us, version,
    snapshot, http_url, problem, application, has_read_lease,
);

impl Member {
    /// A member that has not been polled.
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
            http_url: None,
            problem: None,
            application: None,
            has_read_lease: false,
        }
    }
}

/// A hash of the pages of all databases. It is equal on all nodes at the same log index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContentHash {
    /// The first half of a SHA-256 hash: 32 hexadecimal digits.
    pub hash: String,
    /// The applied log index at which the hash was computed.
    pub index: u64,
}

/// How far `migrate_databases` has come.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MigrationProgress {
    /// The database that has just been finished.
    pub database: String,
    /// The number of databases that are finished, whatever the outcome.
    pub done: u32,
    /// The number of databases that match the pattern.
    pub total: u32,
    /// How many of the finished ones had pending migrations, which are now applied.
    pub migrated: u32,
    /// How many of the finished ones have failed.
    pub failed: u32,
}
