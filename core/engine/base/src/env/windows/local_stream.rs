//! The connections of `../local_stream.rs`, as named pipes.

use std::io;

use tokio::io::Interest;
use tokio::net::windows::named_pipe::{NamedPipeClient, NamedPipeServer};

/// One end of a pipe.
pub enum Stream {
    Client(NamedPipeClient),
    Server(NamedPipeServer),
}

impl Stream {
    /// The ID of the peer's process, which is not known here.
    pub fn peer_process(&self) -> Option<u32> {
        None
    }

    /// Always true: Windows lets no other user open the pipe.
    pub fn is_trusted(&self) -> bool {
        true
    }

    pub fn is_other_user(&self) -> bool {
        false
    }

    pub async fn ready(&self, interest: Interest) -> io::Result<()> {
        match self {
            Stream::Client(pipe) => pipe.ready(interest).await.map(drop),
            Stream::Server(pipe) => pipe.ready(interest).await.map(drop),
        }
    }

    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Client(pipe) => pipe.try_read(buffer),
            Stream::Server(pipe) => pipe.try_read(buffer),
        }
    }

    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Client(pipe) => pipe.try_write(bytes),
            Stream::Server(pipe) => pipe.try_write(bytes),
        }
    }
}
