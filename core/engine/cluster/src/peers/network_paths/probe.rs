//! One probe of the path to a member: large messages in both directions, on a new connection.
//!
//! A message has no timeout. It is lost once several small ones, which were sent later, have been
//! answered. So a long queue, a long distance or a paused process does not make a probe fail.

use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_transport::Link;
use tokio::sync::Notify;

use super::NetworkPaths;
use crate::codec;
use crate::proto::{Method, PathProbe};
use quorumlite_consensus::MemberEntry;

/// More than an Ethernet frame holds.
const FRAME_BYTES: u32 = 1600;
/// More than a jumbo frame holds.
const JUMBO_FRAME_BYTES: u32 = 10_000;
/// Jumbo frames are tried only if the others took less than this. On a slow link, they would delay
/// heartbeats.
const FAST_PATH_TIME: Duration = Duration::from_millis(50);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before each small message.
const SMALL_MESSAGE_INTERVAL: Duration = Duration::from_millis(200);
/// A large message is late after this many small ones.
const LATE_AFTER: u32 = 2;
/// It is lost after this many, which allows for two retransmissions.
const LOST_AFTER: u32 = 7;

pub(super) enum Failure {
    Lost,
    /// Small messages or new connections fail too.
    Unreachable,
}

pub(super) struct Probe<'a> {
    pub(super) paths: &'a NetworkPaths,
    pub(super) member: &'a MemberEntry,
    /// Is notified when a large message is late.
    pub(super) is_late: &'a Notify,
}

impl Probe<'_> {
    /// Returns how long the probe has taken.
    pub(super) async fn run(&self) -> Result<Duration, Failure> {
        let replica = &self.paths.replica;
        let address = replica.consensus.membership.address_of(self.member);
        let began = env::now();
        let connecting = replica.client.connect_separately(&address, &self.member.node_id);
        let Ok(Ok(handshake)) = env::timeout(CONNECT_TIMEOUT, connecting).await else {
            return Err(Failure::Unreachable);
        };
        // Certificates can fill a packet too.
        let link = self.unless_lost(handshake).await?.map_err(|_| Failure::Unreachable)?;
        let connected = env::now();
        self.unless_lost(send(&link, FRAME_BYTES, 0)).await?;
        self.unless_lost(send(&link, 0, FRAME_BYTES)).await?;
        if env::since(connected) < FAST_PATH_TIME {
            self.unless_lost(send(&link, JUMBO_FRAME_BYTES, JUMBO_FRAME_BYTES)).await?;
        }
        Ok(env::since(began))
    }

    async fn unless_lost<T>(&self, answer: impl Future<Output = T>) -> Result<T, Failure> {
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            failure = self.send_small_messages() => Err(failure),
        }
    }

    async fn send_small_messages(&self) -> Failure {
        for count in 1..=LOST_AFTER {
            env::sleep(SMALL_MESSAGE_INTERVAL).await;
            if self.paths.exchange_reports(self.member, Vec::new()).await.is_none() {
                return Failure::Unreachable;
            }
            if count == LATE_AFTER {
                self.is_late.notify_one();
            }
        }
        Failure::Lost
    }
}

/// Returns only if the response arrives. If the connection breaks, the small messages decide why.
async fn send(link: &Link, request_bytes: u32, response_bytes: u32) {
    let probe = PathProbe { padding: vec![0; request_bytes as usize], response_bytes };
    if link.call(Method::ProbePath as u32, codec::encode(&probe), env::FOREVER).await.is_err() {
        std::future::pending().await
    }
}

pub(crate) fn answer_probe(probe: &PathProbe) -> Bytes {
    vec![0; probe.response_bytes.min(JUMBO_FRAME_BYTES) as usize].into()
}
