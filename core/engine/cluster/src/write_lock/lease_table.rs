//! [`LeaseTable`]: the leader's side of the leases of write locks.
//!
//! It answers the nodes' requests from its [queues](super::lease_queues), which begin empty in each
//! term. A new leader first waits for a **grace time**, in which the nodes report what they hold.
//!
//! Leases are not in the log. Safety does not depend on them: of two holders, one gets a conflict.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_consensus::MemberEntry;
use quorumlite_transport::Lane;
use tokio::sync::watch;

use super::lease_queues::{Grace, LeaseQueues};
use crate::peers::network_paths::NetworkPaths;
use crate::proto::{AppendedCommits, LeaseId, LeaseStatus, LeasesRequest, LeasesResponse};
use crate::replica::Replica;
use crate::routing::leader::replaced;

/// A new leader grants nothing for this long, so that the holders of earlier leases can report
/// them.
const GRACE_TIME: Duration = Duration::from_millis(100);
/// It waits up to this long for the report of a member that is running.
const MAX_GRACE_TIME: Duration = Duration::from_secs(1);
/// Commits of at most so many databases are passed on at a time, which limits the size of a
/// response.
const MAX_APPENDED: usize = 16;
/// How often a new leader looks whether it may grant leases.
const OPENING_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct LeaseTable {
    replica: Arc<Replica>,
    paths: Arc<NetworkPaths>,
    /// Identifies this run of the node in its own requests.
    pub(super) instance: u64,
    queues: Mutex<LeaseQueues>,
    /// Wakes the requests whose answer is delayed.
    changed: watch::Sender<()>,
    /// The databases for which this leader is running single writes, once for each thread.
    executing: Mutex<Vec<String>>,
}

/// What to do about a request now.
enum Next {
    Answer(LeasesResponse),
    WaitUntil(Instant),
}

impl LeaseTable {
    pub(super) fn new(replica: &Arc<Replica>, paths: &Arc<NetworkPaths>) -> Arc<LeaseTable> {
        Arc::new(LeaseTable {
            replica: replica.clone(),
            paths: paths.clone(),
            instance: env::random::u64().unwrap_or(0),
            queues: Mutex::default(),
            changed: watch::Sender::default(),
            executing: Mutex::default(),
        })
    }

    /// Replaces the leases of the sender, and waits briefly for their status to change.
    ///
    /// # Errors
    /// `LEADER_CHANGED`.
    pub(crate) async fn handle(&self, request: &LeasesRequest) -> Result<LeasesResponse> {
        let leadership = &self.replica.consensus.leadership;
        let term = leadership.leading_term()?;
        let deadline = env::now() + self.replica.consensus.timing().write_lease_renewal();
        let mut changed = self.changed.subscribe();
        self.record(request, term);
        self.changed.send_replace(());
        loop {
            changed.mark_unchanged();
            let wake = match self.review(request, term, deadline) {
                Next::Answer(response) => return Ok(response),
                Next::WaitUntil(wake) => wake,
            };
            let mut leader = leadership.watch_leader();
            tokio::select! {
                biased;
                _ = changed.changed() => {}
                _ = leader.changed(wake) => {}
            }
            if leadership.leading_term()? != term {
                return Err(replaced());
            }
        }
    }

    fn record(&self, request: &LeasesRequest, term: u64) {
        // A leader has every committed entry. An index beyond its log is of another history, and
        // every writer would wait for it in vain.
        let is_known = self.replica.consensus.has_entry(request.index);
        let mut queues = self.queues.lock();
        if queues.term < term {
            *queues = LeaseQueues::new(term, self.begin_grace());
        }
        if is_known {
            queues.reported_index = queues.reported_index.max(request.index);
        }
        queues.update(request, env::now() + self.replica.consensus.timing().write_lease());
    }

    /// A leader without other members needs no grace time.
    fn begin_grace(&self) -> Option<Grace> {
        let consensus = &self.replica.consensus;
        consensus.membership.others().next()?;
        let began = env::now();
        let silence = consensus.leadership.since_contact();
        let is_handover =
            silence.is_some_and(|silence| silence < consensus.timing().handover_time());
        Some(Grace { began, is_handover })
    }

    /// Answers `request` if there is news for its sender, or at the `deadline`.
    fn review(&self, request: &LeasesRequest, term: u64, deadline: Instant) -> Next {
        // Their renewals arrive, but their commits may never do so.
        let faulty = self.paths.faulty_peers();
        let mut queues = self.queues.lock();
        self.maintain(&mut queues, &faulty, term);

        let mut statuses = Vec::with_capacity(request.leases.len());
        let mut has_news = false;
        for lease in &request.leases {
            let status = queues.status(request.instance, lease) as i32;
            has_news |= status != lease.status;
            statuses.push(status);
        }
        if has_news || !queues.is_latest(request) || statuses.is_empty() || env::now() >= deadline {
            return Next::Answer(self.response(&queues, request, statuses));
        }
        let mut wake = queues.expiries().fold(deadline, Instant::min);
        if queues.grace.is_some() || !queues.has_caught_up {
            wake = wake.min(env::now() + OPENING_INTERVAL);
        }
        Next::WaitUntil(wake)
    }

