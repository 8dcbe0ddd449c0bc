//! [`Databases`]: connects the modules that replicate the application's databases as pages, and
//! orders their start and stop.
//!
//! From the bottom up, these are [`write_lock`](crate::write_lock), [`commit`](crate::commit),
//! [`files`](crate::files) and [`links`](crate::links). Each SQLite connection has a link.
//! To write, it takes the database's write lock. Its commit goes to the leader, which checks it and
//! appends it, and every node then applies it to its own file.

mod written;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::read_lease::ReadLease;
use quorumlite_pages::proto::Commit;
use quorumlite_pages::{ChangeEncoder, FILES_DATABASE, MAIN, names};
use quorumlite_system::proto::Receipts;
use quorumlite_system::{Fence, Key};
use quorumlite_transport::hex;
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use self::written::WrittenTables;
use crate::codec;
use crate::commit::{Committer, Decider};
use crate::config::Config;
use crate::files::{Files, Folders, Machines};
use crate::identity::scoped_id;
use crate::links::{self, Channel, Links};
use crate::peers::Peers;
use crate::pending_writes::PendingWrites;
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::reads::Reads;
use crate::write_lock::WriteLocks;

/// How far the writes go that local reads show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WritePosition {
    /// The log index, for the commits.
    pub index: u64,
    /// It increases when the pending writes of a device change.
    pub outbox_version: u64,
}

/// The databases of one node.
pub struct Databases {
    replica: Arc<Replica>,
    pub(crate) reads: Arc<Reads>,
    acknowledger: Arc<Acknowledger>,
    pub(crate) write_locks: WriteLocks,
    /// Checks and appends commits while this node leads.
    pub decider: Arc<Decider>,
    pub(crate) committer: Arc<Committer>,
    pub(crate) files: Arc<Files>,
    pub(crate) links: Arc<Links>,
    pub(crate) pending_writes: Arc<PendingWrites>,
    written: WrittenTables,
    /// The timeout of work that no connection has asked for.
    pub(crate) timeout: Duration,
    /// Is cancelled when the background work has ended, perhaps with its runtime.
    ended: CancellationToken,
    /// [`Databases::prepare_for_joins`] has started the exchange of leases.
    has_early_leases: AtomicBool,
}

