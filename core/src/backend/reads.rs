//! Reads: waiting until the local files meet a consistency level, and then querying them.
//!
//! The files only move forward, so the reads of one machine are monotonic without any bookkeeping.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::WritePosition;
use quorumlite_sqlite::{Connection, Limits, Read, timed_out};

use super::{Backend, Request};
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{Names, body_of};
use crate::options::ReadOptions;

/// How long after its deadline a query may take to stop. One instruction of SQLite can take longer.
const INTERRUPT_GRACE: Duration = Duration::from_millis(200);

impl Backend {
    /// The names of the databases that this replica has now, and that match one of `patterns`.
    pub(crate) async fn find_databases(&self, patterns: Vec<String>) -> Result<Vec<String>> {
        let call = Call::Databases(Names { names: patterns });
        Ok(body_of!(Names, self.ask(call.into()).await?)?.names)
    }

    /// The log index that a read at `session` must include.
    pub(crate) fn position(&self) -> u64 {
        self.shared().session_index.load(SeqCst)
    }

    /// The log index that another node must have applied to keep this node's reads monotonic.
    pub(crate) fn position_upper_bound(&self) -> u64 {
        if InjectedBug::StaleSessionIndex.is_active() {
            self.position()
        } else {
            self.position().max(self.shared().visible_index.load(SeqCst))
        }
    }

    /// A position that changes whenever anything that reads show may have changed.
    pub(crate) fn write_position(&self) -> WritePosition {
        let outbox_version = self.shared().outbox_version();
        WritePosition { index: self.position_upper_bound(), outbox_version }
    }

    /// Makes later reads at `session` include the log index `index`, which a connection has
    /// reached.
    pub(crate) fn advance_to(&self, mut index: u64) {
        // After a crash, the files of a device are ahead of its index until it connects again.
        // The node itself records the index of each write.
        if index > self.position() && self.is_dial_out() {
            index = index.min(self.shared().applied());
        }
        // A needless store would invalidate the cache line on other cores.
        if index > self.position() {
            self.shared().session_index.fetch_max(index, SeqCst);
        }
    }

    fn level(&self, options: &ReadOptions) -> Consistency {
        options.consistency.unwrap_or_else(|| self.consistency())
    }

    /// Whether a snapshot that begins now meets `options` and includes the log index `after`.
    pub(crate) fn is_caught_up(&self, options: &ReadOptions, after: u64) -> bool {
        let level = self.level(options);
        let shared = self.shared();
        let node_answer = self.node().is_current(&shared, level, options.max_staleness);
        let is_current = node_answer.unwrap_or_else(|| match level {
            Consistency::None | Consistency::Session => true,
            Consistency::Acknowledged => shared.is_fresh(),
            Consistency::Linearizable => false,
        });
        let is_caught_up = is_current && shared.applied() >= self.required(level, after);
        // This also keeps the read lease in use.
        if is_caught_up && level == Consistency::Acknowledged {
            shared.read_lease.count_read(true);
        }
        is_caught_up
    }

    pub(super) fn required(&self, level: Consistency, after: u64) -> u64 {
        let ignores_session = level == Consistency::None || InjectedBug::ForgetSession.is_active();
        if ignores_session { after } else { after.max(self.position()) }
    }

    /// Waits until a snapshot meets `options` and includes the log index `after`.
    pub(crate) async fn catch_up(&self, options: &ReadOptions, after: u64) -> Result<()> {
        self.check_open()?;
        if self.is_caught_up(options, after) {
            return Ok(());
        }
        let level = self.level(options);
        let waiting = self.send(Request::CatchUp { level, options, after });
        self.cancel_with(&options.cancel).unless(waiting).await.map(drop)
    }

    /// As [`Backend::catch_up`], with the handle's timeout, and by default at its level.
    pub(crate) async fn catch_up_at(&self, consistency: Option<Consistency>) -> Result<()> {
        self.catch_up(&ReadOptions { consistency, ..ReadOptions::default() }, 0).await
    }

