//! [`ClusterCore`]: connects the components of a node, and orders their start and shutdown.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use quorumlite_base::address::split_address;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::events::Events;
use quorumlite_base::metrics::Counters;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::Pool;
use quorumlite_transport::local_network::{Announcement, announce};
use quorumlite_transport::{Client, Local, Server, Tls};
use quorumlite_vfs::Mount;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::backup;
use crate::backup::service::BackupService;
use crate::bootstrap::context::Bootstrap;
use crate::bootstrap::import::{accept_import, import};
use crate::bootstrap::initialize::remove_unfinished;
use crate::bootstrap::rejoin::Rejoin;
use crate::bootstrap::restore::{begin_timeline, clear_first_peer, clear_interrupted, restore};
use crate::config::Config;
use crate::config::http_options::HttpOptions;
use crate::databases::Databases;
use crate::devices::dial_out::follower;
use crate::devices::dial_out::source::Source;
use crate::devices::outbox::Outbox;
use crate::devices::{DeviceAccess, Tokens};
use crate::directory::DataDirectory;
use crate::dispatch::{Dispatcher, Services};
use crate::feeds::webhooks::Webhooks;
use crate::health::observer::{self, Observer};
use crate::health::repair::Repair;
use crate::health::resignation::Resignation;
use crate::health::status::{self, Reporter};
use crate::health::{fenced_locks, network_check, space};
use crate::identity::load_identity;
use crate::import_file::ImportFile;
use crate::membership::feature_versions::{self, VersionUpgrade};
use crate::membership::service::MembershipService;
use crate::membership::{removal, voter_manager};
use crate::peers::Peers;
use crate::proto::LeaderOptions;
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::failover::Failover;
use crate::routing::leader::Router;
use crate::routing::read_lease::ReadLeaseKeeper;
use crate::routing::reads::Reads;
use crate::routing::request_id::RequestIds;
use crate::writes::Writes;
use quorumlite_archive::Restored;
use quorumlite_consensus::{Consensus, Options, Timing};

/// How long suspending waits until this node has applied its own writes.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts, owns and stops the components of one open data directory.
///
/// Background tasks hold weak references to their components, so they do not keep the node alive.
/// The backup task is the exception: [`ClusterCore::shutdown`] waits for it.
pub struct ClusterCore {
    pub consensus: Arc<Consensus>,
    pub peers: Arc<Peers>,
    pub writes: Arc<Writes>,
    pub outbox: Arc<Outbox>,
    pub reads: Arc<Reads>,
    pub databases: Arc<Databases>,
    pub membership: Arc<MembershipService>,
    pub upgrade: Arc<VersionUpgrade>,
    pub observer: Arc<Observer>,
    pub reporter: Arc<Reporter>,
    pub counters: Arc<Counters>,
    pub backups: Arc<BackupService>,
    pub tokens: Tokens,
    read_lease: Arc<ReadLeaseKeeper>,
    bootstrap: Arc<Bootstrap>,
    /// The dispatcher holds only a weak reference.
    _services: Arc<Services>,
    pub replica: Arc<Replica>,
    listen: Option<String>,
    http: HttpOptions,
    is_takeover: bool,
    /// The backup from which the directory was restored when it was opened.
    pub restored: Option<Restored>,
    /// Tasks that use the node without keeping it open. Shutdown cancels `stop_clients` and waits for
    /// them before it stops Raft.
    pub client_tasks: TaskTracker,
    pub stop_clients: CancellationToken,
    /// The servers for HTTP and for other processes. Shutdown cancels `stop_servers` and waits for
    /// them first, while the node can still complete their requests.
    pub server_tasks: TaskTracker,
    pub stop_servers: CancellationToken,
    /// The number of open handles.
    handles: AtomicUsize,
    /// This node's announcement on the local network.
    announcement: Mutex<Option<Announcement>>,
    announces: bool,
    /// Keeps calls of `suspend` and `resume` in order.
    lifecycle: tokio::sync::Mutex<()>,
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
        let mut config = config.clone();
        let begun = env::now();
        config.inspected = ImportFile::inspect(config.import_file.clone(), &config.dir).await?;
        let config = &config;
        // Time spent reading or loading a file does not count towards the deadline.
        let is_filled = config.has_initial_data();
        let extended = || if is_filled { deadline + env::since(begun) } else { deadline };
        let archive = backup::service::prepare(config.backups.as_ref()).await?;
        let given = config.clone();
        let directory =
            blocking(move || remove_unfinished(&directory, &given).map(|()| directory)).await?;
        let directory = Arc::new(directory);
        let mut abandoned = std::pin::pin!(abandoned);
        if config.has_initial_data() && !config.peers.is_empty() {
            clear_interrupted(&directory).await?;
            let shared = directory.clone();
            let url = http_url.clone();
            let store = archive.clone();
            match Self::start(config, shared, url, store, None, extended(), abandoned.as_mut())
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
        Self::start(&config, directory, http_url, archive, restored, deadline, abandoned).await
    }

