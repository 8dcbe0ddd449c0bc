//! [`Databases`]: replicates the application's databases as pages.
//!
//! Each SQLite connection, in any process, has a [`session`] here. To write, it takes the database's
//! write lock from this node's queue ([`locks`]), for which the node needs a lease from the leader
//! ([`leases`], [`lease_table`]). Its commit goes to the leader ([`commits`]), which checks it and
//! appends it ([`decider`]), and the next node builds on it at once ([`inherited`]). Every node then applies it to its own file. [`files`] deals with what
//! other programs do to the files.

mod drop;
mod written;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_base::metrics::Counters;
use quorumlite_base::read_lease::ReadLease;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::Supervise;
use quorumlite_pages::store::Store;
use quorumlite_system::proto::{Receipt, Receipts, RequestId};
use quorumlite_system::{Fence, Key};
use quorumlite_transport::hex;
use quorumlite_vfs::Mount;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use self::written::Tracker;
use crate::codec;
pub(crate) use crate::commit::decider::Decider;
use crate::config::Config;
use crate::files::Files;
use crate::identity::scoped_id;
use crate::peers::Peers;
use crate::proto::SizeLimits;
use crate::replica::Replica;
use crate::routing::ExternalId;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::reads::Reads;
use crate::sessions::grace_period::GracePeriod;
pub use crate::sessions::socket::Channel;
pub(crate) use crate::write_lock::lease_table::LeaseTable;
use crate::write_lock::locks::Locks;

/// If `quorumlite run` has not connected after this long, the node runs without it.
const SUPERVISOR_DELAY: Duration = Duration::from_secs(10);
/// How long closing waits for other processes that have a write lock, and then for a leader.
const CLOSING_TIME: Duration = Duration::from_secs(5);

/// The databases of one node.
pub struct Databases {
    pub(crate) replica: Arc<Replica>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) acknowledger: Arc<Acknowledger>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) mount: Arc<Mount>,
    pub(crate) store: Arc<Store>,
    pub(crate) locks: Arc<Locks>,
    /// Checks and appends commits while this node leads.
    pub decider: Arc<Decider>,
    pub(crate) lease_table: Arc<LeaseTable>,
    /// The commands of `quorumlite run` on this machine, and the programs that have called `replicate`.
    pub(crate) runners: watch::Sender<Vec<Supervise>>,
    /// The fence of the last active instance of which a failover has lost a commit.
    pub(crate) lost_commit: Mutex<Option<Fence>>,
    /// Is cancelled once `runners` can be trusted. Until then, a supervisor may have yet to connect.
    pub(crate) knows_supervisors: CancellationToken,
    pub(crate) grace_period: GracePeriod,
    /// What the leader has sent with its last answer about leases.
    pub(crate) leader_limits: Mutex<SizeLimits>,
    pub(crate) files: Files,
    /// Why this node's last commit has failed, if it has.
    pub(crate) commit_error: Mutex<Option<Error>>,
    /// The timeout of work that no connection has asked for.
    pub(crate) timeout: Duration,
    /// The sessions, which end before the node's other tasks.
    pub(crate) sessions: (TaskTracker, CancellationToken),
    /// Interrupts a scrub.
    pub(crate) closing: Cancel,
    /// The background work has ended, perhaps with its runtime. Nothing will answer a session any more.
    pub(crate) ended: CancellationToken,
    /// Signals that a file was opened or closed, which may leave work to do.
    pub(crate) activity: watch::Sender<()>,
    /// By database.
    pub(crate) trackers: Mutex<BTreeMap<String, Weak<Tracker>>>,
    /// See `Status::checked_index`.
    pub(crate) checked_index: AtomicU64,
    pub(crate) scrub_failures: AtomicU64,
}

impl Databases {
    pub(crate) fn new(
        (replica, peers): (&Arc<Replica>, &Arc<Peers>),
        reads: &Arc<Reads>,
        acknowledger: &Arc<Acknowledger>,
        config: &Config,
    ) -> Arc<Databases> {
        let store = replica.consensus.store().clone();
        let is_alone = replica.server.is_none() && !replica.is_dial_out();
        let knows_supervisors = CancellationToken::new();
        if !config.socket || store.places().is_empty() {
            knows_supervisors.cancel();
        }
        let lease_table = Arc::new(LeaseTable::new(replica, &peers.paths));
        Arc::new(Databases {
            replica: replica.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            acknowledger: acknowledger.clone(),
            counters: Arc::default(),
            mount: reads.pool.mount().clone(),
            locks: Locks::new(store.clone(), !is_alone),
            decider: Decider::new(replica, &lease_table),
            lease_table,
            store,
            runners: watch::Sender::default(),
            lost_commit: Mutex::default(),
            knows_supervisors,
            grace_period: GracePeriod::default(),
            leader_limits: Mutex::default(),
            files: Files::new(config),
            commit_error: Mutex::default(),
            timeout: config.timeout,
            sessions: Default::default(),
            closing: Cancel::new(),
            ended: CancellationToken::new(),
            activity: watch::Sender::default(),
            trackers: Mutex::default(),
            checked_index: AtomicU64::new(0),
            scrub_failures: AtomicU64::new(0),
        })
    }

