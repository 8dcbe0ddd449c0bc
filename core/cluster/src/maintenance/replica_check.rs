//! The comparison of replicas in the background: the leader puts a mark into the log, every replica
//! hashes its content as it is at that mark, and each compares its hash with those of the others.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Lane;
use tracing::Instrument;

use crate::ClusterCore;
use crate::consensus::codec;
use crate::proto::{self, Method};

/// How long another replica may take to answer once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica that has no hash yet is asked again after this pause...
const PAUSE: Duration = Duration::from_millis(250);
/// ...so often; it may hash a large database, or have been away when the mark was applied.
const ATTEMPTS: u32 = 240;

/// What the comparisons found.
#[derive(Default)]
pub struct ReplicaCheck(Mutex<Outcome>);

#[derive(Default, Clone)]
pub struct Outcome {
    /// The latest index at which this replica and all that answered were equal.
    pub checked_index: u64,
    /// The first difference that was found. It stays: a replica does not become equal by itself.
    pub divergence: Option<String>,
}

impl ReplicaCheck {
    pub(crate) fn found(&self) -> Outcome {
        self.0.lock().clone()
    }

    fn equal_at(&self, index: u64) {
        self.0.lock().checked_index = index;
    }

    fn differs(&self, what: String) {
        tracing::error!(divergence = what, "replicas differ");
        self.0.lock().divergence.get_or_insert(what);
    }
}

/// Starts the comparison tasks. A node compares hashes even if it has no `interval` itself.
pub fn start(core: &Arc<ClusterCore>, interval: Option<Duration>) {
    env::spawn(compare_hashes(Arc::downgrade(core)).in_current_span());
    if let Some(interval) = interval {
        env::spawn(request_hashes(Arc::downgrade(core), interval).in_current_span());
    }
}

async fn request_hashes(core: Weak<ClusterCore>, interval: Duration) {
    let mut ticks = env::interval(interval);
    loop {
        ticks.tick().await;
        let Some(core) = core.upgrade().filter(|core| core.stopped().is_none()) else { return };
        if core.is_leader()
            && let Err(e) = core.consensus.check_replicas().await
        {
            tracing::debug!(error = %e, "no replica check this time");
        }
    }
}

async fn compare_hashes(weak: Weak<ClusterCore>) {
    let Some(mut latest) = weak.upgrade().map(|core| core.consensus.hashes().latest()) else {
        return;
    };
    while latest.changed().await.is_ok() {
        let index = *latest.borrow_and_update();
        let Some(core) = weak.upgrade().filter(|core| core.stopped().is_none()) else { return };
        core.compare(index).await;
    }
}

impl ClusterCore {
    /// Compares this replica's hash at `index` with those of all members that have one.
    async fn compare(&self, index: u64) {
        let Some(mine) = self.consensus.hashes().get(index) else { return };
        let others = self.consensus.members().into_iter().filter(|m| m.node_id != self.node_id());
        let asked = others.map(|m| async move {
            let hash = self.hash_of(&m.info.address, &m.node_id, index).await?;
            Some((m.node_id, hash))
        });
        let theirs = futures_util::future::join_all(asked).await;
        let different: Vec<_> =
            theirs.into_iter().flatten().filter(|(_, hash)| *hash != mine).collect();
        if different.is_empty() {
            return self.replica_check.equal_at(index);
        }
        let mut what = format!("at log index {index}: {} {mine}", self.node_id());
        for (node_id, hash) in different {
            what.push_str(&format!(", {node_id} {hash}"));
        }
        self.replica_check.differs(what);
        self.observe();
    }

    async fn hash_of(&self, address: &str, node_id: &str, index: u64) -> Option<String> {
        let body = codec::encode(&proto::HashRequest { index });
        for _ in 0..ATTEMPTS {
            if self.stopped().is_some() {
                return None;
            }
            let method = Method::ReplicaHash as u32;
            let asked = self.client.call(
                address,
                Some(node_id),
                Lane::Control,
                method,
                body.clone(),
                REQUEST_TIMEOUT,
            );
            if let Ok(body) = asked.await
                && let Ok(answer) = codec::decode::<proto::HashResponse>(body, "a replica's hash")
                && !answer.hash.is_empty()
            {
                return Some(answer.hash);
            }
            // Members that are away now are compared at a later mark.
            self.consensus.hashes().get(index)?;
            env::sleep(PAUSE).await;
        }
        None
    }
}
