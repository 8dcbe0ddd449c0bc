//! The transfer of a snapshot, page by page.

use bytes::Bytes;

use super::{LogId, Membership, Vote};

/// The first message of a snapshot transfer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotBegin {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub last_log_id: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub membership_log_id: Option<LogId>,
    #[prost(message, optional, tag = "4")]
    pub membership: Option<Membership>,
    /// Bytes of the whole image.
    #[prost(uint64, tag = "5")]
    pub length: u64,
    /// Chosen by the sender; names the transfer in what follows.
    #[prost(fixed64, tag = "6")]
    pub transfer: u64,
    /// Bytes of a page.
    #[prost(uint32, tag = "7")]
    pub page_size: u32,
    /// The apply level of the content; 0 if it is of none, and from older versions.
    #[prost(uint32, tag = "8")]
    pub level: u32,
    /// As in [`VoteRequest`](super::VoteRequest).
    #[prost(bytes = "vec", tag = "9")]
    pub directory: Vec<u8>,
}

/// The answer to [`SnapshotBegin`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotBeginResponse {
    /// The receiver has something to compare with: it wants [`SnapshotPages`] first.
    #[prost(bool, tag = "1")]
    pub compare: bool,
}

/// Hashes of consecutive pages. The receiver replies with those that it lacks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotPages {
    #[prost(fixed64, tag = "1")]
    pub transfer: u64,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    /// The first 16 bytes of each page's SHA-256.
    #[prost(bytes = "bytes", tag = "3")]
    pub hashes: Bytes,
}

/// The answer to [`SnapshotPages`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotPagesResponse {
    /// A bit for each page that is lacking, the lowest bit of a byte first.
    #[prost(bytes = "bytes", tag = "1")]
    pub pages: Bytes,
}

/// Ranges of the image, compressed with LZ4.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotChunk {
    #[prost(fixed64, tag = "1")]
    pub transfer: u64,
    /// The offset and length of each range in `data`.
    #[prost(uint64, repeated, tag = "2")]
    pub runs: Vec<u64>,
    /// LZ4 block with its uncompressed size in front.
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
    /// CRC32C of the uncompressed bytes.
    #[prost(fixed32, tag = "4")]
    pub crc: u32,
}

/// The image is complete: verify and install it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotEnd {
    #[prost(fixed64, tag = "1")]
    pub transfer: u64,
}

/// The receiver's vote after a snapshot was installed or refused.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
}