    /// Starts serving connections, and the background work. The node must have caught up with its log.
    pub(crate) fn start(
        self: &Arc<Self>,
        config: &Config,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let this = self.clone();
        let scrub_interval = config.check_interval;
        let ended = self.ended.clone().drop_guard();
        // An empty group would have to wake the runtime for each commit.
        self.commit_tasks().spawn(self.ended.clone().cancelled_owned());
        let work = async move {
            let _ended = ended;
            tokio::join!(
                this.keep_leases(),
                this.keep_syncing(),
                async {
                    env::sleep(SUPERVISOR_DELAY).await;
                    this.knows_supervisors.cancel();
                },
                this.keep_checking(),
                this.keep_exchanging_disputes(),
                this.keep_scrubbing(scrub_interval)
            )
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(work).in_current_span());

        if !self.locks.needs_lease {
            // No other node can commit, so connections may read even while this process is gone.
            let index = self.replica.consensus.commit_index();
            self.replica.memory().read_lease.renew(index, ReadLease::now() + env::FOREVER);
        }
        self.replica.memory().set_dial_out(self.replica.is_dial_out());
        let open_writes = self.replica.memory().open_writes.swap(0, Ordering::SeqCst);
        if config.socket {
            self.grace_period.begin(open_writes);
        }
        self.connect_mount();
        if config.socket {
            self.listen();
        }
    }

    /// Ends the sessions, after their commits have been answered.
    pub(crate) async fn stop(&self) {
        let (tasks, stop) = &self.sessions;
        self.closing.close();
        let limit = env::now() + CLOSING_TIME;
        while self.locks.close() && self.replica.stopped().is_none() && env::now() < limit {
            env::sleep(Duration::from_millis(5)).await;
        }
        stop.cancel();
        tasks.close();
        while env::timeout(CLOSING_TIME, tasks.wait()).await.is_err() {
            // Without a leader, the commits would run until their timeouts.
            if !self.replica.is_connected() {
                let unknown = Some(Err(Error::closed().with_effect(Effect::Unknown)));
                for commit in self.locks.all().values().flat_map(|lock| &lock.pending) {
                    commit.outcome.send_replace(unknown.clone());
                }
            }
        }
        self.release_leases().await;
    }

    /// Takes the write lock of `name` from the connection on `thread`, whose commit would then conflict.
    pub(crate) fn revoke_lock(&self, name: &str, thread: ThreadId) {
        self.locks.revoke(name, thread);
    }

    /// Fails if this replica knows that a transaction on `database` has used `key`. Every read at
    /// `acknowledged` then includes that transaction.
    ///
    /// # Errors
    /// `ALREADY_COMMITTED` or `CONFIG_KEY_REUSED`, with the log index; `TIMEOUT_MAYBE_APPLIED`.
    pub async fn check_key(&self, database: &str, key: Key, deadline: Instant) -> Result<()> {
        let token = self.replica.identity.token();
        let key = token.map_or(key, |it| Key { name: scoped_id(it.device_id, &key.name), ..key });
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        let look_up =
            move || consensus.database().used_key(&database, &key, consensus.log_time_us());
        let Some(error) = blocking(look_up).await? else { return Ok(()) };
        if !InjectedBug::AcknowledgeKeyLocally.is_active() {
            self.acknowledger.acknowledge(error.index().unwrap_or(0), deadline).await?;
        }
        Err(error)
    }

    /// A hash of the pages of all databases, and the log index at which this replica has them. It comes
    /// from the checksums in the log, and reads no file.
    pub async fn content_hash(&self) -> Result<(String, u64)> {
        let mut applied = self.replica.consensus.apply.applied();
        loop {
            let (index, catalog) = (*applied.borrow_and_update(), self.store.catalog());
            // The store may be in the middle of some entries.
            if catalog.iter().all(|(_, state)| state.index <= index)
                && self.store.applied() == index
            {
                let mut hash = Sha256::new();
                for (name, state) in catalog {
                    hash.update([name.as_bytes(), &[0], &state.checksum.to_le_bytes()].concat());
                }
                let hash = hash.finalize();
                return Ok((hex(&std::array::from_fn(|at| hash[at])), index));
            }
            applied.changed().await.map_err(|_| Error::closed())?;
        }
    }

    /// See `Status::write_lock_holder` and the two fields after it.
    pub(crate) fn write_locks(&self) -> (Option<String>, Option<Duration>, u64) {
        let (held, waiters) = self.locks.usage();
        let own = held.map(|_| self.replica.node_id().to_owned());
        (own.or_else(|| self.lease_table.other_holder()), held, waiters)
    }

    /// See `Status::commit_error`.
    pub(crate) fn commit_error(&self) -> Option<String> {
        self.commit_error.lock().as_ref().map(|error| error.message().to_owned())
    }
}

/// The receipts for the commit of a native transaction. The cluster then commits at most one transaction
/// with this `id`, and one with this `key`.
pub fn transaction_receipt(id: Option<ExternalId>, key: Option<Key>) -> Bytes {
    let mut receipts = Vec::new();
    if id.is_some() || key.is_some() {
        let id = id.map(|id| RequestId::new(id.client, id.sequence, id.acked_below));
        let mut receipt =
            Receipt { id, key: key.map(Key::to_bytes).unwrap_or_default(), ..Receipt::default() };
        receipt.set_result(&Ok(Vec::new()), usize::MAX);
        receipt.append_to(&mut receipts);
    }
    receipts.into()
}

/// The receipts for the commit of a load, an adoption or a drop, which undoes the writes that have used idempotency keys.
pub fn load_receipt() -> Bytes {
    codec::encode(&Receipts { forgets_keys: true, ..Receipts::default() })
}
