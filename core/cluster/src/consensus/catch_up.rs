//! [`CatchUp`]: decides when a follower fetches pages instead of applying its backlog.
//!
//! The size of an entry says little about its cost, so the follower measures its own progress.

use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::env;
use quorumlite_log::Log;
use quorumlite_sqlite::Database;
use tokio::sync::watch;

use super::storage::state_machine::Raft;

/// How often progress is measured while entries are waiting.
const INTERVAL: Duration = Duration::from_millis(200);
/// With fewer entries waiting, the leader may not have applied them either.
const MIN_ENTRIES: u64 = 16;
/// A shorter backlog is always applied.
const MIN_REPLAY: Duration = Duration::from_secs(1);
/// In bytes per second. Transfers are several times faster, so close cases use the log.
const TRANSFER_RATE: f64 = 10e6;
/// A transfer may take this much longer than the replay that it replaces.
const GRACE: Duration = Duration::from_secs(5);
/// The pause between two attempts.
const BACKOFF: Duration = Duration::from_secs(60);

pub(super) struct CatchUp {
    pub(super) raft: Raft,
    pub(super) log: Log,
    pub(super) database: Database,
    pub(super) queued_index: watch::Receiver<u64>,
}

impl CatchUp {
    /// Runs until the state machine stops.
    pub(super) async fn run(mut self) {
        let mut pace = Pace::default();
        loop {
            let queued = *self.queued_index.borrow_and_update();
            if self.database.applied_index() >= queued {
                pace = Pace::default();
                if self.queued_index.changed().await.is_err() {
                    return;
                }
            }
            if let Some(replay) = self.costly_replay(&mut pace) {
                self.skip(replay).await;
                env::sleep(BACKOFF).await;
                pace = Pace::default();
            }
            env::sleep(INTERVAL).await;
        }
    }

    /// The estimated time to apply the backlog, if a transfer would be faster.
    fn costly_replay(&self, pace: &mut Pace) -> Option<Duration> {
        let (metrics, database) = (self.raft.metrics(), &self.database);
        let (follows, committed) = {
            let now = metrics.borrow_watched();
            let committed = now.local_committed.map_or(0, |id| id.index);
            (now.current_leader.is_some() && !now.state.is_leader(), committed)
        };
        if !follows || database.health().get().is_paused() {
            *pace = Pace::default();
            return None;
        }
        // The applied index does not move within a transaction of many entries.
        let running = database.monitor().upgrade()?.applying();
        let index = running.unwrap_or(database.applied_index());
        let replay = pace.estimate(index, committed, env::now())?;
        // The backlog may add its own size to the database.
        let bytes = database.file_bytes() + self.log.bytes_after(index);
        (replay > MIN_REPLAY.max(Duration::from_secs_f64(bytes as f64 / TRANSFER_RATE)))
            .then_some(replay)
    }

    /// Pauses applying until pages have arrived. On a slow link it returns to the log.
    async fn skip(&self, replay: Duration) {
        tracing::info!(?replay, "fetching pages, which is faster than applying the backlog");
        let health = self.database.health();
        health.update(|condition| condition.skips_backlog = true);
        let mut changes = health.watch();
        let ended = async { changes.wait_for(|condition| !condition.skips_backlog).await.is_ok() };
        _ = env::timeout(replay + GRACE, ended).await;
        health.update(|condition| condition.skips_backlog = false);
    }
}

#[derive(Default)]
struct Pace {
    /// The highest index seen, and when it was first seen.
    last: Option<(u64, Instant)>,
    /// The time per entry before that.
    per_entry: Duration,
}

impl Pace {
    /// The time to get from `index` to `committed`. It uses the faster of the last two
    /// measurements, so that one long entry or stall does not count for the whole backlog.
    fn estimate(&mut self, index: u64, committed: u64, now: Instant) -> Option<Duration> {
        let (before, since) = *self.last.get_or_insert((index, now));
        if index <= before {
            return None;
        }
        self.last = Some((index, now));
        let latest = (now - since).div_f64((index - before) as f64);
        let per_entry = std::mem::replace(&mut self.per_entry, latest).min(latest);
        let backlog = committed.saturating_sub(index);
        (backlog >= MIN_ENTRIES).then(|| per_entry.mul_f64(backlog as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sustained_slow_progress_gives_a_long_estimate() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let samples = [(0, 0), (0, 4), (1, 8), (129, 9), (131, 10), (132, 11), (190, 99)];
        let estimates = samples.map(|(index, second)| {
            Some(pace.estimate(index, 200, start + Duration::from_secs(second))?.as_secs())
        });
        assert_eq!(estimates, [None, None, Some(0), Some(0), Some(0), Some(34), None]);
    }
}