    /// See [`Database::query_with`](crate::Database::query_with).
    pub(crate) fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Boxed<'_, Result<Rows>> {
        boxed(async move {
            // A task that does nothing but read must let others run.
            tokio::task::coop::consume_budget().await;
            let may_block = env::caller::may_block().await;
            if let Some(rows) = self.try_query(&statement, &options, may_block)? {
                return Ok(rows);
            }
            let cancel = self.cancel_with(&options.cancel);
            self.counted(
                cancel.unless(boxed(self.query_slowly(statement, &options, &cancel))).await,
            )
        })
    }

    async fn query_slowly(
        &self,
        mut statement: Statement,
        options: &ReadOptions,
        cancel: &Cancel,
    ) -> Result<Rows> {
        statement.settings = statement.settings.or(self.sql.settings);
        let statement = Arc::new(statement);
        let database = &self.sql.database;
        let level = self.level(options);
        let mut read = self.read(options, cancel.clone());
        self.catch_up(options, 0).await?;
        // Catching up with a large commit may have used up the default timeout.
        if level == Consistency::Acknowledged && options.timeout.is_none() {
            read.deadline = self.deadline(None);
        }
        let answer = env::timeout_at(
            read.deadline + INTERRUPT_GRACE,
            self.sql.pool.query(database, statement, read),
        );
        match (answer.await.unwrap_or_else(|_| Err(timed_out())), self.client()) {
            // If the process that owned the node is gone, report why instead.
            (Err(error), Some(node))
                if matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Unavailable) =>
            {
                node.link(env::now()).await.and(Err(error))
            }
            (answer, _) => answer,
        }
    }

    /// See [`Database::try_query_blocking`](crate::Database::try_query_blocking).
    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        may_block: bool,
    ) -> Result<Option<Rows>> {
        self.check_open()?;
        if !self.is_caught_up(options, 0) {
            // A caller that must not block tries again asynchronously. That attempt counts the
            // error.
            let node = self.local().filter(|_| may_block);
            let refusal =
                node.and_then(|node| node.refusal(self.level(options), options.max_staleness));
            return match refusal {
                Some(error) if InjectedBug::UncountedRefusal.is_active() => Err(error),
                Some(error) => self.counted(Err(error)),
                None => Ok(None),
            };
        }
        let cancel = match &options.cancel {
            Some(_) if may_block => self.cancel_with(&options.cancel),
            Some(own) => own.clone(),
            None => self.closing_on_this_thread(),
        };
        let sql = &self.sql;
        let read = self.read(options, cancel);
        let settings = statement.settings.or(sql.settings);
        let answer = sql.pool.try_query(&sql.database, statement, settings, &read, may_block);
        answer.map(|answer| self.counted(answer)).transpose()
    }

    /// A token that ends with [`Backend::closing`]. A query clones its token several times, and all
    /// cores would contend for the reference count of a shared one.
    fn closing_on_this_thread(&self) -> Cancel {
        thread_local! {
            /// The last handle's token, and a child of it.
            static LAST: Cell<Option<(Cancel, Cancel)>> = const { Cell::new(None) };
        }
        let closing = self.closing();
        let own = LAST.try_with(|last| {
            let known = last.take().filter(|(parent, _)| parent.is(closing));
            let (parent, child) =
                known.unwrap_or_else(|| (closing.clone(), Cancel::child([closing])));
            last.set(Some((parent, child.clone())));
            child
        });
        // A thread may still read while it ends.
        own.unwrap_or_else(|_| closing.clone())
    }

    /// Runs `work`, which only reads, on the files as they are.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Connection, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let read = self.read(&ReadOptions::default(), self.closing().clone());
        self.sql.pool.inspect(&self.sql.database, read, work).await
    }

    fn read(&self, options: &ReadOptions, cancel: Cancel) -> Read {
        Read {
            origin: self.sql.origin,
            deadline: self.deadline(options.timeout),
            cancel,
            max_bytes: options.max_bytes,
            confirmed: options.confirmed,
        }
    }

    /// Adds a read to the metrics, which only the owner has.
    pub(crate) fn counted<T>(&self, answer: Result<T>) -> Result<T> {
        if let Some(node) = self.local() {
            node.counters().read(&answer);
        }
        answer
    }
}
