//! [`Dispatcher`]: passes each RPC from another node to the component that handles it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::Device;
use quorumlite_transport::{Credential, Handler, Lane, Local, Peer, recheck_compatible};

use crate::backup::service::BackupService;
use crate::codec;
use crate::databases::Databases;
use crate::devices::dial_out::source::Source;
use crate::devices::{DeviceAccess, hide_paths, lower_indexes, without_paths};
use crate::membership::service::MembershipService;
use crate::peers::Peers;
use crate::peers::network_paths::answer_probe;
use crate::proto::{self, Method};
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::deadline::{deadline, within};
use crate::routing::failover::Failover;
use crate::routing::leader::Router;
use crate::routing::read_lease::ReadLeaseKeeper;
use crate::routing::reads::Reads;
use crate::writes::Writes;
use quorumlite_consensus::{Consensus, Requester};

/// Hands requests to the node, once it has started.
#[derive(Default)]
pub(crate) struct Dispatcher {
    services: OnceLock<Weak<Services>>,
}

impl Dispatcher {
    /// Starts dispatching to `services`.
    pub(crate) fn connect(&self, services: Weak<Services>) {
        let _ = self.services.set(services);
    }
}

impl Handler for Dispatcher {
    fn handle(&self, peer: &Peer, method: u32, body: Bytes) -> BoxFuture<'static, Result<Bytes>> {
        let services = self.services.get().and_then(Weak::upgrade);
        let body = match (&peer.device, &services) {
            (Some(device), Some(services)) => {
                match services.devices.authorize(device, method, body) {
                    Ok(body) => body,
                    Err(error) => return Box::pin(std::future::ready(Err(without_paths(error)))),
                }
            }
            _ => body,
        };
        let same_cluster = peer.cluster_id.is_some();
        // Check again: this node may have joined a cluster since the handshake.
        let admitted = services.as_ref().map_or(Ok(()), |services| {
            services.replica.identity.admit(peer)?;
            recheck_compatible(&*services.replica.identity, peer)
        });
        if peer.lane == Lane::Replica {
            let answer = answer_replica(services, admitted, peer.clone(), method, body);
            if peer.device.is_some() {
                return Box::pin(answer.map(move |answer| hide_paths(method, answer)));
            }
            return Box::pin(answer);
        }
        if method == Method::InstallSnapshot as u32 || method == Method::FetchSystemDatabase as u32
        {
            return Box::pin(answer_snapshot(services, admitted, peer.clone(), method, body));
        }
        if let Some(services) = services.as_ref().filter(|_| waits_for_commits(method)) {
            services.consensus.waiting_members.record_request(&peer.node_id);
        }
        Box::pin(answer(services, admitted, same_cluster, method, body))
    }

    fn authenticate(&self, credential: &Credential) -> Result<Device> {
        let services = self.services.get().and_then(Weak::upgrade).ok_or_else(starting)?;
        services.devices.authenticate(credential).map_err(without_paths)
    }

    fn access_ended(&self, device: &Device) -> BoxFuture<'static, ()> {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => Box::pin(services.devices.ended(device.clone())),
            None => Box::pin(async {}),
        }
    }

    fn connected(&self, peer: &Peer) {
        if let Some(services) = self.services.get().and_then(Weak::upgrade)
            && let Some(address) = &peer.address
        {
            services.replica.client.reset_backoff(address);
            services.peers.note_connection(&peer.node_id);
        }
    }

    fn disconnected(&self, peer: &Peer) {
        // Connections on the other lanes also close in normal operation.
        if let Some(services) = self.services.get().and_then(Weak::upgrade)
            && matches!(peer.lane, Lane::Control | Lane::Data)
        {
            if peer.lane == Lane::Control {
                services.databases.write_locks.lease_table.disconnected(&peer.node_id);
            }
            services.peers.poll_soon();
            services.failover.disconnected(peer);
        }
    }

    fn cancels_on_disconnect(&self, method: u32) -> bool {
        method == Method::Follow as u32
    }
}

/// Boxes all handlers except the most frequent. This future is as large as its largest branch, and
/// is created and moved for every request.
async fn answer(
    services: Option<Arc<Services>>,
    admitted: Result<()>,
    same_cluster: bool,
    method: u32,
    body: Bytes,
) -> Result<Bytes> {
    let (services, method) = accept(services, admitted, method)?;
    if !same_cluster && method != Method::JoinVia {
        return Err(not_joined());
    }
    match method {
        Method::Append => services.consensus.service.append(body).await,
        Method::Execute => Box::pin(services.writes.handle_execute(body)).await,
        Method::Command => {
            let request = codec::decode(body, "a command")?;
            let results = Box::pin(services.databases.decider.handle_command(request)).await?;
            Ok(codec::encode(&codec::results_to_proto(&results)))
        }
        Method::CommitPages => {
            let request = codec::decode(body, "a commit")?;
            Ok(codec::encode(&Box::pin(services.databases.decider.handle(request)).await?))
        }
        Method::ReadIndex => Box::pin(services.reads.handle_read_index(body)).await,
        Method::ReadLease => {
            let request = codec::decode(body, "a read lease")?;
            Ok(codec::encode(&Box::pin(services.read_lease.handle(request)).await?))
        }
        _ => Box::pin(services.handle_other(method, body)).await,
    }
}