impl Databases {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        reads: &Arc<Reads>,
        acknowledger: &Arc<Acknowledger>,
        pending_writes: Arc<PendingWrites>,
        config: &Config,
    ) -> Arc<Databases> {
        let timeout = config.timeout;
        let ended = CancellationToken::new();
        let write_locks = WriteLocks::new(replica, peers, &acknowledger.router, timeout, &ended);
        let decider = Decider::new(replica, &write_locks.lease_table);
        let committer = Committer::new(replica, acknowledger, &decider, &write_locks, timeout);
        let files = Files::new(replica, reads, &write_locks, &decider, &committer, config);
        let links = Links::new(
            peers,
            &pending_writes,
            reads,
            acknowledger,
            &write_locks,
            &committer,
            &files,
            &ended,
        );
        Arc::new(Databases {
            replica: replica.clone(),
            reads: reads.clone(),
            acknowledger: acknowledger.clone(),
            write_locks,
            decider,
            committer,
            files,
            links,
            pending_writes,
            written: WrittenTables::new(replica),
            timeout,
            ended,
            has_early_leases: false.into(),
        })
    }

    /// Lets a standalone node adopt its changed files while it waits for its first peers, which could
    /// not copy them otherwise.
    pub(crate) fn prepare_for_joins(
        self: &Arc<Self>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        if !self.files.checker.must_check_before_joins() {
            return;
        }
        self.has_early_leases.store(true, Ordering::SeqCst);
        let databases = self.clone();
        let work = async move {
            let checks = databases.files.checker.check_before_joins();
            tokio::join!(databases.write_locks.leases.run(), checks);
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(work).in_current_span());
    }

    /// Starts serving connections, and the background work. The node must have caught up with its
    /// log.
    pub(crate) fn start(
        self: &Arc<Self>,
        config: &Config,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let databases = self.clone();
        let scrub_interval = config.check_interval;
        let ended = self.ended.clone().drop_guard();
        let work = async move {
            let _ended = ended;
            databases.run(scrub_interval).await;
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(work).in_current_span());

        if !self.write_locks.locks.needs_lease {
            // No other node can commit, so connections may read even while this process is gone.
            let index = self.replica.consensus.commit_index();
            self.replica.memory().read_lease.renew(index, ReadLease::now() + env::FOREVER);
        }
        self.replica.memory().set_dial_out(self.replica.is_dial_out());
        self.links.start(config.has_sockets());
    }

    /// The background work, which runs until it is dropped.
    async fn run(&self, scrub_interval: Duration) {
        let files = &self.files;
        let leases = async {
            if !self.has_early_leases.load(Ordering::SeqCst) {
                self.write_locks.leases.run().await;
            }
        };
        tokio::join!(
            leases,
            files.checker.keep_syncing(),
            files.runners.complete_later(),
            files.checker.keep_checking(),
            files.disputes.keep_exchanging(),
            files.permissions.keep_checking(),
            // Closing waits for the links, and so also until a scrub has left the files.
            files.scrubber.run(scrub_interval, &self.links.tasks),
        );
    }

    /// Ends the links, after their commits have been answered.
    pub(crate) async fn stop(&self) {
        self.files.scrubber.close();
        self.links.stop().await;
        self.write_locks.leases.release_all().await;
    }

    /// Serves the link of a connection of another process, until that ends or the node closes.
    /// `stopped` returns the ID of the process while it is stopped.
    pub fn serve(
        &self,
        channel: impl Channel,
        stopped: impl Fn() -> Option<u32> + Send + Sync + 'static,
    ) {
        links::serve(&self.links, channel, stopped);
    }

    /// The node's side of `run --files`.
    pub fn folders(&self) -> &Folders {
        &self.files.folders
    }

    /// Asks the members which of them run the application.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn machines(&self) -> Result<Machines> {
        self.files.new_places.machines().await
    }

    /// Whether the supervisor must end the instance that has `fence`.
    pub fn has_lost_commit(&self, fence: Fence) -> bool {
        self.links.has_lost_commit(fence)
    }

    /// Returns a position that local reads include from now on, and the tables of the database
    /// `name` that have changed after the position `after` and up to that one. Their names
    /// are in ASCII lower case, and may be too many. `None` means that anything may have changed.
    /// Without `after`, that is the answer. If it should `wait`, this returns only once something
    /// has changed, even if the node stops meanwhile. A device then also lets its outbox send first.
    ///
    /// # Errors
    /// `Closed`; `Unavailable` or `Corruption` while the database cannot be read on this node.
    pub async fn written_tables(
        &self,
        name: &str,
        after: Option<WritePosition>,
        wait: bool,
    ) -> Result<(WritePosition, Option<BTreeSet<String>>)> {
        let found = self.find_written(name, after, wait).await?;
        if let Some(after) = after.filter(|_| wait)
            && self.pending_writes.wait_for_backlog(name, after.outbox_version).await?
        {
            return self.find_written(name, Some(after), false).await;
        }
        Ok(found)
    }

    async fn find_written(
        &self,
        name: &str,
        after: Option<WritePosition>,
        wait: bool,
    ) -> Result<(WritePosition, Option<BTreeSet<String>>)> {
        let find = |wait| self.written.find(name, after.map(|after| after.index), wait);
        let Some(mut changes) = self.pending_writes.watch_changes() else {
            let (index, committed) = find(wait).await?;
            return Ok((WritePosition { index, outbox_version: 0 }, committed));
        };
        loop {
            let (outbox_version, local) = {
                let changes = changes.borrow_and_update();
                let local = after.and_then(|after| changes.after(name, after.outbox_version));
                (changes.version(), local)
            };
            let waits = wait && local.as_ref().is_some_and(BTreeSet::is_empty);
            let (index, committed) = tokio::select! {
                biased;
                found = find(waits) => found?,
                Ok(()) = changes.changed(), if waits => continue,
            };
            let has_commits = committed.as_ref().is_some_and(|tables| !tables.is_empty());
            let replayed = has_commits.then(|| changes.borrow().pending(name));
            let all = [committed, local].into_iter().chain(replayed).collect::<Option<Vec<_>>>();
            let tables = all.map(|all| all.into_iter().flatten().collect());
            return Ok((WritePosition { index, outbox_version }, tables));
        }
    }

    /// Drops the database `name` with its feeds and keys, and removes it from the tokens that name
    /// it. This waits for its write lock, and reads no page. Returns the log index.
    ///
    /// # Errors
    /// `CONFIG_INVALID` for `main`; `CONFIG_DATABASE_UNKNOWN`; those of a commit.
    pub async fn drop_database(
        &self,
        name: &str,
        fence: Option<Fence>,
        deadline: Instant,
    ) -> Result<u64> {
        if name == MAIN {
            let message =
                "the database \"main\" cannot be dropped: use load() to replace its content";
            return Err(Error::invalid(message));
        }
        let existing_state = || {
            let state = self.replica.store().state(name);
            let is_known = state.exists() && name != FILES_DATABASE;
            if is_known { Ok(state) } else { Err(names::unknown(name)) }
        };
        self.reads.refresh_files(Consistency::Linearizable, deadline).await?;
        existing_state()?;

        let ticket = self.write_locks.acquirer.lock_settled(name, deadline).await?;
        let receipts = Receipts { forgets_keys: true, drops_database: true, ..Receipts::default() };
        let commit = Commit {
            change: Some(ChangeEncoder::drop(name, existing_state()?)?),
            keeps_lock: true,
            fence,
            receipts: codec::encode(&receipts),
            ..Commit::default()
        };
        self.committer.submit(&ticket, commit, self.timeout)?.wait().await
    }

    /// Fails if this replica knows that a transaction on `database` has used `key`. Every read at
    /// `acknowledged` then includes that transaction.
    ///
    /// # Errors
    /// `ALREADY_COMMITTED` or `CONFIG_KEY_REUSED`, with the log index; `TIMEOUT_MAYBE_APPLIED`.
    pub async fn check_key(&self, database: &str, mut key: Key, deadline: Instant) -> Result<()> {
        if let Some(token) = self.replica.identity.token() {
            key.name = scoped_id(token.device_id, &key.name);
        }
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        let look_up =
            move || consensus.system_database().used_key(&database, &key, consensus.log_time_us());
        let Some(error) = blocking(look_up).await? else { return Ok(()) };
        if !InjectedBug::AcknowledgeKeyLocally.is_active() {
            self.acknowledger.acknowledge(error.index().unwrap_or(0), deadline).await?;
        }
        Err(error)
    }

    /// A hash of the pages of all databases, and the log index at which this replica has them. It
    /// comes from the checksums in the log, and reads no file.
    pub async fn content_hash(&self) -> Result<(String, u64)> {
        let store = self.replica.store();
        let mut applied = self.replica.consensus.apply.applied();
        loop {
            let index = *applied.borrow_and_update();
            let catalog = store.catalog();
            // The store may be in the middle of some entries.
            if catalog.iter().all(|(_, state)| state.index <= index) && store.applied() == index {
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
}