    async fn start(
        config: &Config,
        directory: Arc<DataDirectory>,
        http_url: Option<String>,
        archive: Option<backup::service::Destination>,
        restored: Option<Restored>,
        deadline: Instant,
        mut abandoned: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Arc<ClusterCore>> {
        if let Some((store, _)) = &archive {
            begin_timeline(&directory, store).await?;
        }
        let request_ids = RequestIds::new()?;
        let pool = Pool::new(Mount::open(directory.path())?);
        let identity = Arc::new(load_identity(config, &directory, request_ids.instance())?);
        let tls = Tls::from_config(&config.security()?)?;
        let local: Arc<dyn Local> = identity.clone();
        let timing = Timing::new(config.failure_timeout);
        let client = Client::with_limits(tls.clone(), local.clone(), timing.connection_limits());
        let dispatcher = Arc::new(Dispatcher::default());
        let (server, address) = match &config.cluster_bind_address() {
            None => (None, None),
            Some(listen) => {
                let handler = dispatcher.clone();
                let limits = timing.connection_limits();
                let server =
                    Server::bind_with_limits(listen, tls.clone(), local, handler, limits).await?;
                let address = advertised(config, listen, server.local_addr().port());
                (Some(server), Some(address))
            }
        };
        let events = Events::default();
        let options = Options {
            max_log_bytes: config.max_log_bytes,
            feature_versions: config.feature_versions(),
            pretended_clock_us: config.pretended_clock_us,
            is_dial_out: config.is_dial_out(),
            timing,
        };
        let rejoin = Rejoin::new(directory.path(), &identity, config);
        let node_id = identity.node_id();
        let start = || {
            Consensus::start(
                directory.path(),
                &node_id,
                identity.directory_id(),
                options.clone(),
                client.clone(),
                identity.addresses(),
                events.clone(),
            )
        };
        let consensus = rejoin.start(start, &client, deadline, abandoned.as_mut()).await;
        let entering = rejoin.options(config);
        let consensus = match consensus {
            Ok(consensus) => Arc::new(consensus),
            Err(e) => {
                client.shutdown().await;
                if let Some(server) = server {
                    server.shutdown().await;
                }
                return Err(e);
            }
        };
        // From here on only the identity holds the directory lock, so that shutdown releases it.
        drop(directory);

        let replica = Replica::new(
            identity,
            client,
            consensus.clone(),
            server,
            address,
            config.max_database_bytes,
        );
        if config.takeover.is_none() {
            // The last run may have had another history.
            replica.memory().session_index.store(0, Ordering::Release);
        }
        let peers = Peers::new(&replica, http_url, LeaderOptions::of(config));
        let router = Router::new(&replica, &peers);
        let read_lease = ReadLeaseKeeper::new(&replica);
        let reads = Reads::new(&replica, &router, &read_lease, pool);
        let acknowledger = Acknowledger::new(&router, &read_lease);
        let databases = Databases::new(&replica, &peers, &reads, &acknowledger, config);
        let counters = databases.sessions.counters.clone();
        let writes = Writes::new(&replica, &peers, &databases, &acknowledger, request_ids);
        let outbox = Outbox::new(&replica, &writes, events.clone(), config.dir());
        let membership = MembershipService::new(&replica, &peers, &router);
        let upgrade = VersionUpgrade::new(&replica, &peers, config.peers.clone());
        let observer = Observer::new(&replica, &peers, events.clone(), counters.clone());
        let client_tasks = TaskTracker::new();
        let stop_clients = CancellationToken::new();
        // A node can be elected, and have a fault, before it has finished opening.
        let resignation = Resignation::start(&peers, &writes, &client_tasks, &stop_clients);
        let repair = Repair::new(&consensus, &observer, &resignation);
        let backups = BackupService::new(&replica, &peers, events);
        let webhooks = Webhooks::new(&replica, &writes, &config.webhooks);
        let reporter = Reporter::new(
            &replica, &peers, &observer, &repair, &backups, &writes, &webhooks, &databases,
        );
        let bootstrap = Arc::new(Bootstrap {
            consensus: consensus.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            membership: membership.clone(),
            upgrade: upgrade.clone(),
            replica: replica.clone(),
        });
        let source = Source::new(&replica, &reads);
        let services = Arc::new(Services {
            router,
            source: source.clone(),
            databases: databases.clone(),
            devices: DeviceAccess::new(&replica),
            failover: Failover::new(&replica),
            consensus: consensus.clone(),
            peers: peers.clone(),
            writes: writes.clone(),
            reads: reads.clone(),
            read_lease: read_lease.clone(),
            acknowledger,
            membership: membership.clone(),
            backups: backups.clone(),

            replica: replica.clone(),
        });
        dispatcher.connect(Arc::downgrade(&services));
        let core = Arc::new(ClusterCore {
            tokens: Tokens { replica: replica.clone(), writes: writes.clone(), tls },
            consensus,
            peers,
            writes,
            outbox,
            reads,
            databases,
            membership,
            upgrade,
            observer,
            reporter,
            counters,
            backups,
            read_lease,
            bootstrap,
            _services: services,
            replica,
            listen: config.listen.clone(),
            http: config.http.clone(),
            is_takeover: config.takeover.is_some(),
            restored,
            client_tasks,
            stop_clients,
            server_tasks: TaskTracker::new(),
            stop_servers: CancellationToken::new(),
            handles: AtomicUsize::new(0),
            announcement: Mutex::new(None),
            announces: config.announce,
            lifecycle: tokio::sync::Mutex::default(),
        });

        tracing::info_span!("cluster", node = core.replica.node_id())
            .in_scope(|| space::start(&core.observer, &resignation, core.stop_clients.clone()));
        let tasks = &core.client_tasks;
        let stop = &core.stop_clients;
        let enter = async {
            if let Some(uplink) = &core.replica.uplink {
                return follower::enter(
                    &core.replica,
                    uplink,
                    &core.observer,
                    (tasks, stop),
                    &entering,
                    deadline,
                )
                .await;
            }
            // Catching up may need pages from another member.
            repair.start(tasks, stop);
            source.start(tasks, stop);
            core.bootstrap.enter_cluster(&entering, deadline).await
        };
        let entered = tokio::select! {
            entered = enter => entered,
            () = abandoned => Err(Error::closed()),
        };
        let accept =
            |()| config.inspected.iter().try_for_each(|file| accept_import(file, &core.replica));
        match entered.and_then(accept) {
            Ok(()) => {
                rejoin.finish(&core.consensus).await;
                core.replica.identity.set_address(core.replica.address.clone());
                core.upgrade.publish_feature_version();
                if config.announce {
                    core.announce().await;
                }
                tracing::info_span!("cluster", node = core.replica.node_id()).in_scope(|| {
                    core.bootstrap.publish_address_later(config);
                    backup::shipper::start(&core.backups, archive);
                    if core.replica.server.is_some() {
                        backup::watch::start(&core.backups);
                        observer::start_polling(&core.observer);
                        network_check::start(
                            &core.peers,
                            &core.databases.write_locks.lease_table,
                            &resignation,
                            &core.client_tasks,
                            &core.stop_clients,
                        );
                        fenced_locks::start(&core.peers, &core.writes);
                        removal::start(&core.membership);
                        voter_manager::start(&core.membership);
                        feature_versions::start(&core.upgrade);
                        if config.read_leases {
                            core.read_lease.start(&core.client_tasks, &core.stop_clients);
                        }
                    }
                    observer::start(&core.observer);
                    status::start(&core.reporter);
                    core.databases.start(config, &core.client_tasks, &core.stop_clients);
                    core.outbox.start();
                    webhooks.start(&core.client_tasks, &core.stop_clients);
                });
                Ok(core)
            }
            Err(e) => {
                core.shutdown().await;
                Err(e)
            }
        }
    }

    /// Announces this node on the local network. A failure is only logged, because others may know
    /// the address already.
    async fn announce(&self) {
        match announce(self.replica.address().unwrap_or_default()).await {
            Ok(announcement) => *self.announcement.lock() = Some(announcement),
            Err(error) => tracing::warn!(%error, "cannot announce this node on the local network"),
        }
    }

    /// Transfers leadership, and closes all sockets to other nodes until [`ClusterCore::resume`].
    pub async fn suspend(&self) {
        let _ordered = self.lifecycle.lock().await;
        let _no_lease = self.read_lease.give_up().await;
        let deadline = env::now() + SUSPEND_TIMEOUT;
        self.consensus.leadership.step_down().await;
        // A write returns before this node has applied it, and local reads would wait for it until `resume`.
        if !self.replica.client.is_suspended() {
            let written = self.replica.memory().session_index.load(Ordering::Acquire);
            _ = self.replica.wait_applied(written, deadline).await;
        }
        self.announcement.lock().take();
        // Both take effect at the first poll, so a cancelled call leaves no mixed state.
        let server = self.replica.server.as_ref().map(|server| server.set_suspended(true));
        tokio::join!(self.replica.client.suspend(), OptionFuture::from(server));
        self.consensus.service.forget_leader();
    }

    /// Listens again, and contacts the other nodes in the background.
    pub async fn resume(&self) {
        let _ordered = self.lifecycle.lock().await;
        self.replica.client.resume();
        if let Some(server) = &self.replica.server {
            server.set_suspended(false).await;
        }
        self.peers.poll_soon();
        if self.announces && self.announcement.lock().is_none() {
            self.announce().await;
        }
    }

    /// Completes once the node is not suspended, or has shut down. Does not keep it alive.
    pub fn resumed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.replica.client.resumed()
    }

