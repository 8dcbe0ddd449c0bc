//! [`Reporter`]: status and metrics, collected without network or disk I/O.
//!
//! Monitoring must never block the node. It takes no lock that is held during disk I/O, metrics are
//! atomic counters, and the queues of events and log records drop items when they are full.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::ErrorKind;
use quorumlite_base::metrics::{Exporter, Totals, samples, text};
use quorumlite_base::role::Role;
use quorumlite_base::status::{FeedInfo, Member, Status, VERSION};
use quorumlite_base::sync::Mutex;
use quorumlite_system::leases::ACTIVE_LOCK;
use quorumlite_transport::Local;
use tracing::Instrument;

use super::observer::Observer;
use super::system_repair::SystemRepair;
use super::tolerance::Tolerance;
use crate::backup::service::BackupService;
use crate::databases::Databases;
use crate::feeds::webhooks::Webhooks;
use crate::peers::supervisors::application;
use crate::peers::{PeerHealth, Peers};
use crate::replica::Replica;
use crate::writes::Writes;
use quorumlite_consensus::Consensus;

/// The interval of updates to the application's metrics recorder.
const RECORD_INTERVAL: Duration = Duration::from_secs(2);
/// How long closing waits for that recorder.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Collects the node's status and metrics.
pub struct Reporter {
    pub(super) consensus: Arc<Consensus>,
    pub(super) peers: Arc<Peers>,
    pub(super) observer: Arc<Observer>,
    pub(super) repair: Arc<SystemRepair>,
    backups: Arc<BackupService>,
    writes: Arc<Writes>,
    webhooks: Arc<Webhooks>,
    pub(super) databases: Arc<Databases>,
    pub(super) replica: Arc<Replica>,
    recorded: Mutex<Exporter>,
}

