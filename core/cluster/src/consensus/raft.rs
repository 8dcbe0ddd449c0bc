//! [`Consensus`]: the start and shutdown of a Raft node.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::storage::RaftLogStorage;
use openraft::{LinearizerOption, ReadPolicy};
use quorumlite_base::env;
use quorumlite_base::env::{Mistake, TaskGroup, blocking};
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::events::Events;
use quorumlite_base::sync::Mutex;
use quorumlite_log::{Log, LogOptions};
use quorumlite_sqlite::{ApplyMonitor, CommandResult, Database};
use quorumlite_transport::Client;
use tokio::sync::watch;
use tracing::Instrument;

use super::apply::replica_hashes::ReplicaHashes;
use super::clock::Clock;
use super::compaction::{Compaction, CompactionTask};
use super::failure::{Failure, stopped, stopped_maybe_applied};
use super::integrity::history::History;
use super::integrity::startup_check::DirectoryId;
use super::integrity::{history, startup_check};
use super::leadership::{self, not_leader};
use super::member::MemberInfo;
use super::network::addresses::Addresses;
use super::network::client::Network;
use super::network::service::RaftService;
use super::propose::command::Proposed;
use super::propose::proposer::{Few, Proposer, QueuePermit, ReservationGuard};
use super::read::freshness::Freshness;
use super::runtime::RPC_TIMEOUT;
use super::snapshot::progress::Transfers;
use super::snapshot::receive::SnapshotReceiver;
use super::start::{init_histogram_tables, start_failed, start_raft};
use super::storage::log_store::LogStore;
use super::storage::shutdown::{ShutdownTimer, release};
use super::storage::state_machine::{ApplyQueue, ApplyThread, StateMachine, TRANSACTION_ENTRIES};
use super::tick_timer::TickTimer;
use super::types::{Metrics, NodeId, Raft};
use super::{codec, membership};
use crate::config::Config;
use crate::proto::Method;

/// One Raft node.
pub struct Consensus {
    pub(super) node_id: NodeId,
    pub(super) directory_id: DirectoryId,
    pub(super) raft: Raft,
    pub(super) client: Client,
    pub(super) addresses: Addresses,
    pub(super) log: Log,
    pub(super) database: Database,
    pub(super) applied: watch::Receiver<u64>,
    pub(super) queued_index: watch::Receiver<u64>,
    pub(super) failure: Failure,
    pub(super) hashes: ReplicaHashes,
    pub(super) apply_queue: ApplyQueue,
    pub(super) clock: Clock,
    pub(super) service: RaftService,
    pub(super) proposer: Proposer,
    pub(super) compaction: Compaction,
    pub(super) freshness: Arc<Freshness>,
    pub(super) transfers: Transfers,
    /// One change of the membership at a time.
    pub(super) membership_change: Arc<tokio::sync::Mutex<()>>,
    pub(super) apply_thread: Mutex<Option<ApplyThread>>,
    /// Whether the directory held no log when the node was opened.
    pub(super) fresh: bool,
}

