//! Framing: each message follows its length, in four big-endian bytes.

use std::io;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::env::local_socket::Stream;
use tokio::io::Interest;

use super::messages::{Request, request};

/// The size limit of an encoded request.
pub(crate) const MAX_REQUEST_BYTES: usize = 65 << 20;
/// The size limit of an encoded reply, which is that of protobuf.
pub(crate) const MAX_REPLY_BYTES: usize = i32::MAX as usize;

const HEADER_BYTES: usize = 4;
const INITIAL_BUFFER_BYTES: usize = 8 << 10;
/// A larger buffer is freed when it becomes empty.
const RETAINED_BUFFER_BYTES: usize = 256 << 10;

/// Encodes a message with its length.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    begin_frame(message, 0).into()
}

/// Encodes `envelope` as if it contained `body`, which the caller may need again.
pub(crate) fn request_frame(envelope: &Request, body: &request::Body) -> Bytes {
    let mut frame = begin_frame(envelope, body.encoded_len());
    body.encode(&mut frame);
    frame.into()
}

fn begin_frame(message: &impl Message, more_bytes: usize) -> Vec<u8> {
    let length = message.encoded_len() + more_bytes;
    let mut frame = Vec::with_capacity(HEADER_BYTES + length);
    frame.extend_from_slice(&(length as u32).to_be_bytes());
    message.encode_raw(&mut frame);
    frame
}

/// Decodes the messages of one connection. Its buffer grows only as bytes arrive.
///
/// The error `InvalidData` means that the peer violated the protocol.
pub(crate) struct FrameReader {
    buffer: Vec<u8>,
    /// The range of `buffer` that is filled but not yet decoded.
    start: usize,
    end: usize,
    max_bytes: usize,
}

impl FrameReader {
    pub(crate) fn new(max_bytes: usize) -> FrameReader {
        FrameReader { buffer: Vec::new(), start: 0, end: 0, max_bytes }
    }

    /// Waits for the next message. Cancel safe.
    pub(crate) async fn receive<M: Message + Default>(&mut self, stream: &Stream) -> io::Result<M> {
        // A peer that never pauses must not occupy the thread.
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(message) = self.decode()? {
                return Ok(message);
            }
            self.fill_from(stream).await?;
        }
    }

    /// Consumes `prefix`, with which the connection must begin.
    pub(crate) async fn skip_prefix(&mut self, prefix: &[u8], stream: &Stream) -> io::Result<()> {
        while self.end < prefix.len() {
            self.fill_from(stream).await?;
        }
        if !self.buffer.starts_with(prefix) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.start = prefix.len();
        Ok(())
    }

    async fn fill_from(&mut self, stream: &Stream) -> io::Result<()> {
        stream.ready(Interest::READABLE).await?;
        match self.fill(|buffer| stream.try_read(buffer)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            filled => filled,
        }
    }

    pub(super) fn fill(
        &mut self,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<()> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= std::mem::take(&mut self.start);
        }
        if self.end == self.buffer.len() {
            self.buffer.resize((2 * self.end).max(INITIAL_BUFFER_BYTES), 0);
        }
        let count = read(&mut self.buffer[self.end..])?;
        self.end += count;
        if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    pub(super) fn decode<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        let filled = &self.buffer[self.start..self.end];
        let Some((header, rest)) = filled.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*header) as usize;
        if length > self.max_bytes {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let Some(body) = rest.get(..length) else { return Ok(None) };
        let message = M::decode(body).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
        self.start += HEADER_BYTES + length;
        if self.start == self.end && self.buffer.len() > RETAINED_BUFFER_BYTES {
            *self = FrameReader::new(self.max_bytes);
        }
        Ok(Some(message))
    }
}