    /// Whether this node created its cluster.
    pub fn is_founder(&self) -> bool {
        self.replica.identity.is_bootstrap_node()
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
        self.stop_servers.cancel();
        self.server_tasks.close();
        self.server_tasks.wait().await;
        self.reads.pool.close();
        self.writes.executor.stop().await;
        self.databases.stop().await;
        let _no_lease = self.read_lease.give_up().await;
        self.replica.memory().read_lease.clear();
        if !self.replica.mark_closed() {
            return;
        }
        self.announcement.lock().take();
        self.stop_clients.cancel();
        self.client_tasks.close();
        self.outbox.stop().await;
        self.backups.stop().await;
        tokio::join!(self.consensus.leadership.step_down(), self.client_tasks.wait());
        self.reporter.record_end().await;

        if let Some(server) = &self.replica.server {
            server.shutdown().await;
        }
        self.consensus.shutdown().await;
        self.replica.client.shutdown().await;
        self.consensus.store().close_memory();
        self.replica.identity.release();
    }

    /// A directory that is open in this process can be opened again only as the same node.
    pub fn check_same(&self, config: &Config) -> Result<()> {
        let wanted = config.parsed_token()?.map(|token| token.credential.key_hash());
        if wanted != self.replica.identity.token().map(|token| token.credential.key_hash()) {
            config.refuse_token()?;
        }
        let same_node = config.node_id.as_deref().is_none_or(|id| id == self.replica.node_id());
        let same_options = config.listen == self.listen
            && (!config.is_dial_out() || self.replica.is_dial_out())
            && (config.http.address.is_none() || config.http == self.http);
        // Options that worked while this process was a client must keep working.
        if same_node && (same_options || self.is_takeover || config.takeover.is_some()) {
            return Ok(());
        }
        Err(Error::new(
            ErrorCode::ConfigInUse,
            format!(
                "{} is already open in this process with a different node_id, listen or \
                 HTTP option; close it first, or open it with the same options",
                config.dir().display()
            ),
        ))
    }
}

/// The address that others dial; a `listen` on port 0 is known only after binding.
fn advertised(config: &Config, listen: &str, port: u16) -> String {
    match (&config.advertise, split_address(listen)) {
        (Some(address), _) => address.clone(),
        (None, Some((host, 0))) if host.contains(':') => format!("[{host}]:{port}"),
        (None, Some((host, 0))) => format!("{host}:{port}"),
        (None, _) => listen.to_owned(),
    }
}
