//! [`Replica`]: whether the local node can serve requests, and waiting until it can.

pub(crate) mod decided_writes;
mod file_faults;
mod missing_main;
mod outage;
mod own_token;
pub(crate) mod uplink;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::changes::Commit;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::MemoryGuard;
use quorumlite_pages::store::Store;
use quorumlite_transport::{Client, Server};

use crate::codec;
use crate::identity::Identity;
use crate::proto;
use crate::replica::file_faults::FileFaults;
use crate::replica::outage::Outage;
use crate::replica::uplink::{Uplink, UplinkState};
use quorumlite_consensus::Consensus;

/// The interval at which leader contact is checked.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The local member of the cluster: its identity, its network endpoints and its readiness.
pub struct Replica {
    pub(crate) client: Client,
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) file_faults: FileFaults,
    pub(crate) server: Option<Server>,
    pub(crate) address: Option<String>,
    /// Only a dial-out replica has one.
    pub(crate) uplink: Option<Arc<Uplink>>,
    /// The runtime on which the node was opened.
    pub(crate) runtime: env::Spawner,
    /// The committed index that was not yet applied when `open` returned, or 0. All reads except
    /// those at `none` wait for it.
    pub replay_target: AtomicU64,
    /// The leader refuses commits that make a database larger.
    pub(crate) max_database_bytes: Option<u64>,
    /// A random number that almost always distinguishes this run of the node from earlier ones.
    /// Never 0, which marks the locks of other processes.
    pub incarnation: u16,
    /// The term and index of a committed membership that excludes this node.
    removal: Mutex<Option<(u64, u64)>>,
    outage: Outage,
    closed: AtomicBool,
    /// Declared last, so that the directory lock is dropped last.
    pub identity: Arc<Identity>,
}

impl Replica {
    pub(crate) fn new(
        identity: Arc<Identity>,
        client: Client,
        consensus: Arc<Consensus>,
        server: Option<Server>,
        address: Option<String>,
        max_database_bytes: Option<u64>,
    ) -> Arc<Self> {
        Arc::new(Self {
            incarnation: (env::random::u32().unwrap_or(0) as u16).max(1),
            uplink: consensus.leadership.is_dial_out().then(Arc::default),
            file_faults: FileFaults::new(consensus.store()),
            client,
            consensus,
            server,
            address,
            runtime: env::Spawner::current(),
            replay_target: AtomicU64::new(0),
            max_database_bytes,
            removal: Mutex::default(),
            outage: Outage::default(),
            closed: AtomicBool::new(false),
            identity,
        })
    }

    /// This node's files of the application's databases.
    pub(crate) fn store(&self) -> &Arc<Store> {
        self.consensus.store()
    }

    /// Runs `work` on a blocking thread.
    pub(crate) async fn on_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T> {
        let store = self.store().clone();
        blocking(move || Ok(work(&store))).await
    }

    /// What the node shares with its connections in all processes, such as the read lease.
    pub fn memory(&self) -> MemoryGuard {
        self.consensus.store().memory()
    }

    /// The unacknowledged commits of the feed `name` after the position `after`: as many as fit
    /// into `max_bytes` as they are stored, but at least one if there is any. Blocks.
    ///
    /// # Errors
    /// `CONFIG_FEED_UNKNOWN`, `CONFIG_FEED_LOST`; `REPLICA_DAMAGED`; disk errors.
    pub fn feed_records(&self, name: &str, after: u64, max_bytes: usize) -> Result<Vec<Commit>> {
        let records = self.consensus.system_database().feed_records(name, after, max_bytes)?;
        let decode = |(commit, record): (Commit, Vec<u8>)| {
            let changes =
                codec::present(quorumlite_changes::decode(&record), "the record of a feed")?;
            Ok(Commit { changes, ..commit })
        };
        records.into_iter().map(decode).collect()
    }

    /// What to tell the operator if the disk or `max_database_bytes` is nearly used up. Does no
    /// I/O.
    pub(crate) fn space_warning(&self) -> Option<String> {
        let paused = self.file_faults.lack_of_space();
        paused.or_else(|| self.consensus.system_database().space_warning()).or_else(|| {
            let max = self.max_database_bytes?;
            let catalog = self.consensus.store().catalog();
            let mut limited =
                catalog.iter().filter(|(name, _)| *name != quorumlite_pages::FILES_DATABASE);
            let (name, _) = limited.find(|(_, state)| state.shape().bytes() > max / 10 * 9)?;
            Some(format!(
                "the database {name:?} is close to max_database_bytes: delete data and run \
                 VACUUM, or raise the limit"
            ))
        })
    }

    /// The limits that this node enforces while it leads. Does no I/O.
    pub(crate) fn size_limits(&self) -> proto::SizeLimits {
        proto::SizeLimits {
            max_database_bytes: self.max_database_bytes,
            free_bytes: self.consensus.space.free_bytes(self.consensus.system_database()),
        }
    }

