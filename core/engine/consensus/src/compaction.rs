//! [`Compaction`]: the background task that flushes the system database and purges the log. It also
//! tracks member addresses and stops Raft after a storage failure.
//!
//! The log is purged by size, because entry sizes vary too much for openraft's count-based
//! policies. A purge never passes the index up to which all databases are synced, or a snapshot
//! that is being sent or has just arrived. A lagging member or backup store delays it until the log
//! reaches eight times its limit.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_pages::store::Store;
use quorumlite_system::Database;
use quorumlite_transport::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::Instrument;

use crate::failure::Failure;
use crate::instance::Raft;
use crate::leadership::step_down;
use crate::network::addresses::Addresses;
use crate::snapshot::retention::LogRetention;
use crate::timing::Timing;

/// How often the size of a growing log is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A restart replays about this much of the log, and a flush costs a few syncs.
const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// How often an idle node checks that its files still exist.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The log's files may take this multiple of its limit. Segments can be half empty, and they keep
/// the entries that a new leader has replaced, which no longer count toward the log's size.
const FILE_FACTOR: u64 = 2;
/// The log may grow to this multiple of its limit for entries not yet backed up.
const BACKUP_RETENTION_FACTOR: u64 = 8;
/// The same for a slow follower, which then gets a snapshot.
const FOLLOWER_RETENTION_FACTOR: u64 = 8;
/// It gets one sooner if the log exceeds this multiple of the database, and [`SMALL_LOG_BYTES`].
const DATABASE_FACTOR: u64 = 4;
const SMALL_LOG_BYTES: u64 = 64 << 20;

/// One purge removes about this much, or a sixteenth of the log if that is more. Commits wait while
/// the log thread deletes the files, and a large transaction leaves gigabytes of them.
const PURGE_STEP_BYTES: u64 = 64 << 20;
const PURGE_STEP_INTERVAL: Duration = Duration::from_millis(100);

/// State kept between purges.
#[derive(Default)]
struct Purges {
    /// How far Raft was last asked to purge.
    requested: u64,
    /// The most bytes that were kept for a snapshot since the log was within its bound.
    backlog: u64,
    /// The last purge was only a step, so the next one is due even if the node is idle.
    is_partial: bool,
}

/// The background task of one node.
pub(crate) struct Compaction {
    stop: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
    pub(crate) keep_from: Arc<AtomicU64>,
}

/// The state of the task.
pub(crate) struct CompactionTask {
    pub(crate) raft: Raft,
    pub(crate) client: Client,
    pub(crate) log: Log,
    pub(crate) retention: LogRetention,
    pub(crate) database: Database,
    pub(crate) store: Arc<Store>,
    pub(crate) failure: Failure,
    pub(crate) addresses: Addresses,
    /// The index that is applied.
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) max_log_bytes: u64,
    /// An idle dial-out replica runs no timer.
    pub(crate) is_dial_out: bool,
    pub(crate) timing: Timing,
}

impl Compaction {
    pub(crate) fn start(task: CompactionTask) -> Compaction {
        let (stop, stopped) = watch::channel(false);
        let keep_from = Arc::new(AtomicU64::new(u64::MAX));
        let running = env::spawn(task.run(stopped, keep_from.clone()).in_current_span());
        Compaction { stop, task: Mutex::new(Some(running)), keep_from }
    }

    /// Stops the task and waits for it.
    pub(crate) async fn stop(&self) {
        self.stop.send_replace(true);
        let task = self.task.lock().take();
        if let Some(task) = task
            && let Err(e) = task.await
        {
            tracing::error!(error = %e, "the compaction task panicked");
        }
    }
}

