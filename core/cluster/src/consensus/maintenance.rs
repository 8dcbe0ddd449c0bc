//! [`Maintenance`]: what a node does on its own, off the apply path: checkpoints, purging the log
//! behind a durable barrier, following the members' addresses, stopping Raft when storage failed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use quorumlite_base::env;
use quorumlite_base::env::Mistake;
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_sqlite::{CHECKPOINT_INTERVAL, CheckpointPolicy, Database};
use quorumlite_transport::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::addresses::Addresses;
use super::failure::Failure;
use super::kept_log::KeptLog;
use super::leadership::hand_over;
use super::types::Raft;

/// A node at rest looks so often whether its files are still there.
const REST: Duration = Duration::from_secs(5);

/// For what is not backed up yet the log may grow to so many times its bound.
const FOR_BACKUPS: u64 = 8;
/// And for a member that takes it more slowly than it is written. That one is then sent a snapshot.
const FOR_SLOW_MEMBERS: u64 = 8;

/// What one purge remembers for the next.
#[derive(Default)]
struct Purges {
    /// How far Raft was last asked to purge.
    asked: u64,
    /// The most bytes that were kept for a snapshot since the log was within its bound.
    backlog: u64,
}

/// The background task of one node.
pub struct Maintenance {
    stop: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
    keep_from: Arc<AtomicU64>,
}

/// What the task works with.
pub(super) struct MaintenanceTask {
    pub(super) raft: Raft,
    pub(super) client: Client,
    pub(super) log: Log,
    pub(super) kept_log: KeptLog,
    pub(super) database: Database,
    pub(super) failure: Failure,
    pub(super) addresses: Addresses,
    /// The index that is applied.
    pub(super) applied: watch::Receiver<u64>,
    pub(super) max_log_bytes: u64,
}

impl Maintenance {
    pub(super) fn start(task: MaintenanceTask) -> Maintenance {
        let (stop, stopped) = watch::channel(false);
        let keep_from = Arc::new(AtomicU64::new(u64::MAX));
        let running = env::spawn(task.run(stopped, keep_from.clone()).in_current_span());
        Maintenance { stop, task: Mutex::new(Some(running)), keep_from }
    }

    /// Backups still need the log from this index on.
    pub(super) fn keep_from(&self, index: u64) {
        self.keep_from.store(index, Ordering::Relaxed);
    }

    /// Stops the task and waits for it.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let task = self.task.lock().take();
        if let Some(task) = task
            && let Err(e) = task.await
        {
            tracing::error!(error = %e, "the maintenance task panicked");
        }
    }
}

