//! [`Limits`]: keeps the writes of devices and HTTP users from starving the leader's other writers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;

use super::messages::Identified;

/// Each token gets one part in so many of the write locks' time.
const SHARE: u32 = 4;
/// A token may use its share of this much time in advance.
const ADVANCE: Duration = Duration::from_secs(20);
/// With more abandoned threads, each of which occupies a core, only the application may write to
/// their database. With more than three times as many, that applies to all databases.
const MAX_ABANDONED: isize = 2;

#[derive(Default)]
pub(super) struct Limits {
    /// By device, the time up to which it has used its share.
    used_until: Mutex<BTreeMap<u64, Instant>>,
    /// By database, the threads that still run a write after its deadline. One may end before it is
    /// counted.
    abandoned: Mutex<BTreeMap<String, isize>>,
}

impl Limits {
    /// Records that `device` has held a write lock for `time`.
    pub(super) fn charge(&self, device: u64, time: Duration) {
        let mut all = self.used_until.lock();
        let now = env::now();
        all.retain(|_, until| *until > now);
        *all.entry(device).or_insert(now) += time * SHARE;
    }

    pub(super) fn count_abandoned(&self, database: &str, change: isize) {
        let mut all = self.abandoned.lock();
        *all.entry(database.to_owned()).or_default() += change;
        all.retain(|_, count| *count != 0);
    }

    /// Waits until `writes`, which have one sender, may join a queue.
    ///
    /// # Errors
    /// `BUSY_LIMIT`, at once if the wait would not end by `deadline`.
    pub(super) async fn admit(
        &self,
        database: &str,
        writes: &[Identified],
        deadline: Instant,
    ) -> Result<()> {
        while let Some(device) = &writes[0].receipt.device
            && let Some(wait) = self.wait(device.id)
        {
            if env::now() + wait >= deadline {
                return Err(refused(format!(
                    "this token has used up its share of the write lock, and nothing was applied: \
                     retry in {} s, and do less in each write",
                    wait.as_secs() + 1
                )));
            }
            env::sleep(wait).await;
        }
        self.refusal(database)
            .filter(|_| writes.iter().any(Identified::is_untrusted))
            .map_or(Ok(()), Err)
    }

    /// The error for all untrusted writes to `database`, if they must not run now.
    pub(super) fn refusal(&self, database: &str) -> Option<Error> {
        let message = "the leader refuses writes from devices and HTTP, because earlier writes \
                       have not stopped at their timeout. Nothing was applied: retry later, or \
                       transfer the leadership";
        let all = self.abandoned.lock();
        let own = all.get(database).copied().unwrap_or(0);
        let total = all.values().sum::<isize>();
        (own > MAX_ABANDONED || total > 3 * MAX_ABANDONED).then(|| refused(message.to_owned()))
    }

    fn wait(&self, device: u64) -> Option<Duration> {
        let until = *self.used_until.lock().get(&device)?;
        until.checked_duration_since(env::now() + ADVANCE).filter(|wait| !wait.is_zero())
    }
}

fn refused(message: String) -> Error {
    Error::new(ErrorCode::BusyLimit, message)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorumlite_system::proto::{Device, Receipt};

    use super::*;

    async fn admits(limits: &Limits, device: Option<u64>, is_http: bool) -> bool {
        let receipt = Receipt {
            device: device.map(|id| Device { id, ..Device::default() }),
            ..Receipt::default()
        };
        let writes = [Identified::new(receipt, Arc::new([]), Vec::new(), is_http)];
        let admitted = limits.admit("main", &writes, env::now() + Duration::from_secs(10)).await;
        admitted
            .inspect_err(|error| {
                assert!(error.code().as_str() == "BUSY_LIMIT" && error.retryable())
            })
            .is_ok()
    }

    #[tokio::test]
    async fn a_token_that_has_used_its_share_waits_or_is_refused() {
        let limits = Limits::default();
        let begun = env::now();
        limits.charge(7, (ADVANCE + Duration::from_millis(100)) / SHARE);
        assert!(admits(&limits, Some(7), false).await);
        assert!(env::since(begun) >= Duration::from_millis(100));
        limits.charge(7, Duration::from_secs(60));
        assert!(!admits(&limits, Some(7), false).await);
        assert!(admits(&limits, Some(8), false).await && admits(&limits, None, true).await);
    }

    #[tokio::test]
    async fn with_three_abandoned_threads_only_the_application_writes() {
        let limits = Limits::default();
        for (database, change, is_open) in
            [("main", 3, false), ("main", -1, true), ("other", 3, true), ("third", 2, false)]
        {
            limits.count_abandoned(database, change);
            assert_eq!(admits(&limits, Some(7), false).await, is_open);
            assert_eq!(admits(&limits, None, true).await, is_open);
            assert!(admits(&limits, None, false).await);
        }
    }
}
