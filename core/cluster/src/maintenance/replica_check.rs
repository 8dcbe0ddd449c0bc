//! Background replica checks: the leader marks a log index, and every replica hashes its content at
//! that index and compares the hash with the others.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_transport::Lane;
use tracing::Instrument;

use super::observer::Observer;
use crate::consensus::{Consensus, codec};
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;

/// How long another replica may take to answer once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica that has no hash yet is asked again after this pause...
const PAUSE: Duration = Duration::from_millis(250);
/// ...this many times. It may be hashing a large database, or catching up.
const ATTEMPTS: u32 = 240;

/// Starts the comparison tasks. A node compares hashes even if it has no `interval` itself.
pub(crate) fn start(check: &Arc<ReplicaCheck>, interval: Option<Duration>) {
    env::spawn(compare_hashes(Arc::downgrade(check)).in_current_span());
    if let Some(interval) = interval {
        env::spawn(request_hashes(Arc::downgrade(check), interval).in_current_span());
    }
}

async fn request_hashes(check: Weak<ReplicaCheck>, interval: Duration) {
    let mut ticks = env::interval(interval);
    loop {
        ticks.tick().await;
        let Some(check) = check.upgrade().filter(|check| check.replica.stopped().is_none()) else {
            return;
        };
        if check.consensus.leadership.is_leader()
            && let Err(e) = check.consensus.control.check_replicas().await
        {
            tracing::debug!(error = %e, "a replica check was skipped");
        }
    }
}

async fn compare_hashes(weak: Weak<ReplicaCheck>) {
    let Some(mut latest) = weak.upgrade().map(|check| check.consensus.apply.hashes().latest())
    else {
        return;
    };
    while latest.changed().await.is_ok() {
        let index = *latest.borrow_and_update();
        let Some(check) = weak.upgrade().filter(|check| check.replica.stopped().is_none()) else {
            return;
        };
        check.compare(index).await;
    }
}

/// Compares this replica's content hashes with those of the other members.
pub(crate) struct ReplicaCheck {
    consensus: Arc<Consensus>,
    observer: Arc<Observer>,
    replica: Arc<Replica>,
    /// The latest index at which all replicas that responded were equal.
    pub(super) checked_index: AtomicU64,
}

impl ReplicaCheck {
    pub(crate) fn new(replica: &Arc<Replica>, observer: &Arc<Observer>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            observer: observer.clone(),
            replica: replica.clone(),
            checked_index: AtomicU64::new(0),
        })
    }

    /// Compares this replica's hash at `index` with those of all members that have one.
    async fn compare(&self, index: u64) {
        let Some(mine) = self.consensus.apply.hashes().get(index) else { return };
        let others = self.consensus.membership.others();
        let asked = others.map(|m| async move {
            let hash = self.hash_of(&m.info.address, &m.node_id, index).await?;
            Some((m.node_id, hash))
        });
        let theirs = futures_util::future::join_all(asked).await;
        let different: Vec<_> =
            theirs.into_iter().flatten().filter(|(_, hash)| *hash != mine).collect();
        if different.is_empty() {
            return self.checked_index.store(index, Ordering::Release);
        }
        let mut what = format!("at log index {index}: {} {mine}", self.replica.node_id());
        for (node_id, hash) in different {
            what.push_str(&format!(", {node_id} {hash}"));
        }
        tracing::error!(divergence = what, "replicas differ");
        self.observer.divergence.lock().get_or_insert(what);
        self.observer.observe();
    }

    async fn hash_of(&self, address: &str, node_id: &str, index: u64) -> Option<String> {
        let body = codec::encode(&proto::HashRequest { index });
        for _ in 0..ATTEMPTS {
            if self.replica.stopped().is_some() {
                return None;
            }
            let method = Method::ReplicaHash as u32;
            let asked = self.replica.client.call(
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
            // Unreachable members are compared in a later check.
            self.consensus.apply.hashes().get(index)?;
            env::sleep(PAUSE).await;
        }
        None
    }
}
