//! The start of a node in a directory that is ready: it opens the network, starts Raft, connects
//! the components, enters the cluster, and only then begins its background work.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::Events;
use quorumlite_consensus::{Consensus, Options, Timing};
use quorumlite_sqlite::Pool;
use quorumlite_transport::{Local, Tls};
use quorumlite_vfs::Mount;
use tracing::Span;

use super::network::Network;
use super::suspension::Suspension;
use super::tasks::Tasks;
use super::{ClusterCore, Opening};
use crate::backup;
use crate::backup::service::{BackupService, Destination};
use crate::bootstrap::claimed;
use crate::bootstrap::context::Bootstrap;
use crate::bootstrap::import::accept_import;
use crate::bootstrap::rejoin::Rejoin;
use crate::bootstrap::relocation::Relocation;
use crate::bootstrap::restore::begin_timeline;
use crate::config::Config;
use crate::databases::Databases;
use crate::devices::dial_out::follower;
use crate::devices::dial_out::source::Source;
use crate::devices::outbox::Outbox;
use crate::devices::{DeviceAccess, Tokens};
use crate::directory::DataDirectory;
use crate::dispatch::Services;
use crate::feeds::webhooks::Webhooks;
use crate::health::observer::{self, Observer};
use crate::health::resignation::Resignation;
use crate::health::status::{self, Reporter};
use crate::health::system_repair::SystemRepair;
use crate::health::{fenced_locks, network_check, space};
use crate::identity::{Identity, load_identity};
use crate::membership::feature_versions::{self, VersionUpgrade};
use crate::membership::service::MembershipService;
use crate::membership::{claims, removal, voter_manager};
use crate::peers::Peers;
use crate::peers::initial::InitialPeers;
use crate::pending_writes::PendingWrites;
use crate::proto::LeaderOptions;
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::failover::Failover;
use crate::routing::leader::Router;
use crate::routing::read_lease::ReadLeaseKeeper;
use crate::routing::reads::Reads;
use crate::routing::request_id::RequestIds;
use crate::writes::Writes;

/// A node whose components are connected, but which does not serve requests yet.
struct Starting {
    core: Arc<ClusterCore>,
    resignation: Resignation,
    repair: Arc<SystemRepair>,
    webhooks: Arc<Webhooks>,
}

