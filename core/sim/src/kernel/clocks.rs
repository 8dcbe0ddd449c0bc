//! [`Clocks`]: the skewed clocks of one simulated process.

use std::time::Duration;

/// The date at which every run begins: 1 January 2030.
const EPOCH: Duration = Duration::from_secs(1_893_456_000);
/// Every machine's uptime at that date.
const UPTIME: Duration = Duration::from_secs(100_000);
const MILLION: u128 = 1_000_000;

/// A monotonic clock that runs fast or slow, and a wall clock that also jumps.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    /// Microseconds counted per simulated second.
    pub rate: u32,
    /// How far the wall clock was set ahead, in milliseconds.
    pub ahead_ms: i64,
    /// The simulated time for which the machine has been suspended.
    pub asleep: Duration,
}

impl Clocks {
    pub const TRUE: Clocks = Clocks { rate: MILLION as u32, ahead_ms: 0, asleep: Duration::ZERO };

    /// The monotonic clock's reading at simulated time `now`.
    pub fn monotonic(&self, now: Duration) -> Duration {
        self.since_boot(now - self.asleep)
    }

    /// The same for the clock that also runs during a suspension.
    pub fn since_boot(&self, now: Duration) -> Duration {
        UPTIME + Duration::from_nanos((now.as_nanos() * u128::from(self.rate) / MILLION) as u64)
    }

    /// The wall clock's reading at simulated time `now`, since the Unix epoch.
    pub fn wall(&self, now: Duration) -> Duration {
        let unset = EPOCH + self.since_boot(now);
        let by = self.ahead_ms.unsigned_abs();
        match self.ahead_ms {
            0.. => unset + Duration::from_millis(by),
            _ => unset - Duration::from_millis(by),
        }
    }

    /// The simulated time in which these clocks advance by at least `span`.
    pub fn true_span(&self, span: Duration) -> Duration {
        let nanos = (span.as_nanos() * MILLION).div_ceil(u128::from(self.rate)) + 1;
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}
