//! [`Consensus`]: the start and shutdown of a Raft node.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogStorage;
use quorumlite_base::env::{self, Eager, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::Events;
use quorumlite_base::host::disk::Space;
use quorumlite_base::sync::Mutex;
use quorumlite_log::{Log, LogOptions};
use quorumlite_pages::store::Store;
use quorumlite_system::{Database, FeatureVersions};
use quorumlite_transport::Client;
use tracing::Instrument;

use crate::apply::handle::ApplyHandle;
use crate::apply::pages::PageApplier;
use crate::clock::Clock;
use crate::compaction::{Compaction, CompactionTask};
use crate::failure::Failure;
use crate::handle::RaftHandle;
use crate::heartbeats;
use crate::integrity::history::{self, History};
use crate::integrity::startup_check;
use crate::leadership::{self, Leadership};
use crate::member::{DirectoryId, MemberInfo};
use crate::membership::{self, RaftMembership};
use crate::network::addresses::Addresses;
use crate::network::client::Network;
use crate::network::commit_notices::WaitingMembers;
use crate::network::service::RaftService;
use crate::read::freshness::Freshness;
use crate::read::index::ReadIndex;
use crate::read_leases::ReadLeases;
use crate::snapshot::images::Images;
use crate::snapshot::progress::Transfers;
use crate::snapshot::receiver::SnapshotReceiver;
use crate::snapshot::retention::LogRetention;
use crate::space::SpaceCheck;
use crate::start::{start_failed, start_raft};
use crate::storage::export::LogExport;
use crate::storage::log_store::LogStore;
use crate::storage::shutdown::release;
use crate::storage::state_machine::{ApplyThread, StateMachine};
use crate::timing::{READ_LEASE_WAIT, Timing};
use crate::types::NodeId;

/// The part of a node's configuration that consensus uses.
#[derive(Clone)]
pub struct Options {
    pub max_log_bytes: u64,
    pub feature_versions: FeatureVersions,
    pub pretended_clock_us: Option<i64>,
    pub is_dial_out: bool,
    /// The durations that detect failures.
    pub timing: Timing,
}

/// Starts, owns and stops the components of one Raft node.
pub struct Consensus {
    pub(crate) raft: RaftHandle,
    pub(crate) log: Log,
    pub(crate) database: Database,
    pub(crate) clock: Clock,
    pub leadership: Leadership,
    pub membership: RaftMembership,
    pub space: SpaceCheck,
    /// [`Options::max_log_bytes`], or less on a small disk.
    pub max_log_bytes: u64,
    pub reads: ReadIndex,
    pub read_leases: Arc<ReadLeases>,
    pub waiting_members: Arc<WaitingMembers>,
    pub apply: ApplyHandle,
    pub pages: PageApplier,
    pub service: Arc<RaftService>,
    pub export: LogExport,
    pub(crate) is_probing: Arc<AtomicBool>,
    compaction: Compaction,
    /// Serves the system database to other nodes.
    pub images: Arc<Images>,
    pub(crate) receiver: SnapshotReceiver,
    pub(crate) transfers: Arc<Transfers>,
    apply_thread: Mutex<Option<ApplyThread>>,
    /// Whether the directory had no log when the node was opened.
    fresh: bool,
}

impl Consensus {
    /// Opens the log and the database in `dir` and starts Raft.
    pub async fn start(
        dir: &Path,
        node_id: &str,
        directory_id: DirectoryId,
        options: Options,
        client: Client,
        addresses: Addresses,
        events: Events,
    ) -> Result<Consensus> {
        let span = tracing::info_span!("consensus", node = node_id);
        let started = env::now();
        let disk_share = Space::at(dir).map_or(u64::MAX, |disk| (disk.total / 8).max(1 << 20));
        let max_log_bytes = options.max_log_bytes.min(disk_share);
        // Disk use exceeds the log by two segments: a partly purged one and a preallocated one.
        let segment_bytes =
            (max_log_bytes / 8).clamp(256 << 10, LogOptions::default().segment_bytes);
        let log_dir = dir.join("log");
        let state_dir = dir.to_owned();
        let feature_versions = options.feature_versions;
        let timing = options.timing;
        let log_span = tracing::info_span!("log", node = node_id);
        let (log, database, writer) = blocking(move || {
            history::check_divergence_marker(&state_dir)?;
            let (database, mut writer) = Database::open(&state_dir)?;
            writer.support(feature_versions)?;
            let options =
                LogOptions { segment_bytes, owner: Some(directory_id), ..Default::default() };
            let log = log_span.in_scope(|| Log::open(&log_dir, options))?;
            startup_check::establish(&state_dir, directory_id, &log, &database, &mut writer)
                // Do not mark the log as cleanly closed.
                .inspect_err(|e| log.set_failed(&std::io::Error::other(e.clone())))?;
            Ok((log, database, writer))
        })
        .await?;
        let transfers = Arc::new(Transfers::new(node_id, events));
        let receiver = SnapshotReceiver::open(dir, feature_versions, transfers.clone())?;
        let (machine, apply_thread) = tracing::info_span!("apply", node = node_id)
            .in_scope(|| StateMachine::start(dir, database.clone(), writer, &log))?;
        let failure = Failure::new(
            machine.failure(),
            log.clone(),
            database.clone(),
            machine.pages.store.clone(),
        );
        let apply = machine.handle();
        let retention = LogRetention::default();
        let pages = machine.pages.clone();

        let node_id = NodeId::from(node_id);
        let freshness = Arc::<Freshness>::default();
        let read_leases = Arc::<ReadLeases>::default();
        let waiting_members = Arc::<WaitingMembers>::default();
        let history = Arc::new(History::new(log.clone(), database.clone(), dir));
        let images = Arc::new(Images::new(database.clone(), transfers.clone()));
        let network = Network {
            client: client.clone(),
            addresses: addresses.clone(),
            database: database.clone(),
            freshness: freshness.clone(),
            read_leases: read_leases.clone(),
            waiting_members: waiting_members.clone(),
            history,
            images: images.clone(),
            transfers: transfers.clone(),
            retention: retention.clone(),
            timing,
        };
        let fast_path = machine.fast_path();
        let mut log_store = LogStore::new(log.clone(), database.clone(), fast_path.clone());
        // Prefer the storage error, which is more specific than Raft's.
        let stopped = |e: &dyn std::fmt::Display| failure.get().unwrap_or_else(|| start_failed(e));
        let state = log_store.get_log_state().await.map_err(|e| stopped(&e))?;
        let fresh = state.last_log_id.is_none() && log.vote().is_none();
        let starting = start_raft(node_id.clone(), network.clone(), log_store, machine);
        let raft = match starting.instrument(span.clone()).await {
            Ok(raft) => raft,
            Err(e) => {
                let e = stopped(&e);
                // Close the files, so that the directory can be opened again.
                release(Some(apply_thread), log, database, failure).await;
                return Err(e);
            }
        };
        // The previous process may have known of read leases. It does not matter if this node is
        // the only member, because the last removal has recalled them.
        if raft.metrics().borrow_watched().membership_config.nodes().count() > 1 {
            read_leases.extend_horizon(READ_LEASE_WAIT.saturating_sub(env::since(started)));
        }
        log.wait_for_space(true);
        let clock = Clock::ahead_by(options.pretended_clock_us);
        let task = CompactionTask {
            raft: raft.clone(),
            client: client.clone(),
            log: log.clone(),
            retention,
            database: database.clone(),
            failure: failure.clone(),
            addresses: addresses.clone(),
            applied: apply.applied(),
            store: pages.store.clone(),
            is_dial_out: options.is_dial_out,
            timing,
            max_log_bytes,
        };
        let compaction = span.in_scope(|| Compaction::start(task));
        env::spawn(failure.clone().watch_raft(raft.metrics(), raft.server_changes()));
        let change_lock = Arc::<tokio::sync::Mutex<()>>::default();
        env::spawn(membership::complete_changes(raft.clone(), change_lock.clone()));
        let raft =
            RaftHandle { inner: raft, node_id, directory_id, failure: failure.clone(), timing };
        let service = Arc::new(RaftService::new(raft.clone(), network, feature_versions));
        let resigned = tokio::sync::watch::Sender::new(None);
        if !options.is_dial_out {
            env::spawn(leadership::follow_membership(
                raft.clone(),
                fast_path,
                database.health().clone(),
                service.contacts(),
                client.watch_suspended(),
                resigned.subscribe(),
            ));
            let heartbeats =
                heartbeats::run(raft.inner.clone(), freshness.clone(), timing.heartbeat());
            env::spawn(Eager::new(failure.clone().guard("the heartbeat timer", heartbeats)));
        }
        if !fresh {
            service.admit();
        }
        Ok(Consensus {
            max_log_bytes,
            leadership: Leadership {
                raft: raft.clone(),
                client,
                addresses: addresses.clone(),
                database: database.clone(),
                service: service.clone(),
                read_leases: read_leases.clone(),
                unfit: Mutex::default(),
                avoiding: Mutex::default(),
                resigned,
                elected: Mutex::default(),
                reported: options.is_dial_out.then(Mutex::default),
            },
            membership: RaftMembership {
                raft: raft.clone(),
                addresses,
                database: database.clone(),
                read_leases: read_leases.clone(),
                change_lock,
            },
            reads: ReadIndex {
                raft: raft.clone(),
                log: log.clone(),
                database: database.clone(),
                freshness,
                admitted: service.admitted.clone(),
            },
            export: LogExport {
                log: log.clone(),
                database: database.clone(),
                keep_from: compaction.keep_from.clone(),
            },
            images,
            raft,
            log,
            database,
            clock,
            space: SpaceCheck::default(),
            read_leases,
            waiting_members,
            apply,
            pages,
            service,
            is_probing: Arc::default(),
            compaction,
            receiver,
            transfers,
            apply_thread: Mutex::new(Some(apply_thread)),
            fresh,
        })
    }

    /// Whether this node had never taken part in a cluster when it was opened.
    pub fn is_fresh(&self) -> bool {
        self.fresh
    }

    /// Creates a cluster whose only member is this node, with the metadata `me`.
    pub async fn bootstrap(&self, me: MemberInfo) -> Result<()> {
        self.service.admit();
        self.raft
            .initialize(BTreeMap::from([(self.raft.node_id.clone(), me.into())]))
            .await
            .map_err(|e| self.failure().unwrap_or_else(|| start_failed(&e)))
    }

    /// The id of the data directory, which its log and its database carry.
    pub fn directory_id(&self) -> DirectoryId {
        self.raft.directory_id
    }

    /// This node's name.
    pub fn node_id(&self) -> &str {
        self.raft.node_id.as_str()
    }

    /// The durations that detect failures.
    pub fn timing(&self) -> Timing {
        self.raft.timing
    }

    /// The system database.
    pub fn system_database(&self) -> &Database {
        &self.database
    }

    /// The application's databases.
    pub fn store(&self) -> &Arc<Store> {
        &self.pages.store
    }

    /// The fault of this machine that keeps it from receiving a snapshot, if any.
    pub fn snapshot_error(&self) -> Option<Error> {
        self.receiver.last_error()
    }

    /// The snapshot transfers.
    pub fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// Why this node has stopped, if it has.
    pub fn failure(&self) -> Option<Error> {
        self.raft.failure.get()
    }

    /// Stops this node as a failure would. All later calls fail with `cause`.
    pub async fn stop(&self, cause: Error) {
        self.raft.failure.set(cause);
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
    }

    /// Waits until this node has failed or shut down, and returns the cause.
    pub async fn stopped(&self) -> Error {
        // Every failure stops Raft, which closes this channel.
        let mut metrics = self.raft.server_changes();
        while metrics.changed().await.is_ok() {}
        self.raft.failure.cause().await
    }

    /// Whether this leader has committed an entry that another node applied, as far as the retained
    /// log shows. `end` is a committed index.
    pub fn has_committed(&self, term: u64, index: u64, end: u64) -> bool {
        index <= end && self.log.term_at(index).is_none_or(|mine| mine == term)
    }

    /// This node's wall clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Injects a disk error into the log.
    #[cfg(any(test, feature = "testing"))]
    pub fn fail_log(&self) {
        self.log.set_failed(&std::io::Error::other("injected by a test"));
    }

    /// Injects a fatal Raft error.
    #[cfg(any(test, feature = "testing"))]
    pub async fn end_raft(&self) {
        self.raft.shutdown().await.expect("it ends");
    }

    /// Stops Raft, lets what is committed be applied, and releases all files.
    pub async fn shutdown(&self) {
        self.apply.close();
        self.log.wait_for_space(false);
        self.compaction.stop().await;
        self.raft.failure.close();
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
        let apply_thread = self.apply_thread.lock().take();
        release(apply_thread, self.log.clone(), self.database.clone(), self.raft.failure.clone())
            .await;
    }
}