impl ClusterCore {
    /// See [`ClusterCore::open`].
    pub(super) async fn start(
        config: &Config,
        directory: Arc<DataDirectory>,
        http_url: Option<String>,
        archive: Option<Destination>,
        opening: Opening,
        deadline: Instant,
        mut abandoned: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Arc<ClusterCore>> {
        if let Some((store, _)) = &archive {
            begin_timeline(&directory, store).await?;
        }
        let request_ids = RequestIds::new()?;
        let pool = Pool::new(Mount::open(directory.path())?, config.max_cache_bytes);
        let identity = Arc::new(load_identity(config, &directory, request_ids.instance())?);
        let network = Network::open(config, &identity).await?;

        let events = Events::default();
        let rejoin = Rejoin::new(directory.path(), &identity, config);
        let started = async {
            let rejoining = rejoin.resume().await?;
            // Raft dials the stored addresses and votes as soon as it has started.
            let address = network.address.as_deref();
            let relocation = Relocation::inspect(&identity, config, address, &rejoining).await?;
            let start = || start_consensus(config, &directory, &identity, &network, &events);
            let client = &network.client;
            let started = rejoin.start(start, &relocation, client, deadline, abandoned.as_mut());
            let consensus = started.await.map_err(|error| relocation.explain(error))?;
            Result::Ok((consensus, relocation))
        };
        let (consensus, relocation) = match started.await {
            Ok((consensus, relocation)) => (Arc::new(consensus), relocation),
            Err(error) => {
                network.close().await;
                return Err(error);
            }
        };
        let entry_options = rejoin.options(config);
        // From here on only the identity holds the directory lock, so that shutdown releases it.
        drop(directory);

        let Network { tls, client, server, address, dispatcher } = network;
        let replica =
            Replica::new(identity, client, consensus, server, address, config.max_database_bytes);
        if config.takeover.is_none() {
            // The last run may have had another history.
            replica.memory().session_index.store(0, Ordering::Release);
        }
        let services = create_services(config, replica, http_url, pool, request_ids, &events);
        let node = Starting::new(config, services, tls, &events, opening);
        dispatcher.connect(Arc::downgrade(&node.core.services));

        let enter = Box::pin(node.enter_cluster(&entry_options, deadline, abandoned));
        let is_takeover = config.takeover.is_some();
        let checked = node.core.backups.check_after(enter, archive.as_ref(), is_takeover);
        if let Err(error) = checked.await {
            node.core.shutdown().await;
            return Err(relocation.explain(error));
        }
        rejoin.finish(&node.core.consensus).await;
        relocation.finish(&node.core.replica).await;
        node.publish_presence().await;
        node.span().in_scope(|| node.start_background_work(config, archive));
        Ok(node.core)
    }
}

async fn start_consensus(
    config: &Config,
    directory: &DataDirectory,
    identity: &Identity,
    network: &Network,
    events: &Events,
) -> Result<Consensus> {
    let options = Options {
        max_log_bytes: config.max_log_bytes,
        feature_versions: config.feature_versions(),
        pretended_clock_us: config.pretended_clock_us,
        is_dial_out: config.is_dial_out(),
        timing: Timing::new(config.failure_timeout),
    };
    Consensus::start(
        directory.path(),
        &identity.node_id(),
        identity.directory_id(),
        options,
        network.client.clone(),
        identity.addresses(),
        events.clone(),
    )
    .await
}

/// Creates the components that other nodes can call, from the bottom up.
fn create_services(
    config: &Config,
    replica: Arc<Replica>,
    http_url: Option<String>,
    pool: Arc<Pool>,
    request_ids: Arc<RequestIds>,
    events: &Events,
) -> Arc<Services> {
    let peers = Peers::new(&replica, http_url, LeaderOptions::of(config), config.avoid_leadership);
    let router = Router::new(&replica, &peers);
    let read_lease = ReadLeaseKeeper::new(&replica);
    let pending_writes = PendingWrites::new(&replica, &pool, events);
    let reads = Reads::new(&replica, &router, &read_lease, pool);
    let acknowledger = Acknowledger::new(&router, &read_lease);
    let databases = Databases::new(&replica, &peers, &reads, &acknowledger, pending_writes, config);
    let writes = Writes::new(&replica, &peers, &databases, &acknowledger, request_ids);
    Arc::new(Services {
        membership: MembershipService::new(&replica, &peers, &router),
        backups: BackupService::new(&replica, &peers, events.clone()),
        source: Source::new(&replica, &reads, &writes),
        devices: DeviceAccess::new(&replica),
        failover: Failover::new(&replica),
        consensus: replica.consensus.clone(),
        peers,
        router,
        read_lease,
        reads,
        writes,
        acknowledger,
        databases,
        replica,
    })
}

impl Starting {
    /// Adds the components that only this node uses to its `services`.
    fn new(
        config: &Config,
        services: Arc<Services>,
        tls: Option<Arc<Tls>>,
        events: &Events,
        opening: Opening,
    ) -> Starting {
        let Services { replica, consensus, peers, reads, writes, databases, .. } = &*services;
        let Services { membership, backups, .. } = &*services;
        let outbox = Outbox::new(replica, writes, &databases.pending_writes);
        let upgrade = VersionUpgrade::new(replica, peers, InitialPeers::of(config));
        let counters = databases.links.counters.clone();
        let observer =
            Observer::new(replica, peers, events.clone(), counters, config.http_options());
        let clients = Tasks::default();
        // A node can be elected, and have a fault, before it has finished opening.
        let resignation = Resignation::start(peers, writes, &clients.tracker, &clients.stop);
        let repair = SystemRepair::new(consensus, &observer, &resignation);
        let webhooks = Webhooks::new(replica, writes, &config.webhooks);
        let reporter = Reporter::new(
            replica, peers, &observer, &repair, backups, writes, &webhooks, databases,
        );
        let bootstrap = Arc::new(Bootstrap {
            consensus: consensus.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            membership: membership.clone(),
            upgrade,
            replica: replica.clone(),
        });
        let core = Arc::new(ClusterCore {
            reads: reads.clone(),
            writes: writes.clone(),
            databases: databases.clone(),
            outbox,
            backups: backups.clone(),
            consensus: consensus.clone(),
            peers: peers.clone(),
            membership: membership.clone(),
            tokens: Tokens { replica: replica.clone(), writes: writes.clone(), tls },
            bootstrap,
            observer,
            reporter,
            replica: replica.clone(),
            opening,
            servers: Tasks::default(),
            clients,
            suspension: Suspension::new(config.announce),
            handles: AtomicUsize::new(0),
            services,
        });
        Starting { core, resignation, repair, webhooks }
    }

