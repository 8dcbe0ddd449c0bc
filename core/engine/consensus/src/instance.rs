//! [`Raft`]: the openraft instance, with a channel for the changes of its role and membership.
//!
//! Since version 0.10.1, openraft's server metrics include the time of the leader's last message.
//! On a follower they therefore change with every entry, and would wake a dozen tasks each time.

use std::ops::Deref;

use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchReceiverOf;
use quorumlite_base::env::{self, Eager};

use crate::storage::state_machine::StateMachine;
use crate::types::{Metrics, TypeConfig};

type Inner = openraft::Raft<TypeConfig, StateMachine>;
type ServerMetrics = RaftServerMetrics<TypeConfig>;
pub(crate) type ServerChanges = WatchReceiverOf<TypeConfig, ServerMetrics>;

/// Dereferences to the openraft instance. Clones share it.
#[derive(Clone)]
pub(crate) struct Raft {
    inner: Inner,
    changes: ServerChanges,
    all_metrics: WatchReceiverOf<TypeConfig, Metrics>,
}

impl Raft {
    pub(crate) fn new(inner: Inner) -> Raft {
        let mut metrics = inner.server_metrics();
        let first = without_contact(&metrics.borrow_and_update());
        let (sender, changes) = TypeConfig::watch_channel(first);
        env::spawn(Eager::new(async move {
            while metrics.changed().await.is_ok() {
                let now = without_contact(&metrics.borrow_and_update());
                sender.send_if_different(now);
            }
        }));
        Raft { all_metrics: inner.metrics(), inner, changes }
    }

    /// Watches the role, the vote, the leader and the membership. It closes when Raft stops. A
    /// change arrives here a moment after it has in `server_metrics`.
    pub(crate) fn server_changes(&self) -> ServerChanges {
        self.changes.clone()
    }

    /// Looks at the current metrics. A new receiver for each look would change reference counts
    /// that all cores share.
    pub(crate) fn with_metrics<T>(&self, look: impl FnOnce(&Metrics) -> T) -> T {
        look(&self.all_metrics.borrow_watched())
    }
}

fn without_contact(metrics: &ServerMetrics) -> ServerMetrics {
    let mut metrics = metrics.clone();
    metrics.last_leader_contact = None;
    metrics
}

impl Deref for Raft {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}