/// Answers the requests of a snapshot transfer between members, which depend on their sender.
async fn answer_snapshot(
    services: Option<Arc<Services>>,
    admitted: Result<()>,
    peer: Peer,
    method: u32,
    body: Bytes,
) -> Result<Bytes> {
    let (services, method) = accept(services, admitted, method)?;
    if peer.cluster_id.is_none() {
        return Err(not_joined());
    }
    if method == Method::InstallSnapshot {
        return services.consensus.install_from_leader(&peer, body).await;
    }
    let request = codec::decode(body, "a request for pages")?;
    let pages = services.consensus.images.serve(request, Requester::Member(&peer.node_id)).await?;
    Ok(codec::encode(&pages))
}

/// The checks that precede every request.
fn accept(
    services: Option<Arc<Services>>,
    admitted: Result<()>,
    method: u32,
) -> Result<(Arc<Services>, Method)> {
    let services = services.ok_or_else(starting)?;
    admitted?;
    let method = Method::try_from(method.cast_signed()).map_err(|_| {
        Error::new(
            ErrorCode::ForbiddenPeer,
            "the node runs an older version that does not support this request; upgrade it",
        )
    })?;
    Ok((services, method))
}

/// Answers a dial-out replica. What only the leader can do is relayed to it.
async fn answer_replica(
    services: Option<Arc<Services>>,
    admitted: Result<()>,
    peer: Peer,
    method: u32,
    body: Bytes,
) -> Result<Bytes> {
    let (services, method) = accept(services, admitted, method)?;
    let answer = match method {
        Method::Follow
        | Method::FetchView
        | Method::FetchSystemDatabase
        | Method::FindOutboxPositions
        | Method::FetchDatabase => {
            let request = body.clone();
            let answer = match method {
                Method::FetchDatabase => {
                    // A replica with the cluster's secret has no token, but may be as slow as one
                    // that has.
                    let name = BuildHasherDefault::<DefaultHasher>::new().hash_one(&peer.node_id);
                    let device = peer.device.as_ref().map_or(name, |device| device.id);
                    Box::pin(services.databases.files.repairer.serve_pages(body, Some(device)))
                        .await?
                }
                _ => services.source.handle(&peer, method, body).await?,
            };
            if let Some(device) = &peer.device {
                services.devices.confirm(device, method, request).await?;
            }
            return Ok(answer);
        }
        Method::ReadIndex => Box::pin(services.reads.relay_read_index(body)).await,
        Method::Acknowledge => Box::pin(services.acknowledger.relay(body)).await,
        _ if !is_relayed(method) => Err(Error::new(
            ErrorCode::ForbiddenPeer,
            "only a member may send this request: make the call on a member",
        )),
        _ if services.consensus.leadership.is_leader() => {
            answer(Some(services.clone()), Ok(()), true, method as u32, body).await
        }
        _ => Box::pin(services.router.relay(method, body)).await,
    };
    match &peer.device {
        Some(device) => Box::pin(lower_indexes(&services.replica, device, method, answer)).await,
        None => answer,
    }
}

/// Whether the sender of such a request goes on to wait until it has applied some entry.
fn waits_for_commits(method: u32) -> bool {
    use Method::*;
    let Ok(method) = Method::try_from(method.cast_signed()) else { return false };
    is_relayed(method) || matches!(method, Acknowledge | ReadIndex | ReadLease)
}

fn is_relayed(method: Method) -> bool {
    use Method::*;
    matches!(method, Execute | Command | CommitPages | LeaseDatabases)
        || matches!(method, Promote | Demote | RemoveMember | KeepVoters | TransferLeadership)
        || matches!(method, ListMembers | ResetClock)
}

/// The components that answer requests from other nodes.
pub(crate) struct Services {
    pub consensus: Arc<Consensus>,
    pub peers: Arc<Peers>,
    pub writes: Arc<Writes>,
    pub reads: Arc<Reads>,
    pub read_lease: Arc<ReadLeaseKeeper>,
    pub acknowledger: Arc<Acknowledger>,
    pub databases: Arc<Databases>,
    pub devices: Arc<DeviceAccess>,
    pub failover: Arc<Failover>,
    pub router: Arc<Router>,
    pub source: Arc<Source>,
    pub membership: Arc<MembershipService>,
    pub backups: Arc<BackupService>,
    pub replica: Arc<Replica>,
}

