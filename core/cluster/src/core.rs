//! [`ClusterCore`]: connects the components of a node, and orders their start and shutdown.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::address::split_address;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::events::Events;
use quorumlite_base::metrics::{Counters, Recorded};
use quorumlite_base::sync::Mutex;
use quorumlite_transport::local_network::{Announcement, announce};
use quorumlite_transport::{Build, Client, Local, Server, Tls};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::archive::Restored;
use crate::bootstrap::boot::{STAGING_DIR, boot};
use crate::bootstrap::restore::restore;
use crate::config::Config;
use crate::consensus::{Consensus, ReadBarrier};
use crate::directory::{DataDirectory, hex};
use crate::identity::{Identity, load_identity};
use crate::maintenance::backups::BackupService;
use crate::maintenance::observer::Observed;
use crate::maintenance::peers::Peers;
use crate::maintenance::replica_check::ReplicaCheck;
use crate::maintenance::{backups, observer, peers, replica_check, status, watchdog};
use crate::membership::removal::Removal;
use crate::membership::{levels, removal, voter_manager};
use crate::routing::dispatch::Dispatcher;
use crate::routing::forwarded_reads::ForwardedReads;
use crate::routing::request_id::RequestIds;
use crate::routing::reservations::Reservations;

/// How long one round of the read barrier may take before its readers try again.
const BARRIER_ROUND: Duration = Duration::from_secs(4);

/// One open data directory.
pub struct ClusterCore {
    pub(super) identity: Arc<Identity>,
    pub(super) client: Client,
    pub consensus: Consensus,
    pub(super) request_ids: Arc<RequestIds>,
    pub(crate) barrier: ReadBarrier,
    pub(super) server: Option<Server>,
    pub(super) listen: Option<String>,
    pub(super) address: Option<String>,
    /// The addresses in `peers`.
    pub(super) initial_peers: Vec<String>,
    pub(crate) replica_check: ReplicaCheck,
    pub(super) backups: BackupService,
    /// What the directory was filled with when it was opened.
    pub restored: Option<Restored>,
    pub(super) forwarded_reads: Arc<ForwardedReads>,
    pub(super) peers: Peers,
    pub(super) events: Events,
    pub(super) observed: Mutex<Observed>,
    pub counters: Counters,
    pub(super) recorded: Mutex<Recorded>,
    pub(super) removal: Removal,
    /// What was known to be committed when this node opened without having applied it: reads wait for that, but those
    /// at `none`. 0 if it had.
    pub replay_target: AtomicU64,
    pub(super) reservations: Arc<Reservations>,
    /// What the node was opened on.
    pub(super) runtime: env::Spawner,
    /// Whether is being looked what became of the leader.
    pub(super) probing: AtomicBool,
    /// Tasks that use the node and do not keep it open. They end once they are `dismissed`, before anything else does.
    pub guests: TaskTracker,
    pub dismissed: CancellationToken,
    admitted: AtomicBool,
    closed: AtomicBool,
    /// Handles that were opened and not closed.
    handles: AtomicUsize,
    directory: Mutex<Option<Arc<DataDirectory>>>,
    /// What the local network is told of this node.
    announcement: Mutex<Option<Announcement>>,
}