    /// Whether this node leads, and is not the only voter.
    pub(crate) fn leads_other_voters(&self) -> bool {
        self.consensus.leadership.is_leader() && self.consensus.membership.voter_ids().len() > 1
    }

    /// Whether a full disk or a damaged file keeps this node from leading the writes to a database.
    pub(crate) fn has_file_fault(&self) -> bool {
        let store = self.consensus.store();
        // Committing a deleted or replaced file needs the old pages only for feeds.
        let can_commit = |name: &str| {
            store.replicas().is_undecided(name)
                && self.consensus.system_database().feeds_of(name).is_empty()
        };
        store.problems().iter().any(|(name, _)| !can_commit(name))
            || store.places().full_folder().is_some()
    }

    /// Marks the node as closed. Returns false if it was closed already.
    pub(crate) fn mark_closed(&self) -> bool {
        !self.closed.swap(true, Ordering::AcqRel)
    }

    /// The error that stopped this node, if any.
    pub fn stopped(&self) -> Option<Error> {
        if self.closed.load(Ordering::Acquire) {
            return Some(Error::closed());
        }
        self.consensus.failure()
    }

    /// # Errors
    /// The error of [`Replica::stopped`].
    pub fn check_running(&self) -> Result<()> {
        self.stopped().map_or(Ok(()), Err)
    }

    /// This node's id.
    pub fn node_id(&self) -> &str {
        self.consensus.node_id()
    }