impl Services {
    async fn handle_other(&self, method: Method, body: Bytes) -> Result<Bytes> {
        match method {
            Method::Acknowledge => {
                let request: proto::AcknowledgeRequest = codec::decode(body, "a write")?;
                let deadline = deadline(request.timeout_ms);
                let index = self.acknowledger.handle(request, deadline).await?;
                Ok(codec::encode(&proto::BarrierResponse { index }))
            }
            Method::LeaseDatabases => {
                let request = codec::decode(body, "leases")?;
                Ok(codec::encode(&self.databases.write_locks.lease_table.handle(&request).await?))
            }
            Method::FetchDatabase => self.databases.files.repairer.serve_pages(body, None).await,
            Method::ExchangeDisputes => {
                let theirs = codec::decode(body, "a list of names")?;
                Ok(codec::encode(&self.databases.files.disputes.update(Some(theirs)).await?))
            }
            Method::CompareFiles => {
                let request = codec::decode(body, "a request for files")?;
                Ok(codec::encode(
                    &self.databases.files.new_places.answer_comparison(request).await?,
                ))
            }
            Method::Transfer => {
                let request: proto::TransferRequest = codec::decode(body.clone(), "a transfer")?;
                let response = self.consensus.service.handle(method, body).await?;
                // A leader resigns with a transfer to itself.
                if let Some(vote) = request.from_leader.filter(|vote| vote.node_id == request.to) {
                    let round_trip = self.peers.longest_round_trip();
                    self.failover.resigned(vote.node_id, vote.term, round_trip);
                }
                Ok(response)
            }
            Method::Join => {
                let request = join_request(body)?;
                let change = self.membership.handle_join(&request);
                Ok(codec::encode(&within(request.timeout_ms, change).await?))
            }
            // Two nodes joining through each other would both wait until their deadlines.
            Method::JoinVia if self.consensus.membership.members().is_empty() => {
                Err(Error::new(ErrorCode::NotAMember, "this node has not joined the cluster yet"))
            }
            Method::JoinVia => {
                let request = join_request(body)?;
                let deadline = deadline(request.timeout_ms);
                Ok(codec::encode(&self.membership.join_on_leader(request, deadline).await?))
            }
            Method::Promote | Method::Demote | Method::RemoveMember => {
                let request: proto::MemberRequest = codec::decode(body, "a membership change")?;
                let change = self.membership.handle_change(method, &request);
                member_response(within(request.timeout_ms, change).await?)
            }
            Method::ListMembers => {
                let request: proto::BarrierRequest = codec::decode(body, "a list of members")?;
                Ok(codec::encode(
                    &within(request.timeout_ms, self.membership.list_members()).await?,
                ))
            }
            Method::KeepVoters => {
                let request: proto::KeepVotersRequest = codec::decode(body, "a setting")?;
                let change = self.membership.handle_keep_voters(&request);
                member_response(within(request.timeout_ms, change).await?)
            }
            Method::TransferLeadership => {
                let request: proto::MemberRequest = codec::decode(body, "a transfer")?;
                let transfer = self.membership.handle_transfer(&request.node_id);
                member_response(within(request.timeout_ms, transfer).await?)
            }
            Method::Ping => self.peers.handle_ping(body, self.backups.own_report()),
            Method::ReportPath => {
                let report = codec::decode(body, "a report")?;
                Ok(codec::encode(&self.peers.paths.answer_report(report)?))
            }
            Method::ProbePath => Ok(answer_probe(&codec::decode(body, "a probe")?)),
            Method::ResetClock => {
                let request: proto::BarrierRequest = codec::decode(body, "a clock reset")?;
                member_response(within(request.timeout_ms, self.consensus.reset_clock()).await?)
            }
            raft => self.consensus.service.handle(raft, body).await,
        }
    }
}

fn not_joined() -> Error {
    let message = "a node that belongs to no cluster may only ask to join";
    Error::new(ErrorCode::ForbiddenCluster, message)
}

fn starting() -> Error {
    Error::new(ErrorCode::NotReady, "the node is starting or stopping")
}

fn join_request(body: Bytes) -> Result<proto::JoinRequest> {
    let request: proto::JoinRequest = codec::decode(body, "a join")?;
    quorumlite_base::address::validate_node_id(&request.node_id)?;
    Ok(request)
}

fn member_response(index: u64) -> Result<Bytes> {
    Ok(codec::encode(&proto::MemberResponse { index, ..Default::default() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_future<F>(_: impl FnOnce(Arc<Services>) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_dispatch_future_stays_small() {
        let size = size_of_future(|services| answer(Some(services), Ok(()), true, 0, Bytes::new()));
        assert!(size < 4096, "{size} bytes");
    }
}
