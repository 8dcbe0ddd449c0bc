//! Raft's intervals and timeouts.

use std::time::Duration;

pub const HEARTBEAT: Duration = Duration::from_millis(200);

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

/// How long a node may use a read lease, from the moment at which it sent its request. Writes pause
/// for about this long if a holder or the leader fails.
pub const READ_LEASE_TIME: Duration = Duration::from_millis(500);

/// How long the other nodes respect a read lease. The difference allows for clocks whose rates differ
/// by 11 %, and for Windows' coarse clock.
pub const READ_LEASE_WAIT: Duration = Duration::from_millis(575);

/// The slowest supported link in bytes per second: 64 kbit/s less TCP and TLS overhead. On a slower
/// link a large append would time out and restart forever.
const MIN_BANDWIDTH: u64 = 7000;

/// The time that `bytes` take on the slowest supported link.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / MIN_BANDWIDTH)
}
