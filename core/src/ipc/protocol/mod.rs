//! The messages between a node's owner and its clients, which `core/proto/ipc.proto` defines.

mod commits;
#[allow(clippy::large_enum_variant, clippy::enum_variant_names, reason = "generated code")]
mod messages {
    include!("../../../proto/generated.rs");
}
mod send_queue;
pub(crate) mod status;
#[cfg(test)]
mod tests;
mod writes;

use std::ops::RangeInclusive;
use std::time::Duration;

pub use messages::SupervisorView;
pub(crate) use messages::*;
pub(crate) use quorumlite_base::frames::{FrameReader, frame, write_all};
pub(crate) use send_queue::SendQueue;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::frames::begin_frame;
use quorumlite_base::status::VERSION;
use quorumlite_cluster::codec::malformed;
pub(crate) use writes::{ClaimSet, claim_of};

/// The name of the socket in the data directory.
pub(crate) const SOCKET: &str = "quorumlite.sock";
/// The first bytes of a connection.
pub(crate) const PREAMBLE: &[u8; 12] = b"quorumlite\0\x05";
/// The supported versions. Version 1 has no list of problems, so `health` would pass across it.
pub(crate) const VERSIONS: RangeInclusive<u32> = 2..=2;
/// The size limit of an encoded request.
pub(crate) const MAX_REQUEST_BYTES: usize = 65 << 20;
/// The size limit of an encoded reply, which is that of protobuf.
pub(crate) const MAX_REPLY_BYTES: usize = i32::MAX as usize;
/// See [`SubscriptionCall`].
pub(crate) const MAX_POLL_MARGIN: Duration = Duration::from_secs(60);

/// The content of a reply's body, or an error unless that is of the given kind.
macro_rules! body_of {
    ($kind:ident, $body:expr) => {
        match $body {
            Some($crate::ipc::protocol::reply::Body::$kind(content)) => Ok(content),
            _ => Err($crate::ipc::protocol::unexpected()),
        }
    };
}
pub(crate) use body_of;

impl Reply {
    /// Takes the body, or the call's error.
    pub(crate) fn take_body(&mut self) -> Result<Option<reply::Body>> {
        match self.body.take() {
            Some(reply::Body::Error(error)) => Err(error.into()),
            body => Ok(body),
        }
    }
}

impl From<reply::Body> for Reply {
    fn from(body: reply::Body) -> Reply {
        Reply { body: Some(body), ..Reply::default() }
    }
}

/// Encodes `envelope` as if it contained `body`, which the caller may need again.
pub(crate) fn request_frame(envelope: &Request, body: &request::Body) -> Vec<u8> {
    let mut frame = begin_frame(envelope, body.encoded_len());
    body.encode(&mut frame);
    frame
}

pub(crate) fn to_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// The inverse of [`to_micros`], which preserves `Duration::MAX`.
pub(crate) fn from_micros(micros: u64) -> Duration {
    if micros == u64::MAX { Duration::MAX } else { Duration::from_micros(micros) }
}

/// The error for a reply of the wrong type.
pub(crate) fn unexpected() -> Error {
    malformed("a reply from the node's owner")
}

/// The error for a call or a protocol version that this build does not know.
pub(crate) fn unsupported() -> Error {
    let message = format!(
        "the process that owns the node runs Quorumlite {VERSION}, which does not support this \
         call: use the same version in all processes"
    );
    Error::new(ErrorCode::ConfigAttach, message)
}
