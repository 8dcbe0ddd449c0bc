//! The handshake: optional TLS, then an exchange of protocol version, cluster ID and node ID. No
//! request is processed until it succeeds.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use quorumlite_base::address::{split_address, validate_node_id};
use quorumlite_base::env;
use quorumlite_base::env::socket;
use quorumlite_base::error::{Error, ErrorCode, WireError};
use quorumlite_base::token::Device;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::server::StartHandshake;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::build::check_compatible;
use crate::connection::{FrameReader, Reader, Writer, split};
use crate::resolver::Resolver;
use crate::same_user::{check_caller, check_listener};
use crate::tls::{is_not_tls, mismatch, wrong_secret};
use crate::traffic::Stream;
use crate::wire::{
    FeatureVersions, Hello, HelloReply, MAGIC, MAX_HELLO, MIN_VERSION, VERSION, encode_hello,
};
use crate::{Build, ClusterId, Handler, Lane, Local, Peer, Tls, machines, same_cluster};

/// The first byte of every TLS handshake. Our own hello starts with 0: it is shorter than 2^24.
const TLS_HANDSHAKE: u8 = 0x16;
/// The connections that dial-out replicas leave for members.
const MEMBER_CONNECTIONS: usize = 256;
/// How long a refused peer has to read the reason.
const LINGER: Duration = Duration::from_millis(500);

/// An established connection.
pub(super) struct Established {
    pub reader: Reader,
    pub writer: Writer,
    pub peer: Peer,
}

/// Connects to `address` and performs the handshake, sending the expected node ID if given. The
/// caller sets the deadline.
///
/// # Errors
/// `Forbidden` if either side refuses, otherwise `Unavailable` (`PEER_UNREACHABLE`).
pub(super) async fn dial(
    address: &str,
    resolver: &Resolver,
    expect: Option<&str>,
    tls: Option<&Tls>,
    local: &dyn Local,
    lane: Lane,
) -> Result<Established, Error> {
    let device = tls.and_then(Tls::device);
    device.map_or(Ok(()), |device| device.load(local))?;
    initiate(connect(address, resolver, local).await?, address, expect, tls, local, lane).await
}

/// The first part of [`dial`], which resolves `address` and opens a TCP connection.
pub(super) async fn connect(
    address: &str,
    resolver: &Resolver,
    local: &dyn Local,
) -> Result<socket::Stream, Error> {
    local.check_may_dial(address)?;
    machines::connect(address, resolver).await.map_err(|e| unreachable(address, &e))
}

/// The second part of [`dial`], which performs the handshake.
pub(super) async fn initiate(
    mut tcp: socket::Stream,
    address: &str,
    expect: Option<&str>,
    tls: Option<&Tls>,
    local: &dyn Local,
    lane: Lane,
) -> Result<Established, Error> {
    if tls.is_none() && !local.is_insecure() {
        check_listener(&mut tcp, address).await.map_err(|e| unreachable(address, &e))??;
    }
    let device = tls.and_then(Tls::device);
    let stream: Box<dyn Stream> = match tls {
        None => Box::new(tcp),
        Some(tls) => {
            let name = tls.server_name(machines::name_of(address))?;
            let connector = TlsConnector::from(tls.client());
            let connect = connector.with_alpn(tls.protocols()).connect(name, tcp);
            match connect.into_fallible().await {
                Ok(stream) => Box::new(stream),
                Err((e, tcp)) => {
                    let error = match tls.refusal(address, &e) {
                        Some(refusal) => refusal,
                        None if is_not_tls(&e) => mismatch(address, true),
                        None => unreachable(address, &e),
                    };
                    linger(tcp).await;
                    return Err(error);
                }
            }
        }
    };
    let (mut reader, mut writer) = split(stream, MAX_HELLO, local.traffic());
    // In TLS 1.3 the server verifies our certificate after our side of the handshake completes, so
    // its refusal arrives here.
    let explain = |e: io::Error| match tls.and_then(|tls| tls.refusal(address, &e)) {
        Some(refusal) => refusal,
        None => unreachable(address, &e),
    };
    let build = local.build();
    let sent = send(
        &mut writer,
        &encode_hello(&Hello {
            magic: MAGIC,
            version: VERSION,
            min_version: MIN_VERSION,
            cluster_id: local.cluster_id().map(Vec::from).unwrap_or_default(),
            node_id: local.node_id(),
            lane: lane_number(lane),

            feature_versions: Some(feature_versions(&build)),

            expects: expect.unwrap_or_default().to_owned(),
            address: local.address().unwrap_or_default(),
            instance: local.instance(),
            leads: local.leads(),
            credential: device.map(|device| device.credential()),
        }),
    )
    .await;
    // Read even if the write failed: the peer may have sent the reason.
    let reply = match reader.next(Duration::MAX).await {
        Ok(Some(reply)) => reply,
        Ok(None) => {
            let e = sent.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into());
            return Err(explain(e));
        }
        Err(e) => return Err(explain(e)),
    };
    let Some(reply) = HelloReply::decode(reply).ok().filter(|reply| reply.magic == MAGIC) else {
        return Err(not_quorumlite(address, &"it sent no valid handshake"));
    };
    if let Some(refusal) = reply.refusal {
        let refusal = Error::from(refusal);
        if refusal.code() == ErrorCode::ForbiddenVersion {
            local.on_incompatible_build(&refusal);
        }
        return Err(refusal.context(format_args!("{address} refused this node")));
    }
    let version = common_version(reply.version, reply.min_version, address)?;
    let peer = Peer {
        node_id: node_id(reply.node_id, address)?,
        cluster_id: cluster_id(&reply.cluster_id, address)?,
        version,
        lane,
        build: build_from_wire(reply.feature_versions),
        address: member_address(reply.address),
        peers_digest: (!reply.peers_digest.is_empty()).then_some(reply.peers_digest),
        instance: reply.instance,
        expects: None,
        leads: false,
        device: None,
    };
    same_cluster(local.cluster_id(), &peer)?;
    if let Some(device) = device {
        device.store(local, reply.authorities);
    }
    check_compatible(local, &peer)?;
    local.on_hello(&peer);
    reader.set_max_frame(lane.max_frame());
    Ok(Established { reader, writer, peer })
}

