//! [`Dispatcher`]: passes each RPC from another node to the component that handles it.

use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::status::VERSION;
use quorumlite_sqlite::Hold;
use quorumlite_transport::{Handler, Local, Peer, still_same_meaning};

use crate::ClusterCore;
use crate::consensus::member::directory_from_proto;
use crate::consensus::{FollowerAck, Proposed, codec};
use crate::proto::{self, Method};

/// No request of another node is worked on for longer than this.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

/// Hands requests to the node, once it has started.
#[derive(Default)]
pub struct Dispatcher {
    core: OnceLock<Weak<ClusterCore>>,
}

impl Dispatcher {
    /// Starts dispatching to `services`.
    pub fn connect(&self, core: Weak<ClusterCore>) {
        let _ = self.core.set(core);
    }
}

pub fn deadline(timeout_ms: u64) -> Instant {
    env::now() + Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)
}

impl Handler for Dispatcher {
    fn handle(&self, peer: &Peer, method: u32, body: Bytes) -> BoxFuture<'static, Result<Bytes>> {
        let core = self.core.get().and_then(Weak::upgrade);
        let same_cluster = peer.cluster_id.is_some();
        // Check again: this node may have joined a cluster since the handshake.
        let admitted = core.as_ref().map_or(Ok(()), |core| {
            core.identity.admit(peer)?;
            still_same_meaning(&*core.identity, peer)
        });
        Box::pin(answer(core, admitted, same_cluster, method, body))
    }

    fn connected(&self, peer: &Peer) {
        if let Some(core) = self.core.get().and_then(Weak::upgrade)
            && let Some(address) = &peer.address
        {
            core.client.is_back(address);
        }
    }

    fn disconnected(&self, peer: &Peer) {
        if let Some(core) = self.core.get().and_then(Weak::upgrade) {
            core.reservations.disconnected(&peer.node_id);
            core.disconnected(&peer.node_id);
        }
    }

    fn is_only_for_its_answer(&self, method: u32) -> bool {
        method == Method::Query as u32 || method == Method::ReserveWrites as u32
    }
}

/// Boxes all handlers except the most frequent. This future is as large as its largest branch, and
/// is created and moved for every request.
async fn answer(
    core: Option<Arc<ClusterCore>>,
    admitted: Result<()>,
    same_cluster: bool,
    method: u32,
    body: Bytes,
) -> Result<Bytes> {
    let core = core.ok_or_else(|| {
        Error::new(ErrorKind::Unavailable, "STARTING", "the node is starting or stopping")
    })?;
    admitted?;
    let method = Method::from_number(method).ok_or_else(|| {
        Error::new(
            ErrorKind::Forbidden,
            "UNKNOWN_METHOD",
            "the node runs an older version that does not know this request; update it",
        )
    })?;
    if !same_cluster && method != Method::JoinVia {
        return Err(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_CLUSTER",
            "a node that belongs to no cluster may only ask to join",
        ));
    }
    match method {
        Method::Append => core.consensus.append(body).await,
        Method::Execute => Box::pin(core.handle_execute(body)).await,
        Method::ExecuteGroup => Box::pin(core.handle_group(body)).await,
        Method::Query => Box::pin(core.handle_query(body)).await,
        Method::ReadIndex => Box::pin(core.handle_read_index(body)).await,
        _ => Box::pin(core.handle_other(method, body)).await,
    }
}

