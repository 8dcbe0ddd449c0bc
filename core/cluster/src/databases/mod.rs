//! [`Databases`]: replicates the application's own SQLite files as pages.
//!
//! Each SQLite connection, in any process, has a [`session`] here. To write, it takes the database's
//! write lock from this node's queue ([`locks`]), for which the node needs a lease from the leader
//! ([`leases`], [`lease_table`]). Its commit goes to the leader ([`commits`]), which checks it and
//! appends it ([`decider`]). Every node then applies it to its own file. [`files`] adopts new files and
//! repairs damaged ones.

mod commits;
mod decider;
mod files;
mod lease_table;
mod leases;
mod locks;
mod session;
mod socket;

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::read_lease::ReadLease;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::store::Store;
use quorumlite_sqlite::Fence;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

pub(crate) use self::decider::Decider;
pub(crate) use self::lease_table::LeaseTable;
use self::locks::Locks;
use crate::config::Config;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::reads::Reads;
use crate::routing::writes::Writes;

/// If `quorumlite run` has not connected after this long, the node runs without it.
const SUPERVISOR_DELAY: Duration = Duration::from_secs(10);

/// The databases of one node.
pub struct Databases {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    writes: Arc<Writes>,
    store: Arc<Store>,
    locks: Arc<Locks>,
    pub(crate) decider: Arc<Decider>,
    pub(crate) lease_table: LeaseTable,
    /// The fence of each `quorumlite run` whose application is the active instance on this machine.
    active: Mutex<Vec<Option<Fence>>>,
    /// Exists until `quorumlite run` has had time to adopt the files that were there at the start.
    first_adoption: Mutex<Option<Arc<()>>>,
    /// Why this node's last commit has failed, if it has.
    commit_error: Mutex<Option<Error>>,
    /// The timeout of work that no connection has asked for.
    timeout: Duration,
    /// The sessions, which end before the node's other tasks.
    sessions: (TaskTracker, CancellationToken),
}

impl Databases {
    pub(crate) fn new(
        (replica, peers): (&Arc<Replica>, &Arc<Peers>),
        (reads, writes): (&Arc<Reads>, &Arc<Writes>),
        config: &Config,
    ) -> Arc<Databases> {
        let store = replica.consensus.store().clone();
        let is_alone = replica.server.is_none() && !replica.is_dial_out();
        let first_adoption = (!store.places().is_empty()).then(Arc::default);
        *peers.adoption.lock() = first_adoption.as_ref().map(Arc::downgrade).unwrap_or_default();
        Arc::new(Databases {
            replica: replica.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            writes: writes.clone(),
            locks: Locks::new(store.clone(), !is_alone),
            decider: Decider::new(replica, writes, config.max_database_bytes),
            lease_table: LeaseTable::new(replica),
            store,
            active: Mutex::default(),
            first_adoption: Mutex::new(first_adoption),
            commit_error: Mutex::default(),
            timeout: config.timeout,
            sessions: Default::default(),
        })
    }

    /// Starts serving connections, and the background work. The node must have caught up with its log.
    pub(crate) fn start(
        self: &Arc<Self>,
        config: &Config,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let (this, scrub_interval) = (self.clone(), config.check_interval);
        let work = async move {
            tokio::join!(
                this.keep_leases(),
                this.keep_syncing(),
                async {
                    env::sleep(SUPERVISOR_DELAY).await;
                    this.first_adoption.lock().take();
                },
                this.keep_checking(scrub_interval)
            )
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(work).in_current_span());
        if self.store.places().is_empty() {
            return;
        }
        if !self.locks.needs_lease {
            // No other node can commit, so connections may read even while this process is gone.
            let index = self.replica.consensus.commit_index();
            self.replica.read_lease().renew(index, ReadLease::now() + env::FOREVER);
        }
        if config.socket {
            self.listen();
        }
    }

    /// Ends the sessions, after their commits have been answered.
    pub(crate) async fn stop(&self) {
        let (tasks, stop) = &self.sessions;
        stop.cancel();
        tasks.close();
        tasks.wait().await;
        self.release_leases().await;
    }

    /// See `Status::commit_error`.
    pub(crate) fn commit_error(&self) -> Option<String> {
        self.commit_error.lock().as_ref().map(|error| error.message().to_owned())
    }

    /// See `Status::database_warning`.
    pub(crate) fn warning(&self) -> Option<String> {
        let (problems, places) = (self.store.problems(), self.store.places());
        if let Some((_, error)) = problems.first() {
            let others = if problems.len() > 1 { " Other databases have problems too" } else { "" };
            let full =
                self.store.full_folder().map_or("", |_| " Its disk is full: free some space.");
            return Some(format!("{}.{full}{others}", self.explain(error.clone()).message()));
        }
        let unplaced =
            (!places.is_empty()).then(|| self.store.find(|name| !places.has_place(name)));
        let unplaced = unplaced.flatten().map(|name| {
            format!(
                "the cluster has the database {name:?}, which no --database of this machine covers, so \
                 the application cannot find it here. Give all machines the same --database options, in \
                 the same order"
            )
        });
        unplaced.or_else(|| self.store.notice())
    }
}
