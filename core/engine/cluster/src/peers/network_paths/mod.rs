//! [`NetworkPaths`]: finds the members whose network passes small packets and loses large ones.
//!
//! In such a path MTU black hole (RFC 2923), heartbeats and the renewals of leases arrive, while
//! entries and commits do not. A late answer alone proves nothing, since a disk, a lock or a large
//! commit can cause it too. It only starts a round of probes ([`rounds`], [`probe`]).
//!
//! A path is **broken** if the last probe from either end was lost. A node is **isolated** if it
//! cannot reach a majority without its broken paths. Otherwise the member at the other end is
//! **faulty**. A faulty member gets no write lock, and a faulty leader resigns. Safety depends on
//! none of this.

mod probe;
mod rounds;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_transport::{Lane, Server};
use tokio::sync::Notify;

pub(crate) use self::probe::answer_probe;
use crate::codec;
use crate::proto::{Method, PathReport};
use crate::replica::Replica;
use quorumlite_consensus::MemberEntry;

const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// What this node knows about its paths to the other members.
pub(crate) struct NetworkPaths {
    replica: Arc<Replica>,
    /// By member ID, for those that have sent a report and were connected during the last round.
    paths: Mutex<BTreeMap<String, Path>>,
    /// The members that other nodes have asked this one to probe.
    requested: Mutex<BTreeSet<String>>,
    has_request: Notify,
}

#[derive(Default, Clone, Copy)]
struct Path {
    has_lost_probe: bool,
    /// These two are from the member's last report.
    has_peer_lost_probe: bool,
    is_peer_isolated: bool,
}

impl Path {
    fn is_broken(self) -> bool {
        self.has_lost_probe || self.has_peer_lost_probe
    }
}

impl NetworkPaths {
    pub(crate) fn new(replica: &Arc<Replica>) -> Arc<Self> {
        Arc::new(NetworkPaths {
            replica: replica.clone(),
            paths: Mutex::default(),
            requested: Mutex::default(),
            has_request: Notify::new(),
        })
    }

    /// The members that lose large packets, which may include this node.
    pub(crate) fn affected_members(&self) -> BTreeSet<String> {
        let mut affected = self.members_with(|path| path.is_peer_isolated);
        if self.is_isolated() {
            affected.insert(self.replica.node_id().to_owned());
        }
        affected.extend(self.faulty_peers());
        affected
    }

    /// The other members that lose large packets, unless this node does so too.
    pub(crate) fn faulty_peers(&self) -> BTreeSet<String> {
        if self.is_isolated() {
            return BTreeSet::new();
        }
        self.members_with(|path| path.is_broken() || path.is_peer_isolated)
    }

    /// Whether this node loses large packets, while a majority of the voters does not.
    pub(crate) fn is_faulty(&self) -> bool {
        if !self.is_isolated() {
            return false;
        }
        let voters = self.replica.consensus.membership.voter_ids();
        let sound = self.members_with(|path| !path.is_peer_isolated);
        voters.iter().filter(|id| sound.contains(*id)).count() > voters.len() / 2
    }

    fn is_isolated(&self) -> bool {
        let broken = self.members_with(Path::is_broken);
        if broken.is_empty() {
            return false;
        }
        let voters = self.replica.consensus.membership.voter_ids();
        voters.iter().filter(|id| !broken.contains(*id)).count() <= voters.len() / 2
    }

    fn members_with(&self, condition: impl Fn(Path) -> bool) -> BTreeSet<String> {
        let paths = self.paths.lock();
        paths.iter().filter(|(_, path)| condition(**path)).map(|(id, _)| id.clone()).collect()
    }

    /// Answers the report of another member with this node's own.
    ///
    /// A lost probe of the sender counts only with this node's next round. Until that has tried the
    /// other paths too, an isolated leader would take the write lock from the first member that
    /// tells it.
    ///
    /// # Errors
    /// `OUT_OF_RESOURCES` while this node accepts no connections. The sender would otherwise take
    /// the unanswered handshake of its probe for a lost packet.
    pub(crate) fn answer_report(&self, report: PathReport) -> Result<PathReport> {
        if self.replica.server.as_ref().is_some_and(Server::cannot_accept) {
            let message = "this node cannot accept connections: raise its limit on open files";
            return Err(Error::new(ErrorCode::OutOfResources, message));
        }
        self.record_isolation(&report.node_id, report.is_isolated);
        if !report.suspects.is_empty() {
            self.requested.lock().extend(report.suspects);
            self.has_request.notify_one();
        }
        Ok(self.report_for(&report.node_id))
    }

    /// Sends this node's report to `member`, and returns that of the member if it arrives in time.
    async fn exchange_reports(
        &self,
        member: &MemberEntry,
        suspects: Vec<String>,
    ) -> Option<PathReport> {
        let id = member.node_id.as_str();
        let address = self.replica.consensus.membership.address_of(member);
        let method = Method::ReportPath as u32;
        let body = codec::encode(&PathReport { suspects, ..self.report_for(id) });
        let client = &self.replica.client;
        let answer = client.call(&address, Some(id), Lane::Control, method, body, REPORT_TIMEOUT);
        let report: PathReport = codec::decode(answer.await.ok()?, "a report").ok()?;
        self.record_isolation(id, report.is_isolated);
        Some(report)
    }

    fn record_isolation(&self, node_id: &str, is_isolated: bool) {
        self.paths.lock().entry(node_id.to_owned()).or_default().is_peer_isolated = is_isolated;
    }

    fn report_for(&self, node_id: &str) -> PathReport {
        let has_lost_probe = self.paths.lock().get(node_id).is_some_and(|path| path.has_lost_probe);
        PathReport {
            node_id: self.replica.node_id().to_owned(),
            has_lost_probe,
            is_isolated: self.is_isolated(),
            suspects: Vec::new(),
        }
    }
}
