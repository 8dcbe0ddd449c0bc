//! What members ask of each other, beside Raft, and the answers.

use quorumlite_transport::WireError;

use super::{Command, ExecuteResult, LogId, Rows, Statement, VoterPolicy};

/// A write on its way to the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecuteRequest {
    #[prost(message, optional, tag = "1")]
    pub command: Option<Command>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// The turn in which it is proposed; 0 for none.
    #[prost(fixed64, tag = "3")]
    pub reservation: u64,
}

/// Writes on their way to the leader, to be carried out one after the other, each for itself.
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

/// What one of them did, or why it did nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupResult {
    #[prost(message, optional, tag = "1")]
    pub done: Option<ExecuteResponse>,
    #[prost(message, optional, tag = "2")]
    pub error: Option<WireError>,
}

/// A transaction asks for a turn, or ends it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReservationRequest {
    /// Chosen by who asks; never 0.
    #[prost(fixed64, tag = "1")]
    pub reservation: u64,
    /// Who asks.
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

/// A read on its way to the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryRequest {
    #[prost(message, optional, tag = "1")]
    pub statement: Option<Statement>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// Names the read in a [`CancelRequest`]; 0 where none will come.
    #[prost(fixed64, tag = "3")]
    pub read: u64,
    /// The log index that its session has seen; 0 from older versions.
    #[prost(uint64, tag = "4")]
    pub after: u64,
}

/// Nobody waits for a read any more.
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

/// A question for the leader that has a deadline and nothing else.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BarrierRequest {
    #[prost(uint64, tag = "1")]
    pub timeout_ms: u64,
}

/// A [`BarrierRequest`] for a read index. A leader that does not know the rest asks the other voters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadIndexRequest {
    #[prost(uint64, tag = "1")]
    pub timeout_ms: u64,
    /// The term of the node that asks, after the read began.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The id of its data directory; empty where it says nothing of itself.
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
    /// The label of what fails together with it.
    #[prost(string, tag = "8")]
    pub failure_domain: String,
    /// With `prepare`: the directory of the earlier member, which the node was told before. No other one
    /// is removed.
    #[prost(bytes = "vec", optional, tag = "9")]
    pub replaces: Option<Vec<u8>>,
    /// The node was not told to join: it only wants to be what it is already, elsewhere or in another role.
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
    /// The id of the member's data directory, as the membership said it when the change was asked for. Who
    /// has the name by now may be another one.
    #[prost(bytes = "vec", tag = "3")]
    pub directory: Vec<u8>,
    /// Also where the voters that answer are no majority then.
    #[prost(bool, tag = "4")]
    pub force: bool,
}

/// How the cluster is to keep its voters; not by itself where there is no policy.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct KeepVotersRequest {
    #[prost(message, optional, tag = "1")]
    pub policy: Option<VoterPolicy>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
}

/// Take back the commands of a log entry that no node could apply.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct VoidRequest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Whatever the members say that they have applied.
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
    /// False where the entry may be committed already.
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

/// Whose a name is in the membership.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListedMember {
    #[prost(bytes = "vec", tag = "1")]
    pub directory: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub votes: bool,
}

/// Who asks a node how it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PingRequest {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(bytes = "vec", tag = "2")]
    pub directory: Vec<u8>,
}

/// What a node answers when asked how it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PingResponse {
    #[prost(uint64, tag = "1")]
    pub applied_index: u64,
    /// See [`JoinRequest::instance`].
    #[prost(bytes = "vec", tag = "2")]
    pub instance: Vec<u8>,
    /// The index before which the node has stopped applying; 0 where it has not.
    #[prost(uint64, tag = "3")]
    pub halted_index: u64,
    /// Its wall clock, microseconds since 1970; 0 where it does not say.
    #[prost(sint64, tag = "4")]
    pub clock_us: i64,
    /// The last membership that the node knows to be committed...
    #[prost(message, optional, tag = "5")]
    pub membership: Option<LogId>,
    /// ...and whether whoever asks is in it.
    #[prost(bool, tag = "6")]
    pub listed: bool,
    /// The newest apply level that the node knows; 0 where it does not say.
    #[prost(uint32, tag = "7")]
    pub newest_level: u32,
    /// The version of the library; empty where the node does not say.
    #[prost(string, tag = "8")]
    pub version: String,
    /// Bytes that are free where its database lies; 0 where the node does not say.
    #[prost(uint64, tag = "9")]
    pub free_bytes: u64,
}

/// What is the hash of your content at this applied index?
#[derive(Clone, PartialEq, prost::Message)]
pub struct HashRequest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// The hash; empty where it is not known (yet).
#[derive(Clone, PartialEq, prost::Message)]
pub struct HashResponse {
    #[prost(string, tag = "1")]
    pub hash: String,
}