impl ClusterCore {
    async fn handle_other(&self, method: Method, body: Bytes) -> Result<Bytes> {
        match method {
            Method::CancelQuery => {
                let request: proto::CancelRequest = codec::decode(body, "a cancellation")?;
                self.forwarded_reads.cancel(request.read);
                Ok(Bytes::new())
            }
            Method::ReserveWrites => {
                let request: proto::ReservationRequest =
                    codec::decode(body, "a write reservation")?;
                let index = within(request.timeout_ms, self.grant(request)).await?;
                Ok(codec::encode(&proto::BarrierResponse { index }))
            }
            Method::ReleaseWrites => {
                self.release_reservation(
                    codec::decode::<proto::ReservationRequest>(body, "a write reservation")?
                        .reservation,
                );
                Ok(Bytes::new())
            }
            Method::LogBarrier => {
                let request: proto::BarrierRequest = codec::decode(body, "a read")?;
                let index = within(request.timeout_ms, self.consensus.log_barrier()).await?;
                Ok(codec::encode(&proto::BarrierResponse { index }))
            }
            Method::Join => {
                let request = join_request(body)?;
                let change = self.handle_join(&request);
                Ok(codec::encode(&within(request.timeout_ms, change).await?))
            }
            // Two nodes joining through each other would both wait until their deadlines.
            Method::JoinVia if self.consensus.members().is_empty() => Err(Error::new(
                ErrorKind::Unavailable,
                "NOT_A_MEMBER",
                "this node has not joined the cluster yet itself",
            )),
            Method::JoinVia => {
                let request = join_request(body)?;
                let deadline = deadline(request.timeout_ms);
                Ok(codec::encode(&self.join_on_leader(request, deadline).await?))
            }
            Method::Promote | Method::Demote | Method::RemoveMember => {
                let request: proto::MemberRequest = codec::decode(body, "a change of a member")?;
                let change = self.handle_change(method, &request);
                member_response(within(request.timeout_ms, change).await?)
            }
            Method::ListMembers => {
                let request: proto::BarrierRequest = codec::decode(body, "a list of members")?;
                Ok(codec::encode(&within(request.timeout_ms, self.list_members()).await?))
            }
            Method::KeepVoters => {
                let request: proto::KeepVotersRequest = codec::decode(body, "a setting")?;
                let change = self.handle_keep_voters(&request);
                member_response(within(request.timeout_ms, change).await?)
            }
            Method::TransferLeadership => {
                let request: proto::MemberRequest = codec::decode(body, "a transfer")?;
                let transfer = self.handle_transfer(&request.node_id);
                member_response(within(request.timeout_ms, transfer).await?)
            }
            Method::Ping => {
                let asks: proto::PingRequest = codec::decode(body, "a ping")?;
                let (membership, listed) =
                    self.consensus.is_committed_member(&asks.node_id, &asks.directory);
                let applied_index = self.consensus.database().applied_index();
                let instance = self.request_ids.instance();
                let clock_us = self.consensus.clock().now_us();
                let halted_index = self.consensus.database().halted().map_or(0, |h| h.index);
                Ok(codec::encode(&proto::PingResponse {
                    applied_index,
                    instance,
                    halted_index,
                    clock_us,
                    membership: membership.map(|(term, index)| proto::LogId { term, index }),
                    listed,
                    newest_level: self.build().newest_level,
                    version: VERSION.to_owned(),
                    free_bytes: self
                        .consensus
                        .database()
                        .free_bytes()
                        .map_or(0, |free| free.max(1)),
                }))
            }
            Method::ReplicaHash => {
                let request: proto::HashRequest = codec::decode(body, "a hash request")?;
                let hash = self.consensus.hashes().get(request.index).unwrap_or_default();
                Ok(codec::encode(&proto::HashResponse { hash }))
            }
            Method::ResetClock => {
                let request: proto::BarrierRequest = codec::decode(body, "a reset of the clock")?;
                member_response(within(request.timeout_ms, self.consensus.reset_clock()).await?)
            }
            Method::VoidCommand => {
                let request: proto::VoidRequest = codec::decode(body, "a decision to void")?;
                let change = self.handle_void(request.index, request.force);
                member_response(within(request.timeout_ms, change).await?)
            }
            Method::Load => {
                let request: proto::LoadRequest = codec::decode(body, "a step of a load")?;
                let step = request.step.ok_or_else(|| codec::malformed("a step of a load"))?;
                let step = codec::load_step_from_proto(step)?;
                member_response(within(request.timeout_ms, self.handle_load(&step)).await?)
            }
            Method::Hold => {
                let asked: proto::HoldRequest = codec::decode(body, "a request to hold an entry")?;
                let hold = Hold { index: asked.index, term: asked.term, after: asked.after };
                let held = self.consensus.database().hold(hold);
                Ok(codec::encode(&proto::HoldResponse { held }))
            }
            raft => self.consensus.handle(raft, body).await,
        }
    }

