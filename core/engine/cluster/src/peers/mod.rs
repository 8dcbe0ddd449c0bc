//! [`Peers`]: the reachability, progress and clock offset of the other members.
//!
//! They are polled every five seconds and whenever a connection closes. The offsets keep a leader
//! with a fast clock from moving log time into the future.

pub(crate) mod initial;
mod leader_options;
pub(crate) mod network_paths;
pub(crate) mod problem;
pub(crate) mod supervisors;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::role::Role;
use quorumlite_base::status::VERSION;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::{CallError, Lane, Local};
use tokio::sync::{Notify, watch};

use crate::codec;
use crate::peers::network_paths::NetworkPaths;
use crate::peers::problem::{Problem, Vitals, has_fast_disk};
use crate::peers::supervisors::Supervisors;
use crate::proto::{self, BackupReport, LeaderOptions, Method};
use crate::replica::Replica;
use quorumlite_consensus::{Consensus, MemberEntry};

/// How long a test write to a disk is awaited. One that takes longer has made the disk count as
/// slow.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pauses between the polls for its result.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
/// How often a restarting member asks whether it was removed.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A member's last ping response.
#[derive(Debug, Clone)]
pub(crate) struct PeerHealth {
    pub applied_index: u64,
    /// Includes connection setup, if that was needed.
    pub round_trip: Duration,
    /// How many bytes a write may add there, if known.
    pub writable_bytes: Option<u64>,
    /// The free space on its disk, or 0 if unknown.
    pub free_bytes: u64,
    /// How far its clock is ahead of this node's, in microseconds, if reported.
    pub clock_offset_us: Option<i64>,
    /// The version of the library that it runs, if reported.
    pub version: Option<String>,
    pub vitals: Vitals,
    pub problem: Option<Problem>,
    /// See [`Peers::is_impaired`].
    pub impaired: bool,
    pub has_unusable_database: bool,
    /// See [`Peers::unfitness`].
    pub is_unfit: bool,
    /// Its warning about disk space, if any.
    pub space_warning: Option<String>,
    pub backups: Option<BackupReport>,
    /// See [`supervisors::application`].
    pub application: Option<&'static str>,
    pub has_read_lease: bool,
    pub avoids_leadership: bool,
}

/// Pings the other members and remembers their last responses.
pub struct Peers {
    consensus: Arc<Consensus>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) paths: Arc<NetworkPaths>,
    /// This node's option `avoid_leadership`.
    pub(crate) avoids_leadership: bool,
    opened: Instant,
    /// By member ID. `None` for a member that did not respond.
    health: Mutex<BTreeMap<String, Option<PeerHealth>>>,
    /// The last known URL of each member's HTTP server, including this node's.
    http_urls: Mutex<BTreeMap<String, Option<String>>>,
    /// The index that this node had applied at the last poll.
    applied_at_poll: AtomicU64,
    suspended_client: Mutex<Weak<u32>>,
    /// The last known options of each member, including this node's.
    options: Mutex<BTreeMap<String, LeaderOptions>>,
    pub supervisors: Supervisors,
    pub(crate) wake: Arc<Notify>,
    /// Changes after each poll.
    pub(crate) polled: watch::Sender<()>,
}

