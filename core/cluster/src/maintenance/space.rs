//! The task that watches disk space, and the leader's decision on an entry that does not fit.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use quorumlite_base::env;
use quorumlite_base::env::{InjectedBug, blocking};
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::void::ApplyRecovery;

/// How often an idle node measures its disk, which other programs may fill.
const INTERVAL: Duration = Duration::from_secs(5);
/// The delay after a wake-up, in which the followers apply what the leader has applied.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The longest delay between attempts to void an entry.
const MAX_VOID_DELAY: Duration = Duration::from_secs(60);

/// Spaces out attempts to void one entry, because each adds an entry to the log.
pub(super) struct VoidBackoff {
    index: u64,
    at: Instant,
    delay: Duration,
}

impl ApplyRecovery {
    /// Voids the entry that does not fit on this leader, if no other member can apply it either.
    pub(super) async fn void_if_full(&self, backoff: &mut Option<VoidBackoff>) {
        let Some(index) = self.consensus.database().health().get().full_at else { return };
        let earlier = backoff.as_ref().filter(|earlier| earlier.index == index);
        if !self.consensus.leadership.is_leader()
            || earlier.is_some_and(|earlier| env::since(earlier.at) < earlier.delay)
            || !matches!(self.consensus.control.commands_at(index), Ok(Some(1..)))
        {
            return;
        }
        let voided = if InjectedBug::VoidWithoutHold.is_active() {
            self.consensus.control.void_command(index).await.map_err(|e| e.to_string())
        } else if self.member_progress().await.iter().all(|member| member.cannot_apply(index))
            && self.check_voidable(index).await.is_ok()
        {
            self.void_running(index).await
        } else {
            return;
        };
        let delay = match voided {
            Ok(at) => {
                tracing::warn!(
                    index,
                    at,
                    "voided a write that no member has enough disk space for"
                );
                Duration::MAX
            }
            Err(reason) => {
                tracing::warn!(
                    index,
                    "cannot void a write that no member has enough disk space for: {reason}"
                );
                earlier.map_or(DEBOUNCE, |earlier| MAX_VOID_DELAY.min(earlier.delay * 2))
            }
        };
        *backoff = Some(VoidBackoff { index, at: env::now(), delay });
    }

    /// Tells the proposer how much space the other voters have. Transfers leadership if a waiting
    /// write fits on a majority but not on this node.
    async fn compare_space(&self) {
        let shared = &self.consensus.proposer.space.voters;
        let wanted = shared.lock().wanted.take();
        if wanted.is_some() {
            self.peers.poll_all().await;
        }
        let own = self.consensus.database().usage().writable().unwrap_or(u64::MAX);
        let health = self.peers.health();
        let writable = |id: &String| health.get(id)?.as_ref()?.writable_bytes;
        let mut others = self.consensus.membership.voter_ids();
        others.retain(|id| id != self.replica.node_id());
        let transfers = {
            let mut voters = shared.lock();
            voters.others = others.iter().map(writable).collect();
            voters.polled = wanted.map(|_| (env::now(), own)).or(voters.polled);
            voters.is_shortage_final()
                && wanted.is_some_and(|bytes| own < bytes && voters.majority_has(bytes, own))
        };
        let successor = others.into_iter().max_by_key(writable).filter(|_| transfers);
        if let Some(to) = successor
            && let Err(error) = self.consensus.leadership.transfer_leadership(&to).await
        {
            tracing::debug!(%error, "a leader without disk space did not transfer leadership");
        }
    }
}

/// Runs until the node stops. `quota` is `max_database_bytes`.
pub(crate) fn start(recovery: &Arc<ApplyRecovery>, quota: Option<u64>, stop: CancellationToken) {
    recovery.consensus.database().set_quota(quota);
    let wake = recovery.consensus.database().space_task().clone();
    let weak = Arc::downgrade(recovery);
    let task = async move {
        while let Some(recovery) = weak.upgrade().filter(|it| it.replica.stopped().is_none()) {
            if recovery.consensus.database().measure_disk().needs_maintenance() {
                let database = recovery.consensus.database().clone();
                _ = blocking::run(move || database.maintain_space()).await;
            }
            recovery.consensus.database().recheck_refused_append();
            recovery.compare_space().await;
            recovery.observer.observe();
            // The only voter can write while it is suspended.
            let is_leader = recovery.consensus.leadership.is_leader();
            let resumed =
                OptionFuture::from((!is_leader).then(|| recovery.replica.client.resumed()));
            // An idle dial-out replica measures only while it is short of space.
            let polls = !recovery.replica.is_dial_out()
                || recovery.consensus.database().space_warning().is_some();
            drop(recovery);
            tokio::select! {
                biased;
                () = wake.notified() => env::sleep(DEBOUNCE).await,
                _ = env::sleep(env::coalesced_delay(INTERVAL)).then(|()| resumed), if polls => {}
                () = stop.cancelled() => return,
            }
        }
    };
    env::spawn(task.in_current_span());
}
