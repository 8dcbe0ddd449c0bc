//! Nodes that bootstrap together or join each other form a single cluster.

use quorumlite::Status;

use crate::trace::require;

/// The id of the first node that was open.
#[derive(Default)]
pub struct OneCluster(Option<String>);

impl OneCluster {
    pub fn see(&mut self, status: &Status) {
        let first = self.0.get_or_insert_with(|| status.cluster_id.clone());
        require!(*first == status.cluster_id, "{} is open in a second cluster", status.node_id);
    }
}