impl CompactionTask {
    async fn run(mut self, mut stop: watch::Receiver<bool>, keep_from: Arc<AtomicU64>) {
        // Not all metrics: those change several times with every write.
        let mut metrics = self.raft.server_changes();
        self.addresses.update(metrics.borrow_and_update().membership_config.membership().nodes());
        let mut next_check = env::now();
        let mut next_flush = None;
        let configured = self.max_log_bytes;
        let mut idle = false;
        let mut purges = Purges::default();
        // A dial-out replica stops after the second idle check, which ends a purge.
        let mut is_settled = false;
        loop {
            let is_parked = idle && self.client.is_suspended();
            tokio::select! {
                biased;
                _ = stop.changed() => return,
                () = self.failure.wait() => {
                    self.stop_raft().await;
                    return wait_for(stop).await;
                }
                changed = metrics.changed() => {
                    if changed.is_err() {
                        return wait_for(stop).await;
                    }
                    let now = metrics.borrow_and_update();
                    self.addresses.update(now.membership_config.membership().nodes());
                }
                // This also fires when the apply thread exits; the failure is recorded shortly
                // after.
                _ = self.applied.changed(), if idle => {
                    idle = false;
                    next_check = next_check.min(env::now() + CHECK_INTERVAL);
                }
                () = self.client.resumed(), if is_parked => {}
                () = env::sleep_until(next_check), if !(is_parked || idle && is_settled) => {
                    if let Err(e) = self.database.check_files() {
                        self.log.set_failed(&io::Error::other(e));
                    }
                    if self.failure.get().is_some() {
                        self.stop_raft().await;
                        return wait_for(stop).await;
                    }
                    self.applied.mark_unchanged();
                    self.flush_if_due(&mut next_flush).await;
                    // On a nearly full disk, even a retained log stays within the limit.
                    let is_low = self.database.usage().is_low();
                    self.max_log_bytes = if is_low { configured / 8 } else { configured };
                    if is_low && self.log.size_bytes() > configured && self.retention.revoke() {
                        tracing::warn!(
                            "the disk is nearly full, so the log is no longer kept for members \
                             that are receiving a snapshot: they will need another one"
                        );
                    }
                    self.purge(keep_from.load(Ordering::Relaxed), &mut purges).await;
                    is_settled = self.is_dial_out && idle;
                    idle = next_flush.is_none() && !purges.is_partial;
                    let due = if idle {
                        env::coalesced_delay(IDLE_INTERVAL)
                    } else if purges.is_partial {
                        PURGE_STEP_INTERVAL
                    } else {
                        CHECK_INTERVAL
                    };
                    next_check = env::now() + due;
                }
            }
        }
    }

    /// `due` is `None` while there is nothing to flush.
    async fn flush_if_due(&self, due: &mut Option<Instant>) {
        if due.take_if(|due| *due <= env::now()).is_some() {
            let database = self.database.clone();
            // A lasting fault stops the node.
            _ = env::blocking::run(move || database.flush()).await;
        }
        let is_flushed = self.database.durable().index() == self.database.applied_index();
        *due = (!is_flushed).then(|| due.unwrap_or(env::now() + FLUSH_INTERVAL));
    }

    /// A node that has failed must neither vote nor acknowledge anything any more.
    async fn stop_raft(&self) {
        let cause = self.failure.get().map(|e| e.to_string()).unwrap_or_default();
        tracing::error!(cause, "this node has stopped replicating: close it and open it again");
        step_down(&self.raft, &self.client, self.timing).await;
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
    }

