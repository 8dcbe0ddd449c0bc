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
use crate::consensus::{TURN, TurnGuard, codec};
use crate::proto::{self, Method};

/// How long is waited for a turn, at most: shorter than for the answer to a call, so that nobody has one who has given
/// up.
const PATIENCE: Duration = Duration::from_secs(4);
/// And at least: so long may it take to get one for which nobody else waits, with members far from each other.
const ON_THE_WAY: Duration = Duration::from_secs(1);

/// How many are remembered that ended before they were given: the word of it may come first.
const EARLY: usize = 1024;

/// The turns that this leader has given.
#[derive(Default)]
pub struct Turns(Mutex<Given>);

#[derive(Default)]
struct Given {
    /// With the nodes that have them.
    last: HashMap<u64, (String, TurnGuard)>,
    /// The oldest first.
    early: VecDeque<u64>,
}

impl Turns {
    fn begin(&self, request: &proto::TurnRequest, guard: TurnGuard) {
        let mut given = self.0.lock();
        if !given.early.contains(&request.turn) {
            given.last.insert(request.turn, (request.node_id.clone(), guard));
        }
    }

    fn end(&self, turn: u64) {
        let mut given = self.0.lock();
        if given.last.remove(&turn).is_none() {
            if given.early.len() >= EARLY {
                given.early.pop_front();
            }
            given.early.push_back(turn);
        }
    }

    /// It has ended by itself.
    fn forget(&self, turn: u64) {
        self.0.lock().last.remove(&turn);
    }

    /// A connection from `node_id` has ended, and maybe its process.
    pub(super) fn disconnected(&self, node_id: &str) {
        self.0.lock().last.retain(|_, (of, _)| of != node_id);
    }
}

/// The turn of a transaction; dropping it lets the others go on.
pub struct Turn {
    core: Arc<ClusterCore>,
    turn: u64,
    given: Instant,
    /// What the transaction reads must include this log index.
    pub index: u64,
}

impl Turn {
    /// Names it in the commit.
    pub fn number(&self) -> u64 {
        self.turn
    }

    /// Whether a commit is likely to come before its end.
    pub fn has_time_left(&self) -> bool {
        env::since(self.given) < TURN * 19 / 20
    }

    /// The commit was answered, which has ended it.
    pub fn used(mut self) {
        self.turn = 0;
    }
}

impl ClusterCore {
    /// Waits for a turn, for as long as `patience` lasts. None where there was none to be had in time: the transaction goes
    /// on without.
    ///
    /// # Errors
    /// This node takes no part any more.
    pub async fn take_turn(
        self: &Arc<Self>,
        patience: Duration,
        deadline: Instant,
    ) -> Result<Option<Turn>> {
        let now = env::now();
        // The rest is for the transaction.
        let patience = patience.clamp(ON_THE_WAY, PATIENCE);
        let deadline = now + patience.min(deadline.saturating_duration_since(now) / 2);
        let turn = env::random::u64().unwrap_or_default().max(1);
        let mut waiting = Turn { core: self.clone(), turn, given: now, index: 0 };
        let request = proto::TurnRequest {
            turn,
            node_id: self.node_id().to_owned(),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.give_turn(request.clone());
        let body = codec::encode(&request);
        let given = self.index_from_leader(deadline, Method::TakeTurn, body, local).await;
        match given.map_err(read_error) {
            Ok(index) => (waiting.index, waiting.given) = (index, env::now()),
            Err(e) if e.kind() == ErrorKind::Timeout || e.retryable() => return Ok(None),
            Err(e) => return Err(e),
        }
        Ok(Some(waiting))
    }

    /// Gives a turn, as the leader, and says what must have been applied where it is used.
    pub(super) async fn give_turn(&self, request: proto::TurnRequest) -> Result<u64> {
        let (index, guard) = self.consensus.take_turn(request.turn).await?;
        self.turns.begin(&request, guard);
        let turns = self.turns.clone();
        self.runtime.spawn(async move {
            env::sleep(TURN).await;
            turns.forget(request.turn);
        });
        Ok(index)
    }

    /// Ends a turn that this node has given, or would.
    pub(super) fn end_turn(&self, turn: u64) {
        if turn != 0 {
            self.turns.end(turn);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let (core, turn) = (self.core.clone(), self.turn);
        let Some((leader, address)) = core.consensus.leader_address() else { return };
        if turn == 0 || leader == core.node_id() {
            return core.end_turn(turn);
        }
        let body = codec::encode(&proto::TurnRequest { turn, ..Default::default() });
        let client = core.client.clone();
        core.runtime.spawn(async move {
            let method = Method::EndTurn as u32;
            // Where this is lost, the turn ends by itself.
            _ = client.call(&address, Some(&leader), Lane::Control, method, body, TURN).await;
        });
    }
}
