//! [`ClusterCore`]: connects the components of a node, and orders their start and shutdown.

mod network;
mod start;
mod suspension;
mod tasks;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorumlite_archive::Restored;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::metrics::Counters;
use quorumlite_consensus::Consensus;
use quorumlite_transport::Local;

use self::suspension::Suspension;
use self::tasks::Tasks;
use crate::backup;
use crate::backup::service::BackupService;
use crate::bootstrap::claimed::refuse_if_claimed;
use crate::bootstrap::context::Bootstrap;
use crate::bootstrap::import::import;
use crate::bootstrap::initialize::remove_unfinished;
use crate::bootstrap::restore::{clear_first_peer, clear_interrupted, restore};
use crate::config::Config;
use crate::databases::Databases;
use crate::devices::Tokens;
use crate::devices::outbox::Outbox;
use crate::directory::{DataDirectory, StoredIdentity, sign_out};
use crate::dispatch::{Dispatcher, Services};
use crate::health::observer::Observer;
use crate::health::status::Reporter;
use crate::import_file::ImportFile;
use crate::membership::service::MembershipService;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::reads::Reads;
use crate::writes::Writes;

/// How long a shutdown waits for a disk that hangs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts, owns and stops the components of one open data directory.
///
/// Background tasks hold weak references to their components, so they do not keep the node alive.
/// The backup task is the exception: [`ClusterCore::shutdown`] waits for it.
pub struct ClusterCore {
    // The application's data.
    pub reads: Arc<Reads>,
    pub writes: Arc<Writes>,
    pub databases: Arc<Databases>,
    pub outbox: Arc<Outbox>,
    pub backups: Arc<BackupService>,

    // The cluster.
    pub consensus: Arc<Consensus>,
    pub peers: Arc<Peers>,
    pub membership: Arc<MembershipService>,
    pub tokens: Tokens,
    bootstrap: Arc<Bootstrap>,
    /// Answers other nodes. The dispatcher holds only a weak reference.
    services: Arc<Services>,

    // Reports.
    pub observer: Arc<Observer>,
    pub reporter: Arc<Reporter>,

    // This run of the node.
    pub replica: Arc<Replica>,
    opening: Opening,
    /// The servers for HTTP and for other processes. Shutdown stops them first, while the node can
    /// still complete their requests.
    pub servers: Tasks,
    /// Tasks that use the node without keeping it open. Shutdown stops them before Raft.
    clients: Tasks,
    suspension: Suspension,
    /// The number of open handles.
    handles: AtomicUsize,
}

/// How the node was opened.
#[derive(Clone)]
struct Opening {
    /// As the caller has passed it.
    config: Config,
    /// The directory belonged to no cluster.
    was_new: bool,
    restored: Option<Restored>,
}

impl ClusterCore {
    /// Starts the node in `directory`, and returns when it has joined and can serve requests.
    ///
    /// Closes everything again on failure, or if `abandoned` completes first. The caller must poll
    /// this future to completion.
    pub async fn open(
        config: &Config,
        directory: DataDirectory,
        http_url: Option<String>,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> Result<Arc<ClusterCore>> {
        quorumlite_sqlite::initialize()?;
        let stored = StoredIdentity::read(directory.path()).ok().flatten();
        let was_new = stored.is_none_or(|identity| identity.cluster_id.is_none());
        let opening = Opening { config: config.clone(), was_new, restored: None };
        let mut config = config.clone();
        let waiting_since = env::now();
        refuse_if_claimed(&directory, &config, Arc::new(Dispatcher::default())).await?;
        let deadline = deadline + env::since(waiting_since);
        let begun = env::now();
        config.inspected = ImportFile::inspect(config.import_file.clone(), &config.dir).await?;
        let config = &config;
        // Time spent reading or loading a file does not count towards the deadline.
        let is_filled = config.has_initial_data();
        let extended = || if is_filled { deadline + env::since(begun) } else { deadline };
        let archive = backup::service::prepare(config.backups.as_ref()).await?;
        let given = config.clone();
        let directory = blocking(move || {
            sign_out::finish_interrupted(&directory)?;
            remove_unfinished(&directory, &given)?;
            Ok(directory)
        })
        .await?;
        let directory = Arc::new(directory);
        let mut abandoned = std::pin::pin!(abandoned);
        if config.has_initial_data() && !config.peers.is_empty() {
            clear_interrupted(&directory).await?;
            let shared = directory.clone();
            let url = http_url.clone();
            let store = archive.clone();
            let opening = opening.clone();
            match Self::start(config, shared, url, store, opening, extended(), abandoned.as_mut())
                .await
            {
                Err(e) if e.code() == ErrorCode::ConfigRestore => {
                    clear_first_peer(&directory).await?
                }
                started => return started,
            }
        }
        let restored = restore(&directory, config, abandoned.as_mut()).await?;
        if config.import_file.is_some() {
            let directory = directory.clone();
            let config = config.clone();
            blocking(move || import(&directory, &config)).await?;
        }
        let deadline = extended();
        let mut config = config.clone();
        config.restore = None;
        let opening = Opening { restored, ..opening };
        Self::start(&config, directory, http_url, archive, opening, deadline, abandoned).await
    }

    /// Transfers leadership, and closes all sockets to other nodes until [`ClusterCore::resume`].
    pub async fn suspend(&self) {
        self.suspension.suspend(&self.replica, &self.services.read_lease).await;
    }

    /// Listens again, and contacts the other nodes in the background.
    pub async fn resume(&self) {
        self.suspension.resume(&self.replica, &self.peers).await;
    }

    /// Completes once the node is not suspended, or has shut down. Does not keep it alive.
    pub fn resumed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.replica.client.resumed()
    }

