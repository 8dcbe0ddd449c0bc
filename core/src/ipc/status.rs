//! [`Status`] and what is in it, on their way to a tool.

use prost::Message;
use quorumlite_base::role::Role;
use quorumlite_base::status::{Halted, Member, SnapshotProgress, Status};
use quorumlite_base::sync::Mutex;

/// Words that are constants in the node's process. There are few of them, and each is kept once.
pub(super) fn for_ever(word: String) -> &'static str {
    static KEPT: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    let mut kept = KEPT.lock();
    kept.iter().copied().find(|known| *known == word).unwrap_or_else(|| {
        let word: &'static str = word.leak();
        kept.push(word);
        word
    })
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Members {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<WireMember>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireStatus {
    #[prost(string, tag = "1")]
    node_id: String,
    #[prost(string, tag = "2")]
    cluster_id: String,
    #[prost(string, tag = "3")]
    role: String,
    #[prost(string, tag = "4")]
    state: String,
    #[prost(string, optional, tag = "5")]
    leader_id: Option<String>,
    #[prost(uint64, tag = "6")]
    term: u64,
    #[prost(string, optional, tag = "7")]
    not_serving: Option<String>,
    #[prost(uint64, tag = "8")]
    last_log_index: u64,
    #[prost(uint64, tag = "9")]
    commit_index: u64,
    #[prost(uint64, tag = "10")]
    applied_index: u64,
    #[prost(uint64, tag = "11")]
    durable_index: u64,
    #[prost(uint64, tag = "12")]
    purged_index: u64,
    #[prost(uint64, tag = "13")]
    log_bytes: u64,
    #[prost(uint64, tag = "14")]
    waiting_proposals: u64,
    #[prost(uint64, tag = "15")]
    waiting_entries: u64,
    #[prost(uint64, tag = "16")]
    running_reads: u64,
    #[prost(uint64, tag = "17")]
    waiting_reads: u64,
    #[prost(string, optional, tag = "18")]
    address: Option<String>,
    #[prost(uint64, tag = "19")]
    checked_index: u64,
    #[prost(string, optional, tag = "20")]
    divergence: Option<String>,
    #[prost(string, optional, tag = "21")]
    last_refusal: Option<String>,
    #[prost(string, optional, tag = "22")]
    clock_warning: Option<String>,
    #[prost(string, tag = "23")]
    version: String,
    #[prost(string, tag = "24")]
    sqlite_version: String,
    #[prost(uint32, tag = "25")]
    apply_level: u32,
    #[prost(uint32, tag = "26")]
    cluster_level: u32,
    #[prost(string, tag = "27")]
    fingerprint: String,
    #[prost(message, optional, tag = "28")]
    halted: Option<WireHalted>,
    #[prost(message, optional, tag = "29")]
    snapshot: Option<WireSnapshot>,
    #[prost(uint32, optional, tag = "30")]
    voters: Option<u32>,
    #[prost(message, repeated, tag = "31")]
    members: Vec<WireMember>,
    #[prost(uint64, tag = "32")]
    backup_index: u64,
    #[prost(string, optional, tag = "33")]
    backup_error: Option<String>,
}

impl From<Status> for WireStatus {
    fn from(from: Status) -> Self {
        WireStatus {
            node_id: from.node_id,
            cluster_id: from.cluster_id,
            role: from.role.as_str().to_owned(),
            state: from.state.to_owned(),
            leader_id: from.leader_id,
            term: from.term,
            not_serving: from.not_serving,
            last_log_index: from.last_log_index,
            commit_index: from.commit_index,
            applied_index: from.applied_index,
            durable_index: from.durable_index,
            purged_index: from.purged_index,
            log_bytes: from.log_bytes,
            waiting_proposals: from.waiting_proposals,
            waiting_entries: from.waiting_entries,
            running_reads: from.running_reads,
            waiting_reads: from.waiting_reads,
            address: from.address,
            checked_index: from.checked_index,
            divergence: from.divergence,
            last_refusal: from.last_refusal,
            clock_warning: from.clock_warning,
            backup_index: from.backup_index,
            backup_error: from.backup_error,
            version: from.version.to_owned(),
            sqlite_version: from.sqlite_version.to_owned(),
            apply_level: from.apply_level,
            cluster_level: from.cluster_level,
            fingerprint: from.fingerprint,
            halted: from.halted.map(Into::into),
            snapshot: from.snapshot.map(Into::into),
            voters: from.voters,
            members: from.members.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<WireStatus> for Status {
    fn from(from: WireStatus) -> Self {
        Status {
            node_id: from.node_id,
            cluster_id: from.cluster_id,
            role: from.role.parse().unwrap_or(Role::Learner),
            state: for_ever(from.state),
            leader_id: from.leader_id,
            term: from.term,
            not_serving: from.not_serving,
            last_log_index: from.last_log_index,
            commit_index: from.commit_index,
            applied_index: from.applied_index,
            durable_index: from.durable_index,
            purged_index: from.purged_index,
            log_bytes: from.log_bytes,
            waiting_proposals: from.waiting_proposals,
            waiting_entries: from.waiting_entries,
            running_reads: from.running_reads,
            waiting_reads: from.waiting_reads,
            address: from.address,
            checked_index: from.checked_index,
            divergence: from.divergence,
            last_refusal: from.last_refusal,
            clock_warning: from.clock_warning,
            backup_index: from.backup_index,
            backup_error: from.backup_error,
            version: for_ever(from.version),
            sqlite_version: for_ever(from.sqlite_version),
            apply_level: from.apply_level,
            cluster_level: from.cluster_level,
            fingerprint: from.fingerprint,
            halted: from.halted.map(Into::into),
            snapshot: from.snapshot.map(Into::into),
            voters: from.voters,
            members: from.members.into_iter().map(Into::into).collect(),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireMember {
    #[prost(string, tag = "1")]
    node_id: String,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(string, tag = "3")]
    role: String,
    #[prost(bool, optional, tag = "4")]
    reachable: Option<bool>,
    #[prost(uint64, optional, tag = "5")]
    applied_index: Option<u64>,
    #[prost(uint64, optional, tag = "6")]
    lag: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    round_trip_us: Option<u64>,
    #[prost(sint64, optional, tag = "8")]
    clock_offset_us: Option<i64>,
    #[prost(string, optional, tag = "9")]
    version: Option<String>,
    #[prost(message, optional, tag = "10")]
    snapshot: Option<WireSnapshot>,
}

impl From<Member> for WireMember {
    fn from(from: Member) -> Self {
        WireMember {
            node_id: from.node_id,
            address: from.address,
            role: from.role.as_str().to_owned(),
            reachable: from.reachable,
            applied_index: from.applied_index,
            lag: from.lag,
            round_trip_us: from.round_trip_us,
            clock_offset_us: from.clock_offset_us,
            version: from.version,
            snapshot: from.snapshot.map(Into::into),
        }
    }
}

impl From<WireMember> for Member {
    fn from(from: WireMember) -> Self {
        Member {
            node_id: from.node_id,
            address: from.address,
            role: from.role.parse().unwrap_or(Role::Learner),
            reachable: from.reachable,
            applied_index: from.applied_index,
            lag: from.lag,
            round_trip_us: from.round_trip_us,
            clock_offset_us: from.clock_offset_us,
            version: from.version,
            snapshot: from.snapshot.map(Into::into),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireHalted {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint32, tag = "2")]
    attempts: u32,
    #[prost(string, tag = "3")]
    reason: String,
}

impl From<Halted> for WireHalted {
    fn from(from: Halted) -> Self {
        WireHalted { index: from.index, attempts: from.attempts, reason: from.reason }
    }
}

impl From<WireHalted> for Halted {
    fn from(from: WireHalted) -> Self {
        Halted { index: from.index, attempts: from.attempts, reason: from.reason }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireSnapshot {
    #[prost(uint64, tag = "1")]
    total_bytes: u64,
    #[prost(uint64, tag = "2")]
    present_bytes: u64,
    #[prost(uint64, tag = "3")]
    received_bytes: u64,
}

impl From<SnapshotProgress> for WireSnapshot {
    fn from(from: SnapshotProgress) -> Self {
        WireSnapshot {
            total_bytes: from.total_bytes,
            present_bytes: from.present_bytes,
            received_bytes: from.received_bytes,
        }
    }
}

impl From<WireSnapshot> for SnapshotProgress {
    fn from(from: WireSnapshot) -> Self {
        SnapshotProgress {
            total_bytes: from.total_bytes,
            present_bytes: from.present_bytes,
            received_bytes: from.received_bytes,
        }
    }
}