impl Reporter {
    #[allow(clippy::too_many_arguments, reason = "one for each source of the status")]
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        observer: &Arc<Observer>,
        repair: &Arc<SystemRepair>,
        backups: &Arc<BackupService>,
        writes: &Arc<Writes>,
        webhooks: &Arc<Webhooks>,
        databases: &Arc<Databases>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            observer: observer.clone(),
            repair: repair.clone(),
            backups: backups.clone(),
            replica: replica.clone(),
            writes: writes.clone(),
            webhooks: webhooks.clone(),
            databases: databases.clone(),
            recorded: Mutex::default(),
        })
    }

    /// See `Node::status`.
    pub fn status(&self) -> Status {
        let raft = self.consensus.status();
        let database = self.consensus.system_database();
        let applied_index = database.applied_index();
        // An applied entry is committed, whatever Raft has reported so far.
        let commit_index = raft.commit_index.max(applied_index);
        let members = self.known_members();
        let role = members.iter().find(|m| m.node_id == self.replica.node_id()).map(|m| m.role);
        let build = self.replica.identity.build();
        let backups = self.backups.status();
        let usage = database.usage();
        let base_time = backups.as_ref().map(|report| report.base_time).filter(|time| *time != 0);
        let problems = self.peers.problems();
        let tolerance = Tolerance::of(self.consensus.membership.voter_sets(), |id| {
            members.iter().any(|member| member.node_id == id && self.is_working(member))
                && !problems.get(id).is_some_and(|problem| problem.slows_replication())
        });
        let is_dial_out = self.replica.is_dial_out();
        let (local, remote) = self.replica.memory().read_lease.reads();
        let write_locks = self.databases.write_locks.status();
        let turn_waiters = self.databases.reads.pool.turns.waiters();
        let expiry = self.observer.expiry();
        let now = env::wall_clock();
        let mut status = Status {
            problems: Vec::new(),
            certificate_seconds_left: expiry.as_ref().map(|expiry| expiry.seconds_left(now)),
            write_lock_holder: write_locks.holder,
            write_lock_held_us: write_locks.held_for.map(|held| held.as_micros() as u64),
            write_lock_waiters: write_locks.waiters + turn_waiters as u64,
            local_read_percent: (100 * local).checked_div(local + remote).map(|share| share as u32),
            failures_tolerated: (!is_dial_out).then(|| tolerance.failures()),
            kept_files: self.databases.files.kept_files(),
            unreplicated_files: self.databases.files.unreplicated_files(),
            wal_bytes: self.consensus.store().wals().bytes(),
            can_stop: is_dial_out || tolerance.can_stop(self.replica.node_id()),
            node_id: self.replica.node_id().to_owned(),
            cluster_id: self.replica.identity.cluster_hex(),
            role: role.unwrap_or(Role::Learner),
            state: raft.state,
            leader_id: raft.leader,
            term: raft.term,
            not_serving: self.not_serving(),
            last_log_index: raft.last_log_index.max(commit_index),
            commit_index,
            applied_index,
            durable_index: database.durable().index().min(self.consensus.store().synced_index()),
            purged_index: raft.purged_index,
            log_bytes: self.consensus.log_bytes(),
            waiting_proposals: self.writes.executor.waiting() as u64,
            waiting_entries: commit_index - applied_index,

            address: self.replica.address().map(str::to_owned),
            checked_index: self.databases.files.scrubber.checked_index(),
            backup_index: backups.as_ref().map_or(0, |report| report.index),
            backup_age_us: base_time.map(|time| self.backups.now().saturating_sub(time)),
            backup_lag_us: backups.as_ref().map(|report| report.lag_us),
            active_node: self.active_node(),
            database_used_bytes: self.consensus.store().bytes(),
            disk_free_bytes: usage.disk.map(|disk| disk.free),
            version: VERSION,
            sqlite_version: quorumlite_sqlite::version(),
            feature_version: build.newest_feature_version,
            cluster_feature_version: build.feature_version,
            snapshot: self.consensus.transfers().incoming(),
            voters: self.consensus.membership.voter_policy().map(|policy| policy.voters),
            members,
            feeds: self.feeds(),
            http_url: self.peers.http_url(self.replica.node_id()),
            owner_pid: std::process::id(),
            suspended: self.replica.client.is_suspended(),
            connected: self.replica.is_connected(),
            staleness_us: self.consensus.reads.staleness().map(|age| age.as_micros() as u64),
        };
        let certificate = expiry.and_then(|expiry| expiry.warning(now));
        let backups = backups.and_then(|report| report.error);
        status.problems = self.problems(&status, &tolerance, certificate, backups);
        status
    }

    /// Whether this voter responds and can store entries. A member that has not been polled yet
    /// counts, because that poll is about to happen.
    fn is_working(&self, member: &Member) -> bool {
        let is_impaired = if member.node_id == self.replica.node_id() {
            self.peers.is_impaired()
        } else {
            self.peers.answer(&member.node_id).is_some_and(|answer| answer.impaired)
        };
        member.reachable != Some(false) && !is_impaired
    }

    fn active_node(&self) -> Option<String> {
        // A member that was made standalone may keep the lock, which nobody releases there.
        if self.replica.address().is_none() && !self.replica.is_dial_out() {
            return None;
        }
        let mut claims = self.consensus.system_database().leases().claims(ACTIVE_LOCK);
        claims.pop().map(|claim| claim.node_id)
    }

    /// The feeds as of the applied index.
    pub fn feeds(&self) -> Vec<FeedInfo> {
        let states = self.consensus.system_database().watch_feeds().borrow().clone();
        let infos = states.into_iter().map(|feed| FeedInfo {
            paused: feed.is_paused(&self.replica.identity.cluster_hex()),
            error: self.webhooks.error(&feed.name),
            name: quorumlite_system::feeds::short_name(&feed.name).to_owned(),
            database: feed.database,
            databases: feed.databases,
            tables: feed.tables,
            position: feed.position,
            acknowledged: feed.acknowledged,
            lag: if feed.lost { 0 } else { feed.position - feed.acknowledged },
            lag_bytes: feed.bytes,
            max_bytes: feed.max_bytes,
            lost: feed.lost,
            lossy: feed.lossy,
            webhook_url: feed.webhook.map(|webhook| webhook.url),
        });
        infos.collect()
    }

    /// All members, with their last ping responses.
    pub(crate) fn known_members(&self) -> Vec<Member> {
        let answers = self.peers.health();
        let problems = self.peers.problems();
        let lags = self.consensus.leadership.lags();
        let mut snapshots = self.consensus.transfers().outgoing();
        let active_node = self.active_node();
        let mut members = Vec::new();
        for entry in self.consensus.membership.members() {
            let mut member = Member::new(entry.node_id, entry.info.address, entry.role);
            if member.node_id == self.replica.node_id() {
                self.add_own_state(&mut member);
            } else if let Some(answer) = answers.get(&member.node_id) {
                add_answer(&mut member, answer.as_ref());
            }
            if active_node.as_ref() == Some(&member.node_id) {
                member.application = Some("active".to_owned());
            }
            member.lag = lags.get(&member.node_id).copied();
            member.snapshot = snapshots.remove(&member.node_id);
            member.http_url = self.peers.http_url(&member.node_id);
            member.problem = problems
                .get(&member.node_id)
                .filter(|problem| problem.is_fault())
                .map(ToString::to_string);
            members.push(member);
        }
        members
    }

    fn add_own_state(&self, member: &mut Member) {
        let supervisors = self.peers.supervisors.add_to(Default::default());
        member.reachable = Some(true);
        member.applied_index = Some(self.consensus.system_database().applied_index());
        member.version = Some(VERSION.to_owned());
        member.application = application(&supervisors).map(str::to_owned);
        member.has_read_lease = self.replica.memory().read_lease.index().is_some();
    }

    /// Why writes, and reads that need the leader, fail on this node now, and what to do about it.
    fn not_serving(&self) -> Option<String> {
        let reason = self
            .replica
            .stopped()
            .or_else(|| self.replica.removed())
            .or_else(|| self.consensus.system_database().health().check_sound().err());
        if let Some(reason) = reason {
            return Some(reason.message().to_owned());
        }
        if self.consensus.system_database().health().get().is_full() {
            return self.consensus.system_database().space_warning();
        }
        if let Some(reason) = self.replica.file_faults.lack_of_space() {
            return Some(reason);
        }
        // Unless the application can move, it must stay, because it can still read and delete.
        let can_move = |peer: &PeerHealth| peer.application.is_some() && !peer.impaired;
        if let Some(folder) = self.consensus.store().places().full_folder()
            && self.peers.health().values().flatten().any(can_move)
        {
            return Some(format!("the disk of {} is full: free some space", folder.display()));
        }
        if self.consensus.disk_hangs() {
            let reason = "this node's disk has not responded for more than 3 s: check the disk, \
                          and use another node meanwhile";
            return Some(reason.to_owned());
        }
        if self.peers.paths.is_faulty() {
            let reason = "this node's network loses large packets: check its MTU, and use another \
                          node meanwhile";
            return Some(reason.to_owned());
        }
        if self.consensus.leadership.leader().is_some() {
            return None;
        }
        let mut text = self.replica.no_leader().message().to_owned();
        let answers = self.peers.health();
        let silent: Vec<_> =
            answers.iter().filter(|(_, a)| a.is_none()).map(|(id, _)| &**id).collect();
        if !silent.is_empty() {
            text.push_str(&format!(". No response from {}", silent.join(", ")));
        }
        Some(text)
    }

    fn counted(&self) -> Totals<'_> {
        let traffic = self.replica.identity.traffic();
        let transfers = self.consensus.transfers();
        let (local_reads, remote_reads) = self.replica.memory().read_lease.reads();
        Totals {
            local_reads,
            remote_reads,
            counters: &self.databases.links.counters,
            sent_bytes: traffic.sent(),
            received_bytes: traffic.received(),
            snapshots_sent: transfers.sent(),
            snapshots_installed: transfers.installed(),
            repairs: self.consensus.system_database().repairs()
                + self.replica.file_faults.repairs(),
            scrub_failures: self.databases.files.scrubber.failures(),
            log_syncs: self.consensus.log_syncs(),
        }
    }

    /// See `Node::metrics_text`.
    pub fn metrics_text(&self) -> String {
        text(&samples(&self.status(), &self.counted()))
    }

    /// Updates the application's metrics recorder.
    fn record_metrics(&self) {
        let mut recorded = self.recorded.lock();
        let samples = samples(&self.status(), &self.counted());
        // Check under the lock, so that a late update cannot overwrite the final one.
        if self.replica.stopped().is_none_or(|e| e.kind() != ErrorKind::Closed) {
            recorded.export(&samples);
        }
    }

    /// The last peer that was rejected, and why.
    pub fn last_refusal(&self) -> Option<String> {
        let (peer, reason, _) = self.replica.server.as_ref()?.last_refusal()?;
        Some(format!("{peer}: {reason}"))
    }

    /// Pings all members, tests their disks and returns their state.
    pub async fn ping_members(&self) -> Vec<Member> {
        self.peers.poll_with_probes().await;
        self.observer.observe();
        self.known_members()
    }

    /// Sends the final update. The recorder is application code, so it must not be able to block
    /// shutdown.
    pub(crate) async fn record_end(&self) {
        // A running update holds the lock and may never return.
        let free = async {
            loop {
                if let Some(recorded) =
                    self.recorded.try_lock().map(|mut r| std::mem::take(&mut *r))
                {
                    break recorded;
                }
                env::sleep(Duration::from_millis(1)).await;
            }
        };
        let Ok(mut recorded) = env::timeout(FLUSH_TIMEOUT, free).await else { return };
        if !recorded.is_active() {
            return;
        }
        let samples = samples(&self.status(), &self.counted());
        let flushed = blocking::run(move || recorded.end(samples));
        match env::timeout(FLUSH_TIMEOUT, flushed).await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => tracing::warn!(error = %e, "the metrics recorder failed"),
            Err(_) => tracing::warn!("the metrics recorder timed out during shutdown"),
        }
    }
}