    fn span(&self) -> Span {
        tracing::info_span!("cluster", node = self.core.replica.node_id())
    }

    /// Creates, joins or returns to the cluster, and catches up with its log.
    async fn enter_cluster(
        &self,
        config: &Config,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> Result<()> {
        let core = &self.core;
        let Tasks { tracker, stop } = &core.clients;
        self.span().in_scope(|| space::start(&core.observer, &self.resignation, stop.clone()));
        let enter = async {
            core.databases.pending_writes.open().await?;
            if let Some(uplink) = &core.replica.uplink {
                let tasks = (tracker, stop);
                follower::enter(&core.replica, uplink, &core.observer, tasks, config, deadline)
                    .await
            } else {
                // Catching up may need pages from another member.
                self.repair.start(tracker, stop);
                core.services.source.clone().start(tracker, stop);
                core.databases.prepare_for_joins(tracker, stop);
                core.bootstrap.enter_cluster(config, deadline).await
            }
        };
        tokio::select! {
            entered = enter => entered?,
            () = abandoned => return Err(Error::closed()),
        }
        if let Some(file) = &config.inspected {
            accept_import(file, &core.replica)?;
        }
        Ok(())
    }

    /// Tells other nodes where this one is, and what it supports.
    async fn publish_presence(&self) {
        let replica = &self.core.replica;
        replica.identity.set_address(replica.address.clone());
        self.core.bootstrap.upgrade.publish_feature_version();
        self.core.suspension.announce(replica).await;
    }

    fn start_background_work(&self, config: &Config, archive: Option<Destination>) {
        let core = &self.core;
        let Tasks { tracker, stop } = &core.clients;
        core.bootstrap.publish_address_later(config);
        backup::shipper::start(&core.backups, archive);
        if core.replica.server.is_some() {
            self.start_work_among_members(config);
        }
        observer::start(&core.observer);
        status::start(&core.reporter);
        core.databases.start(config, tracker, stop);
        core.outbox.start();
        self.webhooks.start(tracker, stop);
    }

    /// Starts the work that only a node that listens has.
    fn start_work_among_members(&self, config: &Config) {
        let core = &self.core;
        let Tasks { tracker, stop } = &core.clients;
        core.replica.track_outages(tracker, stop);
        backup::watch::start(&core.backups);
        observer::start_polling(&core.observer);
        let lease_table = &core.databases.write_locks.lease_table;
        network_check::start(&core.peers, lease_table, &self.resignation, tracker, stop);
        fenced_locks::start(&core.peers, &core.writes);
        claims::start(&core.peers, tracker, stop);
        claimed::stop_when_claimed(&core.replica, config, tracker, stop);
        removal::start(&core.membership);
        voter_manager::start(&core.membership);
        feature_versions::start(&core.bootstrap.upgrade);
        if config.read_leases {
            core.services.read_lease.start(tracker, stop);
        }
    }
}