/// Why an accepted connection did not become a peer.
pub(super) enum Rejected {
    /// A node was refused and was sent the reason.
    Refused(Error),
    /// A port scan, garbage or a dropped connection.
    NotANode(io::Error),
}

impl From<io::Error> for Rejected {
    fn from(e: io::Error) -> Self {
        Rejected::NotANode(e)
    }
}

/// An accepted connection whose first message passed the cheap checks.
pub(super) enum Opened {
    Plain(socket::Stream),
    Tls(Box<StartHandshake<socket::Stream>>, Arc<ServerConfig>),
}

/// Checks the first message of a connection before doing any expensive work. The caller sets the
/// deadline.
pub(super) async fn open(
    mut tcp: socket::Stream,
    address: &str,
    tls: Option<&Tls>,
) -> Result<Opened, Rejected> {
    let mut first = [0];
    if tcp.peek(&mut first).await? == 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    let Some(tls) = tls else {
        return match first[0] {
            TLS_HANDSHAKE => Err(refuse_mismatch(tcp, address, false).await),
            _ => Ok(Opened::Plain(tcp)),
        };
    };
    if first[0] != TLS_HANDSHAKE {
        return Err(refuse_mismatch(tcp, address, true).await);
    }
    let mut acceptor = LazyConfigAcceptor::new(Acceptor::default(), tcp);
    let start = match (&mut acceptor).await {
        Ok(start) => start,
        Err(e) => {
            if let Some(tcp) = acceptor.take_io() {
                linger(tcp).await;
            }
            return Err(e.into());
        }
    };
    match tls.answer(&start.client_hello()) {
        Ok(config) => Ok(Opened::Tls(Box::new(start), config)),
        Err(refusing) => {
            if let Err((_, tcp)) = start.into_stream(refusing).into_fallible().await {
                linger(tcp).await;
            }
            Err(Rejected::Refused(wrong_secret(address)))
        }
    }
}

