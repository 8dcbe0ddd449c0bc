//! [`Absences`]: the members that Raft does not dial, because they have been unreachable for a while.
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

/// Tracks unreachable members. Clones share state.
#[derive(Clone, Default)]
pub(crate) struct Absences {
    /// By node ID: the first failure since the last contact.
    since: Arc<RwLock<HashMap<String, Instant>>>,
    returned: Arc<Notify>,
}

impl Absences {
    pub(crate) fn record_failure(&self, node_id: &str) {
        self.since.write().entry(node_id.to_owned()).or_insert_with(env::now);
    }

    pub(crate) fn record_contact(&self, node_id: &str) {
        if self.since.write().remove(node_id).is_some() {
            self.returned.notify_waiters();
        }
    }

    pub(crate) fn is_absent(&self, node_id: &str) -> bool {
        self.since.read().get(node_id).is_some_and(|at| env::since(*at) >= ABSENT_AFTER)
    }

    /// Waits until the member is no longer absent.
    pub(crate) async fn wait_for_return(&self, node_id: &str) {
        loop {
            let returned = self.returned.notified();
            if !self.is_absent(node_id) {
                return;
            }
            returned.await;
        }
    }
}