    /// Purges the log if it is too large or lacks a file. Makes the applied state durable first,
    /// and keeps the entries that lagging followers may need.
    async fn purge(&self, for_backups: u64, purges: &mut Purges) {
        purges.is_partial = false;
        if self.waits_for_a_member(purges) {
            return;
        }
        let requested = &mut purges.requested;
        // A later build may not support entries of an earlier feature version.
        let mut upto = self.database.last_of_other_feature_versions();
        if let Some(keep_from) = self.index_to_keep()
            && !InjectedBug::NeverPurge.is_active()
        {
            let within_limit =
                self.log.size_bytes() / BACKUP_RETENTION_FACTOR <= self.max_log_bytes;
            let keep_from = if within_limit { keep_from.min(for_backups) } else { keep_from };
            upto = upto.max(keep_from.saturating_sub(1));
        }
        // If an old segment file was deleted, purge past it: the database has its entries.
        upto = upto.max(self.log.last_lost().unwrap_or(0));
        if self.log.state().purged.map_or(0, |purged| purged.index) >= upto {
            return;
        }
        // A leader defers a purge while sending those entries. If it then loses leadership,
        // openraft neither resumes the purge nor accepts it again.
        if upto <= *requested && !self.raft.server_metrics().borrow_watched().state.is_leader() {
            upto = *requested + 1;
        }
        if let Some(image) = self.database.image_applied() {
            upto = upto.min(image.index());
        }
        upto = self.retention.limit(upto);
        if self.store.synced_index() < upto && !InjectedBug::PurgeUnsyncedPages.is_active() {
            let store = self.store.clone();
            upto = upto.min(env::blocking::run(move || store.sync()).await.unwrap_or(0));
        }
        let (durable, purged) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<crate::types::LogId>| id.map_or(0, |id| id.index);
            (index(metrics.snapshot), index(metrics.purged))
        };
        let trigger = self.raft.trigger();
        let end_of_step = self.end_of_step().max(*requested + 1);
        purges.is_partial = end_of_step < upto;
        let purge = match self.retention.release(durable.min(upto).min(end_of_step)) {
            purgeable if purgeable > purged => {
                *requested = purgeable;
                trigger.purge_log(purgeable).await.inspect(|()| self.addresses.absences.interrupt())
            }
            _ => Ok(()),
        };
        let record = if durable < upto { trigger.snapshot().await } else { Ok(()) };
        if let Err(e) = purge.and(record) {
            tracing::debug!(error = %e, "the log was not purged");
        }
    }

    /// The last index that the next purge may remove. An urgent one has no limit.
    fn end_of_step(&self) -> u64 {
        if self.database.usage().is_low() || self.log.last_lost().is_some() {
            return u64::MAX;
        }
        let size = self.log.size_bytes();
        let remaining = size.checked_sub(PURGE_STEP_BYTES.max(size / 16));
        let keep_from = remaining.and_then(|remaining| self.log.index_to_keep(remaining));
        keep_from.map_or(u64::MAX, |keep_from| keep_from.saturating_sub(1))
    }

    /// If the entries or their files are too large, the first index that keeps half of that limit.
    fn index_to_keep(&self) -> Option<u64> {
        let max_file_bytes = self.max_log_bytes.saturating_mul(FILE_FACTOR);
        if self.log.size_bytes() > self.max_log_bytes {
            self.log.index_to_keep(self.max_log_bytes / 2)
        } else if self.log.file_bytes() > max_file_bytes {
            self.log.index_to_keep_in_files(max_file_bytes / 2)
        } else {
            None
        }
    }

    /// Whether to keep waiting for a follower that delays the last purge. Raft purges all or
    /// nothing, so raising the target each time would postpone the purge forever.
    fn waits_for_a_member(&self, purges: &mut Purges) -> bool {
        let size = self.log.size_bytes();
        purges.backlog = match self.retention.limit(u64::MAX) {
            _ if size <= self.max_log_bytes => 0,
            u64::MAX => purges.backlog,
            kept => purges.backlog.max(self.log.bytes_after(kept)),
        };
        let requested = purges.requested;
        if self.log.state().purged.map_or(0, |purged| purged.index) >= requested {
            return false;
        }
        self.addresses.absences.interrupt();
        let behind: Vec<_> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.replication.iter().flatten();
            let behind = members.filter(|(_, has)| has.map_or(0, |id| id.index) < requested);
            behind.map(|(member, _)| member.as_str().to_owned()).collect()
        };
        if behind.is_empty() {
            return false;
        }
        let limit = (DATABASE_FACTOR * (self.database.file_bytes() + self.store.bytes()))
            .max(SMALL_LOG_BYTES)
            .min(self.max_log_bytes.saturating_mul(FOLLOWER_RETENTION_FACTOR));
        // If a follower is faster than the writers, the log at most doubles while it catches up.
        if size.saturating_sub(2 * purges.backlog) <= limit {
            return true;
        }
        if !self.retention.is_abandoned(requested) {
            tracing::warn!(
                members = ?behind,
                "purging log entries that lagging members still need: they will receive a snapshot"
            );
            self.retention.abandon(requested);
        }
        false
    }
}

async fn wait_for(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}
