//! [`Progress`]: logs how far a long copy has come, and how long it will still take.

use std::time::{Duration, Instant};

use quorumlite_base::env;

/// The `tracing` target of these messages, whose level is `info`, and of the warning that says what
/// a starting node is waiting for. The command-line tool prints them.
pub const PROGRESS_TARGET: &str = "quorumlite::progress";
/// A copy that takes less than this logs nothing.
const INTERVAL: Duration = Duration::from_secs(3);

/// One copy.
pub struct Progress {
    subject: String,
    began: Instant,
    logged: Instant,
}

impl Progress {
    /// Each message begins with `subject`.
    pub fn begin(subject: String) -> Progress {
        let now = env::now();
        Progress { subject, began: now, logged: now }
    }

    /// Records that `done` of `total` bytes are copied.
    pub fn advance(&mut self, done: u64, total: u64) {
        if env::since(self.logged) < INTERVAL || done == 0 || done >= total {
            return;
        }
        self.logged = env::now();
        let state = describe(done, total, env::since(self.began));
        tracing::info!(target: PROGRESS_TARGET, "{}: {state}", self.subject);
    }
}

/// Assumes that the rest is copied at the same rate.
fn describe(done: u64, total: u64, elapsed: Duration) -> String {
    let seconds = (elapsed.as_secs_f64() * (total - done) as f64 / done as f64).ceil() as u64;
    let left = match seconds {
        ..120 => format!("{seconds} s"),
        _ => format!("{} min", seconds.div_ceil(60)),
    };
    let megabytes = |bytes| bytes as f64 / 1e6;
    format!("{:.1} of {:.1} MB, about {left} left", megabytes(done), megabytes(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        let after = |seconds| describe(750_000_000, 3_000_000_000, Duration::from_secs(seconds));
        assert_eq!(after(10), "750.0 of 3000.0 MB, about 30 s left");
        assert_eq!(after(70), "750.0 of 3000.0 MB, about 4 min left");
    }
}
