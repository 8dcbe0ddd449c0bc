//! [`Backend`]: sends a handle's calls to the node in this process, or to the process that owns it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::Either;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Rows, Statement};
use tokio_util::task::TaskTracker;

use crate::local::{LocalNode, ReadOptions, WriteOptions};
use crate::protocol::DatabaseSettings;
use crate::remote::RemoteNode;
use crate::row_stream::RowStream;
use crate::write_queue::{PendingAdmission, WriteQueue, grouped_write};

/// How a handle was opened. That variant holds the handle's defaults and lifetime for good.
#[derive(Clone)]
pub(crate) enum Backend {
    Local(LocalNode),
    Remote(RemoteNode),
}

/// Where a new call runs. A takeover changes it from remote to local, and nothing changes it back.
pub(crate) enum Route<'a> {
    Local(&'a LocalNode),
    Remote(&'a RemoteNode),
}

/// Evaluates the same expression for both variants.
macro_rules! both {
    ($backend:expr, $node:ident => $value:expr) => {
        match $backend {
            Backend::Local($node) => $value,
            Backend::Remote($node) => $value,
        }
    };
}

impl Backend {
    pub(crate) fn route(&self) -> Route<'_> {
        match self {
            Backend::Local(node) => Route::Local(node),
            Backend::Remote(node) => node.promoted().map_or(Route::Remote(node), Route::Local),
        }
    }

    pub(crate) fn is_dial_out(&self) -> bool {
        match self.route() {
            Route::Local(node) => node.is_dial_out(),
            Route::Remote(node) => node.last_link().owner().is_dial_out,
        }
    }

    /// Fails with `Closed` once the handle has started closing.
    pub(crate) fn check_open(&self) -> Result<()> {
        match self {
            Backend::Local(node) => node.core().map(drop),
            Backend::Remote(node) => node.check_open(),
        }
    }

    /// Cancelled when the handle starts closing.
    pub(crate) fn closing(&self) -> &Cancel {
        both!(self, node => node.closing())
    }

    /// The writes that closing waits for.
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

    /// See [`Node::query_with`](crate::Node::query_with).
    pub(crate) fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<Rows>> + Send {
        match self.route() {
            Route::Local(node) => Either::Left(node.query_with(statement, options)),
            Route::Remote(node) => Either::Right(node.query_with(statement, options)),
        }
    }

    /// See [`Node::query_stream`](crate::Node::query_stream).
    pub(crate) fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        match self.route() {
            Route::Local(node) => Either::Left(node.query_stream(statement, options)),
            Route::Remote(node) => Either::Right(node.query_stream(statement, options)),
        }
    }

    /// See [`Node::try_query_blocking`](crate::Node::try_query_blocking).
    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        may_block: bool,
    ) -> Result<Option<Rows>> {
        match self.route() {
            Route::Local(node) => node.try_query(statement, statement.settings, options, may_block),
            Route::Remote(node) => {
                node.try_query(statement, statement.settings, options, may_block)
            }
        }
    }

    /// Applies one command exactly once, even across a takeover.
    pub(crate) fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> impl Future<Output = Result<Vec<ExecuteResult>>> {
        match self.route() {
            Route::Local(node) => Either::Left(node.write(statements, options)),
            Route::Remote(node) => Either::Right(node.write(statements, options)),
        }
    }

    /// A handle keeps its queue after a takeover, which preserves the order of its writes.
    pub(crate) fn queue(&self) -> &Arc<WriteQueue> {
        both!(self, node => node.queue())
    }

    /// Gives a write its position in the queue.
    pub(crate) fn enqueue(
        &self,
        statement: Statement,
        key: Option<&str>,
    ) -> Result<PendingAdmission> {
        self.check_open()?;
        let write = grouped_write(statement, key)?;
        match self {
            Backend::Local(node) => node.queue().enter(write, node.core()?, node.runtime()),
            Backend::Remote(node) => node.queue().enter(write, node, node.runtime()),
        }
    }

    pub(crate) async fn database_settings(&self) -> Result<DatabaseSettings> {
        match self.route() {
            Route::Local(node) => node.database_settings(),
            Route::Remote(node) => node.database_settings().await,
        }
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        match self {
            Backend::Local(node) => Either::Left(node.close()),
            Backend::Remote(node) => Either::Right(node.close()),
        }
    }
}