/// Reads the hello, acquires one of the `permits` and replies. The caller sets the deadline.
pub(super) async fn accept(
    opened: Opened,
    address: &str,
    tls: Option<&Tls>,
    local: &dyn Local,
    handler: &dyn Handler,
    permits: &Arc<Semaphore>,
) -> Result<(Established, OwnedSemaphorePermit), Rejected> {
    let same_user = match &opened {
        Opened::Plain(tcp) if !local.is_insecure() => check_caller(tcp)?,
        _ => Ok(()),
    };
    let mut is_device = false;
    let stream: Box<dyn Stream> = match opened {
        Opened::Plain(tcp) => Box::new(tcp),
        Opened::Tls(start, config) => match start.into_stream(config).into_fallible().await {
            Ok(stream) => {
                is_device = stream.get_ref().1.peer_certificates().is_none_or(<[_]>::is_empty);
                Box::new(stream)
            }
            Err((e, tcp)) => {
                linger(tcp).await;
                return Err(match tls.and_then(|tls| tls.refusal(address, &e)) {
                    Some(refusal) => Rejected::Refused(refusal),
                    None => Rejected::NotANode(e),
                });
            }
        },
    };
    let (mut reader, mut writer) = split(stream, MAX_HELLO, local.traffic());
    let hello = match reader.next(Duration::MAX).await {
        Ok(Some(hello)) => hello,
        Ok(None) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        Err(e) => {
            // If the client rejects our certificate, its alert arrives on our first read.
            return Err(match tls.and_then(|tls| tls.refusal(address, &e)) {
                Some(refusal) => Rejected::Refused(refusal),
                None => Rejected::NotANode(e),
            });
        }
    };
    let Some(hello) = Hello::decode(hello).ok().filter(|hello| hello.magic == MAGIC) else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it sent no valid handshake").into());
    };
    let authenticate = || handler.authenticate(&hello.credential.clone().unwrap_or_default());
    let device = same_user.and_then(|()| is_device.then(authenticate).transpose());
    let mut answer = match &device {
        Ok(None) => reply(local),
        Ok(Some(_)) => HelloReply {
            authorities: tls.map(Tls::authorities).unwrap_or_default(),
            ..reply(local)
        },
        Err(_) => HelloReply { magic: MAGIC, ..HelloReply::default() },
    };
    let checked = device.and_then(|device| check(hello, device, address, local)).and_then(|peer| {
        if peer.lane == Lane::Replica && permits.available_permits() <= MEMBER_CONNECTIONS {
            return Err(too_many());
        }
        let permit = permits.clone().try_acquire_owned().map_err(|_| too_many())?;
        Ok((peer, permit))
    });
    answer.refusal = checked.as_ref().err().map(WireError::from);
    send(&mut writer, &encode_hello(&answer)).await?;
    match checked {
        Ok((peer, permit)) => {
            local.on_hello(&peer);
            reader.set_max_frame(peer.lane.max_frame());
            Ok((Established { reader, writer, peer }, permit))
        }
        Err(refusal) => {
            let _ = writer.shutdown().await;
            reader.drain(LINGER).await;
            Err(Rejected::Refused(refusal))
        }
    }
}

fn check(
    hello: Hello,
    device: Option<Device>,
    address: &str,
    local: &dyn Local,
) -> Result<Peer, Error> {
    let version = common_version(hello.version, hello.min_version, address)?;
    let lane = match hello.lane {
        1 => Lane::Control,
        2 => Lane::Data,
        3 => Lane::Bulk,
        4 => Lane::Replica,
        other => {
            return Err(protocol(format!(
                "{address} requested the unknown connection type {other}"
            )));
        }
    };
    let mut peer = Peer {
        node_id: node_id(hello.node_id, address)?,
        cluster_id: cluster_id(&hello.cluster_id, address)?,
        version,
        lane,
        build: build_from_wire(hello.feature_versions),
        address: member_address(hello.address).filter(|_| lane != Lane::Replica),
        peers_digest: None,
        instance: hello.instance,
        expects: (!hello.expects.is_empty() && lane != Lane::Replica).then_some(hello.expects),
        leads: hello.leads,
        device,
    };
    if let Some(device) = &peer.device {
        // On the other lanes, the hello can redirect traffic, end leases and start elections.
        if lane != Lane::Replica {
            return Err(protocol("a token is only for dial-out replicas".to_owned()));
        }
        peer.node_id = format!("device:{}", device.name);
    }
    local.admit(&peer)?;
    check_compatible(local, &peer)?;
    Ok(peer)
}

fn feature_versions(build: &Build) -> FeatureVersions {
    let oldest = build.oldest_feature_version;
    let newest = build.newest_feature_version;
    FeatureVersions { oldest, newest, current: build.feature_version }
}

fn build_from_wire(versions: Option<FeatureVersions>) -> Build {
    let FeatureVersions { oldest, newest, current } = versions.unwrap_or_default();
    Build {
        feature_version: current,
        oldest_feature_version: oldest,
        newest_feature_version: newest,
    }
}

fn lane_number(lane: Lane) -> u32 {
    match lane {
        Lane::Control => 1,
        Lane::Data => 2,
        Lane::Bulk => 3,
        Lane::Replica => 4,
    }
}

fn reply(local: &dyn Local) -> HelloReply {
    let build = local.build();
    HelloReply {
        feature_versions: Some(feature_versions(&build)),

        magic: MAGIC,
        version: VERSION,
        min_version: MIN_VERSION,
        cluster_id: local.cluster_id().map(Vec::from).unwrap_or_default(),
        node_id: local.node_id(),
        address: local.address().unwrap_or_default(),
        peers_digest: local.peers_digest().unwrap_or_default(),
        instance: local.instance(),
        ..HelloReply::default()
    }
}