impl Peers {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        http_url: Option<String>,
        options: LeaderOptions,
        avoids_leadership: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            replica: replica.clone(),
            paths: NetworkPaths::new(replica),
            avoids_leadership,
            opened: env::now(),
            health: Mutex::default(),
            http_urls: Mutex::new(BTreeMap::from([(replica.node_id().to_owned(), http_url)])),
            applied_at_poll: AtomicU64::new(0),
            suspended_client: Mutex::default(),
            options: Mutex::new(BTreeMap::from([(replica.node_id().to_owned(), options)])),
            supervisors: Supervisors::default(),
            wake: Arc::default(),
            polled: watch::Sender::default(),
        })
    }

    /// The longest round trip in the last poll.
    pub fn longest_round_trip(&self) -> Duration {
        if let Some(connection) = self.replica.uplink.as_ref().and_then(|up| up.connection()) {
            return connection.round_trip;
        }
        let answers = self.health.lock();
        answers.values().flatten().map(|answer| answer.round_trip).max().unwrap_or_default()
    }

    /// See [`Replica::missing_majority`].
    pub(crate) fn missing_majority(&self) -> Option<Error> {
        self.replica.missing_majority(self.longest_round_trip())
    }

    /// Pings all other members and stores their responses.
    pub(crate) async fn poll_all(&self) {
        if self.replica.is_dial_out() {
            return;
        }
        let applied = self.consensus.system_database().applied_index();
        let expected = self.applied_at_poll.swap(applied, Ordering::Relaxed);
        let others = self.consensus.membership.others();
        let asked = others.map(|m| async move {
            let answer = self.poll_member(&m, expected).await;
            (m.node_id, answer)
        });
        let answers = futures_util::future::join_all(asked).await;
        *self.health.lock() = answers.into_iter().collect();
        self.polled.send_replace(());
    }

    /// As [`Peers::poll_all`], after a test write to each member's disk. An idle member would not
    /// otherwise notice that its disk hangs.
    pub(crate) async fn poll_with_probes(&self) {
        let membership = &self.consensus.membership;
        if self.replica.is_dial_out() || membership.others().next().is_none() {
            return self.poll_all().await;
        }
        self.consensus.probe_disk();
        let timeout = self.consensus.timing().ping_timeout();
        let probe = |member: MemberEntry| async move {
            let address = membership.address_of(&member);
            self.send_ping(&address, &member.node_id, timeout, true).await
        };
        futures_util::future::join_all(membership.others().map(probe)).await;
        let deadline = env::now() + PROBE_TIMEOUT;
        for earlier_polls in 0.. {
            self.poll_all().await;
            let others = self.health().into_values().flatten().map(|answer| answer.vitals);
            let is_known = !others.chain([self.own_vitals()]).any(|vitals| vitals.awaits_probe());
            if is_known || env::now() >= deadline {
                return;
            }
            env::sleep(PROBE_BACKOFF.pause(earlier_polls)).await;
        }
    }

    /// `expected` is an index that the member should have applied by now.
    async fn poll_member(&self, member: &MemberEntry, expected: u64) -> Option<PeerHealth> {
        let before = self.consensus.clock().now_us();
        let begun = env::now();
        let pong = self.ping_member(member).await?;
        let round_trip = env::since(begun);
        let halfway = before + round_trip.as_micros() as i64 / 2;
        let clock_offset_us = (pong.clock_us != 0).then(|| pong.clock_us.saturating_sub(halfway));
        let vitals = Vitals::from_ping(&pong);
        let application = supervisors::application(&pong);
        let is_unfit = self.unfitness(&member.node_id, &pong).is_some();
        let version = Some(pong.version).filter(|version| !version.is_empty());
        Some(PeerHealth {
            applied_index: pong.applied_index,
            round_trip,
            writable_bytes: pong.writable_bytes,
            free_bytes: pong.free_bytes,
            clock_offset_us,
            version,
            impaired: pong.impaired || pong.damaged,
            has_unusable_database: pong.has_unusable_database,
            is_unfit,
            vitals,
            problem: vitals.problem(expected),
            space_warning: Some(pong.space_warning).filter(|warning| !warning.is_empty()),
            backups: pong.backups,
            application,
            has_read_lease: pong.has_read_lease,
            avoids_leadership: pong.avoids_leadership,
        })
    }

    pub(crate) fn own_vitals(&self) -> Vitals {
        let suspended_client = self.suspended_client.lock().upgrade().map(|pid| *pid);
        Vitals::measure(&self.consensus, self.opened, suspended_client)
    }

    /// The problem of each member that has one, including this node.
    pub(crate) fn problems(&self) -> BTreeMap<String, Problem> {
        let health = self.health();
        let expected = health.values().flatten().map(|answer| answer.applied_index).max();
        let own = self.own_vitals().problem(expected.unwrap_or(0));
        let others = health.into_iter().map(|(id, answer)| (id, answer.and_then(|a| a.problem)));
        let all = others.chain([(self.replica.node_id().to_owned(), own)]);
        let mut problems: BTreeMap<_, _> =
            all.filter_map(|(id, problem)| Some((id, problem?))).collect();
        for id in self.paths.affected_members() {
            problems.insert(id, Problem::LosesLargePackets);
        }
        problems
    }

    /// Whether this follower's disk is not fast, while those of a majority were at the last poll.
    pub(crate) fn is_slow_follower(&self) -> bool {
        if has_fast_disk(&self.consensus) || self.consensus.leadership.is_leader() {
            return false;
        }
        let voters = self.consensus.membership.voter_ids();
        let answers = voters.iter().filter_map(|id| self.answer(id));
        answers.filter(|answer| answer.vitals.has_fast_disk()).count() > voters.len() / 2
    }

    /// Reports the client process `pid` as suspended, until the last clone of `pid` is dropped.
    pub fn report_suspended_client(&self, pid: &Arc<u32>) {
        *self.suspended_client.lock() = Arc::downgrade(pid);
    }

    /// Whether this node has stopped, or cannot store or apply entries now.
    pub(crate) fn is_impaired(&self) -> bool {
        let database = self.consensus.system_database();
        self.replica.stopped().is_some()
            || database.health().get().is_full()
            || database.health().check_sound().is_err()
            || self.consensus.store().places().full_folder().is_some()
            || self.replica.file_faults.lack_of_space().is_some()
    }

    /// Whether another voter could use all databases at the last poll.
    pub(crate) fn has_sound_voter(&self) -> bool {
        let voters = self.consensus.membership.voter_ids();
        let mut answers = voters.iter().filter_map(|id| self.answer(id));
        answers.any(|answer| !answer.impaired && !answer.has_unusable_database)
    }

    pub(crate) fn compare_clocks(&self) {
        let answers = self.health();
        let ahead = answers.values().flatten().filter_map(|answer| answer.clock_offset_us);
        self.consensus.clock().compare(ahead.collect(), answers.len() + 1);
    }

    pub(crate) fn health(&self) -> BTreeMap<String, Option<PeerHealth>> {
        self.health.lock().clone()
    }

    /// The member's response to the last poll, if there was one.
    pub(crate) fn answer(&self, node_id: &str) -> Option<PeerHealth> {
        self.health.lock().get(node_id)?.clone()
    }

    pub(crate) fn http_url(&self, node_id: &str) -> Option<String> {
        self.http_urls.lock().get(node_id).cloned().flatten()
    }

    pub(crate) fn options(&self, node_id: &str) -> Option<LeaderOptions> {
        self.options.lock().get(node_id).cloned()
    }

    /// See `ProblemCode::OptionsDiffer`.
    pub(crate) fn options_warning(&self) -> Option<String> {
        let voters =
            self.consensus.membership.members().into_iter().filter(|m| m.role == Role::Voter);
        let known = voters.filter_map(|m| self.options(&m.node_id).map(|found| (m.node_id, found)));
        leader_options::differences(&known.collect::<Vec<_>>())
    }

    /// Requests an early poll after a connection has closed or the members have changed.
    pub(crate) fn poll_soon(&self) {
        self.wake.notify_one();
    }

    /// Requests an early poll if a member that did not respond to the last one has connected.
    pub(crate) fn note_connection(&self, node_id: &str) {
        if self.health.lock().get(node_id).is_some_and(Option::is_none) {
            self.poll_soon();
        }
    }

    /// Pings a member at its latest address. A dial-out replica opens no connection for that.
    pub(crate) async fn ping_member(&self, member: &MemberEntry) -> Option<proto::PingResponse> {
        if self.replica.is_dial_out() {
            return None;
        }
        self.ping(&self.consensus.membership.address_of(member), &member.node_id).await
    }

    pub(crate) async fn ping(&self, address: &str, node_id: &str) -> Option<proto::PingResponse> {
        self.try_ping(address, node_id, self.consensus.timing().ping_timeout()).await.ok()
    }

    /// Pings the node `node_id` at `address`.
    ///
    /// # Errors
    /// Transport errors; `Forbidden` if either side rejects the other.
    pub(crate) async fn try_ping(
        &self,
        address: &str,
        node_id: &str,
        timeout: Duration,
    ) -> Result<proto::PingResponse> {
        let is_delayed = self.consensus.leadership.is_leader() && self.own_vitals().is_delayed();
        self.send_ping(address, node_id, timeout, is_delayed).await
    }

    async fn send_ping(
        &self,
        address: &str,
        node_id: &str,
        timeout: Duration,
        probes_disk: bool,
    ) -> Result<proto::PingResponse> {
        let body = codec::encode(&proto::PingRequest {
            node_id: self.replica.node_id().to_owned(),
            directory: self.consensus.directory_id().to_vec(),
            probes_disk,
        });
        let method = Method::Ping as u32;
        let call =
            self.replica.client.call(address, Some(node_id), Lane::Control, method, body, timeout);
        let answer = call.await;
        // All members ping each other, so a stale address from a delayed handshake is soon
        // discarded everywhere.
        if let Err(CallError::NotSent(_)) = answer {
            self.consensus.membership.forget_address(node_id, address);
        }
        let pong: proto::PingResponse =
            codec::decode(answer.map_err(CallError::into_error)?, "a ping response")?;
        self.consensus.membership.record_contact(node_id);
        self.replica.record_membership(&pong);
        self.consensus.leadership.note_unfit(node_id, self.unfitness(node_id, &pong));
        self.consensus.leadership.note_avoiding(node_id, pong.avoids_leadership);
        // A starting node also pings its own ID, to find another process that uses it.
        if node_id != self.replica.node_id() {
            let url = Some(pong.http_url.clone()).filter(|url| !url.is_empty());
            self.http_urls.lock().insert(node_id.to_owned(), url);
            match pong.options.clone() {
                Some(options) => self.options.lock().insert(node_id.to_owned(), options),
                None => self.options.lock().remove(node_id),
            };
        }
        Ok(pong)
    }

    /// Why the member that has sent `pong` must not be given leadership, if it must not.
    fn unfitness(&self, node_id: &str, pong: &proto::PingResponse) -> Option<&'static str> {
        if pong.damaged {
            Some("until its damaged replica is repaired")
        } else if Vitals::from_ping(pong).has_slow_disk() {
            Some("while its disk is slow")
        } else if pong.has_unusable_database && !self.replica.file_faults.has_unusable_database() {
            // If this node has such a database too, the other is no worse.
            Some("until it can use all databases again")
        } else if self.paths.faulty_peers().contains(node_id) {
            Some("while its network loses large packets")
        } else {
            None
        }
    }

    /// Whether a member answers now.
    pub async fn is_reachable(&self, member: &MemberEntry) -> bool {
        member.node_id == self.replica.node_id() || self.ping_member(member).await.is_some()
    }

    pub(crate) fn handle_ping(&self, body: Bytes, backups: Option<BackupReport>) -> Result<Bytes> {
        let request: proto::PingRequest = codec::decode(body, "a ping")?;
        self.consensus.membership.record_contact(&request.node_id);
        if request.probes_disk {
            self.consensus.probe_disk();
        }
        let (membership, listed) =
            self.consensus.membership.is_committed_member(&request.node_id, &request.directory);
        let applied_index = self.consensus.system_database().applied_index();
        let instance = self.replica.identity.instance();
        let clock_us = self.consensus.clock().now_us();
        let mut pong = self.supervisors.add_to(self.own_vitals().to_ping());
        // Such a node may be unable to release its supervisor's lock, so the leader must.
        if self.consensus.disk_hangs() {
            pong.fences.clear();
        }
        Ok(codec::encode(&proto::PingResponse {
            applied_index,
            instance,

            clock_us,
            membership: membership.map(|(term, index)| proto::LogId { term, index }),
            listed,
            damaged: self.consensus.system_database().health().check_sound().is_err(),
            newest_feature_version: self.replica.identity.build().newest_feature_version,
            version: VERSION.to_owned(),
            writable_bytes: self.consensus.system_database().measure_disk().writable(),
            impaired: self.is_impaired(),
            has_unusable_database: self.replica.file_faults.has_unusable_database(),
            space_warning: self.replica.space_warning().unwrap_or_default(),
            free_bytes: self
                .consensus
                .system_database()
                .usage()
                .disk
                .map_or(0, |disk| disk.free.max(1)),
            http_url: self.http_url(self.replica.node_id()).unwrap_or_default(),
            options: self.options(self.replica.node_id()),
            backups,
            has_read_lease: self.replica.memory().read_lease.index().is_some(),
            avoids_leadership: self.avoids_leadership,
            ..pong
        }))
    }

    /// Asks the other members until one of them knows that this node was removed.
    pub(crate) async fn wait_for_removal(&self) {
        loop {
            self.poll_membership().await;
            if self.replica.removed().is_some() {
                return;
            }
            env::sleep(STARTUP_POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn poll_membership(&self) {
        let members = self.consensus.membership.members();
        let others = members.iter().filter(|m| m.node_id != self.replica.node_id());
        futures_util::future::join_all(others.map(|m| self.is_reachable(m))).await;
    }
}
