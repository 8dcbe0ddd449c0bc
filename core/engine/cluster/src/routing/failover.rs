//! [`Failover`]: replaces a leader whose process has exited, or that has resigned, without waiting
//! for its lease.
//!
//! If the connection closes and nothing listens at the leader's address, the voters campaign in
//! turn. Pre-vote makes a false alarm harmless, because the other voters still honor the lease.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_transport::{CallError, Peer};

use crate::replica::Replica;
use quorumlite_consensus::Consensus;

/// The timeout and retry interval for probing the leader's address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// A proxy accepts a connection and then closes it if nothing listens behind it. This many of those
/// count as a refusal.
const CLOSED_PROBES: u32 = 3;
/// Gives the other voters time to notice before the first election.
const ELECTION_DELAY: Duration = Duration::from_millis(20);
/// Voters campaign one after another to avoid split votes.
const ELECTION_STAGGER: Duration = Duration::from_millis(100);
/// The minimum stagger in round trips, enough for a connection, a pre-vote and a vote.
const ROUND_TRIPS: u32 = 8;
/// TCP, TLS and the hello take one round trip each.
const HANDSHAKE_ROUND_TRIPS: u32 = 3;
/// After this, the normal election timeout takes over.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Detects that the leader's process has exited, and starts an election.
pub(crate) struct Failover {
    consensus: Arc<Consensus>,
    replica: Arc<Replica>,
    /// Whether the leader's address is being probed.
    probing: AtomicBool,
}

impl Failover {
    pub(crate) fn new(replica: &Arc<Replica>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            replica: replica.clone(),
            probing: AtomicBool::new(false),
        })
    }

    /// Handles a closed connection from `peer`. Starts a failover if it was the leader and has
    /// exited.
    pub(crate) fn disconnected(self: &Arc<Self>, peer: &Peer) {
        let Some((leader, address)) = self.consensus.leadership.leader_address() else { return };
        if leader != peer.node_id
            || leader == self.replica.node_id()
            || self.replica.client.is_suspended()
            || self.probing.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let failover = self.clone();
        let instance = peer.instance.clone();
        self.replica.runtime.spawn(async move {
            if let Some(round_trip) = failover.probe_exit(&address, &instance).await {
                tracing::info!(leader, "the leader's process has ended");
                failover.replace(&leader, round_trip).await;
            }
            failover.probing.store(false, Ordering::Release);
        });
    }

    /// Starts a failover because `leader` has resigned in `term`. Its log is the longest, so it
    /// votes for nobody, and election timeouts would take seconds to resolve a split vote.
    pub(crate) fn resigned(self: &Arc<Self>, leader: String, term: u64, round_trip: Duration) {
        if self.consensus.status().term == term {
            let failover = self.clone();
            self.replica.runtime.spawn(async move { failover.replace(&leader, round_trip).await });
        }
    }

    /// Returns the round-trip time if `address` refuses connections, or if another process has
    /// taken over from `instance`. A node never resumes leading after a restart.
    async fn probe_exit(&self, address: &str, instance: &[u8]) -> Option<Duration> {
        let began = env::now();
        let mut closed = 0;
        while env::since(began) < PROBE_TIMEOUT && self.replica.stopped().is_none() {
            let asked = env::now();
            match self
                .replica
                .client
                .hello(address, PROBE_TIMEOUT)
                .await
                .map_err(CallError::into_error)
            {
                Ok(peer) if instance.is_empty() || peer.instance == instance => return None,
                Ok(_) => return Some(env::since(asked) / HANDSHAKE_ROUND_TRIPS),
                Err(e) if is_refused(&e) => return Some(env::since(asked)),
                Err(e) => {
                    closed = if was_closed(&e) { closed + 1 } else { 0 };
                    if closed == CLOSED_PROBES {
                        return Some(env::since(asked));
                    }
                    // The process may be exiting.
                    env::sleep(PROBE_INTERVAL).await;
                }
            }
        }
        None
    }

    /// Ends the lease of `leader`, and campaigns after this node's stagger delay.
    async fn replace(&self, leader: &str, round_trip: Duration) {
        let Some(ended) = self.consensus.leadership.end_lease(leader).await else { return };
        let mut voters = self.consensus.membership.voter_ids();
        voters.retain(|id| id != leader);
        let Some(rank) = voters.iter().position(|id| id == self.replica.node_id()) else { return };
        let stagger = ELECTION_STAGGER.max(round_trip * ROUND_TRIPS);
        let mut wait = ELECTION_DELAY + stagger * rank as u32;
        let began = env::now();
        while env::since(began) < FAILOVER_TIMEOUT.max(stagger * voters.len() as u32) {
            env::sleep(wait).await;
            if self.replica.stopped().is_some() {
                return;
            }
            if !self.consensus.leadership.campaign(&ended).await {
                return;
            }
            wait = stagger * voters.len() as u32;
        }
    }
}

pub(crate) fn is_refused(e: &Error) -> bool {
    io_kind(e) == Some(io::ErrorKind::ConnectionRefused)
}

fn was_closed(e: &Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(io_kind(e), Some(UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe))
}

fn io_kind(e: &Error) -> Option<io::ErrorKind> {
    Some(std::error::Error::source(e)?.downcast_ref::<io::Error>()?.kind())
}