    /// The backup from which the directory was restored when it was opened.
    pub fn restored(&self) -> Option<&Restored> {
        self.opening.restored.as_ref()
    }

    /// The counters of the node's metrics.
    pub fn counters(&self) -> &Arc<Counters> {
        &self.databases.links.counters
    }

    /// Whether this node created its cluster.
    pub fn is_founder(&self) -> bool {
        self.replica.identity.is_bootstrap_node()
    }

    /// The [`Config::shared_digests`] of the options with which this node runs.
    pub fn option_digests(&self) -> Vec<(&'static str, Vec<u8>)> {
        self.opening.config.shared_digests(self.opening.was_new && self.is_founder())
    }

    /// The port on which other nodes connect, or 0.
    pub fn port(&self) -> u16 {
        self.replica.server.as_ref().map_or(0, |server| server.local_addr().port())
    }

    /// How many handles use this node.
    pub fn handles(&self) -> usize {
        self.handles.load(Ordering::Acquire)
    }

    /// Registers a handle.
    pub fn add_handle(&self) {
        self.handles.fetch_add(1, Ordering::AcqRel);
    }

    /// Unregisters a handle. Returns true for the last one, which must call `shutdown`.
    pub fn drop_handle(&self) -> bool {
        self.handles.fetch_sub(1, Ordering::AcqRel) == 1
    }

    /// Transfers leadership if only one handle is left.
    pub async fn step_down_if_last(&self) {
        if self.handles.load(Ordering::Acquire) == 1 {
            self.consensus.leadership.step_down().await;
        }
    }

    /// Stops all components and unlocks the directory. Idempotent and bounded in time.
    pub async fn shutdown(&self) {
        self.servers.cancel();
        self.servers.tracker.wait().await;
        self.outbox.stop().await;
        self.databases.pending_writes.close().await;
        self.reads.pool.close();
        self.writes.executor.stop().await;
        self.databases.stop().await;
        let _no_lease = self.services.read_lease.give_up().await;
        self.replica.memory().read_lease.clear();
        if !self.replica.mark_closed() {
            return;
        }
        self.suspension.end_announcement();
        self.clients.cancel();
        self.backups.stop().await;
        tokio::join!(self.consensus.leadership.step_down(), self.clients.tracker.wait());
        self.reporter.record_end().await;

        if let Some(server) = &self.replica.server {
            server.shutdown().await;
        }
        self.consensus.shutdown().await;
        self.replica.client.shutdown().await;
        self.consensus.store().close_memory();
        // A copy that was made while the node ran must differ from the files that it leaves.
        if self.replica.address.is_some() && self.replica.identity.cluster_id().is_some() {
            _ = env::timeout(SAVE_TIMEOUT, self.replica.identity.save_home()).await;
        }
        self.replica.identity.release();
    }

    /// A directory that is open in this process can be opened again only as the same node.
    ///
    /// # Errors
    /// `CONFIG_IN_USE` if an option would be ignored.
    pub fn check_same(&self, config: &Config) -> Result<()> {
        let mut unmet = config.unmet_options(&self.option_digests());
        // The addresses were compared when this process became a client.
        if self.opening.config.takeover.is_some() || config.takeover.is_some() {
            unmet.retain(|option| !config.is_seed(option));
        }
        if config.node_id.as_deref().is_some_and(|id| id != self.replica.node_id()) {
            unmet.push("node_id");
        }
        if unmet.is_empty() { Ok(()) } else { Err(config.options_in_use("this process", &unmet)) }
    }
}