impl Consensus {
    /// Opens the log and the database in `dir` and starts Raft.
    pub async fn start(
        dir: &Path,
        node_id: &str,
        directory_id: Option<DirectoryId>,
        config: &Config,
        client: Client,
        addresses: Addresses,
        events: Events,
    ) -> Result<Consensus> {
        let span = tracing::info_span!("consensus", node = node_id);
        let max_log_bytes = config.max_log_bytes;
        // Disk use exceeds the log by two segments: a partly purged one and a preallocated one.
        let segment_bytes =
            (max_log_bytes / 8).clamp(256 << 10, LogOptions::default().segment_bytes);
        let log_dir = dir.join("log");
        let state_dir = dir.to_owned();
        let levels = config.levels();
        let log_span = tracing::info_span!("log", node = node_id);
        let (log, database, writer, directory_id) = blocking::run(move || {
            history::check_divergence_marker(&state_dir)?;
            let (database, mut writer) = Database::open(&state_dir)?;
            writer.support(levels)?;
            let options = LogOptions { segment_bytes, owner: directory_id, ..Default::default() };
            let log = log_span.in_scope(|| Log::open(&log_dir, options))?;
            let id = startup_check::establish(directory_id, &log, &database, &mut writer)
                // Do not mark the log as cleanly closed.
                .inspect_err(|e| log.give_up(&std::io::Error::other(e.clone())))?;
            Ok::<_, Error>((log, database, writer, id))
        })
        .await
        .map_err(|e| Error::closed().with_source(e))??;
        let incoming = SnapshotReceiver::new(dir.join("incoming"), database.clone())?;
        let (machine, apply_thread) =
            tracing::info_span!("sqlite", node = node_id).in_scope(|| {
                StateMachine::start(
                    database.clone(),
                    writer,
                    &log,
                    incoming.dir().to_owned(),
                    config.transaction_entries.unwrap_or(TRANSACTION_ENTRIES),
                )
            })?;
        let machine = machine.with_events(events.clone());
        let applied = machine.applied();
        let failure = Failure::new(machine.failure(), log.clone(), database.clone());
        let hashes = machine.hashes();
        let batch_cache = machine.batch_cache();
        let apply_queue = machine.queue();
        let retention = machine.retention();
        env::spawn(watch_apply_progress(
            database.monitor(),
            machine.queued_index(),
            machine.applied(),
        ));
        let queued_index = machine.queued_index();

        let node_id = NodeId::from(node_id);
        let freshness = Arc::<Freshness>::default();
        let history = Arc::new(History::new(log.clone(), database.clone(), dir));
        let transfers = Transfers::new(events);
        let network = Network {
            client: client.clone(),
            addresses: addresses.clone(),
            database: database.clone(),
            freshness: freshness.clone(),
            history: history.clone(),
            transfers: transfers.clone(),
            retention: retention.clone(),
        };
        let tasks = TaskGroup::new();
        let fast_path = machine.fast_path();
        let mut log_store =
            LogStore::new(log.clone(), database.clone(), tasks.clone(), fast_path.clone());
        // Prefer the storage error, which is more specific than Raft's.
        let stopped = |e: &dyn std::fmt::Display| failure.get().unwrap_or_else(|| start_failed(e));
        let state = log_store.get_log_state().await.map_err(|e| stopped(&e))?;
        let fresh = state.last_log_id.is_none() && log.vote().is_none();
        init_histogram_tables();
        let starting = start_raft(node_id.clone(), network, log_store, machine);
        let raft = match tasks.scope(starting.instrument(span.clone())).await {
            Ok(raft) => raft,
            Err(e) => {
                let e = stopped(&e);
                // Close the files, so that the directory can be opened again.
                release(Some(apply_thread), log, database, failure).await;
                return Err(e);
            }
        };
        let clock = Clock::ahead_by(config.pretended_clock_us);
        let seed = env::random::u64().map_err(|e| start_failed(&e))?;
        let proposer = span.in_scope(|| {
            let (clock, database) = (clock.clone(), database.clone());
            let (raft, log, failure) = (raft.clone(), log.clone(), failure.clone());
            Proposer::start(&tasks, raft, log, seed, clock, database, batch_cache, failure)
        });
        let task = CompactionTask {
            raft: raft.clone(),
            client: client.clone(),
            log: log.clone(),
            retention,
            database: database.clone(),
            failure: failure.clone(),
            addresses: addresses.clone(),
            applied: applied.clone(),
            max_log_bytes,
        };
        let compaction = span.in_scope(|| Compaction::start(task));
        env::spawn(failure.clone().watch_raft(raft.metrics(), raft.server_metrics()));
        env::spawn(leadership::follow_membership(raft.clone(), directory_id, fast_path));
        let membership_change = Arc::<tokio::sync::Mutex<()>>::default();
        env::spawn(membership::complete_changes(raft.clone(), membership_change.clone()));
        let service = RaftService::new(
            raft.clone(),
            incoming,
            database.clone(),
            freshness.clone(),
            history,
            transfers.clone(),
            levels,
        );
        let timer = TickTimer {
            raft: raft.clone(),
            freshness: freshness.clone(),
            contact: service.contacts(),
        };
        tasks.spawn(failure.clone().guard("the tick timer", timer.run()));
        if !fresh {
            service.admit();
        }
        Ok(Consensus {
            node_id,
            directory_id,
            raft,
            client,
            addresses,
            log,
            database,
            applied,
            queued_index,
            failure,
            hashes,
            apply_queue,
            clock,
            service,
            proposer,
            compaction,
            freshness,
            transfers,
            membership_change,
            apply_thread: Mutex::new(Some(apply_thread)),
            fresh,
        })
    }

