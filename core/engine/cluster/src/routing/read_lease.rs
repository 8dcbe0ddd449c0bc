//! [`ReadLeaseKeeper`]: gets a read lease for this node, and keeps it while the node reads.
//!
//! The holder sends three kinds of request to the leader: renewals, reports of what it has applied,
//! and a release. `consensus/read_leases/mod.rs` has the leader's side and the rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;
use quorumlite_base::read_lease::ReadLease;
use quorumlite_transport::{CallError, Lane};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::codec::{self, directory_from_proto, directory_to_proto};
use crate::peers::problem::has_fast_disk;
use crate::proto::{Method, ReadLeaseAction, ReadLeaseRequest, ReadLeaseResponse};
use crate::replica::Replica;
use quorumlite_base::random::random_u64;
use quorumlite_consensus::{Consensus, FollowerAck, READ_LEASE_TIME, READ_LEASE_WAIT};

const RENEW_INTERVAL: Duration = Duration::from_millis(100);
/// The lease is released after this long without a read.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// A report does not wait for the answer to the previous one, because a write waits for it.
const MAX_REPORTS_IN_FLIGHT: usize = 16;
/// This node's own commits are reported at most this often, because they do not wait for its
/// report. Only a caller that has seen them and has itself nothing for the log does.
const OWN_REPORT_INTERVAL: Duration = Duration::from_millis(4);

/// Holds this node's read lease and, on the leader, answers the requests of all holders.
pub(crate) struct ReadLeaseKeeper {
    consensus: Arc<Consensus>,
    replica: Arc<Replica>,
    /// The ID of the lease that is held or requested, or 0.
    id: AtomicU64,
    /// The log index of the last read that had to ask the leader.
    wanted: watch::Sender<u64>,
    /// The number of callers that wait in [`ReadLeaseKeeper::give_up`].
    interruptions: watch::Sender<usize>,
    /// Locked from the first request of a lease until it is released.
    holding: Mutex<()>,
}

