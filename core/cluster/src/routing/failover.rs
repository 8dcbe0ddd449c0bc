//! When the leader changes: who waits for the old one asks the next, and a leader whose process has ended
//! is replaced before its lease is over.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::env::Elapsed;
use quorumlite_base::error::Error;
use quorumlite_base::role::Role;
use quorumlite_transport::CallError;

use crate::ClusterCore;
use crate::proto::Method;

/// A call that takes longer looks whether another node leads now.
const SLOW_CALL: Duration = Duration::from_millis(200);
/// A leader that was not heard for so long before it was replaced is not waited for: some heartbeats are
/// missing.
const CONTACT_TIMEOUT: Duration = Duration::from_millis(400);
/// How long another one that was replaced may take to say that it lives...
const PING_TIMEOUT: Duration = Duration::from_millis(200);
/// ...and then to answer a write. It may be cut off from the others, and never learn what became of it.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// How long is looked whether the leader has ended, and how long one look takes at most.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// The others notice, too, before the first voter stands for election.
const ELECTION_DELAY: Duration = Duration::from_millis(20);
/// The voters take turns, so that they do not stand against each other.
const ELECTION_STAGGER: Duration = Duration::from_millis(100);
/// The least turn in round trips: a connection, a question whether to vote, and the vote.
const ROUND_TRIPS: u32 = 8;
/// After that the election timeout does the same.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterCore {
    /// Waits until `deadline` for the answer to what `leader` was asked; none where the next leader should be asked
    /// instead.
    pub(super) async fn unless_replaced<T>(
        &self,
        (leader, address): (&str, &str),
        method: Method,
        deadline: Instant,
        answer: impl Future<Output = T>,
    ) -> Option<Result<T, Elapsed>> {
        let mut answer = std::pin::pin!(answer);
        // Most calls are over long before: they need not watch anything.
        let soon = deadline.min(env::now() + SLOW_CALL);
        match env::timeout_at(soon, answer.as_mut()).await {
            Err(_) if soon < deadline => {}
            answer => return Some(answer),
        }
        // Apart, as it is rare: else each call would be larger by it.
        let replaced = self.replaced(leader, address, method);
        tokio::select! {
            biased;
            answer = env::timeout_at(deadline, answer) => Some(answer),
            () = replaced => None,
        }
    }

    /// Returns when another node leads and `leader` will not answer any more.
    fn replaced<'a>(&'a self, leader: &'a str, address: &'a str, method: Method) -> Boxed<'a, ()> {
        boxed(async move {
            let mut watch = self.consensus.watch_leader();
            let mut silent = false;
            while self.consensus.leader().is_none_or(|now| now == leader) {
                silent = self
                    .consensus
                    .since_contact()
                    .is_none_or(|since_contact| since_contact >= CONTACT_TIMEOUT);
                watch.changed(env::now() + CONTACT_TIMEOUT).await;
            }
            if silent && leader != self.node_id() {
                return;
            }
            let since = env::now();
            // A read would begin again elsewhere.
            while method == Method::Query || env::since(since) < RESPONSE_GRACE {
                if leader != self.node_id() {
                    let pong = env::timeout(PING_TIMEOUT, self.ping(address, leader)).await;
                    if !matches!(pong, Ok(Some(_))) {
                        return;
                    }
                }
                env::sleep(PING_TIMEOUT).await;
            }
        })
    }

    /// A connection that `node_id` had made to this node has ended. If it leads, and its process has ended
    /// too, nobody needs to wait until its lease is over.
    pub(super) fn disconnected(self: &Arc<Self>, node_id: &str) {
        self.peers.poll_soon();
        let Some((leader, address)) = self.consensus.leader_address() else { return };
        if leader != node_id
            || leader == self.node_id()
            || self.probing.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let core = self.clone();
        self.runtime.spawn(async move {
            if let Some(round_trip) = core.probe_exit(&address).await {
                core.replace(&leader, round_trip).await;
            }
            core.probing.store(false, Ordering::Release);
        });
    }

    /// Whether nobody listens at `address` any more; then how long it took to learn that.
    async fn probe_exit(&self, address: &str) -> Option<Duration> {
        let began = env::now();
        while env::since(began) < PROBE_TIMEOUT && self.stopped().is_none() {
            let asked = env::now();
            match self.client.hello(address, PROBE_TIMEOUT).await.map_err(CallError::into_error) {
                Ok(_) => return None,
                Err(e) if is_refused(&e) => return Some(env::since(asked)),
                // It may just be ending.
                Err(_) => env::sleep(PROBE_INTERVAL).await,
            }
        }
        None
    }

    /// Has this node vote for another leader than `leader` at once, and stand for election in its turn.
    async fn replace(&self, leader: &str, round_trip: Duration) {
        let Some(ended) = self.consensus.end_lease(leader).await else { return };
        tracing::info!(leader, "the leader's process has ended");
        let mut voters: Vec<_> = self
            .consensus
            .members()
            .into_iter()
            .filter(|m| m.role == Role::Voter && m.node_id != leader)
            .map(|m| m.node_id)
            .collect();
        voters.sort();
        let Some(rank) = voters.iter().position(|id| id == self.node_id()) else { return };
        let stagger = ELECTION_STAGGER.max(round_trip * ROUND_TRIPS);
        let mut wait = ELECTION_DELAY + stagger * rank as u32;
        let began = env::now();
        while env::since(began) < FAILOVER_TIMEOUT.max(stagger * voters.len() as u32) {
            env::sleep(wait).await;
            if self.stopped().is_some() {
                return;
            }
            if !self.consensus.campaign(&ended).await {
                return;
            }
            wait = stagger * voters.len() as u32;
        }
    }
}

fn is_refused(e: &Error) -> bool {
    let source = std::error::Error::source(e).and_then(|e| e.downcast_ref::<io::Error>());
    source.is_some_and(|e| e.kind() == io::ErrorKind::ConnectionRefused)
}
