//! Replacing the database with a file.

use bytes::Bytes;

/// The body of an entry that executes a step of a load.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadEntry {
    /// A random ID of the load.
    #[prost(fixed64, tag = "1")]
    pub load: u64,
    #[prost(oneof = "load_entry::Act", tags = "2, 3, 4")]
    pub act: Option<load_entry::Act>,
    /// The leader's clock, microseconds since 1970. Only a restore to a time looks at it.
    #[prost(sint64, tag = "5")]
    pub timestamp_us: i64,
}

pub(crate) mod load_entry {
    /// What is done.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Act {
        #[prost(message, tag = "2")]
        Keep(super::LoadChunk),
        #[prost(message, tag = "3")]
        Install(super::LoadEnd),
        #[prost(message, tag = "4")]
        Abandon(super::LoadAbandoned),
    }
}

/// A chunk of the file.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadChunk {
    /// Counts from 0. Chunk 0 aborts any other load.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// LZ4 block with its uncompressed size in front.
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// CRC32C of the uncompressed bytes.
    #[prost(fixed32, tag = "3")]
    pub crc: u32,
}

/// Replaces the database with the received chunks.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LoadEnd {
    #[prost(uint64, tag = "1")]
    pub pieces: u64,
}

/// Discards the received chunks.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LoadAbandoned {}

/// Asks the leader to execute a step.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadRequest {
    #[prost(message, optional, tag = "1")]
    pub step: Option<LoadEntry>,
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
}
