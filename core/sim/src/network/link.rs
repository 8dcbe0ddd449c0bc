//! [`Link`]: the network path from one machine to another.

use std::time::Duration;

use crate::{kernel, rng};

/// The bandwidth of a healthy link in bytes per second (1 Gbit/s).
const FAST: u64 = 125_000_000;

/// One direction between two machines, shared by all their connections.
#[derive(Debug, Clone)]
pub struct Link {
    latency: Duration,
    /// The number of partitions that currently cut this link.
    pub cuts: u32,
    /// Cuts only the connections that the sender has opened, as its firewall might.
    pub blocks_outgoing: bool,
    /// A fixed extra delay per packet.
    pub lag: Duration,
    /// The maximum extra delay per packet.
    pub delay: Duration,
    /// One packet in this many is dropped.
    pub drops: Option<usize>,
    /// Packets with more bytes than this are dropped, as in a path MTU black hole (RFC 2923). A
    /// connection stalls at its first such packet.
    pub max_packet: Option<usize>,
    /// One message in this many is delivered again later.
    pub repeats: Option<usize>,
    /// The bandwidth in bytes per second, if throttled.
    pub rate: Option<u64>,
    /// When all queued bytes will have been sent.
    busy_until: Duration,
}

impl Link {
    pub(super) fn new(latency: Duration) -> Link {
        Link {
            latency,
            cuts: 0,
            blocks_outgoing: false,
            lag: Duration::ZERO,
            delay: Duration::ZERO,
            drops: None,
            max_packet: None,
            repeats: None,
            rate: None,
            busy_until: Duration::ZERO,
        }
    }

    /// Ends the throttling. New packets no longer wait for those that were queued at the slow rate.
    pub fn speed_up(&mut self) {
        self.rate = None;
        self.busy_until = Duration::ZERO;
    }

    /// The arrival time of `bytes` bytes sent now.
    pub(super) fn arrival(&mut self, bytes: usize) -> Duration {
        let sending =
            Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.rate.unwrap_or(FAST));
        self.busy_until = self.busy_until.max(kernel::now()) + sending;
        self.busy_until + self.latency + self.lag + rng::up_to(self.latency / 4 + self.delay)
    }

    /// Decides whether to drop the next packet, which has `bytes` bytes.
    pub(super) fn drops_packet(&self, bytes: usize) -> bool {
        let is_too_large = self.max_packet.is_some_and(|max| bytes > max);
        self.cuts > 0 || is_too_large || self.drops.is_some_and(rng::one_in)
    }
}