    /// The address at which other nodes reach this one.
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }

    /// Whether this node is a dial-out replica.
    pub fn is_dial_out(&self) -> bool {
        self.uplink.is_some()
    }

    /// See `Status::connected`.
    pub fn is_connected(&self) -> bool {
        match &self.uplink {
            Some(uplink) => uplink.connection().is_some(),
            None => self.consensus.leadership.leader().is_some(),
        }
    }

    /// Returns the reason once a dial-out replica is suspended, or has tried in vain to connect for
    /// a call that has `begun`. On other nodes it never returns.
    pub(crate) async fn offline_since(&self, begun: Instant) -> Error {
        let Some(uplink) = &self.uplink else { return std::future::pending().await };
        let has_failed = |state: &UplinkState| {
            self.client.check_not_suspended().is_err()
                || state.connection.is_none() && Some(begun) <= state.fails_before
        };
        _ = uplink.state.subscribe().wait_for(has_failed).await;
        self.no_leader()
    }

    /// Waits without a timer until a dial-out replica can send writes. Other nodes return at once.
    pub async fn wait_connected(&self) {
        if let Some(uplink) = &self.uplink {
            let mut state = uplink.state.subscribe();
            _ = state.wait_for(|state| state.connection.is_some() && !state.is_copying).await;
        }
    }

    /// An error if this node was removed from the cluster.
    pub(crate) fn removed(&self) -> Option<Error> {
        let without = (*self.removal.lock())?;
        // It may have joined again.
        match self.consensus.membership.listed_here_at() {
            Some(listed) if listed >= without => None,
            _ => Some(not_a_member()),
        }
    }

    /// Whether no other node has this node's data.
    pub(crate) fn has_only_copy(&self) -> bool {
        !self.is_dial_out() && !self.consensus.membership.has_others()
    }

    /// An error if this node is quarantined, and has no other member to repair itself from.
    pub(crate) fn beyond_repair(&self) -> Option<Error> {
        let error = self.consensus.system_database().health().check_sound().err()?;
        // A node that is joining does not know the members yet.
        (self.has_only_copy() && self.consensus.leadership.is_leader()).then(|| {
            error.with_advice("no other node has a copy, so restore a backup").with_retryable(false)
        })
    }

    /// Records a removal reported in a ping response.
    pub(crate) fn record_membership(&self, pong: &proto::PingResponse) {
        let Some(known) = pong.membership else { return };
        // A node that joins is not in the memberships before that.
        if !pong.listed
            && self
                .consensus
                .membership
                .listed_here_at()
                .is_some_and(|at| at < (known.term, known.index))
        {
            let mut without = self.removal.lock();
            if without.replace((known.term, known.index)).is_none() {
                tracing::warn!("this node was removed from its cluster");
            }
        }
    }

    /// Records that this node left the cluster at `index`.
    pub(crate) fn left_at(&self, index: u64) {
        *self.removal.lock() = Some((self.consensus.leadership.term(), index));
    }

    /// The error for a cluster without a leader.
    pub(crate) fn no_leader(&self) -> Error {
        if let Err(suspended) = self.client.check_not_suspended() {
            return suspended;
        }
        if let Some(error) = self.uplink.as_ref().and_then(|uplink| uplink.error()) {
            return error;
        }
        if let Some(refusal) = self.identity.build_refusal() {
            return refusal;
        }
        if self.consensus.disk_hangs() {
            let message = "this node cannot follow a leader, because its disk is full or does not \
                           answer: free disk space, or use another node";
            return Error::new(ErrorCode::NoLeader, message);
        }
        let voters: Vec<_> = self.consensus.membership.voter_ids();
        Error::new(
            ErrorCode::NoLeader,
            format!(
                "the cluster has no leader: a majority of the voters ({}) must be running and \
                 reach each other; retry later",
                voters.join(", ")
            ),
        )
    }

    /// Waits until some node leads, and returns its id.
    pub async fn wait_for_leader(&self, deadline: Instant) -> Result<String> {
        let mut watch = self.consensus.leadership.watch_leader();
        loop {
            self.check_running()?;
            if let Some(e) = self.removed() {
                return Err(e);
            }
            if let Some(leader) = self.consensus.leadership.leader() {
                return Ok(leader);
            }
            let now = env::now();
            if now >= deadline {
                return Err(self.no_leader());
            }
            if let Some(uplink) = &self.uplink {
                uplink.wanted.notify_one();
            }
            // Raft reports no change when a known leader becomes reachable again, so poll.
            watch.changed(deadline.min(now + POLL_INTERVAL)).await;
        }
    }

    /// Like [`Replica::wait_applied`], during startup. A node that has paused for disk space or for
    /// a repair opens too, and its reads wait.
    pub(crate) async fn wait_caught_up(&self, index: u64, deadline: Instant) -> Result<()> {
        let mut condition = self.consensus.system_database().health().watch();
        let reached = tokio::select! {
        biased;
        reached = self.reach_index(index, deadline) => reached,
        true = async { condition.wait_for(|now| now.is_paused()).await.is_ok() } => {
            self.delay_reads_until(index);
            return Ok(());
        }
        };
        match reached {
            Err(e) if e.kind() == ErrorKind::Timeout => self.open_while_replaying(index, e),
            result => result,
        }
    }

    /// Lets the node open although its replay has used up the deadline. Reads wait until `index` is
    /// applied.
    ///
    /// # Errors
    /// `error`, if nothing is being applied.
    pub(crate) fn open_while_replaying(&self, index: u64, error: Error) -> Result<()> {
        if !self.consensus.apply.is_applying() {
            return Err(error);
        }
        tracing::warn!(index, "opened while the log is still being applied");
        self.delay_reads_until(index);
        Ok(())
    }

    fn delay_reads_until(&self, index: u64) {
        self.replay_target.store(index, Ordering::Release);
        self.memory().session_index.fetch_max(index, Ordering::AcqRel);
    }

    /// Whether this node is still replaying the entries that it had when it opened.
    pub fn is_behind(&self) -> bool {
        self.consensus.system_database().applied_index()
            < self.replay_target.load(Ordering::Acquire)
    }

    /// Waits until this node's files and its system database have the log up to `index`.
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<()> {
        if *self.consensus.apply.applied().borrow() < index
            && let Some(e) = self.removed().or_else(|| self.beyond_repair())
        {
            return Err(e);
        }
        self.reach_index(index, deadline).await
    }

    /// As [`Replica::wait_applied`], but times out only after `timeout` without anything to apply,
    /// or if the disk is full or hangs.
    pub(crate) async fn wait_while_applying(&self, index: u64, timeout: Duration) -> Result<()> {
        let queued = self.consensus.apply.queued_index();
        loop {
            let database = self.consensus.system_database();
            let before = database.applied_index();
            let is_applying = || {
                *queued.borrow() > before
                    && !database.health().get().is_full()
                    && !self.consensus.disk_hangs()
            };
            match self.wait_applied(index, env::now() + timeout).await {
                Err(e) if e.kind() == ErrorKind::Timeout && is_applying() => {}
                result => return result,
            }
        }
    }

    /// As [`Replica::wait_applied`], but the wait continues beyond `deadline` while this node is
    /// applying a large commit.
    pub async fn catch_up(&self, index: u64, deadline: Instant) -> Result<()> {
        self.wait_while_applying(index, deadline.saturating_duration_since(env::now())).await
    }

    pub(crate) async fn reach_index(&self, index: u64, deadline: Instant) -> Result<()> {
        let mut applied = self.consensus.apply.applied();
        let cause =
            || self.removed().or(self.consensus.system_database().health().check_sound().err());
        match env::timeout_at(deadline, applied.wait_for(|i| *i >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(self.stopped().unwrap_or_else(Error::closed)),
            Err(_) => Err(self.stopped().or_else(cause).unwrap_or_else(|| {
                Error::new(
                    ErrorCode::Timeout,
                    format!(
                        "this node has applied index {} and did not reach {index} before the \
                         deadline; {}",
                        self.consensus.system_database().applied_index(),
                        self.consensus.snapshot_error().map_or_else(
                            || "it is behind the leader or cut off from it".to_owned(),
                            |e| format!("it cannot receive the snapshot that it needs: {e}")
                        )
                    ),
                )
            })),
        }
    }
}

pub(crate) fn not_a_member() -> Error {
    Error::new(
        ErrorCode::NotAMember,
        "this node was removed from its cluster: close it. To let it join again with its data, \
         open it with join=[the address of a member]; reads at \"none\" still work",
    )
    .with_retryable(false)
}