    async fn handle_read_index(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::ReadIndexRequest = codec::decode(body, "a read")?;
        let follower_ack = directory_from_proto(&request.directory)?
            .map(|directory| FollowerAck { term: request.term, directory });
        let index = async {
            if let Some(follower_ack) = follower_ack
                && let Some(index) = self.consensus.read_index_from_ack(follower_ack).await
            {
                return Ok(index);
            }
            self.consensus.read_index().await
        };
        let index = within(request.timeout_ms, index).await?;
        Ok(codec::encode(&proto::BarrierResponse { index }))
    }

    async fn handle_execute(&self, body: Bytes) -> Result<Bytes> {
        let bytes = body.len();
        let request: proto::ExecuteRequest = codec::decode(body, "a write")?;
        let command = request.command.ok_or_else(|| codec::malformed("a write"))?;
        let command = Proposed::from_proto(command)?;
        // An earlier leader may have proposed it.
        let late = |e: Error| if e.kind() == ErrorKind::Timeout { deadline_exceeded() } else { e };
        self.preflight(command.texts(), deadline(request.timeout_ms)).await.map_err(late)?;
        let proposed = async {
            let permit = self.consensus.queue_permit(bytes, request.reservation).await;
            self.consensus.propose(command, permit).await
        };
        let (me, at) = ((self.node_id(), ""), deadline(request.timeout_ms));
        let proposed =
            self.unless_replaced(me, Method::Execute, at, std::pin::pin!(proposed)).await;
        let results = proposed.ok_or_else(replaced)?.map_err(|_| deadline_exceeded())???;
        Ok(codec::encode(&codec::results_to_proto(&results)))
    }

    async fn handle_query(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::QueryRequest = codec::decode(body, "a read")?;
        let statement = request.statement.ok_or_else(|| codec::malformed("a read"))?;
        let statement = codec::statement_from_proto(statement)?;
        // Raft notices a failure late, or never if Raft itself failed.
        if !self.is_leader() || self.consensus.failure().is_some() {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "NOT_LEADER",
                "this node does not lead the cluster",
            )
            .with_leader(self.consensus.leader()));
        }
        let (cancel, _registered) = self.forwarded_reads.begin(request.read);
        let deadline = deadline(request.timeout_ms);
        let read = self.query_as_leader(Arc::new(statement), request.after, deadline, &cancel, ());
        let (rows, _) = read.await?;
        // The caller's session must wait for this index before it next reads locally.
        let index = self.consensus.database().visible_index();
        let rows = Some(codec::rows_to_proto(&rows));
        Ok(codec::encode(&proto::QueryResponse { rows, index }))
    }
}

fn join_request(body: Bytes) -> Result<proto::JoinRequest> {
    let request: proto::JoinRequest = codec::decode(body, "a join")?;
    quorumlite_base::address::validate_node_id(&request.node_id)?;
    Ok(request)
}

fn member_response(index: u64) -> Result<Bytes> {
    Ok(codec::encode(&proto::MemberResponse { index, listed: None }))
}

/// Bounds the work for a request whose sender will not wait any longer.
pub(super) async fn within<T>(timeout_ms: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
    env::timeout_at(deadline(timeout_ms), work).await.unwrap_or_else(|_| Err(deadline_exceeded()))
}

pub fn replaced() -> Error {
    Error::new(ErrorKind::Unavailable, "LEADER_CHANGED", "the leader changed during the write")
        .with_effect(Effect::Unknown)
}

pub(super) fn deadline_exceeded() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT_MAYBE_APPLIED",
        "the deadline passed before a majority had answered; a write may still be applied",
    )
    .with_effect(Effect::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_made<F>(_: impl FnOnce(Arc<ClusterCore>) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn a_rare_request_does_not_make_the_common_ones_large() {
        let size = size_of_made(|core| answer(Some(core), Ok(()), true, 0, Bytes::new()));
        assert!(size < 4096, "{size} bytes");
    }
}
