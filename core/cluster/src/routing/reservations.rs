//! Write reservations. While a transaction holds one, the leader proposes no other write, so the
//! transaction cannot conflict. They are brief, and granted one at a time in order of arrival.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Lane;

use super::deadline::remaining_ms;
use super::leader::Router;
use super::reads::read_error;
use crate::consensus::{Consensus, MAX_RESERVATION, ReservationGuard, codec};
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;

/// The longest wait. It is below the RPC timeout, so no reservation goes to a caller that has timed
/// out.
const MAX_WAIT: Duration = Duration::from_secs(4);
/// The shortest wait, enough for an uncontended reservation over a slow link.
const MIN_WAIT: Duration = Duration::from_secs(1);

/// The number of releases kept that arrived before their grants.
const MAX_EARLY_RELEASES: usize = 1024;

#[derive(Default)]
struct Grants {
    /// The holder and guard of each reservation.
    active: HashMap<u64, (String, ReservationGuard)>,
    /// The oldest first.
    early: VecDeque<u64>,
}

/// A transaction's write reservation, released on drop.
pub struct WriteReservation {
    owner: Arc<Reservations>,
    reservation: u64,
    granted: Instant,
    /// What the transaction reads must include this log index.
    pub index: u64,
}

impl WriteReservation {
    /// The ID to send with the commit.
    pub fn number(&self) -> u64 {
        self.reservation
    }

    /// Whether a commit is likely to come before its end.
    pub fn has_time_left(&self) -> bool {
        env::since(self.granted) < MAX_RESERVATION * 19 / 20
    }

    /// Marks the reservation as released by its commit.
    pub fn used(mut self) {
        self.reservation = 0;
    }
}

/// Requests write reservations, and tracks those that this node has granted as leader.
pub struct Reservations {
    consensus: Arc<Consensus>,
    router: Arc<Router>,
    replica: Arc<Replica>,
    grants: Arc<Mutex<Grants>>,
}

impl Reservations {
    pub(crate) fn new(replica: &Arc<Replica>, router: &Arc<Router>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            router: router.clone(),
            replica: replica.clone(),
            grants: Arc::default(),
        })
    }

    /// Waits up to `timeout` for a reservation. On `None` the transaction continues without one.
    ///
    /// # Errors
    /// This node has stopped or was removed.
    pub async fn reserve_writes(
        self: &Arc<Self>,
        timeout: Duration,
        deadline: Instant,
    ) -> Result<Option<WriteReservation>> {
        let now = env::now();
        // Leave half of the remaining time for the transaction.
        let timeout = timeout.clamp(MIN_WAIT, MAX_WAIT);
        let deadline = now + timeout.min(deadline.saturating_duration_since(now) / 2);
        let reservation = env::random::u64().unwrap_or_default().max(1);
        let mut waiting =
            WriteReservation { owner: self.clone(), reservation, granted: now, index: 0 };
        let request = proto::ReservationRequest {
            reservation,
            node_id: self.replica.node_id().to_owned(),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.grant(request.clone());
        let body = codec::encode(&request);
        let granted =
            self.router.index_from_leader(deadline, Method::ReserveWrites, body, local).await;
        match granted.map_err(read_error) {
            Ok(index) => (waiting.index, waiting.granted) = (index, env::now()),
            Err(e) if e.kind() == ErrorKind::Timeout || e.retryable() => return Ok(None),
            Err(e) => return Err(e),
        }
        Ok(Some(waiting))
    }

    /// Grants a reservation on the leader. Returns the index that its holder must apply first.
    pub(crate) async fn grant(&self, request: proto::ReservationRequest) -> Result<u64> {
        let (index, guard) = self.consensus.proposer.reserve_writes(request.reservation).await?;
        self.begin(&request, guard);
        let grants = self.grants.clone();
        self.replica.runtime.spawn(async move {
            env::sleep(MAX_RESERVATION).await;
            grants.lock().active.remove(&request.reservation);
        });
        Ok(index)
    }

    /// Releases a granted or pending reservation.
    pub(crate) fn release_reservation(&self, reservation: u64) {
        if reservation != 0 {
            self.end(reservation);
        }
    }

    fn begin(&self, request: &proto::ReservationRequest, guard: ReservationGuard) {
        let mut granted = self.grants.lock();
        if !granted.early.contains(&request.reservation) {
            granted.active.insert(request.reservation, (request.node_id.clone(), guard));
        }
    }

    fn end(&self, reservation: u64) {
        let mut granted = self.grants.lock();
        if granted.active.remove(&reservation).is_none() {
            if granted.early.len() >= MAX_EARLY_RELEASES {
                granted.early.pop_front();
            }
            granted.early.push_back(reservation);
        }
    }

    /// Releases the reservations of a node that has disconnected.
    pub(crate) fn disconnected(&self, node_id: &str) {
        self.grants.lock().active.retain(|_, (of, _)| of != node_id);
    }
}

impl Drop for WriteReservation {
    fn drop(&mut self) {
        let (owner, reservation) = (self.owner.clone(), self.reservation);
        let Some((leader, address)) = owner.consensus.leadership.leader_address() else { return };
        if reservation == 0 || leader == owner.replica.node_id() {
            return owner.release_reservation(reservation);
        }
        let body = codec::encode(&proto::ReservationRequest { reservation, ..Default::default() });
        let client = owner.replica.client.clone();
        owner.replica.runtime.spawn(async move {
            let method = Method::ReleaseWrites as u32;
            // If this is lost, the reservation expires.
            _ = client
                .call(&address, Some(&leader), Lane::Control, method, body, MAX_RESERVATION)
                .await;
        });
    }
}
