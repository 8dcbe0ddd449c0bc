//! Encoding and decoding of protobuf messages.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};

/// The error for bytes that do not decode.
pub fn malformed(what: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "MALFORMED_MESSAGE",
        format!("{what} cannot be decoded; check that all nodes run compatible versions"),
    )
}

/// Decodes a message, naming it in the error.
pub fn decode<M: Message + Default>(body: Bytes, what: &str) -> Result<M> {
    M::decode(body).map_err(|e| malformed(what).with_source(e))
}

/// Encodes a message.
pub fn encode<M: Message>(message: &M) -> Bytes {
    message.encode_to_vec().into()
}

pub(crate) fn present<T>(field: Option<T>, what: &str) -> Result<T> {
    field.ok_or_else(|| malformed(what))
}