/// Adds the result of the last ping, which is `None` if the member did not answer.
fn add_answer(member: &mut Member, answer: Option<&PeerHealth>) {
    member.reachable = Some(answer.is_some());
    let Some(answer) = answer else { return };
    member.applied_index = Some(answer.applied_index);
    member.round_trip_us = Some(answer.round_trip.as_micros() as u64);
    member.clock_offset_us = answer.clock_offset_us;
    member.version = answer.version.clone();
    member.application = answer.application.map(str::to_owned);
    member.has_read_lease = answer.has_read_lease;
}

/// Updates the application's recorder, if there is one, until the node stops.
pub(crate) fn start(reporter: &Arc<Reporter>) {
    if !reporter.recorded.lock().begin(reporter.replica.node_id()) {
        return;
    }
    let weak = Arc::downgrade(reporter);
    let task = async move {
        while let Some(reporter) = weak.upgrade() {
            let stopped = reporter.replica.stopped().is_some();
            // The recorder may block or panic.
            if let Err(e) = blocking::run(move || reporter.record_metrics()).await {
                tracing::warn!(error = %e, "the metrics recorder failed");
            }
            if stopped {
                return;
            }
            env::sleep(RECORD_INTERVAL).await;
        }
    };
    env::spawn(task.in_current_span());
}
