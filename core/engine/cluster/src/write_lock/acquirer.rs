//! [`Acquirer`]: waits for a write lock, and until this node has the commits of earlier holders.
//!
//! Other nodes wait while a holder catches up. If that takes too long, the holder gives the lock
//! back, catches up without it, and queues again. See [`super::lock_delays`].

use std::sync::Arc;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};

use super::lock_delays::LockDelays;
use super::locks::Locks;
use super::ticket::{Behind, Granted, Patience, Requirement, Ticket};
use crate::peers::Peers;
use crate::replica::Replica;

/// How often a holder that is catching up looks whether another node waits.
const RECALL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Acquirer {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    locks: Arc<Locks>,
    timeout: Duration,
}

#[derive(Clone, Copy)]
pub(crate) struct LockRequest {
    /// From [`Locks::next_number`]. A request that is repeated with the same one keeps its place.
    pub(crate) number: u64,
    /// The thread of the connection, if it is in this process.
    pub(crate) thread: Option<ThreadId>,
    pub(crate) is_early: bool,
    /// How long the connection's busy handler waits, in microseconds.
    pub(crate) wait_us: u64,
    pub(crate) deadline: Instant,
    /// If the request is a repeated one, the deadline of the first.
    pub(crate) first_deadline: Instant,
}

/// How a holder's wait for the commits of earlier holders has ended.
enum CatchUp {
    Done(Ticket),
    Revoked,
    /// It has given up the lock, because this node has not applied that log index in time.
    Missed(u64),
}

impl Acquirer {
    pub(super) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        locks: &Arc<Locks>,
        timeout: Duration,
    ) -> Arc<Acquirer> {
        Arc::new(Acquirer {
            replica: replica.clone(),
            peers: peers.clone(),
            locks: locks.clone(),
            timeout,
        })
    }

    /// Waits for the write lock of `name`. Returns `None` if it has not become free in time.
    pub(crate) async fn lock(&self, name: &str, request: LockRequest) -> Result<Option<Ticket>> {
        let LockRequest { number, thread, is_early, deadline, first_deadline, .. } = request;
        let patience = self.patience(&request);
        self.replica.check_running()?;
        loop {
            let begun = env::now();
            let ticket = tokio::select! {
                biased;
                ticket = Ticket::acquire(&self.locks, name, number, thread, patience) => ticket,
                error = self.replica.offline_since(begun), if !is_early => return Err(error),
            };
            let Some(ticket) = ticket else {
                self.check_only_busy(&request).await?;
                return Ok(None);
            };
            // The waits for the lock and for catching up share one timeout, unless a busy handler
            // outlasts it.
            let allowed = if begun < first_deadline { self.timeout / 8 } else { self.timeout };
            let limit = first_deadline.max(env::now() + allowed);
            match self.catch_up(ticket, env::since(begun), limit).await {
                CatchUp::Done(ticket) => return Ok(Some(ticket)),
                CatchUp::Revoked => return Ok(None),
                CatchUp::Missed(_) if is_early => return Ok(None),
                CatchUp::Missed(index) => self.replica.catch_up(index, limit).await?,
            }
            if begun >= deadline {
                return Ok(None);
            }
        }
    }

    /// Takes the write lock of `name` for the node itself, and waits until the store has the
    /// outcome of all earlier commits.
    pub(crate) async fn lock_settled(&self, name: &str, deadline: Instant) -> Result<Ticket> {
        let request = LockRequest {
            wait_us: deadline.saturating_duration_since(env::now()).as_micros() as u64,
            number: self.locks.next_number(),
            thread: None,
            is_early: false,
            deadline,
            first_deadline: deadline,
        };
        let Some(ticket) = self.lock(name, request).await? else {
            let message = "database is locked: a transaction held its write lock until the \
                           timeout. Try again later";
            let busy = Error::of_kind(ErrorKind::Busy, ErrorCode::SQLITE_BUSY, message);
            return Err(self.peers.missing_majority().unwrap_or(busy));
        };
        if let Some(predecessor) = self.grant(&ticket, deadline).await?.predecessor {
            _ = predecessor.wait().await;
        }
        Ok(ticket)
    }

    /// Waits until this node has the commits of the lock's earlier holders, unless they are
    /// pending.
    pub(crate) async fn grant(&self, ticket: &Ticket, deadline: Instant) -> Result<Granted> {
        let mut applied = self.replica.memory().applied();
        loop {
            match ticket.grant(applied) {
                Ok(granted) => return Ok(granted),
                Err(Behind { index }) => {
                    let limit = deadline.max(env::now() + self.timeout);
                    self.replica.catch_up(index, limit).await?;
                    applied = index;
                }
            }
        }
    }

    fn patience(&self, request: &LockRequest) -> Patience {
        let needs_lease = self.locks.needs_lease;
        Patience {
            is_early: request.is_early,
            local: Duration::from_micros(request.wait_us).min(env::FOREVER),
            remote: request.deadline.saturating_duration_since(env::now()),
            round_trip: if needs_lease { self.peers.longest_round_trip() } else { Duration::ZERO },
        }
    }

    /// Fails if `request` has given up for a reason that "database is locked" would hide.
    async fn check_only_busy(&self, request: &LockRequest) -> Result<()> {
        // A busy handler outlasts an election.
        let has_timed_out = request.wait_us == 0 && env::now() >= request.deadline;
        let refusal = self.locks.refusal.lock().clone();
        if request.is_early {
            return Ok(());
        }
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        if !has_timed_out {
            return Ok(());
        }
        if !self.replica.is_connected() {
            return Err(self.replica.no_leader());
        }
        if let Some(outage) = self.peers.missing_majority() {
            return Err(outage);
        }
        let missed = self.locks.delays.lock().missed_index;
        self.replica.wait_applied(missed, request.deadline).await
    }

    /// Keeps a lock for which it has `queued` while this node applies the commits of earlier
    /// holders, unless that delays other nodes too much.
    async fn catch_up(&self, ticket: Ticket, queued: Duration, deadline: Instant) -> CatchUp {
        let mut others_wait_since = None;
        while let Some(Requirement { index, is_recalled }) = ticket.requirement() {
            let mut is_behind = self.replica.memory().applied() < index;
            if is_behind && is_recalled {
                others_wait_since.get_or_insert_with(env::now);
            }
            let delay = || others_wait_since.map_or(Duration::ZERO, env::since);
            let may_wait =
                delay() < LockDelays::limit(queued) || InjectedBug::CatchUpWithLock.is_active();
            if is_behind && may_wait && env::now() < deadline {
                match self.replica.wait_applied(index, env::now() + RECALL_INTERVAL).await {
                    Err(error) if error.kind() == ErrorKind::Timeout => continue,
                    Err(_) => {}
                    Ok(()) => is_behind = false,
                }
            }
            if others_wait_since.is_some() || is_behind {
                let mut delays = self.locks.delays.lock();
                delays.record(queued, delay(), env::now());
                delays.missed_index = index;
            }
            if is_behind {
                ticket.give_way();
                return CatchUp::Missed(index);
            }
            // An early lock may have been revoked during the wait.
            if ticket.requirement().is_none() {
                return CatchUp::Revoked;
            }
            return CatchUp::Done(ticket);
        }
        CatchUp::Revoked
    }
}
