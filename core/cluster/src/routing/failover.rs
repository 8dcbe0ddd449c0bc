//! [`Failover`]: replaces a leader whose process has exited, without waiting for its lease.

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

/// A call that takes longer starts to watch for a leader change.
const SLOW_CALL: Duration = Duration::from_millis(200);
/// Do not wait for a replaced leader that had been silent for this long.
const CONTACT_TIMEOUT: Duration = Duration::from_millis(400);
/// Otherwise the old leader must answer a ping within this time...
const PING_TIMEOUT: Duration = Duration::from_millis(200);
/// ...and a write within this time. If it is partitioned, it may never learn the outcome.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// The timeout and retry interval for probing the leader's address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// Gives the other voters time to notice before the first election.
const ELECTION_DELAY: Duration = Duration::from_millis(20);
/// Voters campaign one after another to avoid split votes.
const ELECTION_STAGGER: Duration = Duration::from_millis(100);
/// The minimum stagger in round trips, enough for a connection, a pre-vote and a vote.
const ROUND_TRIPS: u32 = 8;
/// After this, the normal election timeout takes over.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterCore {
    /// Waits for `answer` until `deadline`. Returns `None` if the request should go to a new
    /// leader.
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
        // Boxed, so that this rare case does not enlarge every call's future.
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
            // Keep waiting for a read, because a retry would start it from scratch.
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

    /// Handles a closed connection from `node_id`. Starts a failover if it was the leader and has
    /// exited.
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

    /// Returns the round-trip time if `address` refuses connections.
    async fn probe_exit(&self, address: &str) -> Option<Duration> {
        let began = env::now();
        while env::since(began) < PROBE_TIMEOUT && self.stopped().is_none() {
            let asked = env::now();
            match self.client.hello(address, PROBE_TIMEOUT).await.map_err(CallError::into_error) {
                Ok(_) => return None,
                Err(e) if is_refused(&e) => return Some(env::since(asked)),
                // The process may be exiting.
                Err(_) => env::sleep(PROBE_INTERVAL).await,
            }
        }
        None
    }

    /// Ends the lease of `leader`, and campaigns after this node's stagger delay.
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
