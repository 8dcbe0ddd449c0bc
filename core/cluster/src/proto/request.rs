//! Requests between members other than Raft's, and their responses.

use quorumlite_transport::WireError;

use super::{Command, ExecuteResult, LogId, Rows, Statement, VoterPolicy};

/// A write forwarded to the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecuteRequest {
    #[prost(message, optional, tag = "1")]
    pub command: Option<Command>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// Its write reservation, or 0.
    #[prost(fixed64, tag = "3")]
    pub reservation: u64,
}

/// Independent writes forwarded to the leader, to be applied in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupRequest {
    #[prost(message, repeated, tag = "1")]
    pub commands: Vec<Command>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
}

/// The results of those writes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupResponse {
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<GroupResult>,
}

/// The result or error of one write.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupResult {
    #[prost(message, optional, tag = "1")]
    pub done: Option<ExecuteResponse>,
    #[prost(message, optional, tag = "2")]
    pub error: Option<WireError>,
}

/// Requests or releases a write reservation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReservationRequest {
    /// A nonzero ID chosen by the sender.
    #[prost(fixed64, tag = "1")]
    pub reservation: u64,
    /// The sender.
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(uint64, tag = "3")]
    pub timeout_ms: u64,
}

/// The results of a write, one per statement.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecuteResponse {
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<ExecuteResult>,
}

/// A read forwarded to the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryRequest {
    #[prost(message, optional, tag = "1")]
    pub statement: Option<Statement>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// Names the read in a [`CancelRequest`]; 0 if none will come.
    #[prost(fixed64, tag = "3")]
    pub read: u64,
    /// The log index that its session has seen; 0 from older versions.
    #[prost(uint64, tag = "4")]
    pub after: u64,
}

/// Cancels a forwarded read.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelRequest {
    #[prost(fixed64, tag = "1")]
    pub read: u64,
}

/// The rows of a read and the applied index that they belong to.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryResponse {
    #[prost(message, optional, tag = "1")]
    pub rows: Option<Rows>,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// A request that has only a timeout.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BarrierRequest {
    #[prost(uint64, tag = "1")]
    pub timeout_ms: u64,
}

/// Extends `BarrierRequest` with a follower's acknowledgement, which a leader may ignore.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadIndexRequest {
    #[prost(uint64, tag = "1")]
    pub timeout_ms: u64,
    /// The term of the node that asks, after the read began.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The sender's directory ID; empty if there is no acknowledgement.
    #[prost(bytes = "vec", tag = "3")]
    pub directory: Vec<u8>,
}

/// The log index that a read must have applied.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BarrierResponse {
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// A node asks to become a member, or to have its address or role changed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JoinRequest {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(bool, tag = "3")]
    pub learner: bool,
    #[prost(uint64, tag = "4")]
    pub timeout_ms: u64,
    /// The node is empty and takes no part in Raft yet: only remove what may be left of an earlier
    /// member of that name. A second request without this flag follows.
    #[prost(bool, tag = "5")]
    pub prepare: bool,
    /// The same in all requests of one open node, different in every other.
    #[prost(bytes = "vec", tag = "6")]
    pub instance: Vec<u8>,
    /// The id of the node's data directory.
    #[prost(bytes = "vec", tag = "7")]
    pub directory: Vec<u8>,
    /// Members with the same label may fail together.
    #[prost(string, tag = "8")]
    pub failure_domain: String,
    /// With `prepare`: the directory of the earlier member, which the node was told before. No other one
    /// is removed.
    #[prost(bytes = "vec", optional, tag = "9")]
    pub replaces: Option<Vec<u8>>,
    /// Only update an existing member's address or role; do not add the node.
    #[prost(bool, tag = "10")]
    pub only_members: bool,
    /// The last entry that the node has applied, if any.
    #[prost(message, optional, tag = "11")]
    pub applied: Option<LogId>,
}

/// A change of the membership or of the leadership that names one member.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberRequest {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// The member's directory ID at the time of the request. Another node may have taken the name
    /// since.
    #[prost(bytes = "vec", tag = "3")]
    pub directory: Vec<u8>,
    /// Proceed even if the reachable voters would not be a majority.
    #[prost(bool, tag = "4")]
    pub force: bool,
}

/// Sets or clears the voter policy.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct KeepVotersRequest {
    #[prost(message, optional, tag = "1")]
    pub policy: Option<VoterPolicy>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
}

/// Voids the commands of an entry that no node could apply.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct VoidRequest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Proceed even if a member has applied the entry.
    #[prost(bool, tag = "2")]
    pub force: bool,
    #[prost(uint64, tag = "3")]
    pub timeout_ms: u64,
}

/// Do not commit this entry before the log says what was decided about it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct HoldRequest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The term of the leader that asks.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Its last entry.
    #[prost(uint64, tag = "3")]
    pub after: u64,
}

/// The answer to [`HoldRequest`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct HoldResponse {
    /// False if the entry may be committed already.
    #[prost(bool, tag = "1")]
    pub held: bool,
}

/// The log index at which a membership request took effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberResponse {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// After a `prepare`: who has the node's name.
    #[prost(message, optional, tag = "2")]
    pub listed: Option<ListedMember>,
}

/// The member that owns a name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListedMember {
    #[prost(bytes = "vec", tag = "1")]
    pub directory: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub votes: bool,
}

/// Identifies the sender of a ping.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PingRequest {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(bytes = "vec", tag = "2")]
    pub directory: Vec<u8>,
}

/// A node's health and progress.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PingResponse {
    #[prost(uint64, tag = "1")]
    pub applied_index: u64,
    /// See [`JoinRequest::instance`].
    #[prost(bytes = "vec", tag = "2")]
    pub instance: Vec<u8>,
    /// The index before which the node has stopped applying; 0 if it has not.
    #[prost(uint64, tag = "3")]
    pub halted_index: u64,
    /// Its wall clock, microseconds since 1970; 0 if it does not say.
    #[prost(sint64, tag = "4")]
    pub clock_us: i64,
    /// The last membership that the node knows to be committed...
    #[prost(message, optional, tag = "5")]
    pub membership: Option<LogId>,
    /// ...and whether it includes the sender.
    #[prost(bool, tag = "6")]
    pub listed: bool,
    /// The newest apply level that the node knows; 0 if it does not say.
    #[prost(uint32, tag = "7")]
    pub newest_level: u32,
    /// The version of the library; empty if the node does not say.
    #[prost(string, tag = "8")]
    pub version: String,
    /// Free disk space; 0 if unknown.
    #[prost(uint64, tag = "9")]
    pub free_bytes: u64,
}

/// Requests the content hash at an applied index.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HashRequest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// The hash; empty if it is not known (yet).
#[derive(Clone, PartialEq, prost::Message)]
pub struct HashResponse {
    #[prost(string, tag = "1")]
    pub hash: String,
}
