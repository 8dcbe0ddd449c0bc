//! Encoding and decoding of protobuf messages.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::Result;
pub use quorumlite_system::values::malformed;

/// Decodes a message, naming it in the error.
pub fn decode<M: Message + Default>(body: Bytes, what: &str) -> Result<M> {
    M::decode(body).map_err(|e| malformed(what).with_source(e))
}

/// Encodes a message.
pub fn encode<M: Message>(message: &M) -> Bytes {
    message.encode_to_vec().into()
}

pub fn present<T>(field: Option<T>, what: &str) -> Result<T> {
    field.ok_or_else(|| malformed(what))
}
