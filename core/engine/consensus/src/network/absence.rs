//! [`Absences`]: the members that Raft does not dial, because they have been unreachable for a
//! while.
//!
//! Each attempt reads and encodes entries, and each failure costs Raft time in proportion to the
//! number of members. The status poll still dials an absent member, and a member without a leader
//! pings the others every second. Either contact ends the absence.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::RwLock;
use tokio::sync::Notify;

/// A member is absent after this long without a connection.
const ABSENT_AFTER: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_secs(30);

/// Tracks unreachable members. Clones share state.
#[derive(Clone, Default)]
pub(crate) struct Absences {
    /// By node ID: the first failure since the last contact.
    since: Arc<RwLock<HashMap<String, Instant>>>,
    changed: Arc<Notify>,
}

impl Absences {
    pub(crate) fn record_failure(&self, node_id: &str) {
        self.since.write().entry(node_id.to_owned()).or_insert_with(env::now);
    }

    pub(crate) fn record_contact(&self, node_id: &str) {
        if self.since.write().remove(node_id).is_some() {
            self.interrupt();
        }
    }

    pub(crate) fn is_absent(&self, node_id: &str) -> bool {
        self.since.read().get(node_id).is_some_and(|at| env::since(*at) >= ABSENT_AFTER)
    }

    /// Waits while the member is absent. May return earlier.
    pub(crate) async fn wait(&self, node_id: &str) {
        let changed = self.changed.notified();
        if self.is_absent(node_id) {
            _ = env::timeout(env::coalesced_delay(MAX_WAIT), changed).await;
        }
    }

    /// Ends all waits. Raft purges no entries that a waiting stream may still send.
    pub(crate) fn interrupt(&self) {
        self.changed.notify_waiters();
    }
}
