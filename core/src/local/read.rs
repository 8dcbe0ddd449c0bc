//! Reads: waiting until the local replica meets a consistency level, then running the query.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::{FOREVER, InjectedBug};
use quorumlite_base::error::Result;
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{
    ChangeCounters, ReadKind, StatementInfo, StreamTimeouts, limit_results, lossy_text,
};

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

impl ReadContext {
    /// Waits until `index` is applied, and returns the deadline for the rest of the call.
    ///
    /// A follower may finish a long write well after the leader has acknowledged it. At
    /// `Acknowledged` that time counts only against a timeout that the caller gave.
    async fn wait_applied(
        &self,
        core: &ClusterCore,
        index: u64,
        options: &ReadOptions,
    ) -> Result<Instant> {
        // The writer may commit the start of a batch long before it notifies waiters.
        if core.consensus.database().applied_index() >= index {
            return Ok(self.deadline);
        }
        if self.consistency == Consistency::Acknowledged && options.timeout.is_none() {
            core.replica.wait_while_applying(index, self.timeout).await?;
            return Ok(env::now() + self.timeout);
        }
        core.replica.wait_applied(index, self.deadline).await?;
        Ok(self.deadline)
    }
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
                        .query_leader(
                            &statement,
                            options.max_bytes,
                            after,
                            deadline,
                            &read.cancel,
                            read_guard,
                        )
                        .await;
                }
                self.read_consistent(core, &read, &options, |deadline| {
                    core.reads.query_local(
                        statement.clone(),
                        options.max_bytes,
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
        self.open_stream(statement, options, false)
    }

    /// As [`LocalNode::query_stream`]. See [`StreamTimeouts::is_protected`].
    pub(crate) fn open_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
        is_protected: bool,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let read_guard = self.handle.reads.token();
            let readers = core.consensus.database().readers();
            let idle = options.idle_timeout.unwrap_or(STREAM_IDLE);
            let batch = match options.timeout {
                // A large sort yields no rows for a long time. A runaway query must still end.
                None if is_protected => read.timeout.max(idle).min(FOREVER),
                _ => read.timeout,
            };
            let stream_timeouts = StreamTimeouts { batch, idle, is_protected };
            let work = async {
                let deadline = self.catch_up(core, &read, &options).await?;
                readers
                    .stream(statement, None, stream_timeouts, deadline, &read.cancel, read_guard)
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
        let consistency = match options.consistency.unwrap_or(self.handle.consistency) {
            // A token allows neither queries on the leader nor log entries for reads.
            Consistency::Weak | Consistency::Strong
                if self.handle.core.replica.identity.token().is_some() =>
            {
                Consistency::Linearizable
            }
            level => level,
        };
        ReadContext {
            consistency,
            timeout,
            deadline: env::now() + timeout,
            cancel: Cancel::child(parents),
        }
    }

    /// Runs `read` locally at the requested consistency, and passes it the deadline. If it runs
    /// again, the last result counts.
    pub(crate) async fn read_consistent<T, F>(
        &self,
        core: &ClusterCore,
        context: &ReadContext,
        options: &ReadOptions,
        read: impl Fn(Instant) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let level = context.consistency;
        let uses_barrier = matches!(level, Consistency::Acknowledged | Consistency::Linearizable);
        let deadline = if uses_barrier && !self.is_caught_up(core, level) {
            let early = || read(context.deadline);
            let index = match core.reads.read_during_barrier(level, context.deadline, early).await?
            {
                ControlFlow::Break(result) => return Ok(result),
                ControlFlow::Continue(index) => index,
            };
            context.wait_applied(core, index, options).await?
        } else {
            self.catch_up(core, context, options).await?
        };
        read(deadline).await
    }

    /// Waits until the local replica meets the read's consistency level. Returns the deadline for
    /// the rest of the call, which may be later than `read.deadline`.
    pub(crate) async fn catch_up(
        &self,
        core: &ClusterCore,
        read: &ReadContext,
        options: &ReadOptions,
    ) -> Result<Instant> {
        // After a failure, Raft's last state and the replica are still readable, but stale.
        if !InjectedBug::ReadAfterFailure.is_active() {
            core.replica.check_running()?;
        }
        if core.reads.needs_refresh(read.consistency, options.max_staleness) {
            boxed(core.reads.refresh(read.deadline)).await;
        }
        if self.is_caught_up(core, read.consistency) {
            core.reads.check_staleness(read.consistency, options.max_staleness)?;
            count_local_read(core, read.consistency);
            return Ok(read.deadline);
        }
        let deadline = read.deadline;
        let index = match read.consistency {
            Consistency::Acknowledged | Consistency::Linearizable => {
                core.reads.shared_read_index(read.consistency, deadline).await?
            }
            Consistency::Strong => core.reads.log_barrier(deadline).await?,
            Consistency::Session => self.position(),
            // The applied index of the presumed leader.
            Consistency::Weak => {
                let probe = Arc::new(Statement::from("SELECT 1"));
                let (_, index) = core
                    .reads
                    .query_leader(
                        &probe,
                        None,
                        self.position_upper_bound(),
                        deadline,
                        &read.cancel,
                        (),
                    )
                    .await?;
                index.max(core.replica.replay_target.load(Ordering::Acquire))
            }
            Consistency::None => 0,
        };
        let deadline = read.wait_applied(core, index, options).await?;
        core.reads.check_staleness(read.consistency, options.max_staleness)?;
        Ok(deadline)
    }

    /// Whether local state alone shows that the replica meets `consistency`.
    fn is_caught_up(&self, core: &ClusterCore, consistency: Consistency) -> bool {
        let applied = || core.consensus.database().applied_index();
        if matches!(
            consistency,
            Consistency::Weak | Consistency::Acknowledged | Consistency::Linearizable
        ) && core.replica.check_not_claimed().is_err()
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
            Consistency::Acknowledged | Consistency::Linearizable => {
                let is_leased = |index: u64| applied() >= index.max(self.position());
                consistency == Consistency::Acknowledged
                    && core.replica.read_lease().index().is_some_and(is_leased)
                    || core.consensus.leadership.is_single_node()
                    || InjectedBug::ReadWithoutBarrier.is_active()
            }
            Consistency::Strong => false,
        }
    }

    /// `settings` replaces the statement's own, so that a session need not copy it.
    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        settings: ConnectionSettings,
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
            if core.replica.is_dial_out() {
                return Ok(None);
            }
            return refused(e);
        }
        let readers = core.consensus.database().readers();
        let cancel = options.cancel.as_ref().unwrap_or(&self.handle.closing);
        let _limit = limit_results(options.max_bytes);
        let answer = match readers.try_read_inline(
            statement,
            settings,
            self.timeout(options.timeout),
            cancel,
        ) {
            Some(answer) => Ok(answer),
            None if !may_block => return Ok(None),
            None => {
                let _read_guard = self.handle.reads.token();
                let Some(permit) = readers.try_permit() else { return Ok(None) };
                let (read, _standard) = (self.begin_read(options), StandardFloats::new());
                let copy = (settings != statement.settings)
                    .then(|| Statement { settings, ..statement.clone() });
                readers.read(
                    copy.as_ref().unwrap_or(statement),
                    read.deadline,
                    &read.cancel,
                    permit,
                )
            }
        };
        core.counters.read(&answer);
        count_local_read(core, consistency);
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
        let read_guard = self.reads().token();
        let statement = Arc::new(statement);
        let work = self.read_consistent(core, &read, &options, |deadline| {
            let (statement, callbacks) = (statement.clone(), callbacks.clone());
            let (cancel, read_guard) = (&read.cancel, read_guard.clone());
            async move {
                // Taken here, so that a read holds no permit while its replica catches up.
                let readers = core.consensus.database().readers();
                let _calling = match callbacks.is_empty() {
                    true => None,
                    false => Some(readers.admit(ReadKind::Callbacks, deadline).await?),
                };
                core.reads
                    .on_reader(deadline, cancel, read_guard, move |readers, cancel, permit| {
                        let _lossy = lossy.then(lossy_text);
                        readers.read_for_session(
                            &statement, counted, &callbacks, deadline, cancel, permit,
                        )
                    })
                    .await
            }
        });
        let answer = read.cancel.unless(work).await;
        core.counters.read(&answer);
        let (rows, index) = answer?;
        self.record_read(index);
        Ok(rows)
    }

    /// Returns a statement's parameters and columns, using a schema as fresh as `options` require.
    pub(crate) fn describe(
        &self,
        statement: Statement,
        callbacks: Callbacks,
        options: ReadOptions,
    ) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let read_guard = self.reads().token();
            let work = async {
                let deadline = self.catch_up(core, &read, &options).await?;
                core.reads
                    .on_reader(
                        deadline,
                        &read.cancel,
                        read_guard,
                        move |readers, cancel, _permit| {
                            readers.describe(&statement, &callbacks, deadline, cancel)
                        },
                    )
                    .await
            };
            read.cancel.unless(work).await
        })
    }
}

/// Counts a read that needed no barrier, which also keeps the read lease in use.
fn count_local_read(core: &ClusterCore, consistency: Consistency) {
    if consistency == Consistency::Acknowledged {
        core.replica.read_lease().count_read(true);
    }
}
