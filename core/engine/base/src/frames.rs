//! The framing of both local sockets: each protobuf message follows its length, in four
//! little-endian bytes. Backups store their parts in the same way, so this must not change.

use std::io;

use prost::Message;
use tokio::io::Interest;

use crate::env::local_socket::Stream;

const HEADER_BYTES: usize = 4;
const INITIAL_BUFFER_BYTES: usize = 8 << 10;
/// A larger buffer is freed when it becomes empty.
const RETAINED_BUFFER_BYTES: usize = 64 << 10;

/// Encodes a message with its length.
pub fn frame(message: &impl Message) -> Vec<u8> {
    begin_frame(message, 0)
}

/// As [`frame`], for a message to which the caller appends `more_bytes` of encoded fields.
pub fn begin_frame(message: &impl Message, more_bytes: usize) -> Vec<u8> {
    let length = message.encoded_len() + more_bytes;
    let mut frame = Vec::with_capacity(HEADER_BYTES + length);
    frame.extend_from_slice(&(length as u32).to_le_bytes());
    message.encode_raw(&mut frame);
    frame
}

/// Writes all of `bytes` to a local socket.
pub async fn write_all(stream: &Stream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        stream.ready(Interest::WRITABLE).await?;
        match stream.try_write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            written => bytes = &bytes[written?..],
        }
    }
    Ok(())
}

/// Decodes the messages of one connection. Its buffer grows only as bytes arrive.
///
/// A task calls [`FrameReader::receive`]. A thread that blocks alternates [`FrameReader::decode`]
/// and [`FrameReader::fill`]. The error `InvalidData` means that the peer violated the protocol.
pub struct FrameReader {
    buffer: Vec<u8>,
    /// The range of `buffer` that is filled but not yet decoded.
    start: usize,
    end: usize,
    max_bytes: usize,
}

impl FrameReader {
    /// A reader that refuses messages of more than `max_bytes`.
    pub fn new(max_bytes: usize) -> FrameReader {
        FrameReader { buffer: Vec::new(), start: 0, end: 0, max_bytes }
    }

    /// Waits for the next message. Cancel safe.
    pub async fn receive<M: Message + Default>(&mut self, stream: &Stream) -> io::Result<M> {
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
    pub async fn skip_prefix(&mut self, prefix: &[u8], stream: &Stream) -> io::Result<()> {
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

    /// Calls `read` once, to receive more bytes.
    ///
    /// # Errors
    /// That of `read`, after which this can be called again; `UnexpectedEof`.
    pub fn fill(&mut self, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<()> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == self.buffer.len() {
            self.buffer.resize((2 * self.end).max(INITIAL_BUFFER_BYTES), 0);
        }
        let count = read(&mut self.buffer[self.end..])?;
        self.end += count;
        if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Takes the next message, or returns `None` if it has not been received completely.
    ///
    /// # Errors
    /// `InvalidData`.
    pub fn decode<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        let filled = &self.buffer[self.start..self.end];
        let Some((header, rest)) = filled.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes(*header) as usize;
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

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read};

    use super::*;

    /// Decodes the next message of `input`, with reads of at most `step` bytes.
    fn next(reader: &mut FrameReader, input: &mut &[u8], step: usize) -> io::Result<String> {
        loop {
            if let Some(message) = reader.decode()? {
                return Ok(message);
            }
            reader.fill(|buffer| input.by_ref().take(step as u64).read(buffer))?;
        }
    }

    #[test]
    fn frames_of_any_size_can_share_a_read_or_span_many() {
        let messages = [0, 5, 9_000, 1 << 20, 7].map(|size| "a".repeat(size));
        let bytes: Vec<u8> = messages.iter().flat_map(frame).collect();
        for step in [3, usize::MAX] {
            let mut reader = FrameReader::new(2 << 20);
            let mut input = &bytes[..];
            for message in &messages {
                assert!(next(&mut reader, &mut input, step).unwrap() == *message);
            }
            let end = next(&mut reader, &mut input, step).unwrap_err();
            assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn an_announced_length_is_limited_and_allocates_nothing() {
        let max_bytes = 1u32 << 24;
        for (length, expected) in
            [(max_bytes, ErrorKind::UnexpectedEof), (max_bytes + 1, ErrorKind::InvalidData)]
        {
            let mut reader = FrameReader::new(max_bytes as usize);
            let error = next(&mut reader, &mut &length.to_le_bytes()[..], usize::MAX).unwrap_err();
            assert_eq!(error.kind(), expected);
            assert_eq!(reader.buffer.len(), INITIAL_BUFFER_BYTES);
        }
    }
}
