//! [`Network`]: Raft's messages to the other nodes, over the transport's lanes: votes and
//! heartbeats on one connection, entries on another, snapshots on a third, so that none waits for
//! another.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;
use quorumlite_system::Database;
use quorumlite_transport::{CallError, Client, Lane, PendingCall};

use super::addresses::Addresses;
use super::commit_notices::{CommitNotices, LastRequest, Outgoing, WaitingMembers};
use super::timestamps::TimestampEcho;
use crate::codec::{self, directory_to_proto};
use crate::errors::not_ready;
use crate::integrity::history::History;
use crate::member::DirectoryId;
use crate::proto::{self, Method};
use crate::read::freshness::Freshness;
use crate::read_leases::ReadLeases;
use crate::snapshot::data::{Snapshot, SnapshotData};
use crate::snapshot::images::Images;
use crate::snapshot::progress::Transfers;
use crate::snapshot::retention::LogRetention;
use crate::timing::{Timing, transfer_time};
use crate::types::{LogId, NodeId, Payload, SharedInfo, TypeConfig, Vote};

/// The maximum number of appends in flight to one follower.
const WINDOW: usize = 8;
/// No entries are read from the log while this many bytes are unacknowledged. The appends of an
/// earlier stream count against the transport's queue, which is bounded too.
const WINDOW_BYTES: usize = 32 << 20;

/// The pauses after a follower rejects an append.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The timeout of the ping that precedes a snapshot.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes the connections to other nodes.
#[derive(Clone)]
pub(crate) struct Network {
    pub client: Client,
    pub addresses: Addresses,
    pub database: Database,
    pub(crate) freshness: Arc<Freshness>,
    pub(crate) read_leases: Arc<ReadLeases>,
    pub(crate) waiting_members: Arc<WaitingMembers>,
    pub history: Arc<History>,
    pub(crate) images: Arc<Images>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) retention: LogRetention,
    pub(crate) timing: Timing,
}

