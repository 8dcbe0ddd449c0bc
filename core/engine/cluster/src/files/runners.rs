//! [`Runners`]: the commands of `quorumlite run` on this machine, and the programs that have called
//! `replicate`. Each announces itself over a connection, and is gone when that ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_pages::proto::Supervise;
use quorumlite_system::Fence;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// If `quorumlite run` has not connected after this long, the node runs without it.
const SUPERVISOR_DELAY: Duration = Duration::from_secs(10);

pub(crate) struct Runners {
    list: watch::Sender<Vec<Supervise>>,
    /// Is cancelled once the list can be trusted. Until then, a supervisor may have yet to connect.
    complete: CancellationToken,
    /// An application has asked to start here.
    is_wanted: AtomicBool,
}

impl Runners {
    pub(super) fn new(may_have_supervisor: bool) -> Arc<Runners> {
        let complete = CancellationToken::new();
        if !may_have_supervisor {
            complete.cancel();
        }
        Arc::new(Runners { list: watch::Sender::default(), complete, is_wanted: false.into() })
    }

    /// The list cannot change while the result lives.
    pub(super) fn all(&self) -> watch::Ref<'_, Vec<Supervise>> {
        self.list.borrow()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    /// Records that an application has asked to start here.
    pub(super) fn expect_one(&self) {
        self.is_wanted.store(true, SeqCst);
    }

    /// Whether an application uses this node, or waits to. That is false under `serve`.
    pub(super) fn has_application(&self) -> bool {
        self.is_wanted.load(SeqCst) || !self.is_empty()
    }

    /// Whether no supervisor is expected to connect any more.
    pub(crate) fn is_complete(&self) -> bool {
        self.complete.is_cancelled()
    }

    /// Takes the list for complete after a while, even if no supervisor has connected.
    pub(crate) async fn complete_later(&self) {
        env::sleep(SUPERVISOR_DELAY).await;
        self.complete.cancel();
    }

    /// Replaces the `current` entry of one connection.
    pub(crate) fn replace(&self, current: &mut Option<Supervise>, next: Option<Supervise>) {
        if *current == next {
            return;
        }
        self.list.send_modify(|runners| {
            if let Some(own) = runners.iter().position(|runner| Some(*runner) == *current) {
                runners.remove(own);
            }
            runners.extend(next);
        });
        // A command that runs once says nothing about the supervisor beside it.
        if next.is_some_and(|runner| runner.fence.is_some()) {
            self.complete.cancel();
        }
        *current = next;
    }

    pub(crate) fn has_fence(&self, fence: Fence) -> bool {
        has_fence(&self.all(), fence)
    }

    /// Waits until the list is complete, and no runner in it has `fence`.
    pub(crate) async fn await_end_of(&self, fence: Fence) {
        self.complete.cancelled().await;
        _ = self.list.subscribe().wait_for(|runners| !has_fence(runners, fence)).await;
    }
}

fn has_fence(runners: &[Supervise], fence: Fence) -> bool {
    runners.iter().any(|runner| runner.fence == Some(fence))
}
