//! Detects that this node was removed.
//!
//! The leader sends nothing to a removed node. But each ping response says whether the sender is in
//! the committed membership, so a node without a leader pings the others.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::sync::Mutex;

use crate::{ClusterCore, proto};

/// How often a restarting member asks whether it was removed.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval of checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The term and index of a committed membership without this node; none if there is none.
#[derive(Default)]
pub struct Removal(Mutex<Option<(u64, u64)>>);

impl ClusterCore {
    /// An error if this node was removed from the cluster.
    pub(crate) fn removed(&self) -> Option<Error> {
        let without = (*self.removal.0.lock())?;
        // It may have joined again.
        match self.consensus.listed_here_at() {
            Some(listed) if listed >= without => None,
            _ => Some(not_a_member()),
        }
    }

    /// Records a removal reported in a ping response.
    pub(super) fn record_membership(&self, pong: &proto::PingResponse) {
        let Some(known) = pong.membership else { return };
        // A node that joins is not in the memberships before that.
        if !pong.listed
            && self.consensus.listed_here_at().is_some_and(|at| at < (known.term, known.index))
        {
            let mut without = self.removal.0.lock();
            if without.replace((known.term, known.index)).is_none() {
                tracing::warn!("this node was removed from its cluster");
            }
        }
    }

    /// Records that this node left the cluster at `index`.
    pub(super) fn left_at(&self, index: u64) {
        *self.removal.0.lock() = Some((self.consensus.term(), index));
    }

    /// Asks the other members until one of them knows that this node was removed.
    pub(crate) async fn wait_for_removal(&self) {
        loop {
            self.poll_membership().await;
            if self.removed().is_some() {
                return;
            }
            env::sleep(STARTUP_POLL_INTERVAL).await;
        }
    }

    async fn poll_membership(&self) {
        let members = self.consensus.members();
        let others = members.iter().filter(|m| m.node_id != self.node_id());
        futures_util::future::join_all(others.map(|m| self.answers(m))).await;
    }
}

/// Checks for removal until the node stops.
pub fn start(core: &Arc<ClusterCore>) {
    let weak: Weak<ClusterCore> = Arc::downgrade(core);
    env::spawn(async move {
        while let Some(core) = weak.upgrade().filter(|core| core.stopped().is_none()) {
            if core.consensus.leader().is_none() && core.removed().is_none() {
                core.poll_membership().await;
            }
            drop(core);
            env::sleep(POLL_INTERVAL).await;
        }
    });
}

pub(crate) fn not_a_member() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "NOT_A_MEMBER",
        "this node was removed from its cluster: close it. To let it join again with its data, open it with \
         join=[the address of a member]; reads at \"none\" go on meanwhile",
    )
    .with_retryable(false)
}
