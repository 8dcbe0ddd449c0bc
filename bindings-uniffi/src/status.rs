//! What a node says of itself and its cluster.

use crate::config::Role;

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct Member {
    /// Its id.
    pub node_id: String,
    /// Its address; empty for a standalone node.
    pub address: String,
    /// Whether it votes.
    pub role: Role,
    /// Whether it answers; absent where it was not asked.
    pub reachable: Option<bool>,
    /// The index that it has applied, where known.
    pub applied_index: Option<u64>,
    /// How many entries of the leader's log it lacks; only the leader knows.
    pub lag: Option<u64>,
    /// How long it took to answer, in microseconds.
    pub round_trip_us: Option<u64>,
    /// How far its clock is ahead of this node's, in microseconds (negative: behind).
    pub clock_offset_us: Option<i64>,
    /// The version of the library that it runs, where known.
    pub version: Option<String>,
    /// The copy of the database that this node sends it; absent where it sends none.
    pub snapshot: Option<SnapshotProgress>,
}

impl From<quorumlite::Member> for Member {
    fn from(m: quorumlite::Member) -> Self {
        Member {
            node_id: m.node_id,
            address: m.address,
            role: m.role.into(),
            reachable: m.reachable,
            applied_index: m.applied_index,
            lag: m.lag,
            round_trip_us: m.round_trip_us,
            clock_offset_us: m.clock_offset_us,
            version: m.version,
            snapshot: m.snapshot.map(Into::into),
        }
    }
}

/// What a node knows about itself and its cluster at one moment.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct Status {
    /// This node's id.
    pub node_id: String,
    /// The cluster's id, 32 hexadecimal digits.
    pub cluster_id: String,
    /// Whether this node votes.
    pub role: Role,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub state: String,
    /// The node that leads, as far as this node knows.
    pub leader_id: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// Why writes, and reads that need the leader, fail here now, and what to do about it.
    pub not_serving: Option<String>,
    /// The index of the last entry in this node's log.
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
    /// The address at which other nodes reach this one; absent for a standalone node.
    pub address: Option<String>,
    /// Why the last peer that was turned away was turned away.
    pub last_refusal: Option<String>,
    /// The latest log index at which this replica was found equal to the others; 0 for never.
    pub checked_index: u64,
    /// The first difference between replicas that was found.
    pub divergence: Option<String>,
    /// That clocks of members, or the time of the last command and this clock, are far apart.
    pub clock_warning: Option<String>,
    /// The log index up to which automatic backups can be restored, as seen while this node led.
    pub backup_index: u64,
    /// Why they fail, while this node leads and they do.
    pub backup_error: Option<String>,
    /// The version of Quorumlite.
    pub version: String,
    /// The version of SQLite in it.
    pub sqlite_version: String,
    /// The newest apply level that this version knows: what log entries can mean to it.
    pub apply_level: u32,
    /// What log entries mean in the cluster now; it rises once all members know a newer level.
    pub cluster_level: u32,
    /// Of all else that decides what a write does: SQLite, functions, limits, the platform; members replicate
    /// only where this is equal.
    pub fingerprint: String,
    /// How many voters the cluster keeps by itself, if it does.
    pub voters: Option<u32>,
    /// Where this node has stopped applying, if it has.
    pub halted: Option<Halted>,
    /// The snapshot that this node receives, or the last one; absent where it received none.
    pub snapshot: Option<SnapshotProgress>,
    /// All members, as they were when last asked; `members()` asks them now.
    pub members: Vec<Member>,
}

impl From<quorumlite::Status> for Status {
    fn from(s: quorumlite::Status) -> Self {
        Status {
            node_id: s.node_id,
            cluster_id: s.cluster_id,
            role: s.role.into(),
            state: s.state.to_owned(),
            leader_id: s.leader_id,
            term: s.term,
            not_serving: s.not_serving,
            last_log_index: s.last_log_index,
            commit_index: s.commit_index,
            applied_index: s.applied_index,
            durable_index: s.durable_index,
            purged_index: s.purged_index,
            log_bytes: s.log_bytes,
            waiting_proposals: s.waiting_proposals,
            waiting_entries: s.waiting_entries,
            running_reads: s.running_reads,
            waiting_reads: s.waiting_reads,
            address: s.address,
            last_refusal: s.last_refusal,
            checked_index: s.checked_index,
            divergence: s.divergence,
            clock_warning: s.clock_warning,
            backup_index: s.backup_index,
            backup_error: s.backup_error,
            version: s.version.to_owned(),
            sqlite_version: s.sqlite_version.to_owned(),
            apply_level: s.apply_level,
            cluster_level: s.cluster_level,
            fingerprint: s.fingerprint,
            voters: s.voters,
            halted: s.halted.map(Into::into),
            snapshot: s.snapshot.map(Into::into),
            members: s.members.into_iter().map(Into::into).collect(),
        }
    }
}

/// A command that this node does not apply any more, nor anything after it.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct Halted {
    /// The index of its entry in the log.
    pub index: u64,
    /// How often it was tried.
    pub attempts: u32,
    /// What came of it.
    pub reason: String,
}

impl From<quorumlite::Halted> for Halted {
    fn from(h: quorumlite::Halted) -> Self {
        Halted { index: h.index, attempts: h.attempts, reason: h.reason }
    }
}

/// How far a copy of the database is on its way.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct SnapshotProgress {
    /// Bytes of the whole database.
    pub total_bytes: u64,
    /// How many of them are there.
    pub present_bytes: u64,
    /// What had to be sent for it.
    pub received_bytes: u64,
}

impl From<quorumlite::SnapshotProgress> for SnapshotProgress {
    fn from(p: quorumlite::SnapshotProgress) -> Self {
        SnapshotProgress {
            total_bytes: p.total_bytes,
            present_bytes: p.present_bytes,
            received_bytes: p.received_bytes,
        }
    }
}

/// A hash of the logical content, and the applied index that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct ContentHash {
    /// SHA-256, 64 hexadecimal digits.
    pub hash: String,
    /// The applied index.
    pub index: u64,
}

impl From<quorumlite::ContentHash> for ContentHash {
    fn from(h: quorumlite::ContentHash) -> Self {
        ContentHash { hash: h.hash, index: h.index }
    }
}
