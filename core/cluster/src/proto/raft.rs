//! Raft's own messages, and the entries and memberships in them.

use bytes::Bytes;

/// A Raft vote.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Vote {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

/// A Raft log id.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LogId {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// A set of voters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct VoterSet {
    #[prost(string, repeated, tag = "1")]
    pub node_ids: Vec<String>,
}

/// A member's metadata; see `consensus::member`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberNode {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(string, tag = "2")]
    pub address: String,
    /// The id of its data directory; older versions did not say.
    #[prost(bytes = "vec", tag = "3")]
    pub directory: Vec<u8>,
    #[prost(string, tag = "4")]
    pub failure_domain: String,
    /// 1 voter, 2 learner, 0 whatever it is in this membership.
    #[prost(uint32, tag = "5")]
    pub opened_as: u32,
    /// As `opened_as`.
    #[prost(uint32, tag = "6")]
    pub wanted: u32,
    #[prost(string, tag = "7")]
    pub substitute_for: String,
    #[prost(bool, tag = "8")]
    pub leaving: bool,
    #[prost(bool, tag = "9")]
    pub joining: bool,
    /// An encoded message with fields from newer versions, which older ones preserve.
    #[prost(bytes = "vec", tag = "10")]
    pub later: Vec<u8>,
}

/// The policy for automatic voter management.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct VoterPolicy {
    #[prost(uint32, tag = "1")]
    pub voters: u32,
    #[prost(uint64, tag = "2")]
    pub replace_after_ms: u64,
    #[prost(uint64, optional, tag = "3")]
    pub remove_after_ms: Option<u64>,
}

/// A Raft membership: one voter set, or two while it changes; nodes in no set are learners.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Membership {
    #[prost(message, repeated, tag = "1")]
    pub configs: Vec<VoterSet>,
    #[prost(message, repeated, tag = "2")]
    pub nodes: Vec<MemberNode>,
    #[prost(message, optional, tag = "3")]
    pub voter_policy: Option<VoterPolicy>,
}

/// A log entry, with its body as stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
    /// The sender has applied this entry, and its commands were voided by a committed one after it.
    #[prost(bool, tag = "4")]
    pub voided: bool,
}

/// Raft's AppendEntries.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AppendRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub prev_log_id: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub leader_commit: Option<LogId>,
    #[prost(message, repeated, tag = "4")]
    pub entries: Vec<Entry>,
    /// How long before this message a quorum had followed the leader, in milliseconds; older nodes
    /// omit it.
    #[prost(uint64, optional, tag = "5")]
    pub quorum_age_ms: Option<u64>,
    /// CRC32C of the commands at `prev_log_id`, in some of the messages without entries.
    #[prost(uint32, optional, tag = "6")]
    pub prev_checksum: Option<u32>,
    /// Entries up to here may be of another apply level than the one in force.
    #[prost(uint64, tag = "7")]
    pub earlier_levels_upto: u64,
    /// As in [`VoteRequest`].
    #[prost(bytes = "vec", tag = "8")]
    pub directory: Vec<u8>,
    /// When it was sent; older nodes omit it.
    #[prost(message, optional, tag = "9")]
    pub echo: Option<TimestampEcho>,
}

/// Returns a follower's timestamp to it; see `consensus/network/timestamps.rs`.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct TimestampEcho {
    /// From the follower's last response, if that is recent.
    #[prost(fixed64, optional, tag = "1")]
    pub timestamp: Option<u64>,
    /// For how long the leader has had it.
    #[prost(uint64, tag = "2")]
    pub held_us: u64,
}

/// The answer to AppendEntries.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AppendResponse {
    /// 0 success, 1 partial success up to `log_id`, 2 conflict, 3 higher vote.
    #[prost(uint32, tag = "1")]
    pub outcome: u32,
    #[prost(message, optional, tag = "2")]
    pub log_id: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub vote: Option<Vote>,
    /// To be sent back in an [`TimestampEcho`]; older nodes have none.
    #[prost(fixed64, optional, tag = "4")]
    pub timestamp: Option<u64>,
}

/// Raft's RequestVote, and the Pre-Vote (Raft thesis 9.6).
#[derive(Clone, PartialEq, prost::Message)]
pub struct VoteRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub last_log_id: Option<LogId>,
    #[prost(bool, tag = "3")]
    pub leadership_transfer: bool,
    #[prost(bool, tag = "4")]
    pub pre_vote: bool,
    /// The recipient's directory ID in the sender's membership; empty from older versions.
    #[prost(bytes = "vec", tag = "5")]
    pub directory: Vec<u8>,
}

/// The answer to RequestVote.
#[derive(Clone, PartialEq, prost::Message)]
pub struct VoteResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    #[prost(bool, tag = "2")]
    pub granted: bool,
    #[prost(message, optional, tag = "3")]
    pub last_log_id: Option<LogId>,
}

/// The leader asks a voter to start an election at once (Raft thesis 3.10).
#[derive(Clone, PartialEq, prost::Message)]
pub struct TransferRequest {
    #[prost(message, optional, tag = "1")]
    pub from_leader: Option<Vote>,
    #[prost(string, tag = "2")]
    pub to: String,
    #[prost(message, optional, tag = "3")]
    pub last_log_id: Option<LogId>,
}