    /// Whether this node had never taken part in a cluster when it was opened.
    pub(crate) fn is_fresh(&self) -> bool {
        self.fresh
    }

    /// Creates a cluster whose only member is this node, with the metadata `me`.
    pub(crate) async fn bootstrap(&self, me: MemberInfo) -> Result<()> {
        self.service.admit();
        self.raft
            .initialize(BTreeMap::from([(self.node_id.clone(), me.into())]))
            .await
            .map_err(|e| self.failure().unwrap_or_else(|| start_failed(&e)))
    }

    /// Asks for the leadership at once, without waiting for the election timeout.
    pub(crate) async fn elect(&self) -> Result<()> {
        self.raft.trigger().elect(false).await.map_err(|e| self.stopped(&e))
    }

    /// The leader has agreed that this empty node may take part.
    pub fn admit(&self) {
        self.service.admit();
    }

    pub(super) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    /// The id of the data directory, which its log and its database carry.
    pub fn directory_id(&self) -> DirectoryId {
        self.directory_id
    }

    /// This node's name.
    pub fn node_id(&self) -> &str {
        self.node_id.as_str()
    }

    /// Watches the index that SQLite has applied.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Watches the last index queued for the apply thread.
    pub fn queued_index(&self) -> watch::Receiver<u64> {
        self.queued_index.clone()
    }

    /// The database of this node.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// The snapshot transfers.
    pub(crate) fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// Why this node has stopped, if it has.
    pub fn failure(&self) -> Option<Error> {
        self.failure.get()
    }

    pub(super) fn stopped(&self, e: &dyn std::fmt::Display) -> Error {
        self.failure().unwrap_or_else(|| stopped(e))
    }

    /// Waits for the turn of a transaction, and returns a log index that it must have applied; only the leader can.
    pub async fn reserve_writes(&self, reservation: u64) -> Result<(u64, ReservationGuard)> {
        match self.proposer.reserve_writes(reservation).await {
            Err(e) if e.kind() == ErrorKind::Closed => Err(self.failure.cause().await),
            result => result,
        }
    }

    /// Waits until commands of so many bytes may be proposed, as part of a `reservation` if that is not 0: the command
    /// is best built after that.
    pub async fn queue_permit(&self, bytes: usize, reservation: u64) -> QueuePermit {
        self.proposer.queue_permit(bytes, reservation).await
    }

    /// Like [`Consensus::propose_together`], for one command.
    pub(crate) fn propose(
        &self,
        command: Proposed,
        queue_permit: QueuePermit,
    ) -> impl Future<Output = Result<CommandResult>> {
        self.propose_together([command].into(), queue_permit).map(|results| {
            results?.pop().ok_or_else(|| codec::malformed("the results of an entry"))
        })
    }

    /// Proposes independent commands that are applied in order. Leader only.
    ///
    /// # Errors
    /// A retryable `Unavailable` if this node does not lead; `STOPPED_MAYBE_APPLIED` if it stops
    /// meanwhile. If it had already stopped, returns the cause and proposes nothing.
    pub(crate) fn propose_together(
        &self,
        commands: Few<Proposed>,
        queue_permit: QueuePermit,
    ) -> impl Future<Output = Result<Few<CommandResult>>> {
        let proposed = match self.failure().or_else(|| Some(self.database.halted()?.error())) {
            Some(e) => Err(e),
            None => Ok(self.proposer.propose(commands, queue_permit)),
        };
        async move {
            let effect = match proposed?.await {
                Err(e) if e.kind() == ErrorKind::Closed => e.effect(),
                result => return result,
            };
            let cause = Box::pin(self.failure.cause()).await;
            Err(match effect {
                Effect::None => cause,
                Effect::Unknown => stopped_maybe_applied(&cause),
            })
        }
    }

