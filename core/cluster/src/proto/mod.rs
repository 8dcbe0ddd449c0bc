//! The messages that travel between nodes and lie in the log (protobuf, by prost's derive).
//!
//! Field numbers are for ever: nodes of neighbouring versions must understand each other, and a
//! log written by one version is read by the next. Fields may be added, never renumbered or reused.

mod command;
mod load;
mod raft;
mod request;
mod snapshot;

pub use command::*;
pub use load::*;
pub use raft::*;
pub use request::*;
pub use snapshot::*;

/// An RPC method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
pub enum Method {
    Append = 1,
    Vote = 2,
    Transfer = 3,
    SnapshotBegin = 4,
    SnapshotChunk = 5,
    SnapshotEnd = 6,
    SnapshotPages = 7,
    Execute = 16,
    Query = 17,
    ReadIndex = 18,
    LogBarrier = 19,
    CancelQuery = 20,
    ReserveWrites = 21,
    ReleaseWrites = 22,
    ExecuteGroup = 23,
    Join = 32,
    RemoveMember = 33,
    TransferLeadership = 34,
    Ping = 35,
    JoinVia = 36,
    ReplicaHash = 37,
    VoidCommand = 38,
    ResetClock = 39,
    Hold = 40,
    ListMembers = 41,
    Promote = 42,
    Demote = 43,
    KeepVoters = 44,
    Load = 45,
}

impl Method {
    /// The method with this number, if this version knows it.
    pub(crate) fn from_number(n: u32) -> Option<Self> {
        use Method::*;
        [
            Append,
            Vote,
            Transfer,
            SnapshotBegin,
            SnapshotChunk,
            SnapshotEnd,
            SnapshotPages,
            Execute,
            Query,
            ReadIndex,
            LogBarrier,
            CancelQuery,
            ReserveWrites,
            ReleaseWrites,
            ExecuteGroup,
            Join,
            RemoveMember,
            TransferLeadership,
            Ping,
            JoinVia,
            ReplicaHash,
            VoidCommand,
            ResetClock,
            Hold,
            ListMembers,
            Promote,
            Demote,
            KeepVoters,
            Load,
        ]
        .into_iter()
        .find(|m| *m as u32 == n)
    }
}
