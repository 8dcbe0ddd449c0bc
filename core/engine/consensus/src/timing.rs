//! [`Timing`]: the durations that detect failures, all derived from the option `failure_timeout`.
//!
//! Members may have different values, as they do during a rolling change. Three rules make every
//! combination work:
//!
//! 1. Safety depends on none of these durations. It does depend on all members agreeing about the
//!    length of a read lease, even one that has just restarted and has heard from nobody. So that
//!    length is a constant.
//! 2. A higher value makes a node wait longer, but not send less often. The default rate of
//!    heartbeats and renewals satisfies a member with the lowest value.
//! 3. A lower value does not shorten the timeouts of requests and connections. They allow for slow
//!    links and disks, and a failover does not wait for them.

use std::ops::RangeInclusive;
use std::time::Duration;

use quorumlite_transport::Limits;

/// How long a node may use a read lease, from the moment at which it sent its request. Writes pause
/// for about this long if a holder or the leader fails.
pub const READ_LEASE_TIME: Duration = Duration::from_millis(500);

/// How long the other nodes respect a read lease. The difference allows for clocks whose rates
/// differ by 11 %, and for Windows' coarse clock.
pub const READ_LEASE_WAIT: Duration = Duration::from_millis(575);

/// The slowest supported link in bytes per second: 64 kbit/s less TCP and TLS overhead. On a slower
/// link a large append would time out and restart forever.
const MIN_BANDWIDTH: u64 = 7000;

/// The time that `bytes` take on the slowest supported link.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / MIN_BANDWIDTH)
}

/// The durations of one node. Each method states its result for the default `failure_timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    failure_timeout: Duration,
}

impl Timing {
    /// The default of `failure_timeout`.
    pub const DEFAULT: Duration = Duration::from_secs(2);

    /// The valid values of `failure_timeout`. Below them, the heartbeats of other members would be
    /// too rare. Above them, a failover would outlast the default timeout of a call.
    pub const RANGE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(10);

    /// `failure_timeout` must be in [`Timing::RANGE`].
    pub fn new(failure_timeout: Duration) -> Timing {
        Timing { failure_timeout }
    }

    /// The interval of the leader's heartbeats.
    pub fn heartbeat(self) -> Duration {
        self.at_most(Duration::from_millis(200))
    }

    /// The range of election timeouts. A leader's lease is the longest, and a voter waits for one
    /// more of them: a leader that is suspended, or cut off, is replaced after 1.2 to 1.6 s.
    pub fn election(self) -> RangeInclusive<Duration> {
        self.scaled(Duration::from_millis(400))..=self.scaled(Duration::from_millis(800))
    }

    /// A leader that is silent for this long no longer counts as one, nor a follower as reachable.
    /// It is more than twice the longest election timeout.
    pub fn leader_timeout(self) -> Duration {
        self.failure_timeout
    }

    /// An outage may still be a failover for this long after the last heartbeat: 3 s. That allows
    /// for two more elections if the first has a split vote.
    pub fn failover_time(self) -> Duration {
        self.at_least(Duration::from_secs(3))
    }

    /// An election that follows the last leader's message so soon was not caused by a timeout.
    pub fn handover_time(self) -> Duration {
        self.scaled(Duration::from_secs(1))
    }

    /// A voter that has been unresponsive for this long is not offered leadership.
    pub fn successor_timeout(self) -> Duration {
        self.at_least(Duration::from_millis(500))
    }

    /// A paused node campaigns only after this long without a leader. It may have the longest log,
    /// or all voters may be paused.
    pub fn paused_election_delay(self) -> Duration {
        self.at_least(Duration::from_secs(2))
    }

    /// A leader that has resigned does not campaign for this long. Its log is the longest, so it
    /// would win.
    pub fn resigned_election_delay(self) -> Duration {
        self.at_least(Duration::from_secs(5))
    }

    /// The timeout of a heartbeat. A follower with a stalled disk does not respond, and must get
    /// the next heartbeat before it starts an election.
    pub fn heartbeat_timeout(self) -> Duration {
        self.scaled(Duration::from_millis(800))
    }

    /// The timeout of votes and other short requests. With the timeouts that openraft suggests, no
    /// leader could be elected over a slow link.
    pub fn rpc_timeout(self) -> Duration {
        self.at_least(Duration::from_secs(2))
    }

    /// The timeout of an append, excluding transfer time. It allows for disk stalls; transport
    /// pings detect dead connections sooner.
    pub fn append_timeout(self) -> Duration {
        self.at_least(Duration::from_secs(10))
    }

