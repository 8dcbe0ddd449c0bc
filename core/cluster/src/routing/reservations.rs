//! Turns: while a transaction has one, the leader proposes nothing of anybody else, so that it cannot conflict.
//! One at a time, first come first served, and only for a moment.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Lane;

use super::leader::remaining_ms;
use super::reads::read_error;
use crate::ClusterCore;
use crate::consensus::{MAX_RESERVATION, ReservationGuard, codec};
use crate::proto::{self, Method};

/// How long is waited for a turn, at most: shorter than for the answer to a call, so that nobody has one who has given
/// up.
const MAX_WAIT: Duration = Duration::from_secs(4);
/// And at least: so long may it take to get one for which nobody else waits, with members far from each other.
const MIN_WAIT: Duration = Duration::from_secs(1);

/// How many are remembered that ended before they were given: the word of it may come first.
const MAX_EARLY_RELEASES: usize = 1024;

/// The turns that this leader has given.
#[derive(Default)]
pub struct Reservations(Mutex<Grants>);

#[derive(Default)]
struct Grants {
    /// With the nodes that have them.
    active: HashMap<u64, (String, ReservationGuard)>,
    /// The oldest first.
    early: VecDeque<u64>,
}

impl Reservations {
    fn begin(&self, request: &proto::ReservationRequest, guard: ReservationGuard) {
        let mut granted = self.0.lock();
        if !granted.early.contains(&request.reservation) {
            granted.active.insert(request.reservation, (request.node_id.clone(), guard));
        }
    }

    fn end(&self, reservation: u64) {
        let mut granted = self.0.lock();
        if granted.active.remove(&reservation).is_none() {
            if granted.early.len() >= MAX_EARLY_RELEASES {
                granted.early.pop_front();
            }
            granted.early.push_back(reservation);
        }
    }

    /// It has ended by itself.
    fn forget(&self, reservation: u64) {
        self.0.lock().active.remove(&reservation);
    }

    /// A connection from `node_id` has ended, and maybe its process.
    pub(super) fn disconnected(&self, node_id: &str) {
        self.0.lock().active.retain(|_, (of, _)| of != node_id);
    }
}

/// The turn of a transaction; dropping it lets the others go on.
pub struct WriteReservation {
    core: Arc<ClusterCore>,
    reservation: u64,
    granted: Instant,
    /// What the transaction reads must include this log index.
    pub index: u64,
}

impl WriteReservation {
    /// Names it in the commit.
    pub fn number(&self) -> u64 {
        self.reservation
    }

    /// Whether a commit is likely to come before its end.
    pub fn has_time_left(&self) -> bool {
        env::since(self.granted) < MAX_RESERVATION * 19 / 20
    }

    /// The commit was answered, which has ended it.
    pub fn used(mut self) {
        self.reservation = 0;
    }
}

impl ClusterCore {
    /// Waits for a turn, for as long as `timeout` lasts. None where there was none to be had in time: the transaction goes
    /// on without.
    ///
    /// # Errors
    /// This node takes no part any more.
    pub async fn reserve_writes(
        self: &Arc<Self>,
        timeout: Duration,
        deadline: Instant,
    ) -> Result<Option<WriteReservation>> {
        let now = env::now();
        // The rest is for the transaction.
        let timeout = timeout.clamp(MIN_WAIT, MAX_WAIT);
        let deadline = now + timeout.min(deadline.saturating_duration_since(now) / 2);
        let reservation = env::random::u64().unwrap_or_default().max(1);
        let mut waiting =
            WriteReservation { core: self.clone(), reservation, granted: now, index: 0 };
        let request = proto::ReservationRequest {
            reservation,
            node_id: self.node_id().to_owned(),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.grant(request.clone());
        let body = codec::encode(&request);
        let granted = self.index_from_leader(deadline, Method::ReserveWrites, body, local).await;
        match granted.map_err(read_error) {
            Ok(index) => (waiting.index, waiting.granted) = (index, env::now()),
            Err(e) if e.kind() == ErrorKind::Timeout || e.retryable() => return Ok(None),
            Err(e) => return Err(e),
        }
        Ok(Some(waiting))
    }

    /// Gives a turn, as the leader, and says what must have been applied where it is used.
    pub(super) async fn grant(&self, request: proto::ReservationRequest) -> Result<u64> {
        let (index, guard) = self.consensus.reserve_writes(request.reservation).await?;
        self.reservations.begin(&request, guard);
        let reservations = self.reservations.clone();
        self.runtime.spawn(async move {
            env::sleep(MAX_RESERVATION).await;
            reservations.forget(request.reservation);
        });
        Ok(index)
    }

    /// Ends a turn that this node has given, or would.
    pub(super) fn release_reservation(&self, reservation: u64) {
        if reservation != 0 {
            self.reservations.end(reservation);
        }
    }
}

impl Drop for WriteReservation {
    fn drop(&mut self) {
        let (core, reservation) = (self.core.clone(), self.reservation);
        let Some((leader, address)) = core.consensus.leader_address() else { return };
        if reservation == 0 || leader == core.node_id() {
            return core.release_reservation(reservation);
        }
        let body = codec::encode(&proto::ReservationRequest { reservation, ..Default::default() });
        let client = core.client.clone();
        core.runtime.spawn(async move {
            let method = Method::ReleaseWrites as u32;
            // Where this is lost, the turn ends by itself.
            _ = client
                .call(&address, Some(&leader), Lane::Control, method, body, MAX_RESERVATION)
                .await;
        });
    }
}
