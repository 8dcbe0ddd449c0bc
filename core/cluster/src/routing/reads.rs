//! [`Reads`]: local reads, reads on the leader, and read barriers.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::{Origin, Pool, Read};

use super::deadline::{deadline, remaining_ms, within};
use super::forwarded_reads::ForwardedReads;
use super::leader::{Request, Router};
use super::read_lease::ReadLeaseKeeper;
use crate::codec::{self, directory_from_proto, directory_to_proto};
use crate::proto::{self, Method};
use crate::replica::Replica;
use quorumlite_consensus::{Consensus, FollowerAck, ReadBarrier, ReadIndexes};

/// How long one round of the read barrier may take before its readers try again.
const BARRIER_ROUND: Duration = Duration::from_secs(4);

/// Executes reads locally or on the leader, and obtains their read indexes.
pub struct Reads {
    consensus: Arc<Consensus>,
    router: Arc<Router>,
    replica: Arc<Replica>,
    barrier: ReadBarrier<ReadIndexes>,
    read_lease: Arc<ReadLeaseKeeper>,
    pub(crate) forwarded_reads: Arc<ForwardedReads>,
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
                forwarded_reads: Arc::default(),
                pool,
            }
        })
    }

    /// As [`Reads::query_local`], on the leader and once that has applied `after`.
    pub async fn query_leader(
        &self,
        database: &str,
        statement: &Arc<Statement>,
        after: u64,
        read: &Read,
    ) -> Result<(Rows, u64)> {
        let id = env::random::u64().unwrap_or_default();
        let body = codec::encode(&proto::QueryRequest {
            statement: Some(codec::statement_to_proto(statement)),
            timeout_ms: remaining_ms(read.deadline),
            read: id,
            after,
            max_bytes: read.max_bytes.map(|max| max as u64),
            database: database.to_owned(),
            is_http: matches!(read.origin, Origin::Http),
        });
        let request = Request { read: id, ..Request::new(Method::Query, body) };
        let local = || self.query_as_leader(database, statement, after, read);
        let decode = |body| {
            let response: proto::QueryResponse = codec::decode(body, "the result of a read")?;
            Ok((codec::rows_from_proto(response.rows)?, response.index))
        };
        self.router
            .on_leader(false, read.deadline, request, local, decode)
            .await
            .map_err(read_error)
    }

    /// A new leader may not yet have applied `after`, or its own log.
    async fn query_as_leader(
        &self,
        database: &str,
        statement: &Arc<Statement>,
        after: u64,
        read: &Read,
    ) -> Result<(Rows, u64)> {
        let index = after.max(self.replica.replay_target.load(Ordering::Acquire));
        self.replica.wait_applied(index, read.deadline).await?;
        self.query_local(database, statement, read).await
    }

    /// Reads the local file as it is, on a blocking thread unless the query is quick. Also returns a log
    /// index that covers what it has seen. Dropping this cancels the read.
    pub async fn query_local(
        &self,
        database: &str,
        statement: &Arc<Statement>,
        read: &Read,
    ) -> Result<(Rows, u64)> {
        // A task that does nothing but read must let others run.
        tokio::task::coop::consume_budget().await;
        let rows = match self.pool.try_query(database, statement, statement.settings, read, false) {
            Some(rows) => rows?,
            None => self.pool.query(database, statement.clone(), read.clone()).await?,
        };
        Ok((rows, self.consensus.store().memory().visible_index.load(Ordering::SeqCst)))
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
            .on_leader(false, deadline, request, local, |body| {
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

    /// The index of an entry that was committed for this call.
    pub async fn log_barrier(&self, deadline: Instant) -> Result<u64> {
        let request = proto::BarrierRequest { timeout_ms: remaining_ms(deadline) };
        let local = || self.consensus.log_barrier();
        self.router
            .index_from_leader(deadline, Method::LogBarrier, codec::encode(&request), local)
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
        match self.shared_round(deadline).await {
            Ok(ReadIndexes { acknowledged, .. }) => {
                self.read_lease.request(acknowledged, env::since(asked));
                Ok(acknowledged.max(session))
            }
            Err(e) if self.replica.stopped().is_some() => Err(e),
            Err(e) => Err(e.with_advice(
                "to read this node's possibly stale data without a majority, use consistency=session",
            )),
        }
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

    /// Whether [`Reads::refresh`] could satisfy `max_staleness`. An idle dial-out replica hears from
    /// its member too rarely to know that it is current.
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

    pub(crate) async fn handle_query(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::QueryRequest = codec::decode(body, "a read")?;
        let statement = request.statement.ok_or_else(|| codec::malformed("a read"))?;
        let statement = codec::statement_from_proto(statement)?;
        // Raft notices a failure late, or never if Raft itself failed.
        if !self.consensus.leadership.is_leader() || self.consensus.failure().is_some() {
            return Err(Error::new(ErrorCode::LeaderChanged, "this node is not the leader")
                .with_leader(self.consensus.leadership.leader()));
        }
        let (cancel, _registered) = self.forwarded_reads.begin(request.read);
        let deadline = deadline(request.timeout_ms);
        let max_bytes = request.max_bytes.and_then(|max| max.try_into().ok());
        let origin = if request.is_http { Origin::Http } else { Origin::Application };
        let read = Read { origin, deadline, cancel, max_bytes };
        let statement = Arc::new(statement);
        let (rows, seen) =
            self.query_as_leader(&request.database, &statement, request.after, &read).await?;
        // The caller's session must wait for this index before it next reads locally.
        let index = if InjectedBug::StaleForwardedIndex.is_active() { request.after } else { seen };
        let rows = Some(codec::rows_to_proto(&rows));
        Ok(codec::encode(&proto::QueryResponse { rows, index }))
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