    /// A member that does not answer a ping for so long is called unreachable.
    pub fn ping_timeout(self) -> Duration {
        self.at_least(Duration::from_secs(1))
    }

    /// A dial-out replica gives up its connection if a probe takes longer, besides transfer time.
    pub fn uplink_timeout(self) -> Duration {
        self.at_least(Duration::from_secs(4))
    }

    /// The limits of the connections between members.
    pub fn connection_limits(self) -> Limits {
        let default = Limits::default();
        Limits {
            hello: self.at_least(default.hello),
            connect: self.at_least(default.connect),
            silence: self.at_least(default.silence),
            ..default
        }
    }

    /// The lease of a write lock expires this long after its last renewal. If the holder's value
    /// is longer than the leader's, a commit may get a conflict where it would have waited.
    pub fn write_lease(self) -> Duration {
        self.scaled(Duration::from_secs(2))
    }

    /// The longest time for which the leader holds back its answer to a renewal.
    pub fn write_lease_renewal(self) -> Duration {
        self.at_most(Duration::from_millis(400))
    }

    /// How long the holder of a fenced lock may be silent. By then one that is cut off has noticed
    /// it, unless it has a longer [`Timing::leader_timeout`].
    pub fn lock_holder_timeout(self) -> Duration {
        self.scaled(Duration::from_millis(2500))
    }

    /// How long a leader with a slow disk compares it with the others before it hands over. Its
    /// pings make an idle voter write, and a disk that hangs needs 0.6 s to no longer count as
    /// fast.
    pub fn slow_disk_time(self) -> Duration {
        self.at_least(Duration::from_millis(800))
    }

    /// How much later than a majority a leader may finish applying an entry.
    pub fn max_apply_delay(self) -> Duration {
        self.scaled(Duration::from_secs(2))
    }

    /// How long a leader's database may be unusable, so that a quick repair causes no election.
    pub fn unusable_time(self) -> Duration {
        self.scaled(Duration::from_millis(400))
    }

    /// `default`, in proportion to `failure_timeout`.
    fn scaled(self, default: Duration) -> Duration {
        let nanos = default.as_nanos() * self.failure_timeout.as_nanos() / Self::DEFAULT.as_nanos();
        Duration::from_nanos(nanos as u64)
    }

    /// For intervals between messages: see rule 2.
    fn at_most(self, default: Duration) -> Duration {
        self.scaled(default).min(default)
    }

    /// For durations that a lower `failure_timeout` must not shorten: see rule 3.
    fn at_least(self, default: Duration) -> Duration {
        self.scaled(default).max(default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> [Timing; 4] {
        let odd = Duration::from_micros(1_234_567);
        [*Timing::RANGE.start(), odd, Timing::DEFAULT, *Timing::RANGE.end()].map(Timing::new)
    }

    #[test]
    fn a_silent_leader_is_replaced_before_it_stops_counting_as_one() {
        for timing in samples() {
            let (shortest, longest) = timing.election().into_inner();
            assert!(timing.heartbeat() < shortest, "{timing:?}");
            assert!(timing.handover_time() < longest + shortest, "{timing:?}");
            assert!(2 * longest < timing.leader_timeout(), "{timing:?}");
            assert!(timing.leader_timeout() + longest < timing.failover_time(), "{timing:?}");
            assert!(2 * longest < timing.paused_election_delay(), "{timing:?}");
            assert!(timing.heartbeat() + timing.heartbeat_timeout() < longest + shortest);
            assert!(timing.leader_timeout() < timing.lock_holder_timeout(), "{timing:?}");
            assert!(2 * timing.write_lease_renewal() < timing.write_lease(), "{timing:?}");
        }
    }

    #[test]
    fn no_member_takes_a_healthy_one_with_another_value_for_failed() {
        for sender in samples() {
            for receiver in samples() {
                let pair = format!("{sender:?} to {receiver:?}");
                // A heartbeat may be missing, and each reports on the answers to the previous one.
                let (shortest, longest) = receiver.election().into_inner();
                assert!(2 * sender.heartbeat() < longest + shortest, "{pair}");
                assert!(4 * sender.heartbeat() < receiver.leader_timeout(), "{pair}");
                assert!(2 * sender.write_lease_renewal() < receiver.write_lease(), "{pair}");
                let keep_alive = sender.connection_limits().keep_alive;
                assert!(2 * keep_alive < receiver.connection_limits().silence, "{pair}");
            }
        }
    }
}