/// Only one side uses TLS. Replies in plaintext: a plain peer reads the error, and a TLS peer sees
/// that the reply is not TLS.
async fn refuse_mismatch(tcp: socket::Stream, address: &str, we_use_tls: bool) -> Rejected {
    let (reader, mut writer) = tokio::io::split(tcp);
    let mut reader = FrameReader::new(reader, MAX_HELLO);
    if we_use_tls {
        // Only reply to a valid hello.
        match reader.next(Duration::MAX).await {
            Ok(Some(hello)) if Hello::decode(hello.clone()).is_ok_and(|h| h.magic == MAGIC) => {}
            Ok(_) => return Rejected::NotANode(io::ErrorKind::InvalidData.into()),
            Err(e) => return Rejected::NotANode(e),
        }
    }
    // Worded from the point of view of the peer, which reports this error.
    let peer_error = Error::new(
        ErrorCode::ForbiddenCredentials,
        if we_use_tls {
            "it uses TLS but this node has no secret or certificates; set the cluster's secret or \
             certificates on this node"
        } else {
            "it does not use TLS but this node does; give every node of the cluster the same secret"
        },
    );
    let reply = HelloReply {
        magic: MAGIC,
        version: VERSION,
        min_version: MIN_VERSION,
        cluster_id: Vec::new(),
        node_id: String::new(),
        refusal: Some(WireError::from(&peer_error)),
        ..Default::default()
    };
    if send(&mut writer, &encode_hello(&reply)).await.is_ok() {
        let _ = writer.shutdown().await;
        reader.drain(LINGER).await;
    }
    Rejected::Refused(mismatch(address, we_use_tls))
}

async fn send<W: AsyncWrite + Unpin>(writer: &mut W, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

/// Closes gracefully after a failed TLS handshake, so that the peer receives the alert.
async fn linger(mut tcp: socket::Stream) {
    let _ = tcp.shutdown().await;
    let mut sink = [0; 4096];
    let _ = env::timeout(LINGER, async {
        while matches!(tcp.read(&mut sink).await, Ok(n) if n > 0) {}
    })
    .await;
}

fn common_version(theirs: u32, their_min: u32, address: &str) -> Result<u32, Error> {
    let version = VERSION.min(theirs);
    if version < MIN_VERSION || version < their_min {
        return Err(protocol(format!(
            "{address} supports protocol versions {their_min} to {theirs}, this node \
             {MIN_VERSION} to {VERSION}; these releases cannot run together, so stop all \
             nodes and start them with the newer one"
        )));
    }
    Ok(version)
}

fn node_id(id: String, address: &str) -> Result<String, Error> {
    match validate_node_id(&id) {
        Ok(()) => Ok(id),
        Err(_) => Err(protocol(format!("{address} sent a malformed node id"))),
    }
}

/// Ignores a malformed address instead of refusing the peer.
fn member_address(address: String) -> Option<String> {
    split_address(&address).is_some().then_some(address)
}

fn cluster_id(id: &[u8], address: &str) -> Result<Option<ClusterId>, Error> {
    if id.is_empty() {
        return Ok(None);
    }
    match ClusterId::try_from(id) {
        Ok(id) => Ok(Some(id)),
        Err(_) => Err(protocol(format!("{address} sent a malformed cluster id"))),
    }
}

fn too_many() -> Error {
    Error::new(ErrorCode::BusyLimit, "the node has reached its connection limit; try again later")
}

fn protocol(message: String) -> Error {
    Error::new(ErrorCode::ForbiddenPeer, message)
}

fn not_quorumlite(address: &str, reason: &dyn std::fmt::Display) -> Error {
    protocol(format!(
        "the service at {address} is not a quorumlite node ({reason}); check the address"
    ))
}

pub(super) fn unreachable(address: &str, error: &io::Error) -> Error {
    let what = match error.kind() {
        // The frame length check and TLS report this for other protocols.
        io::ErrorKind::InvalidData => return not_quorumlite(address, error),
        io::ErrorKind::UnexpectedEof => "it closed the connection".to_owned(),
        _ => error.to_string(),
    };
    let what = what.trim_end_matches('.');
    Error::new(
        ErrorCode::PeerUnreachable,
        format!("{address} cannot be reached ({what}); check that its node is running"),
    )
    .with_source(io::Error::from(error.kind()))
}