impl ReadLeaseKeeper {
    pub(crate) fn new(replica: &Arc<Replica>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            replica: replica.clone(),
            id: AtomicU64::new(0),
            wanted: watch::Sender::new(0),
            interruptions: watch::Sender::new(0),
            holding: Mutex::new(()),
        })
    }

    /// Starts the task without which this node never asks for a lease.
    pub(crate) fn start(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let keeper = self.clone();
        // It is not eager, because it writes to shared memory, which blocks while the disk hangs.
        let run = async move { keeper.run().await }.in_current_span();
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(run));
    }

    /// Asks for a lease, after a read needed `round_trip` to learn that it must include `index`.
    pub(super) fn request(&self, index: u64, round_trip: Duration) {
        // On a slower link, each lease would expire before its renewal arrives.
        if round_trip < READ_LEASE_TIME / 2 {
            self.wanted.send_replace(index);
        }
    }

    /// The ID by which a write of this node tells the leader not to wait for this node. The writer
    /// must then pass its index to [`ReadLease::require`].
    pub(crate) fn id(&self) -> u64 {
        self.id.load(Ordering::Relaxed)
    }

    /// Releases the lease, and asks for no other while the guard lives.
    pub(crate) async fn give_up(&self) -> MutexGuard<'_, ()> {
        let _waiter = Waiter::new(&self.interruptions);
        self.holding.lock().await
    }

    async fn run(&self) {
        let mut wanted = self.wanted.subscribe();
        let mut interruptions = self.interruptions.subscribe();
        while wanted.changed().await.is_ok() {
            // Writes would have to wait for a holder that is still catching up.
            let index = *wanted.borrow();
            _ = self.consensus.apply.applied().wait_for(|applied| *applied >= index).await;
            if self.would_delay_writes() {
                continue;
            }
            let holding = self.holding.lock().await;
            if let Ok(id) = random_u64().map(|id| id.max(1)) {
                self.id.store(id, Ordering::Relaxed);
                tokio::select! {
                    biased;
                    _ = interruptions.wait_for(|callers| *callers > 0) => {}
                    () = self.keep_reporting() => {}
                    () = self.keep_renewing() => {}
                }
                self.replica.memory().read_lease.clear();
                // If this request is lost, the lease expires.
                _ = self.send(ReadLeaseAction::Release).await;
                self.id.store(0, Ordering::Relaxed);
            }
            drop(holding);
            env::sleep(RENEW_INTERVAL).await;
            wanted.mark_unchanged();
        }
    }

    /// Whether writes would wait for this node's disk only because it holds a lease.
    fn would_delay_writes(&self) -> bool {
        !has_fast_disk(&self.consensus) && !self.consensus.leadership.is_leader()
    }

    /// Returns when the leader refuses a renewal, or this node no longer reads or has a slow disk.
    async fn keep_renewing(&self) {
        let mut last_read = (self.replica.memory().read_lease.reads(), env::now());
        while env::since(last_read.1) < IDLE_TIMEOUT
            && self.replica.stopped().is_none()
            && !self.would_delay_writes()
        {
            let next = env::now() + RENEW_INTERVAL;
            let mut start = ReadLease::now();
            match self.send(ReadLeaseAction::Renew).await {
                Ok(Some(ReadLeaseResponse { term: 0, .. })) => return,
                Ok(Some(ReadLeaseResponse { term, mut index })) if self.accept(term, start) => {
                    if InjectedBug::ReadLeaseStartsAtGrant.is_active() {
                        start = ReadLease::now();
                    }
                    if InjectedBug::ReadLeaseWithoutMargin.is_active() {
                        start += READ_LEASE_WAIT - READ_LEASE_TIME;
                    }
                    // The previous grant is still valid, and lets reads continue meanwhile.
                    let mut applied = self.consensus.apply.applied();
                    _ = env::timeout_at(next, applied.wait_for(|applied| *applied >= index)).await;
                    if InjectedBug::IgnoreReadLeaseIndex.is_active() {
                        index = 0;
                    }
                    self.replica.memory().read_lease.renew(index, start + READ_LEASE_TIME);
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "the read lease was not renewed"),
            }
            env::sleep_until(next).await;
            if self.replica.memory().read_lease.reads() != last_read.0 {
                last_read = (self.replica.memory().read_lease.reads(), env::now());
            }
        }
    }

    /// Whether a grant of `term` may be used. This node may be part of the majority that confirmed
    /// it, so each of its votes in a later term must report the lease.
    fn accept(&self, term: u64, start: Duration) -> bool {
        let left = (start + READ_LEASE_WAIT).saturating_sub(ReadLease::now());
        self.consensus.read_leases.extend_horizon(left);
        self.consensus.reads.follower_ack().is_some_and(|stored| stored.term == term)
    }

    /// Tells the leader about the commits that this node applies.
    async fn keep_reporting(&self) {
        let mut applied = self.consensus.apply.applied();
        let mut in_flight = FuturesUnordered::new();
        let mut pause_end = None;
        loop {
            let has_room = in_flight.len() < MAX_REPORTS_IN_FLIGHT;
            tokio::select! {
                biased;
                Some(_) = in_flight.next() => {}
                is_due = self.await_report(&mut applied, &mut pause_end), if has_room => {
                    if !is_due {
                        return;
                    }
                    pause_end = Some(env::now() + OWN_REPORT_INTERVAL);
                    in_flight.push(self.send(ReadLeaseAction::Report));
                }
            }
        }
    }

    /// Waits until there is something to report. Returns false if the node has stopped. Cancel safe.
    async fn await_report(
        &self,
        applied: &mut watch::Receiver<u64>,
        pause_end: &mut Option<Instant>,
    ) -> bool {
        let Consensus { leadership, pages, .. } = &*self.consensus;
        if let Some(end) = *pause_end {
            _ = env::timeout_at(end, pages.awaited_elsewhere.notified()).await;
            *pause_end = None;
        }
        // No write waits for the leader's report, so its commits need not wake this task.
        let mut role = leadership.watch_leader();
        while leadership.is_leader() {
            if !role.state_changed().await {
                return false;
            }
        }
        applied.changed().await.is_ok()
    }

    /// Makes one attempt, because the next renewal repeats everything. `None` without a leader.
    async fn send(&self, action: ReadLeaseAction) -> Result<Option<ReadLeaseResponse>> {
        let Some((leader, address)) = self.consensus.leadership.leader_address() else {
            return Ok(None);
        };
        let applied = self.consensus.system_database().applied_index();
        // The leader relies on this from now on, even if a repair should install an older state.
        self.replica.memory().read_lease.require(applied);
        let is_renewal = action == ReadLeaseAction::Renew;
        let follower_ack = is_renewal.then(|| self.consensus.reads.follower_ack()).flatten();
        let request = ReadLeaseRequest {
            action: action as i32,
            id: self.id(),
            node_id: self.replica.node_id().to_owned(),
            applied,
            term: follower_ack.map_or(0, |follower_ack| follower_ack.term),
            directory: directory_to_proto(follower_ack.map(|follower_ack| follower_ack.directory)),
        };
        if leader == self.replica.node_id() {
            return env::timeout(READ_LEASE_TIME, self.handle(request)).await.ok().transpose();
        }
        let client = &self.replica.client;
        let method = Method::ReadLease as u32;
        let body = codec::encode(&request);
        let call =
            client.call(&address, Some(&leader), Lane::Control, method, body, READ_LEASE_TIME);
        codec::decode(call.await.map_err(CallError::into_error)?, "a read lease").map(Some)
    }

    /// Answers a holder.
    ///
    /// # Errors
    /// For a renewal, `Unavailable` if this node does not lead or has no majority.
    pub(crate) async fn handle(&self, request: ReadLeaseRequest) -> Result<ReadLeaseResponse> {
        match request.action() {
            ReadLeaseAction::Renew => return self.grant(request).await,
            ReadLeaseAction::Report => {
                self.consensus.read_leases.report(request.id, request.applied)
            }
            ReadLeaseAction::Release => self.consensus.read_leases.release(request.id),
        }
        Ok(ReadLeaseResponse::default())
    }

    async fn grant(&self, request: ReadLeaseRequest) -> Result<ReadLeaseResponse> {
        let Consensus { leadership, membership, read_leases, reads, .. } = &*self.consensus;
        let ReadLeaseRequest { id, node_id, mut applied, .. } = request;
        let term = leadership.leading_term()?;
        let follower_ack = directory_from_proto(&request.directory)?
            .map(|directory| FollowerAck { term: request.term, directory });
        let is_member = membership.members().iter().any(|member| {
            member.node_id == node_id
                && !member.info.leaving
                && member.info.directory.is_none_or(|listed| listed[..] == request.directory)
        });
        if node_id == self.replica.node_id() {
            // This node applies each write before it acknowledges it. A recall still waits for it.
            applied = u64::MAX - 1;
        }
        if !is_member || !read_leases.register(term, id, &node_id, applied) {
            return Ok(ReadLeaseResponse::default());
        }
        if InjectedBug::ReadLeaseWithoutQuorum.is_active() {
            return Ok(ReadLeaseResponse {
                term,
                index: self.consensus.system_database().applied_index(),
            });
        }
        let confirmed = reads.confirm(follower_ack).await?;
        // The holder is not registered in a later term.
        let term = if confirmed.term == term { term } else { 0 };
        Ok(ReadLeaseResponse { term, index: confirmed.acknowledged })
    }
}

/// Counts one waiting caller until it is dropped.
struct Waiter<'a>(&'a watch::Sender<usize>);

impl<'a> Waiter<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Waiter(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}
