//! [`Backend`]: runs a handle's SQL in this process, and sends the rest of its calls to the node,
//! which may be in another one.
//!
//! A call is a [`Request`]. [`access`] chooses its way, which is [`direct`] or the [`socket`], and
//! both end in [`answer`].

mod access;
mod answer;
mod deferred;
mod direct;
mod outbox;
mod reads;
mod request;
mod socket;
pub(crate) mod statement_hook;
mod writes;

use std::sync::Arc;
use std::time::{Duration, Instant};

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

use self::access::Access;
pub(crate) use self::answer::feeds::FeedReader;
pub(crate) use self::answer::supervisor::MOVE_PREFIX;
use self::deferred::Deferred;
pub(crate) use self::deferred::Start;
pub(crate) use self::request::Request;
use self::statement_hook::StatementHook;
use crate::handle::write_queue::WriteQueues;
use crate::ipc::client::RemoteNode;
use crate::local::LocalNode;

/// A handle on one database.
#[derive(Clone)]
pub(crate) struct Backend {
    /// How the handle was opened. That holds its defaults and its lifetime for good.
    opened: Arc<dyn Access>,
    sql: Arc<Sql>,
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

impl Backend {
    /// A handle on the default database of a node in this process.
    pub(crate) fn direct(node: LocalNode) -> Backend {
        let sql =
            Sql::new(node.pool(), &node.default_database(), node.settings(), node.has_token());
        Backend { opened: Arc::new(node), sql }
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
        Backend { opened: Arc::new(node), sql }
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

    pub(crate) fn is_dial_out(&self) -> bool {
        self.node().is_dial_out()
    }

    /// Whether both handles use one database of one node, and so share its write lock.
    pub(crate) fn has_same_database(&self, other: &Backend) -> bool {
        self.sql.database == other.sql.database
            && self.sql.pool.mount().dir() == other.sql.pool.mount().dir()
    }

    /// The IDs of the node and of its cluster.
    pub(crate) fn ids(&self) -> Result<(String, String)> {
        self.node().ids()
    }

    /// Fails with `Closed` once the handle has started closing.
    pub(crate) fn check_open(&self) -> Result<()> {
        self.opened.handle().check_open()
    }

    /// Fails with the cause if the node is in this process and has stopped.
    pub(crate) fn check_running(&self) -> Result<()> {
        self.local().map_or(Ok(()), |node| node.core()?.replica.check_running())
    }

    /// Cancelled when the handle starts closing.
    pub(crate) fn closing(&self) -> &Cancel {
        &self.opened.handle().closing
    }

    /// A token that is cancelled with `other`, and when the handle starts closing.
    pub(crate) fn cancel_with(&self, other: &Option<Cancel>) -> Cancel {
        Cancel::child(std::iter::once(self.closing()).chain(other))
    }

    /// The work that closing waits for.
    pub(crate) fn writes(&self) -> &TaskTracker {
        &self.opened.handle().writes
    }

    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.opened.handle().runtime
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        self.opened.handle().timeout(timeout)
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        self.opened.handle().deadline(timeout)
    }

    pub(crate) fn queue(&self) -> &Arc<WriteQueues> {
        &self.opened.handle().queue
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
        self.opened.shared()
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        self.opened.close()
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
