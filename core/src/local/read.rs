//! Reads: waiting until the local replica meets a consistency level, then running the query.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{ChangeCounters, ReadKind, StatementInfo, StreamTimeouts, lossy_text};

use super::{LocalNode, ReadOptions};
use crate::row_stream::RowStream;

/// See [`ReadOptions::idle_timeout`].
pub(crate) const STREAM_IDLE: Duration = Duration::from_secs(300);

/// The resolved options of one read.
pub(crate) struct ReadContext {
    consistency: Consistency,
    timeout: Duration,
    pub(crate) deadline: Instant,
    pub(crate) cancel: Cancel,
}

impl LocalNode {
    /// See [`Node::query_with`](crate::Node::query_with).
    pub(crate) fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<Rows>> + Send {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let (deadline, read_guard) = (read.deadline, self.handle.reads.token());
            let statement = Arc::new(statement);
            let work = async {
                let level = read.consistency;
                if level == Consistency::Weak && !self.is_caught_up(core, level) {
                    let after = self.position_upper_bound();
                    return core
                        .reads
                        .query_leader(&statement, after, deadline, &read.cancel, read_guard)
                        .await;
                }
                self.read_consistent(core, &read, &options, || {
                    core.reads.query_local(
                        statement.clone(),
                        deadline,
                        &read.cancel,
                        read_guard.clone(),
                    )
                })
                .await
            };
            let answer = read.cancel.unless(work).await;
            core.counters.read(&answer);
            let (rows, index) = answer?;
            self.record_read(index);
            Ok(rows)
        })
    }

    /// See [`Node::query_stream`](crate::Node::query_stream).
    pub(crate) fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let read_guard = self.handle.reads.token();
            let readers = core.consensus.database().readers();
            let idle = options.idle_timeout.unwrap_or(STREAM_IDLE);
            let stream_timeouts = StreamTimeouts { batch: read.timeout, idle };
            let work = async {
                self.catch_up(core, &read, &options).await?;
                readers
                    .stream(
                        statement,
                        None,
                        stream_timeouts,
                        read.deadline,
                        &read.cancel,
                        read_guard,
                    )
                    .await
            };
            let rows = read.cancel.unless(work).await;
            core.counters.read(&rows);
            let rows = rows?;
            self.record_read(rows.index());
            Ok(RowStream::new(rows))
        })
    }

    pub(crate) fn begin_read(&self, options: &ReadOptions) -> ReadContext {
        let timeout = self.timeout(options.timeout);
        let parents = std::iter::once(&self.handle.closing).chain(&options.cancel);
        ReadContext {
            consistency: options.consistency.unwrap_or(self.handle.consistency),
            timeout,
            deadline: env::now() + timeout,
            cancel: Cancel::child(parents),
        }
    }

    /// Runs `read` locally at the requested consistency. If it runs again, the last result counts.
    pub(crate) async fn read_consistent<T, F>(
        &self,
        core: &ClusterCore,
        context: &ReadContext,
        options: &ReadOptions,
        read: impl Fn() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let level = context.consistency;
        if level == Consistency::Linearizable && !self.is_caught_up(core, level) {
            return core.reads.read_linearizable(context.deadline, read).await;
        }
        self.catch_up(core, context, options).await?;
        read().await
    }

    /// Waits until the local replica meets the read's consistency level.
    pub(crate) async fn catch_up(
        &self,
        core: &ClusterCore,
        read: &ReadContext,
        options: &ReadOptions,
    ) -> Result<()> {
        // After a failure, Raft's last state and the replica are still readable, but stale.
        if !InjectedBug::ReadAfterFailure.is_active() {
            core.replica.check_running()?;
        }
        if self.is_caught_up(core, read.consistency) {
            return core.reads.check_staleness(read.consistency, options.max_staleness);
        }
        let deadline = read.deadline;
        let index = match read.consistency {
            Consistency::Linearizable => core.reads.shared_read_index(deadline).await?,
            Consistency::Strong => core.reads.log_barrier(deadline).await?,
            Consistency::Session => self.position(),
            // The applied index of the presumed leader.
            Consistency::Weak => {
                let probe = Arc::new(Statement::from("SELECT 1"));
                let (_, index) = core
                    .reads
                    .query_leader(&probe, self.position_upper_bound(), deadline, &read.cancel, ())
                    .await?;
                index.max(core.replica.replay_target.load(Ordering::Acquire))
            }
            Consistency::None => 0,
        };
        core.replica.wait_applied(index, deadline).await?;
        core.reads.check_staleness(read.consistency, options.max_staleness)
    }

    /// Whether local state alone shows that the replica meets `consistency`.
    fn is_caught_up(&self, core: &ClusterCore, consistency: Consistency) -> bool {
        let applied = || core.consensus.database().applied_index();
        if matches!(consistency, Consistency::Weak | Consistency::Linearizable)
            && core.replica.check_not_claimed().is_err()
        {
            return false;
        }
        match consistency {
            Consistency::None => true,
            Consistency::Session => {
                applied() >= self.position() || InjectedBug::ForgetSession.is_active()
            }
            Consistency::Weak => {
                core.consensus.leadership.is_leader_with_quorum()
                    && applied()
                        >= core.replica.replay_target.load(Ordering::Acquire).max(self.position())
            }
            Consistency::Linearizable => {
                core.consensus.leadership.is_single_node()
                    || InjectedBug::ReadWithoutBarrier.is_active()
            }
            Consistency::Strong => false,
        }
    }

    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        may_block: bool,
    ) -> Result<Option<Rows>> {
        let core = self.core()?;
        let refused = |e| {
            let answer = Err(e);
            // An event loop retries asynchronously, and the error is counted then.
            if may_block && !InjectedBug::UncountedRefusal.is_active() {
                core.counters.read(&answer);
            }
            answer
        };
        if let Some(e) = core.replica.stopped() {
            return refused(e);
        }
        let consistency = options.consistency.unwrap_or(self.handle.consistency);
        if !self.is_caught_up(core, consistency) {
            return Ok(None);
        }
        if let Err(e) = core.reads.check_staleness(consistency, options.max_staleness) {
            return refused(e);
        }
        let readers = core.consensus.database().readers();
        let cancel = options.cancel.as_ref().unwrap_or(&self.handle.closing);
        let answer = match readers.try_read_inline(statement, self.timeout(options.timeout), cancel)
        {
            Some(answer) => Ok(answer),
            None if !may_block => return Ok(None),
            None => {
                let _read_guard = self.handle.reads.token();
                let Some(permit) = readers.try_permit() else { return Ok(None) };
                let (read, _standard) = (self.begin_read(options), StandardFloats::new());
                readers.read(statement, read.deadline, &read.cancel, permit)
            }
        };
        core.counters.read(&answer);
        let (rows, index) = answer?;
        self.record_read(index);
        Ok(Some(rows))
    }

    /// Reads the local replica. `counted` supplies `last_insert_rowid()` and the change counts.
    pub(crate) async fn query_for_session(
        &self,
        statement: Statement,
        counted: ChangeCounters,
        callbacks: Callbacks,
        lossy: bool,
        options: ReadOptions,
    ) -> Result<Rows> {
        let core = self.core()?;
        let read = self.begin_read(&options);
        let (deadline, read_guard) = (read.deadline, self.reads().token());
        let statement = Arc::new(statement);
        let calling = core.consensus.database().readers().admit(ReadKind::Callbacks, deadline);
        let _calling = match callbacks.is_empty() {
            true => None,
            false => Some(read.cancel.unless(calling).await?),
        };
        let work = self.read_consistent(core, &read, &options, || {
            let (statement, callbacks) = (statement.clone(), callbacks.clone());
            core.reads.on_reader(
                deadline,
                &read.cancel,
                read_guard.clone(),
                move |readers, cancel, permit| {
                    let _lossy = lossy.then(lossy_text);
                    readers
                        .read_for_session(&statement, counted, &callbacks, deadline, cancel, permit)
                },
            )
        });
        let answer = read.cancel.unless(work).await;
        core.counters.read(&answer);
        let (rows, index) = answer?;
        self.record_read(index);
        Ok(rows)
    }

    /// Whether the database is known to enforce foreign keys.
    pub(crate) fn checks_foreign_keys(&self) -> bool {
        self.core().is_ok_and(|core| {
            let database = core.consensus.database();
            // A lagging replica may have an outdated setting.
            database.applied_index() >= self.position() && database.readers().checks_foreign_keys()
        })
    }

    /// Returns a statement's parameters and columns, using the local schema.
    pub(crate) fn describe(
        &self,
        sql: String,
        callbacks: Callbacks,
    ) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let core = self.core()?;
            let options = ReadOptions::default();
            let read = self.begin_read(&options);
            let (deadline, read_guard) = (read.deadline, self.reads().token());
            let work = async {
                self.catch_up(core, &read, &options).await?;
                core.reads
                    .on_reader(
                        deadline,
                        &read.cancel,
                        read_guard,
                        move |readers, cancel, _permit| {
                            readers.describe(&sql, &callbacks, deadline, cancel)
                        },
                    )
                    .await
            };
            read.cancel.unless(work).await
        })
    }
}
