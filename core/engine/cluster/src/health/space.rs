//! The task that watches disk space.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use quorumlite_base::env::{self, blocking};
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::observer::Observer;
use super::resignation::{Fault, Resignation};
use crate::peers::Peers;

/// How often an idle node measures its disk, which other programs may fill.
const INTERVAL: Duration = Duration::from_secs(5);
/// The delay after a wake-up, in which the followers apply what the leader has applied.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// Runs until the node stops.
pub(crate) fn start(observer: &Arc<Observer>, resignation: &Resignation, stop: CancellationToken) {
    let resignation = resignation.clone();
    let wake = observer.peers.replica.consensus.system_database().space_task().clone();
    let weak = Arc::downgrade(observer);
    let task = async move {
        while let Some(observer) = weak.upgrade()
            && observer.peers.replica.stopped().is_none()
        {
            let replica = &observer.peers.replica;
            let database = replica.consensus.system_database();
            if database.measure_disk().needs_ballast() {
                let database = database.clone();
                _ = blocking::run(move || database.create_ballast()).await;
            }
            database.recheck_refused_append();
            if let Some(bytes) = compare_space(&observer.peers).await {
                resignation.report(Fault::NoSpaceFor(bytes)).await;
            }
            observer.observe();
            // The only voter can write while it is suspended.
            let is_leader = replica.consensus.leadership.is_leader();
            let resumed = OptionFuture::from((!is_leader).then(|| replica.client.resumed()));
            // An idle dial-out replica measures only while it is short of space.
            let polls = !replica.is_dial_out() || database.space_warning().is_some();
            drop(observer);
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

/// Tells the leader's check how much space the other voters have. Returns the size of a waiting
/// write that does not fit on this node, even after it has had time to purge its log.
async fn compare_space(peers: &Peers) -> Option<u64> {
    let consensus = &peers.replica.consensus;
    let wanted = consensus.space.voters.lock().wanted.take();
    if wanted.is_some() {
        peers.poll_all().await;
    }
    let own = consensus.system_database().usage().writable().unwrap_or(u64::MAX);
    let mut others = consensus.membership.voter_ids();
    others.retain(|id| id != consensus.node_id());
    let writable = others.iter().map(|id| peers.answer(id)?.writable_bytes).collect();
    let free = others.iter().map(|id| peers.answer(id).map_or(0, |answer| answer.free_bytes));
    let free = free.collect();

    let mut voters = consensus.space.voters.lock();
    voters.others = writable;
    let bytes = wanted?;
    voters.others_free = free;
    voters.polled = Some((env::now(), own));
    (own < bytes && voters.is_shortage_final()).then_some(bytes)
}
