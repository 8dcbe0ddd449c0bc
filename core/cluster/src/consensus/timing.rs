//! Raft's intervals and timeouts.

use std::time::Duration;

pub(crate) const HEARTBEAT: Duration = Duration::from_millis(200);

/// A leader's lease is the longest of these, and a voter waits for one more of them: a leader that is
/// suspended, or cut off, is replaced after 1.2 to 1.6 s.
pub(crate) const ELECTION_MIN: Duration = Duration::from_millis(400);

pub(crate) const ELECTION_MAX: Duration = Duration::from_millis(800);

/// A leader that is silent for this long no longer counts as one. It is more than twice the longest
/// election timeout.
pub const LEADER_TIMEOUT: Duration = Duration::from_millis(2000);

/// The timeout of a heartbeat. A follower with a stalled disk does not respond, and must get the
/// next heartbeat before it starts an election.
pub(crate) const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(800);

/// The timeout of votes and other short requests. With the timeouts that openraft suggests, no
/// leader could be elected over a slow link.
pub(crate) const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of an append, excluding transfer time. It allows for disk stalls; transport pings
/// detect dead connections sooner.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The slowest supported link in bytes per second: 64 kbit/s less TCP and TLS overhead. On a slower
/// link a large append would time out and restart forever.
const MIN_BANDWIDTH: u64 = 7000;

/// The time that `bytes` take on the slowest supported link.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / MIN_BANDWIDTH)
}
