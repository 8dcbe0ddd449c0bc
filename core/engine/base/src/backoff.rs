//! [`Backoff`]: exponentially growing pauses between attempts.
//!
//! Only the delays come from `backon`. Callers sleep with [`env`], which also supplies the jitter,
//! so that the simulation stays deterministic.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};

use crate::env;

/// After so many failures, every backoff has reached its longest pause.
const MAX_DOUBLINGS: u32 = 64;

/// A pause that doubles with each failure, up to a limit.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    delays: ExponentialBuilder,
    longest: Duration,
    jitter: f64,
}

impl Backoff {
    /// The pauses grow from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Backoff {
        let delays = ExponentialBuilder::new()
            .with_min_delay(first)
            .with_max_delay(longest)
            .without_max_times();
        Backoff { delays, longest, jitter: 0.0 }
    }

    /// Shortens each pause at random by up to this `share` of it, from 0 to 1, so that callers
    /// that have failed together do not retry together.
    pub const fn with_jitter(self, share: f64) -> Backoff {
        Backoff { jitter: share, ..self }
    }

    /// The pause after a failure that has followed `earlier_failures` in a row.
    pub fn pause(&self, earlier_failures: u32) -> Duration {
        let doublings = earlier_failures.min(MAX_DOUBLINGS) as usize;
        let pause = self.delays.build().nth(doublings).unwrap_or(self.longest);
        if self.jitter == 0.0 {
            return pause;
        }
        let random = f64::from(env::random::u32().unwrap_or(0)) / f64::from(u32::MAX);
        pause.mul_f64(1.0 - self.jitter * random)
    }

    /// The limit of the pauses.
    pub const fn longest(&self) -> Duration {
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));

    #[test]
    fn the_pause_doubles_up_to_the_limit() {
        let pauses = [0, 1, 2, 3, 4, u32::MAX].map(|failures| BACKOFF.pause(failures));
        assert_eq!(pauses, [1, 2, 4, 8, 10, 10].map(Duration::from_secs));
    }

    #[test]
    fn jitter_shortens_a_pause_by_at_most_its_share() {
        let backoff = BACKOFF.with_jitter(0.25);
        let pauses: Vec<_> = (0..100).map(|_| backoff.pause(2).as_secs_f64()).collect();
        assert!(pauses.iter().all(|pause| (3.0..=4.0).contains(pause)), "{pauses:?}");
        assert!(pauses.iter().any(|pause| *pause < 3.5), "{pauses:?}");
    }
}