impl Network {
    fn peer(&self, target: NodeId, info: &SharedInfo, lane: Lane) -> PeerNetwork {
        PeerNetwork {
            client: self.client.clone(),
            addresses: self.addresses.clone(),
            database: self.database.clone(),
            freshness: self.freshness.clone(),
            read_leases: self.read_leases.clone(),
            last_request: self.waiting_members.watch(target.as_str()),
            history: self.history.clone(),
            images: self.images.clone(),
            transfers: self.transfers.clone(),
            retention: self.retention.clone(),
            timing: self.timing,
            fallback: info.address.clone(),
            directory: info.directory,
            echo: TimestampEcho::default(),
            target,
            lane,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: NodeId, node: &SharedInfo) -> PeerNetwork {
        self.peer(target, node, Lane::Data)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &SharedInfo) -> PeerNetwork {
        self.peer(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &SharedInfo) -> PeerNetwork {
        self.peer(target, node, Lane::Bulk)
    }
}

/// Raft's messages to one other node.
pub(crate) struct PeerNetwork {
    client: Client,
    addresses: Addresses,
    database: Database,
    freshness: Arc<Freshness>,
    read_leases: Arc<ReadLeases>,
    last_request: LastRequest,
    history: Arc<History>,
    images: Arc<Images>,
    transfers: Arc<Transfers>,
    retention: LogRetention,
    timing: Timing,
    fallback: String,
    directory: Option<DirectoryId>,
    echo: TimestampEcho,
    target: NodeId,
    lane: Lane,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl PeerNetwork {
    fn address(&self) -> String {
        self.addresses.get(&self.target).unwrap_or_else(|| self.fallback.clone())
    }

    fn is_absent(&self) -> bool {
        self.addresses.absences.is_absent(self.target.as_str())
            && !self.client.is_connected(&self.address(), Lane::Control)
    }

    async fn post(
        &self,
        lane: Lane,
        method: Method,
        body: bytes::Bytes,
        timeout: Duration,
    ) -> RpcResult<PendingCall> {
        let address = self.address();
        self.client
            .send(&address, Some(self.target.as_str()), lane, method as u32, body, timeout)
            .await
            .inspect_err(|_| self.addresses.forget(&self.target, &address))
            .map_err(rpc_error)
    }

    /// Sends an append that gets no answer.
    async fn notify(&self, body: bytes::Bytes, timeout: Duration) -> RpcResult<()> {
        let address = self.address();
        let method = Method::Append as u32;
        self.client
            .notify(&address, Some(self.target.as_str()), self.lane, method, body, timeout)
            .await
            .inspect_err(|_| self.addresses.forget(&self.target, &address))
            .map_err(rpc_error)
    }

    async fn call<M: prost::Message + Default>(
        &self,
        method: Method,
        message: &impl prost::Message,
    ) -> RpcResult<M> {
        let timeout = self.timing.rpc_timeout();
        let call = self.post(Lane::Control, method, codec::encode(message), timeout).await?;
        let body = call.wait().await.map_err(rpc_error)?;
        codec::decode(body, "an answer").map_err(|e| RPCError::Network(NetworkError::new(&e)))
    }

    async fn vote_round(
        &self,
        rpc: VoteRequest<TypeConfig>,
        pre_vote: bool,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let request = proto::VoteRequest {
            vote: Some(codec::vote_to_proto(&rpc.vote)),
            last_log_id: rpc.last_log_id.as_ref().map(codec::log_id_to_proto),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
            pre_vote,
            directory: directory_to_proto(self.directory),
        };
        let response: proto::VoteResponse = self.call(Method::Vote, &request).await?;
        // Before Raft counts the vote, and so before this node can acknowledge a write.
        self.read_leases
            .extend_horizon(Duration::from_millis(response.read_lease_horizon_ms.into()));
        if response.read_leases_have_ended {
            self.read_leases.note_ended_before(rpc.vote.leader_id.term);
        }
        let vote = codec::vote_from_proto(response.vote)
            .map_err(|e| RPCError::Network(NetworkError::new(&e)))?;
        let last_log_id = response.last_log_id.as_ref().map(codec::log_id_from_proto);
        Ok(VoteResponse::new(vote, last_log_id, response.granted))
    }

    /// Tells the member to fetch a snapshot that includes `min_index`, and returns its vote after
    /// the installation. Raft continues with the entry after `min_index`.
    async fn send_snapshot(&self, vote: &Vote, min_index: u64) -> Result<Vote, CallError> {
        let address = self.address();
        let target = self.target.as_str();
        let call = |method: Method, body, timeout| {
            self.client.call(&address, Some(target), Lane::Bulk, method as u32, body, timeout)
        };
        // The log is kept only for a member that responds.
        call(Method::Ping, bytes::Bytes::new(), PING_TIMEOUT).await?;
        let Some(_retained) = self.retention.retain_after(min_index) else {
            return Err(CallError::NotSent(not_ready("the log after the snapshot was purged")));
        };
        let request = proto::InstallSnapshotRequest {
            vote: Some(codec::vote_to_proto(vote)),
            min_index,
            directory: directory_to_proto(self.directory),
            address: self.addresses.get(&vote.leader_id.voted_for).unwrap_or_default(),
        };
        let transfer = self.transfers.begin_sending(target, self.database.file_bytes());
        let _fetching = self.images.guard_transfer(target);
        // The member has a timeout for each of its own requests.
        let body = call(Method::InstallSnapshot, codec::encode(&request), env::FOREVER).await?;
        transfer.complete();
        let response: proto::SnapshotResponse =
            codec::decode(body, "a snapshot response").map_err(CallError::Remote)?;
        codec::vote_from_proto(response.vote).map_err(CallError::Remote)
    }
}

fn rpc_error(e: CallError) -> RPCError<TypeConfig> {
    match e {
        CallError::NotSent(e) => RPCError::Unreachable(Unreachable::new(&e)),
        CallError::Lost(e) | CallError::TimedOut(e) | CallError::Remote(e) => {
            RPCError::Network(NetworkError::new(&e))
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The timeout for an append on `lane` with `bytes` in flight.
fn append_timeout(timing: Timing, lane: Lane, bytes: usize) -> Duration {
    match lane {
        Lane::Control if InjectedBug::ImpatientHeartbeats.is_active() => timing.heartbeat(),
        Lane::Control => timing.heartbeat_timeout(),
        _ => timing.append_timeout() + transfer_time(bytes),
    }
}

/// An append in flight, with the range of log IDs that it carries.
struct InFlight {
    bytes: usize,
    answer: BoxFuture<'static, Result<bytes::Bytes, CallError>>,
    prev: Option<LogId>,
    /// The index of its first entry; 0 without one.
    first: u64,
    last: Option<LogId>,
}

impl InFlight {
    fn finish(
        self,
        answer: Result<bytes::Bytes, CallError>,
        echo: &TimestampEcho,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let body = answer.map_err(rpc_error)?;
        let decode = || {
            let response: proto::AppendResponse = codec::decode(body, "an append response")?;
            echo.record(response.timestamp);
            match (response.outcome, self.prev) {
                (0, _) => Ok(Ok(self.last)),
                (2, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
                (3, _) => Ok(Err(AppendError::HigherVote(codec::vote_from_proto(response.vote)?))),
                _ => Err(codec::malformed("an append response")),
            }
        };
        decode().map_err(|e| RPCError::Network(NetworkError::new(&e)))
    }
}

fn too_far_behind() -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string("it is too far behind"))
}

/// Sends appends in order with up to [`WINDOW`] unanswered, and returns their results in order.
struct Pipeline<'a, S> {
    network: &'a PeerNetwork,
    input: S,
    input_ended: bool,
    in_flight: VecDeque<InFlight>,
    notices: CommitNotices,
}

impl<'a, S> Pipeline<'a, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    fn new(network: &'a PeerNetwork, input: S) -> Self {
        let notices = CommitNotices::new(network.last_request.clone());
        Pipeline { network, input, input_ended: false, in_flight: VecDeque::new(), notices }
    }

    async fn send(&mut self, outgoing: Outgoing) -> RpcResult<()> {
        let (is_notice, rpc, echo) = match outgoing {
            Outgoing::Current(rpc) => (false, rpc, self.network.echo.to_proto()),
            Outgoing::Notice(rpc) => (true, rpc, self.network.echo.to_proto()),
            Outgoing::Behind(rpc) => (rpc.entries.is_empty(), rpc, proto::TimestampEcho::default()),
            Outgoing::Nothing => return Ok(()),
        };
        let first = rpc.entries.first().map_or(0, |e| e.log_id.index);
        if self.network.retention.is_abandoned(first) {
            return Err(too_far_behind());
        }
        let prev = rpc.prev_log_id;
        // Raft purges unreadable entries only after the stream that needs them has ended.
        let is_stalled = rpc.entries.is_empty() && self.network.lane == Lane::Data;
        if is_stalled && self.network.history.is_damaged_after(prev.as_ref()) {
            return Err(too_far_behind());
        }
        let last = rpc.entries.last().map(|e| e.log_id).or(prev);
        // Followers may learn of the commit before the local log does.
        if let Some(id) = &rpc.leader_commit {
            observe(|| Observed::Committed { index: id.index, term: crate::types::term_of(id) });
        }
        // Only heartbeats carry the checksum: they are rare and name the last shared entry.
        let named = prev.as_ref().filter(|_| rpc.entries.is_empty());
        let prev_checksum = named.and_then(|prev| self.network.history.checksum(prev));
        let request = proto::AppendRequest {
            vote: Some(codec::vote_to_proto(&rpc.vote)),
            prev_log_id: prev.as_ref().map(codec::log_id_to_proto),
            leader_commit: rpc.leader_commit.as_ref().map(codec::log_id_to_proto),
            entries: rpc
                .entries
                .iter()
                .map(|e| proto::Entry {
                    term: crate::types::term_of(&e.log_id),
                    index: e.log_id.index,
                    body: codec::payload_to_bytes(&e.payload),
                })
                .collect(),
            quorum_age_ms: Some(milliseconds(self.network.freshness.quorum_age())),
            echo: Some(echo),
            read_lease_horizon_ms: self.network.read_leases.horizon_ms(),
            prev_checksum,
            directory: directory_to_proto(self.network.directory),
            earlier_feature_versions_upto: match rpc.entries[..] {
                [] => 0,
                _ => self.network.database.last_of_earlier_feature_versions(),
            },
        };
        let body = codec::encode(&request);
        let bytes = body.len();
        let before: usize = self.in_flight.iter().map(|append| append.bytes).sum();
        let timeout = append_timeout(self.network.timing, self.network.lane, before + bytes);
        if is_notice {
            return self.network.notify(body, timeout).await;
        }
        let call = self.network.post(self.network.lane, Method::Append, body, timeout);
        let mut answer: BoxFuture<'static, _> = Box::pin(call.await?.wait());
        let is_commands =
            matches!(&rpc.entries[..], [e] if matches!(e.payload, Payload::Normal(_)));
        if InjectedBug::AnswerBeforeQuorum.is_active() && is_commands && prev == rpc.leader_commit {
            answer = Box::pin(async { Ok(codec::encode(&proto::AppendResponse::default())) });
        }
        self.in_flight.push_back(InFlight { bytes, answer, prev, first, last });
        Ok(())
    }

    /// Waits for Raft's next append, or for a commit index that is due. Cancel safe.
    async fn next_outgoing(&mut self) -> Outgoing {
        tokio::select! {
            biased;
            rpc = self.input.next() => match rpc {
                // Each heartbeat needs its answer.
                Some(rpc) if self.network.lane != Lane::Data => return Outgoing::Current(rpc),
                Some(rpc) => return self.notices.filter(rpc),
                None => self.input_ended = true,
            },
            () = self.notices.due() => {}
        }
        self.notices.release().map_or(Outgoing::Nothing, Outgoing::Behind)
    }

    async fn next(&mut self) -> Option<RpcResult<AppendResult<TypeConfig>>> {
        let network = self.network;
        loop {
            let Some(mut oldest) = self.in_flight.pop_front() else {
                if self.input_ended {
                    return None;
                }
                let outgoing = self.next_outgoing().await;
                if let Err(e) = self.send(outgoing).await {
                    return Some(Err(e));
                }
                continue;
            };
            let later: usize = self.in_flight.iter().map(|append| append.bytes).sum();
            let full = self.input_ended
                || self.in_flight.len() + 1 >= WINDOW
                || oldest.bytes + later >= WINDOW_BYTES;
            let outgoing = tokio::select! {
                biased;
                answer = &mut oldest.answer => return Some(oldest.finish(answer, &network.echo)),
                outgoing = self.next_outgoing(), if !full => outgoing,
                // The answer may take minutes, and the log is not purged before this stream has
                // ended.
                () = network.retention.abandoned(oldest.first) => {
                    return Some(Err(too_far_behind()));
                }
            };
            self.in_flight.push_front(oldest);
            if let Err(e) = self.send(outgoing).await {
                // Drain the appends in flight, then end the stream.
                tracing::debug!(error = %e, "an append was not sent");
                self.input_ended = true;
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    /// While disconnected, rely on the transport's backoff, which ends when the follower
    /// reconnects. Raft's cannot be interrupted.
    fn backoff(&self) -> Option<openraft::network::Backoff> {
        let client = self.client.clone();
        let address = self.address();
        let mut failures = 0_u32;
        let next = move || {
            if !client.is_connected(&address, Lane::Data) {
                failures = 0;
            }
            let pause = BACKOFF.pause(failures);
            failures = failures.saturating_add(1);
            pause
        };
        (self.lane == Lane::Data)
            .then(|| openraft::network::Backoff::new(std::iter::repeat_with(next)))
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let input = futures_util::stream::iter([rpc]);
        let mut pipeline = Pipeline::new(self, input);
        let not_sent = || Err(Unreachable::from_string("the append was not sent").into());
        pipeline.next().await.unwrap_or_else(not_sent)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.is_absent() {
            let absent = RPCError::Unreachable(Unreachable::from_string("it is unreachable"));
            if self.lane == Lane::Control {
                return Box::pin(async { Err(absent) });
            }
            // Raft retries entries at once, so the stream waits before it fails.
            let failure: BoxStream<'s, _> = Box::pin(futures_util::stream::once(async move {
                self.addresses.absences.wait(self.target.as_str()).await;
                Err(absent)
            }));
            return Box::pin(async { Ok(failure) });
        }
        let pipeline = Pipeline::new(self, input);
        let results = futures_util::stream::unfold(Some(pipeline), |state| async move {
            let mut pipeline = state?;
            let result = pipeline.next().await?;
            let proceed = matches!(result, Ok(Ok(_)));
            Some((result, proceed.then_some(pipeline)))
        });
        let results: BoxStream<'s, _> = Box::pin(results);
        Box::pin(async move { Ok(results) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.vote_round(rpc, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.vote_round(rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let min_index = snapshot.meta.last_log_id.map_or(0, |last| last.index);
        let sending = async {
            while self.is_absent() {
                self.addresses.absences.wait(self.target.as_str()).await;
            }
            self.send_snapshot(&vote, min_index).await
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => sent.map(SnapshotResponse::new).map_err(|e| rpc_error(e).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let request = proto::TransferRequest {
            from_leader: Some(codec::vote_to_proto(req.from_leader())),
            to: req.to_node_id().as_str().to_owned(),
            last_log_id: req.last_log_id().map(codec::log_id_to_proto),
        };
        // After a rejection the target waits for the lease to expire, like other voters.
        let _: proto::SnapshotResponse = self.call(Method::Transfer, &request).await?;
        Ok(Ok(()))
    }
}