    /// Applies what has changed without a request.
    fn maintain(&self, queues: &mut LeaseQueues, faulty: &BTreeSet<String>, term: u64) {
        if !InjectedBug::LeaseNeverExpires.is_active() && queues.remove_expired() {
            self.changed.send_replace(());
        }
        if queues.exclude(faulty) {
            self.changed.send_replace(());
        }
        for database in self.executing.lock().iter() {
            queues.promote(database, self.instance);
        }
        queues.has_caught_up |=
            self.replica.consensus.system_database().applied_term() >= Some(term);
        if queues.grace.is_some_and(|grace| !self.awaits_reports(queues, grace)) {
            queues.grace = None;
        }
    }

    fn response(
        &self,
        queues: &LeaseQueues,
        request: &LeasesRequest,
        statuses: Vec<i32>,
    ) -> LeasesResponse {
        let waiting = LeaseStatus::Waiting as i32;
        let mut inherited = Vec::new();
        for (lease, status) in request.leases.iter().zip(&statuses) {
            let is_new_grant = lease.status == waiting && *status != waiting;
            if is_new_grant && let Some(commits) = queues.appended.get(&lease.database) {
                inherited.push(commits.clone());
            }
        }
        LeasesResponse {
            index: queues.reported_index.max(self.replica.store().applied()),
            statuses,
            inherited,
            limits: Some(self.replica.size_limits()),
        }
    }

    /// Whether the grace time continues.
    fn awaits_reports(&self, queues: &LeaseQueues, grace: Grace) -> bool {
        let consensus = &self.replica.consensus;
        let followers = consensus.leadership.followers();
        let is_running = |member: &MemberEntry| {
            if member.node_id == self.replica.node_id() {
                return true;
            }
            let has_answered = followers.iter().any(|follower| {
                follower.node_id == member.node_id && follower.since_contact.is_some()
            });
            let address = consensus.membership.address_of(member);
            (has_answered || grace.is_handover)
                && self.replica.client.is_connected(&address, Lane::Control)
        };
        let is_missing =
            |member: &MemberEntry| !queues.has_reported(&member.node_id) && is_running(member);
        let elapsed = env::since(grace.began);
        elapsed < GRACE_TIME
            || (elapsed < MAX_GRACE_TIME && consensus.membership.members().iter().any(is_missing))
    }

    /// Passes a lease on, because its last commits are decided in `term`. Unless they are applied
    /// or refused, they must be `appended`, until [`LeaseTable::forget_appended`].
    pub(crate) fn end(&self, term: u64, lease: LeaseId, appended: Option<AppendedCommits>) {
        let mut queues = self.queues.lock();
        let has_room = appended.is_none() || queues.appended.len() < MAX_APPENDED;
        if queues.term != term || !has_room {
            return;
        }
        if let Some(commits) = appended
            && !InjectedBug::PassLeaseWithoutCommits.is_active()
            && let Some(first) = commits.changes.first()
        {
            queues.appended.insert(first.database.clone(), commits);
        }
        queues.end(lease);
        self.changed.send_replace(());
    }

    /// Ends [`LeaseTable::end`]'s record of the commits of `database`, which are applied here or
    /// belong to an earlier term.
    pub(crate) fn forget_appended(&self, database: &str) {
        self.queues.lock().appended.remove(database);
    }

    /// Ends the leases of a node that has closed a connection. If it is alive, it reports them
    /// again.
    pub(crate) fn disconnected(&self, node_id: &str) {
        if self.queues.lock().remove_node(node_id) {
            self.changed.send_replace(());
        }
    }

    /// Gives this leader every second time slice of `database`, because it writes for all nodes.
    pub(crate) fn begin_single_writes(&self, database: &str) {
        self.executing.lock().push(database.to_owned());
    }

    pub(crate) fn end_single_writes(&self, database: &str) {
        let mut executing = self.executing.lock();
        if let Some(position) = executing.iter().position(|name| name == database) {
            executing.swap_remove(position);
        }
    }

    /// Another node that has a lease from this leader.
    pub(super) fn other_holder(&self) -> Option<String> {
        let term = self.replica.consensus.leadership.leading_term().ok()?;
        let queues = self.queues.lock();
        if queues.term == term { queues.holder_other_than(self.instance) } else { None }
    }

    /// For how long `node_id` has kept asking for a lease that it was granted. A grant can include
    /// the previous holder's commits, so it is lost with other large packets.
    pub(crate) fn unconfirmed_for(&self, node_id: &str) -> Duration {
        self.queues.lock().unconfirmed_since(node_id).map_or(Duration::ZERO, env::since)
    }
}