impl MaintenanceTask {
    async fn run(mut self, mut stop: watch::Receiver<bool>, keep_from: Arc<AtomicU64>) {
        // Not all metrics: those change several times with every write.
        let mut metrics = self.raft.server_metrics();
        let mut checkpoints = CheckpointPolicy::default();
        let mut look = env::now();
        let (mut at_rest, mut purges) = (false, Purges::default());
        loop {
            tokio::select! {
                biased;
                _ = stop.changed() => return,
                () = self.failure.happens() => {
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
                // Also where the apply thread has ended: why, is known in a moment.
                _ = self.applied.changed(), if at_rest => {
                    at_rest = false;
                    look = look.min(env::now() + CHECKPOINT_INTERVAL);
                }
                () = env::sleep_until(look) => {
                    if let Err(e) = self.database.check_files() {
                        self.log.give_up(&io::Error::other(e));
                    }
                    if self.failure.get().is_some() {
                        self.stop_raft().await;
                        return wait_for(stop).await;
                    }
                    self.applied.mark_unchanged();
                    let due = checkpoints.checkpoint(&self.database).await;
                    self.purge(keep_from.load(Ordering::Relaxed), &mut purges).await;
                    at_rest = checkpoints.nothing_left;
                    let due = if at_rest { env::in_step(REST) } else { due };
                    look = env::now() + due;
                }
            }
        }
    }

    /// A node that has failed must neither vote nor acknowledge anything any more.
    async fn stop_raft(&self) {
        let cause = self.failure.get().map(|e| e.to_string()).unwrap_or_default();
        tracing::error!(cause, "this node leaves the cluster until it is opened again");
        hand_over(&self.raft, &self.client).await;
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
    }

    /// Purges the log once it is too large, or lacks a file: first the state machine makes what it has applied
    /// durable, then everything before that may go, except for what lagging followers may need.
    async fn purge(&self, for_backups: u64, purges: &mut Purges) {
        if self.waits_for_a_member(purges) {
            return;
        }
        let asked = &mut purges.asked;
        // A later build may not know any more what entries of an earlier level mean.
        let mut upto = self.database.last_of_other_levels();
        if self.log.size_bytes() > self.max_log_bytes && !Mistake::NeverPurge.is_made() {
            let keep_from = self.log.index_to_keep(self.max_log_bytes / 2);
            let has_room = self.log.size_bytes() / FOR_BACKUPS <= self.max_log_bytes;
            let keep_from = if has_room { keep_from.min(Some(for_backups)) } else { keep_from };
            upto = upto.max(keep_from.map_or(0, |index| index.saturating_sub(1)));
        }
        // Who tidies up old files called *.log takes nothing away that the database does not hold.
        upto = upto.max(self.log.last_lost().unwrap_or(0));
        if self.log.state().purged.map_or(0, |purged| purged.index) >= upto {
            return;
        }
        // A leader puts a purge off while it sends those entries. Where it then loses the leadership, openraft neither
        // comes back to that, nor takes the same request again.
        if upto <= *asked && !self.raft.server_metrics().borrow_watched().state.is_leader() {
            upto = *asked + 1;
        }
        if let Some(image) = self.database.applied_of_image() {
            upto = upto.min(image.index());
        }
        upto = self.kept_log.limit(upto);
        if let Some(halted) = self.database.halted() {
            upto = upto.min(halted.index - 1);
        }
        let (durable, purged) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index);
            (index(metrics.snapshot), index(metrics.purged))
        };
        let trigger = self.raft.trigger();
        let purge = match self.kept_log.release(durable.min(upto)) {
            may_go if may_go > purged => {
                *asked = may_go;
                trigger.purge_log(may_go).await
            }
            _ => Ok(()),
        };
        let record = if durable < upto { trigger.snapshot().await } else { Ok(()) };
        if let Err(e) = purge.and(record) {
            tracing::debug!(error = %e, "the log was not purged");
        }
    }

    /// Whether the last purge is put off for a member that is still sent those entries, and may be. Raft purges all that it is
    /// asked to or nothing: were it asked for more and more, it would never purge beside a member that stays behind.
    fn waits_for_a_member(&self, purges: &mut Purges) -> bool {
        let size = self.log.size_bytes();
        purges.backlog = match self.kept_log.limit(u64::MAX) {
            _ if size <= self.max_log_bytes => 0,
            u64::MAX => purges.backlog,
            kept => purges.backlog.max(self.log.bytes_after(kept)),
        };
        let asked = purges.asked;
        if self.log.state().purged.map_or(0, |purged| purged.index) >= asked {
            return false;
        }
        let behind: Vec<_> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.replication.iter().flatten();
            let behind = members.filter(|(_, has)| has.map_or(0, |id| id.index) < asked);
            behind.map(|(member, _)| member.as_str().to_owned()).collect()
        };
        if behind.is_empty() {
            return false;
        }
        // While one that is faster than the writes takes its backlog, less than as much again is written.
        if size.saturating_sub(2 * purges.backlog) / FOR_SLOW_MEMBERS <= self.max_log_bytes {
            return true;
        }
        if !self.kept_log.is_abandoned(asked) {
            tracing::warn!(members = ?behind, "the log is not kept for members that are so far behind: they get a snapshot");
            self.kept_log.abandon(asked);
        }
        false
    }
}

async fn wait_for(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}
