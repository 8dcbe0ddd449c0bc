//! [`Backend`]: runs a handle's SQL in this process, and sends the rest of its calls to the node,
//! which may be in another one.

mod deferred;
mod outbox;
mod reads;
pub(crate) mod statement_hook;
mod writes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::Either;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_pages::MemoryGuard;
use quorumlite_sqlite::{Origin, Pool};
use quorumlite_system::Fence;
use quorumlite_vfs::Options;
use tokio_util::task::TaskTracker;

use self::deferred::Deferred;
use self::statement_hook::StatementHook;
use crate::handle::write_queue::WriteQueues;
use crate::ipc::client::RemoteNode;
use crate::local::LocalNode;

/// A handle on one database.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) opened: Opened,
    sql: Arc<Sql>,
}

/// How a handle was opened. That variant holds the handle's defaults and lifetime for good.
#[derive(Clone)]
pub(crate) enum Opened {
    Local(LocalNode),
    Remote(RemoteNode),
}

/// Where a new call runs. A takeover changes it from remote to local, and nothing changes it back.
pub(crate) enum Route<'a> {
    Local(&'a LocalNode),
    Remote(&'a RemoteNode),
}

/// What all SQL of a handle has in common.
#[derive(Clone)]
pub(crate) struct Sql {
    pub(crate) pool: Arc<Pool>,
    pub(crate) database: Arc<str>,
    /// Whether the caller has named the database, and not just taken the node's default.
    pub(crate) is_chosen: bool,
    pub(crate) origin: Origin,
    /// For the settings that a statement leaves unset.
    pub(crate) settings: ConnectionSettings,
    /// Set if the caller is part of the active instance of `quorumlite run`.
    pub(crate) fence: Option<Fence>,
    pub(crate) has_token: bool,
    /// See [`Config::offline_writes`](crate::Config::offline_writes).
    pub(crate) offline_writes: bool,
    /// Whether the handle was opened with a timeout, which then also applies to drivers.
    pub(crate) has_timeout: bool,
    /// The level that the handle was opened with, if any.
    pub(crate) consistency: Option<Consistency>,
    /// Its transactions may create the database.
    pub(crate) creates_database: bool,
    /// All databases of the handle share it.
    pub(crate) hook: Arc<StatementHook>,
    pub(crate) deferred: Arc<Deferred>,
}

/// Evaluates the same expression for both variants.
macro_rules! both {
    ($backend:expr, $node:ident => $value:expr) => {
        match &$backend.opened {
            Opened::Local($node) => $value,
            Opened::Remote($node) => $value,
        }
    };
}

impl Backend {
    /// A handle on the default database of a node in this process.
    pub(crate) fn local(node: LocalNode) -> Backend {
        let sql =
            Sql::new(node.pool(), &node.default_database(), node.settings(), node.has_token());
        Backend { opened: Opened::Local(node), sql }
    }

    /// A client's handle on the default database.
    pub(crate) fn remote(node: RemoteNode) -> Backend {
        let link = node.last_link();
        let sql = Sql::new(
            node.pool(),
            &link.owner().database,
            ConnectionSettings::from_bits(link.owner().settings),
            link.owner().has_token,
        );
        Backend { opened: Opened::Remote(node), sql }
    }

    /// The same handle with other rules for its SQL.
    pub(crate) fn with(mut self, change: impl FnOnce(&mut Sql)) -> Backend {
        change(Arc::make_mut(&mut self.sql));
        self
    }

    pub(crate) fn sql(&self) -> &Sql {
        &self.sql
    }

    /// The options of a connection whose user catches up before each snapshot.
    pub(crate) fn vfs_options(&self, timeout: Option<Duration>) -> Options {
        let timeout = self.timeout(timeout);
        let fence = self.sql.fence;
        Options { timeout, consistency: Consistency::None, fence }
    }

    pub(crate) fn route(&self) -> Route<'_> {
        match &self.opened {
            Opened::Local(node) => Route::Local(node),
            Opened::Remote(node) => node.promoted().map_or(Route::Remote(node), Route::Local),
        }
    }

    pub(crate) fn is_dial_out(&self) -> bool {
        match self.route() {
            Route::Local(node) => node.is_dial_out(),
            Route::Remote(node) => node.last_link().owner().is_dial_out,
        }
    }

    /// Whether both handles use one database of one node, and so share its write lock.
    pub(crate) fn has_same_database(&self, other: &Backend) -> bool {
        self.sql.database == other.sql.database
            && self.sql.pool.mount().dir() == other.sql.pool.mount().dir()
    }

    /// The IDs of the node and of its cluster.
    pub(crate) fn ids(&self) -> Result<(String, String)> {
        match self.route() {
            Route::Local(node) => {
                let replica = &node.core()?.replica;
                Ok((replica.node_id().to_owned(), replica.identity.cluster_hex()))
            }
            Route::Remote(node) => {
                let link = node.last_link();
                Ok((link.owner().node_id.clone(), link.owner().cluster_id.clone()))
            }
        }
    }

    /// Fails with `Closed` once the handle has started closing.
    pub(crate) fn check_open(&self) -> Result<()> {
        match &self.opened {
            Opened::Local(node) => node.core().map(drop),
            Opened::Remote(node) => node.check_open(),
        }
    }

    /// Fails with the cause if the node is in this process and has stopped.
    pub(crate) fn check_running(&self) -> Result<()> {
        match self.route() {
            Route::Local(node) => node.core()?.replica.check_running(),
            Route::Remote(_) => Ok(()),
        }
    }

    /// Cancelled when the handle starts closing.
    pub(crate) fn closing(&self) -> &Cancel {
        both!(self, node => node.closing())
    }

    /// A token that is cancelled with `other`, and when the handle starts closing.
    pub(crate) fn cancel_with(&self, other: &Option<Cancel>) -> Cancel {
        Cancel::child(std::iter::once(self.closing()).chain(other))
    }

    /// The work that closing waits for.
    pub(crate) fn writes(&self) -> &TaskTracker {
        both!(self, node => node.writes())
    }

    pub(crate) fn runtime(&self) -> &env::Spawner {
        both!(self, node => node.runtime())
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        both!(self, node => node.timeout(timeout))
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    /// A handle keeps its queue after a takeover, which preserves the order of its writes.
    pub(crate) fn queue(&self) -> &Arc<WriteQueues> {
        both!(self, node => node.queue())
    }

    /// The level of reads that specify none, also those of drivers. Programs written for SQLite
    /// expect to see every acknowledged write, but a dial-out replica must read without a network.
    pub(crate) fn consistency(&self) -> Consistency {
        match self.sql.consistency.or(self.sql.pool.mount().environment().consistency) {
            Some(level) => level,
            None if self.is_dial_out() => Consistency::Session,
            None => Consistency::Acknowledged,
        }
    }

    fn shared(&self) -> MemoryGuard {
        both!(self, node => node.shared())
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        match &self.opened {
            Opened::Local(node) => Either::Left(node.close()),
            Opened::Remote(node) => Either::Right(node.close()),
        }
    }
}

impl Sql {
    /// Whether transactions never take the write lock.
    pub(crate) fn is_always_optimistic(&self) -> bool {
        self.has_token || self.offline_writes
    }

    fn new(
        pool: &Arc<Pool>,
        database: &str,
        settings: ConnectionSettings,
        has_token: bool,
    ) -> Arc<Sql> {
        let pool = pool.clone();
        let database = database.into();
        let origin = Origin::Application;
        Arc::new(Sql {
            pool,
            database,
            is_chosen: false,
            origin,
            settings,
            fence: None,
            has_token,
            offline_writes: false,
            has_timeout: false,
            consistency: None,
            creates_database: false,
            hook: Arc::default(),
            deferred: Arc::default(),
        })
    }
}
