//! [`Limits`]: the deadlines and bounds of all connections of a server or client.

use std::time::Duration;

use crate::Lane;

/// Connection timeouts and limits. The defaults suit both local and cross-region networks.
#[derive(Debug, Clone)]
pub struct Limits {
    /// For TCP, TLS and the hello together, on the accepting side.
    pub hello: Duration,
    /// For TCP, TLS and the hello together, on the dialling side.
    pub connect: Duration,
    /// The maximum idle time before a ping is sent.
    pub keep_alive: Duration,
    /// A peer that sends nothing for this long is disconnected. Several times `keep_alive`.
    pub silence: Duration,
    /// A peer that accepts no bytes for this long is disconnected. Long enough for a slow link to
    /// drain the socket buffer; `silence` detects dead peers sooner.
    pub write: Duration,
    /// How long a shutdown waits for requests in flight.
    pub drain: Duration,
    /// The initial reconnect backoff, which doubles up to `max_back_off`.
    pub min_back_off: Duration,
    /// The maximum reconnect backoff.
    pub max_back_off: Duration,
    /// Connections in each of the two handshake stages: before the first message, and before the
    /// hello is accepted.
    pub max_unauthenticated: usize,
    /// Connections whose hello has been accepted.
    pub max_connections: usize,
    /// Frames that wait to be written, per connection.
    pub max_queued_frames: usize,
    /// Bytes that wait to be written, and bytes of requests being handled, per connection. At least
    /// the largest frame.
    pub max_queued_bytes: u32,
}

impl Limits {
    /// The limits on `lane`. A replica's network may be slow, and its radio should rest.
    pub(crate) fn on(&self, lane: Lane) -> Limits {
        match lane {
            Lane::Replica => Limits {
                connect: Duration::from_secs(8),
                keep_alive: Duration::from_secs(50),
                silence: Duration::from_secs(60),
                ..self.clone()
            },
            _ => self.clone(),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            hello: Duration::from_secs(5),
            connect: Duration::from_secs(3),
            keep_alive: Duration::from_secs(2),
            silence: Duration::from_secs(5),
            write: Duration::from_secs(60),
            drain: Duration::from_secs(2),
            min_back_off: Duration::from_millis(50),
            max_back_off: Duration::from_secs(1),
            max_unauthenticated: 128,
            max_connections: 1024,
            max_queued_frames: 1024,
            max_queued_bytes: 64 * 1024 * 1024,
        }
    }
}
