//! The bytes on the wire: every message is a big-endian `u32` length, then that many bytes of
//! protobuf. A connection carries one [`Hello`], one [`HelloReply`], then [`Frame`]s both ways.
//!
//! Fields are only ever added, with new tags; a change that an older node would misunderstand
//! raises [`VERSION`], and [`MIN_VERSION`] follows one release later, unless the upgrade requires a
//! full stop.

use std::mem;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quorumlite_base::error::{Error, WireError};

/// The newest protocol version that this build speaks.
pub(super) const VERSION: u32 = 3;
/// The oldest protocol version that this build speaks. Quorumlite 0.2 spoke version 1, and 0.3
/// spoke version 2, in which the sender of a snapshot pushed its pages.
pub(super) const MIN_VERSION: u32 = 3;
/// "QLTP": the first field of each hello, so that another protocol is recognised as such.
pub(super) const MAGIC: u32 = 0x514C_5450;
/// The longest accepted hello, in bytes.
pub(super) const MAX_HELLO: usize = 64 * 1024;
/// Space reserved for all fields of a frame except its body.
pub(super) const MAX_HEAD: usize = 128 * 1024;
/// The ID of a request that needs no response. Quorumlite 0.4 sends one all the same, which matches
/// no call.
pub(super) const UNANSWERED_ID: u64 = u64::MAX;

#[allow(unreachable_pub)]
mod generated {
    include!("../proto/generated.rs");
}
pub use generated::*;

/// Field 5, length-delimited.
const BODY_KEY: u8 = (5 << 3) | 2;

impl Frame {
    pub(super) fn request(id: u64, method: u32, body: Bytes) -> Self {
        Frame { id, kind: FrameKind::Request as i32, method, error: None, body }
    }

    pub(super) fn response(id: u64, result: Result<Bytes, Error>) -> Self {
        let (error, body) = match result {
            Ok(body) => (None, body),
            Err(error) => (Some(WireError::from(&error)), Bytes::new()),
        };
        Frame { id, kind: FrameKind::Response as i32, method: 0, error, body }
    }

    pub(super) fn refused(id: u64, error: &Error) -> Self {
        let error = Some(WireError::from(error));
        Frame { id, kind: FrameKind::Refused as i32, method: 0, error, body: Bytes::new() }
    }

    pub(super) fn ping() -> Self {
        Frame { id: 0, kind: FrameKind::Ping as i32, method: 0, error: None, body: Bytes::new() }
    }

    /// Appends the length and everything before the content of the body to `buf`, and returns the
    /// body, which must be written next. Together they are the encoding of the whole frame.
    pub(super) fn encode_head(mut self, buf: &mut BytesMut) -> Bytes {
        let body = mem::take(&mut self.body);
        let mut len = self.encoded_len();
        if !body.is_empty() {
            len += 1 + prost::length_delimiter_len(body.len()) + body.len();
        }
        // Bodies are bounded by `Lane::max_body` before they get here.
        buf.put_u32(len as u32);
        self.encode_raw(buf);
        if !body.is_empty() {
            buf.put_u8(BODY_KEY);
            prost::encoding::encode_varint(body.len() as u64, buf);
        }
        body
    }
}

/// Encodes a hello or its reply with a length prefix.
pub(super) fn encode_hello(message: &impl Message) -> BytesMut {
    let len = message.encoded_len();
    let mut buf = BytesMut::with_capacity(4 + len);
    buf.put_u32(len as u32);
    message.encode_raw(&mut buf);
    buf
}
