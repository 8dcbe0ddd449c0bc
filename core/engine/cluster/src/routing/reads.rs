//! [`Reads`]: finds the log index that a read must wait for.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_sqlite::Pool;

use super::deadline::{deadline, remaining_ms, within};
use super::leader::{Request, Router};
use super::read_lease::ReadLeaseKeeper;
use crate::codec::{self, directory_from_proto, directory_to_proto};
use crate::proto::{self, Method};
use crate::replica::Replica;
use quorumlite_consensus::{Consensus, FollowerAck, ReadBarrier, ReadIndexes};

/// How long one round of the read barrier may take before its readers try again.
const BARRIER_ROUND: Duration = Duration::from_secs(4);

/// Obtains read indexes from the leader or a read lease, and knows the age of the local data.
pub struct Reads {
    consensus: Arc<Consensus>,
    router: Arc<Router>,
    replica: Arc<Replica>,
    barrier: ReadBarrier<ReadIndexes>,
    read_lease: Arc<ReadLeaseKeeper>,
    /// The connections of this process. The node closes it.
    pub pool: Arc<Pool>,
}

impl Reads {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        router: &Arc<Router>,
        read_lease: &Arc<ReadLeaseKeeper>,
        pool: Arc<Pool>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|weak: &Weak<Self>| {
            let weak = weak.clone();
            let barrier = ReadBarrier::start(move || {
                let reads = weak.upgrade();
                Box::pin(async move {
                    let reads = reads.ok_or_else(Error::closed)?;
                    reads.read_indexes(env::now() + BARRIER_ROUND).await
                })
            });
            Self {
                consensus: replica.consensus.clone(),
                router: router.clone(),
                replica: replica.clone(),
                barrier,
                read_lease: read_lease.clone(),
                pool,
            }
        })
    }

    /// Waits until the files have what a read at `level` must include.
    pub(crate) async fn refresh_files(&self, level: Consistency, deadline: Instant) -> Result<()> {
        let index = self.shared_read_index(level, deadline).await?;
        self.replica.catch_up(index, deadline).await
    }

    /// [`Replica::check_majority`] for a new read at `level`, `Acknowledged` or `Linearizable`.
    pub fn check_majority(&self, level: Consistency, deadline: Instant) -> Result<()> {
        self.replica.check_majority(deadline).map_err(|error| self.advise(level, error))
    }

    /// Adds to the `error` of a read at `level` what the caller can do instead.
    fn advise(&self, level: Consistency, error: Error) -> Error {
        if level != Consistency::Acknowledged || self.replica.stopped().is_some() {
            return error;
        }
        error.with_advice(
            "writes need a majority, but to read this node's possibly stale data without one, use \
             consistency=session",
        )
    }

    /// The log index that covers everything committed before this call.
    pub(crate) async fn read_index(&self, deadline: Instant) -> Result<u64> {
        Ok(self.read_indexes(deadline).await?.committed)
    }

    async fn read_indexes(&self, deadline: Instant) -> Result<ReadIndexes> {
        let follower_ack = self.consensus.reads.follower_ack();
        let request = proto::ReadIndexRequest {
            timeout_ms: remaining_ms(deadline),
            term: follower_ack.map_or(0, |follower_ack| follower_ack.term),
            directory: directory_to_proto(follower_ack.map(|follower_ack| follower_ack.directory)),
        };
        let request = Request::new(Method::ReadIndex, codec::encode(&request));
        let local = || self.consensus.reads.read_indexes();
        self.router
            .on_leader(&mut false, deadline, request, local, |body| {
                let response: proto::ReadIndexResponse = codec::decode(body, "a read index")?;
                Ok(ReadIndexes {
                    committed: response.index,
                    acknowledged: response.acknowledged,
                    term: 0,
                })
            })
            .await
            .map_err(read_error)
    }

    /// The index that a read at `level`, `Acknowledged` or `Linearizable`, must wait for.
    pub async fn shared_read_index(&self, level: Consistency, deadline: Instant) -> Result<u64> {
        let session = self.replica.memory().session_index.load(Ordering::Acquire);
        if level != Consistency::Acknowledged {
            return Ok(self.shared_round(deadline).await?.committed);
        }
        let leased = self.replica.memory().read_lease.index();
        let asked = env::now();
        self.replica.memory().read_lease.count_read(leased.is_some());
        if let Some(index) = leased {
            return self.replica.check_running().map(|()| index.max(session));
        }
        let round = self.shared_round(deadline).await;
        let acknowledged = round.map_err(|error| self.advise(level, error))?.acknowledged;
        self.read_lease.request(acknowledged, env::since(asked));
        Ok(acknowledged.max(session))
    }

    /// Joins a round of the barrier, retrying until `deadline`.
    async fn shared_round(&self, deadline: Instant) -> Result<ReadIndexes> {
        loop {
            match env::timeout_at(deadline, self.barrier.index()).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(e))
                    if env::now() >= deadline
                        || matches!(e.code(), ErrorCode::Offline | ErrorCode::Suspended) =>
                {
                    return Err(e);
                }
                Ok(Err(e)) => match e.kind() {
                    ErrorKind::Unavailable | ErrorKind::Timeout
                        if self.replica.stopped().is_none() && self.replica.removed().is_none() => {
                    }
                    _ => return Err(self.replica.stopped().unwrap_or(e)),
                },
                Err(_) if self.consensus.leadership.leader().is_none() => {
                    return Err(self.replica.no_leader());
                }
                Err(_) => {
                    return Err(Error::new(
                        ErrorCode::Timeout,
                        "the leader could not confirm its leadership in time; it may have lost \
                         its majority",
                    ));
                }
            }
        }
    }

    /// Whether [`Reads::refresh`] could satisfy `max_staleness`. An idle dial-out replica hears
    /// from its member too rarely to know that it is current.
    pub fn needs_refresh(&self, consistency: Consistency, max_staleness: Option<Duration>) -> bool {
        self.replica.is_dial_out()
            && self.check_staleness(consistency, max_staleness).is_err()
            && self.replica.is_connected()
    }

    /// Makes the local data as fresh as the start of this call, if that is possible by `deadline`.
    pub async fn refresh(&self, deadline: Instant) {
        let asked = env::now();
        if let Ok(ReadIndexes { committed, .. }) = self.shared_round(deadline).await {
            self.consensus.reads.note_committed(committed, asked);
            _ = self.replica.wait_applied(committed, deadline).await;
        }
    }

    /// Rejects a local read if the data is too stale, from lost contact or apply lag.
    pub fn check_staleness(
        &self,
        consistency: Consistency,
        max_staleness: Option<Duration>,
    ) -> Result<()> {
        let Some(max) = max_staleness else { return Ok(()) };
        if !matches!(consistency, Consistency::None | Consistency::Session) {
            return Ok(());
        }
        match self.consensus.reads.staleness() {
            Some(age) if age <= max => Ok(()),
            age => Err(Error::new(
                ErrorCode::Stale,
                format!(
                    "the age of this node's data is {}, max_staleness is {} s: it has lost \
                     contact with the leader or is behind in applying the log; read from another \
                     node, or raise max_staleness",
                    age.map_or("unknown".to_owned(), |a| format!("{:.3} s", a.as_secs_f64())),
                    max.as_secs_f64()
                ),
            )),
        }
    }

    pub(crate) async fn handle_read_index(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::ReadIndexRequest = codec::decode(body, "a read")?;
        let follower_ack = directory_from_proto(&request.directory)?
            .map(|directory| FollowerAck { term: request.term, directory });
        let confirmed = within(request.timeout_ms, self.consensus.reads.confirm(follower_ack));
        let ReadIndexes { committed, acknowledged, .. } = confirmed.await?;
        Ok(codec::encode(&proto::ReadIndexResponse { index: committed, acknowledged }))
    }

    /// Answers a dial-out replica from this member's own round. Its acknowledgement never counts.
    pub(crate) async fn relay_read_index(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::BarrierRequest = codec::decode(body, "a read")?;
        let indexes = self.shared_round(deadline(request.timeout_ms)).await?;
        let index = indexes.committed;
        let acknowledged = indexes.acknowledged;
        Ok(codec::encode(&proto::ReadIndexResponse { index, acknowledged }))
    }
}

/// Removes "may be applied" from the error of a read, which has no effect.
pub(super) fn read_error(e: Error) -> Error {
    match (e.effect(), e.kind()) {
        (Effect::None, _) => e,
        (Effect::Unknown, ErrorKind::Timeout) => {
            Error::new(ErrorCode::Timeout, "timed out waiting for the leader to answer the read")
        }
        (Effect::Unknown, _) => {
            let cause = std::error::Error::source(&e).and_then(|e| e.downcast_ref::<Error>());
            cause.cloned().unwrap_or(e)
        }
    }
}