impl ClusterCore {
    /// Opens the directory, and returns when the node has joined and can serve requests.
    ///
    /// Closes everything again on failure, or if `abandoned` completes first. The caller must poll
    /// this future to completion.
    pub async fn open(
        config: &Config,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> Result<Arc<ClusterCore>> {
        let begun = env::now();
        let backups = backups::prepare(config.backups.as_ref()).await?;
        let given = config.clone();
        let directory = blocking::run(move || {
            let directory = DataDirectory::open(&given.dir)?;
            boot(&directory, &given).map(|()| directory)
        });
        let directory = directory.await.map_err(|e| Error::closed().with_source(e))??;
        let directory = Arc::new(directory);
        let mut abandoned = std::pin::pin!(abandoned);
        let restored = restore(&directory, config, abandoned.as_mut()).await?;
        // Time spent loading a file does not count towards the deadline.
        let is_filled = config.boot.is_some() || config.restore.is_some();
        let deadline = if is_filled { deadline + env::since(begun) } else { deadline };
        let request_ids = RequestIds::new()?;
        let identity = Arc::new(load_identity(config, &directory, request_ids.instance())?);
        let tls = Tls::from_config(&config.security()?)?;
        let local: Arc<dyn Local> = identity.clone();
        let client = Client::new(tls.clone(), local.clone());
        let dispatcher = Arc::new(Dispatcher::default());
        let (server, address) = match &config.listen {
            None => (None, None),
            Some(listen) => {
                let server = Server::bind(listen, tls, local, dispatcher.clone()).await?;
                let address = advertised(config, listen, server.local_addr().port());
                (Some(server), Some(address))
            }
        };
        let events = Events::default();
        let consensus = Consensus::start(
            directory.path(),
            &identity.node_id(),
            identity.directory_id(),
            config,
            client.clone(),
            identity.addresses(),
            events.clone(),
        )
        .await;
        // Store the directory ID only after the log and the database carry it.
        let consensus = match consensus {
            Ok(consensus) => match identity.complete(consensus.directory_id()) {
                Ok(()) => Ok(consensus),
                Err(e) => {
                    consensus.shutdown().await;
                    Err(e)
                }
            },
            Err(e) => Err(e),
        };
        let consensus = match consensus {
            Ok(consensus) => consensus,
            Err(e) => {
                client.shutdown().await;
                if let Some(server) = server {
                    server.shutdown().await;
                }
                return Err(e);
            }
        };
        let admitted = AtomicBool::new(!consensus.is_fresh());
        let core = Arc::new_cyclic(|weak: &std::sync::Weak<ClusterCore>| {
            dispatcher.connect(weak.clone());
            let weak = weak.clone();
            let barrier = ReadBarrier::start(move || {
                let core = weak.upgrade();
                Box::pin(async move {
                    let core = core.ok_or_else(Error::closed)?;
                    core.read_index(env::now() + BARRIER_ROUND).await
                })
            });
            ClusterCore {
                identity,
                client,
                consensus,
                request_ids,
                barrier,
                server,
                listen: config.listen.clone(),
                address,
                initial_peers: config.peers.clone(),
                replica_check: ReplicaCheck::default(),
                backups: BackupService::default(),
                restored,
                forwarded_reads: Arc::default(),
                peers: Peers::default(),
                events,
                observed: Mutex::default(),
                counters: Counters::default(),
                recorded: Mutex::default(),
                removal: Removal::default(),
                replay_target: AtomicU64::new(0),
                reservations: Arc::default(),
                runtime: env::Spawner::current(),
                probing: AtomicBool::new(false),
                guests: TaskTracker::new(),
                dismissed: CancellationToken::new(),
                admitted,
                closed: AtomicBool::new(false),
                handles: AtomicUsize::new(0),
                directory: Mutex::new(Some(directory)),
                announcement: Mutex::new(None),
            }
        });
        // Start before catching up: a runaway command may be what blocks the replay.
        tracing::info_span!("cluster", node = core.node_id())
            .in_scope(|| watchdog::start(&core, config.runaway_after));
        let entered = tokio::select! {
            entered = core.enter_cluster(config, deadline) => entered,
            () = abandoned => Err(Error::closed()),
        };
        match entered {
            Ok(()) => {
                core.identity.set_address(core.address.clone());
                core.publish_level();
                if config.announce {
                    core.announce().await;
                }
                tracing::info_span!("cluster", node = core.node_id()).in_scope(|| {
                    core.publish_address_later(config);
                    replica_check::start(&core, config.check_interval);
                    if core.server.is_some() {
                        peers::start(&core);
                        removal::start(&core);
                        voter_manager::start(&core);
                        levels::start(&core);
                    }
                    observer::start(&core);
                    status::start(&core);
                    backups::start(&core, backups);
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
        match announce(self.address().unwrap_or_default()).await {
            Ok(announcement) => *self.announcement.lock() = Some(announcement),
            Err(error) => tracing::warn!(%error, "this node is not announced on the local network"),
        }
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

    pub(super) fn admitted(&self) -> bool {
        self.admitted.load(Ordering::Acquire)
    }

    /// The error of a member whose log is gone.
    pub(super) fn lost_log(&self) -> Error {
        self.directory.lock().as_ref().map_or_else(Error::closed, |directory| directory.lost_log())
    }

    pub(super) fn set_admitted(&self) {
        self.admitted.store(true, Ordering::Release);
        self.consensus.admit();
    }

    /// This node's id.
    pub fn node_id(&self) -> &str {
        self.consensus.node_id()
    }

    /// Where others reach this node.
    pub(super) fn own_address(&self) -> Option<String> {
        self.address.clone()
    }

    /// Whether the directory is still at the path where it was opened.
    pub fn is_in_place(&self) -> bool {
        self.directory.lock().as_ref().is_some_and(|directory| directory.is_in_place())
    }

    /// The folder for the temporary files of loads and backups. It is emptied when the node opens.
    pub fn staging_dir(&self) -> Result<PathBuf> {
        let directory = self.directory.lock();
        directory.as_ref().map(|d| d.path().join(STAGING_DIR)).ok_or_else(Error::closed)
    }

    /// The cluster's id in hexadecimal; empty before the node has one.
    pub fn cluster_id(&self) -> String {
        self.identity.cluster_id().as_ref().map(hex).unwrap_or_default()
    }

    /// The address at which other nodes reach this one.
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }

    /// What decides what commands do on this node.
    pub fn build(&self) -> Build {
        self.identity.build()
    }

    /// The last peer that was rejected, and why.
    pub fn last_refusal(&self) -> Option<String> {
        let (peer, why, _) = self.server.as_ref()?.last_refusal()?;
        Some(format!("{peer}: {why}"))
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
            self.consensus.step_down().await;
        }
    }

    /// Stops all components and unlocks the directory. Idempotent and bounded in time.
    pub async fn shutdown(&self) {
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        self.announcement.lock().take();
        self.dismissed.cancel();
        self.guests.close();
        self.backups.stop().await;
        tokio::join!(self.consensus.step_down(), self.guests.wait());
        self.record_end().await;
        self.forwarded_reads.close();
        if let Some(server) = &self.server {
            server.shutdown().await;
        }
        self.consensus.shutdown().await;
        self.client.shutdown().await;
        self.directory.lock().take();
        self.identity.release();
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