    /// The log index that a linearizable read must have applied; only the leader can say.
    pub(crate) async fn read_index(&self) -> Result<u64> {
        if Mistake::ReadIndexWithoutQuorum.is_made() {
            return Ok(self.commit_index());
        }
        let fresh = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(RPC_TIMEOUT);
        match self.raft.get_read_log_id(fresh).await {
            Ok((read, _)) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => {
                Err(not_leader(f.leader_id))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Error::new(
                ErrorKind::Unavailable,
                "NO_QUORUM",
                "the leader cannot reach a majority of the voters now; retry later, or read \
                     with consistency \"none\"",
            )),
            Err(RaftError::Fatal(e)) => Err(self.stopped(&e)),
        }
    }

    /// Whether an entry that another node has applied is one that this leader has committed too, as far as
    /// the log still tells. `end`: the index of an entry that is committed.
    pub(crate) fn has_committed(&self, term: u64, index: u64, end: u64) -> bool {
        index <= end && self.log.term_at(index).is_none_or(|mine| mine == term)
    }

    /// This node's wall clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Retries the halted entry and applies those after it.
    pub async fn retry_apply(&self) -> Result<()> {
        self.apply_queue.retry().await.map_err(|e| self.failure().unwrap_or(e))
    }

    /// Has the apply thread panic, once it has done what was queued before.
    #[cfg(any(test, feature = "testing"))]
    pub async fn panic_applying(&self) {
        self.apply_queue.panic().await;
    }

    /// Ends the log as an error of the disk would.
    #[cfg(any(test, feature = "testing"))]
    pub fn fail_log(&self) {
        self.log.give_up(&std::io::Error::other("injected by a test"));
    }

    /// Ends Raft as a fault of its own would.
    #[cfg(any(test, feature = "testing"))]
    pub async fn end_raft(&self) {
        self.raft.shutdown().await.expect("it ends");
    }

    /// The hashes that this replica made.
    pub(crate) fn hashes(&self) -> &ReplicaHashes {
        &self.hashes
    }

    /// Answers a leader that sends entries.
    pub async fn append(&self, body: Bytes) -> Result<Bytes> {
        self.service.append(body, self.directory_id).await
    }

    /// Handles any Raft RPC except an append.
    pub async fn handle(&self, method: Method, body: Bytes) -> Result<Bytes> {
        match method {
            Method::Vote => self.service.request_vote(body, self.directory_id).await,
            Method::Transfer => self.service.transfer(body).await,
            Method::SnapshotBegin => self.service.snapshot_begin(body, self.directory_id).await,
            Method::SnapshotPages => self.service.snapshot_pages(body).await,
            Method::SnapshotChunk => self.service.snapshot_chunk(body).await,
            Method::SnapshotEnd => self.service.snapshot_end(body).await,
            _ => Err(codec::malformed("a request")),
        }
    }

    /// Stops Raft, lets what is committed be applied, and releases all files.
    pub async fn shutdown(&self) {
        self.database.watchdog().close();
        let _timer = ShutdownTimer::begin(self.database.clone());
        self.compaction.stop().await;
        self.failure.close();
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
        let apply_thread = self.apply_thread.lock().take();
        release(apply_thread, self.log.clone(), self.database.clone(), self.failure.clone()).await;
    }
}

/// The interval of checks for a long-running transaction.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

async fn watch_apply_progress(
    pace: std::sync::Weak<ApplyMonitor>,
    mut queued_index: watch::Receiver<u64>,
    applied: watch::Receiver<u64>,
) {
    let mut seen = 0;
    while let Some(pace) = pace.upgrade() {
        seen = pace.watch(seen);
        drop(pace);
        if *applied.borrow() >= *queued_index.borrow_and_update()
            && queued_index.changed().await.is_err()
        {
            return;
        }
        env::sleep(PROGRESS_INTERVAL).await;
    }
}
