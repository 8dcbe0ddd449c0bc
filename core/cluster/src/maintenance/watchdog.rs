//! The apply watchdog: voids a command on all nodes when it has run for far longer than a write
//! may, or fits on no disk.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_sqlite::CommandTimer;
use tracing::Instrument;

use super::void::ApplyRecovery;

/// The interval of checks while entries are being applied.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The first interval after the node has paused. It doubles up to [`POLL_INTERVAL`].
const FIRST_INTERVAL: Duration = Duration::from_millis(20);
/// The maximum attempts to void one entry. Each adds an entry that queues behind it.
const ATTEMPTS: u32 = 3;

/// The attempts so far to void an entry.
#[derive(Default)]
struct Attempts {
    index: u64,
    count: u32,
}

impl ApplyRecovery {
    /// Makes one attempt to void the long-running entry `index`.
    async fn try_void_running(&self, index: u64, attempts: &mut Attempts) {
        if attempts.index != index {
            *attempts = Attempts { index, count: 0 };
        }
        if !self.consensus.leadership.is_leader() || attempts.count == ATTEMPTS {
            return;
        }
        // Check first, because releasing a hold costs an entry.
        if let Err(reason) = self.check_voidable(index).await {
            tracing::warn!(index, "a command blocks this node and cannot be voided: {reason}");
            return;
        }
        attempts.count += 1;
        match self.void_running(index).await {
            Ok(at) => {
                tracing::warn!(index, at, "a command that blocked the cluster was voided")
            }
            Err(reason) => {
                tracing::warn!(index, "a command that blocks the cluster keeps running: {reason}")
            }
        }
    }
}

/// Runs the watchdog until the node stops. `bound` overrides the time limit derived from a
/// command's budget.
pub(crate) fn start(recovery: &Arc<ApplyRecovery>, bound: Option<Duration>) {
    let weak = Arc::downgrade(recovery);
    let mut queued_index = recovery.consensus.apply.queued_index();
    let mut health = recovery.consensus.database().health().watch();
    let task = async move {
        let (mut interval, mut backoff) = (FIRST_INTERVAL, None);
        let (mut seen, mut attempts) = (CommandTimer::default(), Attempts::default());
        while let Some(recovery) =
            weak.upgrade().filter(|recovery| recovery.replica.stopped().is_none())
        {
            let database = recovery.consensus.database();
            database.watchdog().repeat_interrupt();
            let pace = database.monitor().upgrade();
            if let Some(index) = pace.and_then(|pace| pace.runaway(&mut seen, bound)) {
                recovery.try_void_running(index, &mut attempts).await;
            }
            recovery.void_if_full(&mut backoff).await;
            recovery.transfer_if_halted().await;
            let is_idle = database.applied_index() >= *queued_index.borrow_and_update();
            drop(recovery);
            if is_idle && queued_index.changed().await.is_err() {
                return;
            }
            interval = tokio::select! {
                biased;
                Ok(()) = health.changed() => FIRST_INTERVAL,
                () = env::sleep(interval) => POLL_INTERVAL.min(interval * 2),
            };
        }
    };
    env::spawn(task.in_current_span());
}
