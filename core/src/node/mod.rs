//! [`Node`]: the public handle. Says what happens and calls those below.

mod members;
mod status;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::{Mistake, blocking};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::descriptors;
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::host::memory_folder::{Claim, MemoryFolder};
use quorumlite_base::statement::{ExecuteResult, Params, Rows, Statement};
use quorumlite_base::status::ContentHash;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, Registry, Slot, canonical};
use quorumlite_sqlite::{Key, Pace};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::lock::Queues;
use crate::row_stream::RowStream;
use crate::transaction::Unwatched;
use crate::write_queue::WriteQueue;

/// How one read is answered. Unset fields take the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Option<Consistency>,
    /// For reads at [`Consistency::None`] and [`Consistency::Session`]: no answer (`Unavailable`,
    /// code `STALE`) if the data of this node is older than this: all that the leader had committed
    /// at some moment since then, as far as this node heard, must be applied here.
    pub max_staleness: Option<Duration>,
    /// The deadline of the call. Of a stream: of its opening, and of each batch that is asked for.
    pub timeout: Option<Duration>,
    /// Ends the read from outside. Dropping its future does so, too.
    pub cancel: Option<Cancel>,
    /// Of a stream: how long it waits until its rows are asked for, 5 minutes if unset. After that
    /// it ends (`Busy`, code `BUSY_STREAM_IDLE`), since it holds a snapshot.
    pub idle_timeout: Option<Duration>,
}

/// How one write is carried out. Unset fields take the node's configuration.
#[derive(Debug, Clone, Default)]
pub struct WriteOptions {
    /// The deadline of the call. A write that misses it may still be applied; the error's code
    /// says so.
    pub timeout: Option<Duration>,
    /// An idempotency key: a text of 1 to 255 bytes that you choose for this write, and for no other one. Asked
    /// for again with it, by whichever client on whichever node, a write that was applied is not applied again,
    /// and answers what it answered first. A write that failed has no effect, and leaves its key free.
    ///
    /// The cluster keeps a key for 24 hours by the time of its log; where there are more than a million, the
    /// oldest go earlier, but none within 10 minutes.
    pub key: Option<String>,
}

/// A member of a cluster, or a standalone database, inside this process.
///
/// Clones are the same handle: they share the session, and closing one closes all. Opening the same
/// directory again in this process gives another handle, with a session of its own, to the same
/// node.
#[derive(Clone)]
pub struct Node {
    handle: Arc<Handle>,
}

struct Handle {
    core: Arc<ClusterCore>,
    slot: Slot,
    /// It does not keep the node open: see [`crate::ipc`].
    is_guest: bool,
    /// Of a node in memory, until closing is asked for.
    memory: Mutex<Option<Arc<Claim>>>,
    /// The highest index that this handle has written or read.
    session: Arc<AtomicU64>,
    /// Up to where its reads may have seen more than that. The local copy never goes back, so only other nodes wait for it.
    glimpsed: AtomicU64,
    queue: Arc<WriteQueue>,
    unwatched: Unwatched,
    lock_queues: Queues,
    closed: AtomicBool,
    /// Closing has ended.
    ended: CancellationToken,
    /// Ends the reads of this handle.
    closing: Cancel,
    /// Those that run, also where nobody waits for them any more.
    reads: TaskTracker,
    /// Those that are under way.
    writes: TaskTracker,
    timeout: Duration,
    consistency: Consistency,
    runtime: env::Spawner,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("node_id", &self.handle.core.node_id()).finish_non_exhaustive()
    }
}

impl Node {
    /// Opens a data directory: a standalone database, the first node of a cluster, or a node that
    /// joins one. `:memory:` stands for a standalone database without files, which is gone with its last
    /// handle. Returns when the node can serve. Must be called on a tokio runtime, which has to
    /// live as long as the node.
    ///
    /// # Errors
    /// `Config` for options that are wrong or a directory that cannot be used, `Forbidden` where
    /// the cluster refuses this node, `Unavailable` where it cannot be reached in time,
    /// `Corruption` where the directory is damaged.
    pub fn open(config: Config) -> impl Future<Output = Result<Node>> + Send {
        boxed(async move {
            config.validate()?;
            // A task of its own: a half-opened directory must be closed again even where the caller
            // does not wait any longer.
            let (_waiting, waits) = tokio::sync::oneshot::channel::<()>();
            let opening = env::spawn(Node::open_unless(config, async move {
                let _ = waits.await;
            }));
            opening.await.unwrap_or_else(|e| {
                Err(Error::new(
                    ErrorKind::Unavailable,
                    "START_FAILED",
                    format!("opening the node did not end: {e}"),
                ))
            })
        })
    }

    async fn open_unless(
        config: Config,
        abandoned: impl Future<Output = ()> + Send,
    ) -> Result<Node> {
        // Sockets get whatever number is free.
        if let Err(e) = descriptors::fill_standard() {
            tracing::warn!(error = %e, "descriptors 0 to 2 are not seen to");
        }
        let memory = MemoryFolder::named(config.dir())?;
        let config = match &memory {
            Some(claim) => config.in_memory(claim.0.path()),
            None => {
                // Once for all: a link on the way may be switched.
                let dir = canonical(config.dir())?;
                config.at(dir)
            }
        };
        let slot = Registry::slot(config.dir().to_owned());
        let deadline = env::now() + config.timeout;
        let Ok(mut place) = env::timeout_at(deadline, slot.lock()).await else {
            return Err(still_opening(config.dir()));
        };
        let in_use = |core: &Arc<ClusterCore>| core.handles() > 0 && core.is_in_place();
        let core = match place.upgrade().filter(in_use) {
            Some(core) => {
                core.consensus.database().check_files()?;
                core.check_same(&config)?;
                core
            }
            None => {
                let core = ClusterCore::open(&config, deadline, abandoned).await?;
                *place = Arc::downgrade(&core);
                let guest = || Node::on(core.clone(), slot.clone(), None, &config, true);
                crate::ipc::open(&core, &config, guest);
                core
            }
        };
        core.add_handle();
        drop(place);
        Ok(Node::on(core, slot, memory, &config, false))
    }

    fn on(
        core: Arc<ClusterCore>,
        slot: Slot,
        memory: Option<Arc<Claim>>,
        config: &Config,
        is_guest: bool,
    ) -> Node {
        let session = core.opened_behind.load(Ordering::Acquire);
        Node {
            handle: Arc::new(Handle {
                core,
                slot,
                is_guest,
                memory: Mutex::new(memory),
                session: Arc::new(AtomicU64::new(session)),
                glimpsed: AtomicU64::new(0),
                queue: Arc::default(),
                unwatched: Unwatched::default(),
                lock_queues: Queues::default(),
                closed: AtomicBool::new(false),
                ended: CancellationToken::new(),
                closing: Cancel::new(),
                reads: TaskTracker::new(),
                writes: TaskTracker::new(),
                timeout: config.timeout,
                consistency: config.consistency,
                runtime: env::Spawner::current(),
            }),
        }
    }

    pub(crate) fn core(&self) -> Result<&Arc<ClusterCore>> {
        if self.handle.closed.load(Ordering::Acquire) {
            return Err(Error::closed());
        }
        Ok(&self.handle.core)
    }

    /// Ends what this handle reads.
    pub(crate) fn closing(&self) -> &Cancel {
        &self.handle.closing
    }

    /// The reads that closing waits for.
    pub(crate) fn reads(&self) -> &TaskTracker {
        &self.handle.reads
    }

    /// The writes that closing waits for.
    pub(crate) fn writes(&self) -> &TaskTracker {
        &self.handle.writes
    }

    /// The writes that wait to be sent, and what they are to move on once they are applied.
    pub(crate) fn queue(&self) -> (&Arc<WriteQueue>, &Arc<AtomicU64>) {
        (&self.handle.queue, &self.handle.session)
    }

    pub(crate) fn unwatched(&self) -> &Unwatched {
        &self.handle.unwatched
    }

    pub(crate) fn lock_queues(&self) -> &Queues {
        &self.handle.lock_queues
    }

    /// What the node was opened on.
    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.handle.runtime
    }

    /// What lies below the handle.
    #[cfg(test)]
    pub(crate) fn core_of_test(&self) -> &Arc<ClusterCore> {
        &self.handle.core
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.handle.timeout).min(FOR_EVER)
    }

    /// The level of reads that name none.
    pub(crate) fn consistency(&self) -> Consistency {
        self.handle.consistency
    }

    /// The highest index that this handle has written or read.
    pub(crate) fn seen(&self) -> u64 {
        self.handle.session.load(Ordering::Acquire)
    }

    pub(crate) fn saw(&self, index: u64) {
        // Reads on other cores need not fetch it anew where it stays.
        if index > self.seen() {
            self.handle.session.fetch_max(index, Ordering::AcqRel);
        }
    }

    /// As [`Node::saw`], after a read whose state was at least that of `index`.
    pub(crate) fn has_read(&self, index: u64) {
        self.saw(index);
        let visible = self.handle.core.consensus.database().visible_index();
        if visible > index {
            self.handle.glimpsed.fetch_max(visible, Ordering::AcqRel);
        }
    }

    /// What another node must have applied to show this handle nothing older than it has seen.
    pub(crate) fn seen_at_most(&self) -> u64 {
        self.seen().max(self.handle.glimpsed.load(Ordering::Acquire))
    }

    /// Runs one write: it is durable on a majority of the voters, and applied, when this returns.
    /// On any node; retried by itself through a change of the leader, and never applied twice.
    ///
    /// # Errors
    /// `Sql`, `Constraint` and `Forbidden` for the statement; `Unavailable` and `Timeout` for the
    /// cluster (a `Timeout` with the code `TIMEOUT_MAYBE_APPLIED` may still be applied).
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<ExecuteResult> {
        let statement = Statement::new(sql, params);
        only(self.write(Arc::new([statement]), WriteOptions::default()).await?)
    }

    /// Like [`Node::execute`], with options.
    pub async fn execute_with(
        &self,
        statement: Statement,
        options: WriteOptions,
    ) -> Result<ExecuteResult> {
        only(self.write(Arc::new([statement]), options).await?)
    }

    /// Runs several statements as one write, all or nothing, and gives a result for each.
    ///
    /// # Errors
    /// As [`Node::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<ExecuteResult>> {
        let statements = statements.into_iter().map(Into::into).collect();
        self.execute_batch_with(statements, WriteOptions::default()).await
    }

    /// Like [`Node::execute_batch`], with options.
    pub async fn execute_batch_with(
        &self,
        statements: Vec<Statement>,
        options: WriteOptions,
    ) -> Result<Vec<ExecuteResult>> {
        self.write(statements.into(), options).await
    }

    /// The apply thread shares `statements`, where this node leads.
    async fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> Result<Vec<ExecuteResult>> {
        let _under_way = self.handle.writes.token();
        let core = self.core()?;
        if statements.is_empty() {
            return Ok(Vec::new());
        }
        let key = options.key.as_deref().map(|key| Key::of_write(key, &statements)).transpose()?;
        let deadline = self.deadline(options.timeout);
        let results = core.execute(&statements, key.as_ref(), deadline).await;
        core.counters.wrote(&results);
        let seen = match &results {
            Ok(results) => results.last().map(|last| last.index),
            // The caller may look for what was in the way.
            Err(error) => error.index(),
        };
        if let Some(index) = seen {
            self.saw(index);
        }
        results
    }

    /// Reads with the node's default consistency.
    ///
    /// # Errors
    /// `Sql` and `Forbidden` for the statement, `Timeout` and `Unavailable` as the consistency has
    /// it.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        self.query_with(Statement::new(sql, params), ReadOptions::default()).await
    }

    /// Reads with options. The read ends when this is dropped.
    pub fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<Rows>> + Send {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let (deadline, kept) = (read.deadline, self.handle.reads.token());
            let statement = Arc::new(statement);
            let work = async {
                let level = read.consistency;
                if level == Consistency::Weak && !self.is_new_enough(core, level) {
                    let after = self.seen_at_most();
                    return core
                        .query_leader(&statement, after, deadline, &read.cancel, kept)
                        .await;
                }
                self.read_as_new(core, &read, &options, || {
                    core.query_local(statement.clone(), deadline, &read.cancel, kept.clone())
                })
                .await
            };
            let answer = read.cancel.unless(work).await;
            core.counters.read(&answer);
            let (rows, index) = answer?;
            self.has_read(index);
            Ok(rows)
        })
    }

    /// Reads rows piece by piece, for results of any size: only some are in memory at a time. All of
    /// them are of one state of the database, that of the beginning.
    ///
    /// At `weak` the local copy answers, as fresh as the leader's was. The state is held while the
    /// stream lives, and holds up SQLite's write-ahead log: once 128 MiB were written meanwhile, or
    /// another node or a backup needs a copy of the database, the stream ends with `BUSY_READ_INTERRUPTED`. So
    /// read on without long pauses; see [`ReadOptions::idle_timeout`]. It ends when it is dropped, when
    /// it is closed, and with the node.
    ///
    /// # Errors
    /// As [`Node::query`], and `Busy` (`BUSY_STREAMS`) where no place among the streams became free
    /// before the deadline: there are four for each core of the machine, 16 at least.
    pub fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        boxed(async move {
            let core = self.core()?;
            let read = self.begin_read(&options);
            let kept = self.handle.reads.token();
            let readers = core.consensus.database().readers();
            let idle = options.idle_timeout.unwrap_or(STREAM_IDLE);
            let pace = Pace { batch: read.timeout, idle };
            let work = async {
                self.reach(core, &read, &options).await?;
                readers.stream(statement, None, pace, read.deadline, &read.cancel, kept).await
            };
            let rows = read.cancel.unless(work).await;
            core.counters.read(&rows);
            let rows = rows?;
            self.has_read(rows.index());
            Ok(RowStream::new(rows))
        })
    }

    pub(crate) fn begin_read(&self, options: &ReadOptions) -> BegunRead {
        let timeout = self.timeout(options.timeout);
        let parents = std::iter::once(&self.handle.closing).chain(&options.cancel);
        BegunRead {
            consistency: options.consistency.unwrap_or(self.handle.consistency),
            timeout,
            deadline: env::now() + timeout,
            cancel: Cancel::child(parents),
        }
    }

    /// Carries out `read` on a local copy that is as new as wanted. It may begin more than once, and
    /// the last one counts.
    pub(crate) async fn read_as_new<T, F>(
        &self,
        core: &ClusterCore,
        begun: &BegunRead,
        options: &ReadOptions,
        read: impl Fn() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let level = begun.consistency;
        if level == Consistency::Linearizable && !self.is_new_enough(core, level) {
            return core.read_beside_barrier(begun.deadline, read).await;
        }
        self.reach(core, begun, options).await?;
        read().await
    }

    /// Waits until the local copy is as new as the read wants it.
    pub(crate) async fn reach(
        &self,
        core: &ClusterCore,
        read: &BegunRead,
        options: &ReadOptions,
    ) -> Result<()> {
        // What Raft said last outlives a failure, and so does the local copy.
        core.check_running()?;
        if self.is_new_enough(core, read.consistency) {
            return core.check_staleness(read.consistency, options.max_staleness);
        }
        let deadline = read.deadline;
        let index = match read.consistency {
            Consistency::Linearizable => core.shared_read_index(deadline).await?,
            Consistency::Strong => core.log_barrier(deadline).await?,
            Consistency::Session => self.handle.session.load(Ordering::Acquire),
            // What the node that believes that it leads has applied.
            Consistency::Weak => {
                let look = Arc::new(Statement::from("SELECT 1"));
                let (_, index) = core
                    .query_leader(&look, self.seen_at_most(), deadline, &read.cancel, ())
                    .await?;
                index.max(core.opened_behind.load(Ordering::Acquire))
            }
            Consistency::None => 0,
        };
        core.wait_applied(index, deadline).await?;
        core.check_staleness(read.consistency, options.max_staleness)
    }

    /// Whether the local copy is as new as a read wants it, as far as that can be told without asking anybody.
    fn is_new_enough(&self, core: &ClusterCore, consistency: Consistency) -> bool {
        let applied = || core.consensus.database().applied_index();
        if matches!(consistency, Consistency::Weak | Consistency::Linearizable)
            && core.check_not_missed().is_err()
        {
            return false;
        }
        match consistency {
            Consistency::None => true,
            Consistency::Session => applied() >= self.seen() || Mistake::ForgetSession.is_made(),
            Consistency::Weak => {
                core.consensus.leads_a_majority()
                    && applied() >= core.opened_behind.load(Ordering::Acquire).max(self.seen())
            }
            Consistency::Linearizable => {
                core.consensus.is_whole_cluster() || Mistake::ReadWithoutBarrier.is_made()
            }
            Consistency::Strong => false,
        }
    }

    /// Answers a read on the calling thread, without a runtime, if nothing has to be waited for:
    /// at `none`, at `session` on a node that is not behind, at `weak` on the leader, and at `linearizable` where there
    /// is no other member; and where not too many other reads run.
    /// `None` says that [`Node::query_with`] has to be called instead.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn query_now(&self, statement: &Statement, options: &ReadOptions) -> Result<Option<Rows>> {
        self.query_here(statement, options, true)
    }

    /// As [`Node::query_now`], for a thread that has other things to do, such as that of an event loop: only a read whose
    /// text ended at once the last time is begun, and it is given up after half a millisecond. `None` also for one that
    /// fails.
    ///
    /// # Errors
    /// Those of [`Node::query`] that are not about the statement.
    pub fn query_at_once(
        &self,
        statement: &Statement,
        options: &ReadOptions,
    ) -> Result<Option<Rows>> {
        self.query_here(statement, options, false)
    }

    pub(crate) fn query_here(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        may_take_long: bool,
    ) -> Result<Option<Rows>> {
        let core = self.core()?;
        let refused = |e| {
            let answer = Err(e);
            // An event loop asks again in the usual way, and that one is counted.
            if may_take_long {
                core.counters.read(&answer);
            }
            answer
        };
        if let Some(e) = core.stopped() {
            return refused(e);
        }
        let consistency = options.consistency.unwrap_or(self.handle.consistency);
        if !self.is_new_enough(core, consistency) {
            return Ok(None);
        }
        if let Err(e) = core.check_staleness(consistency, options.max_staleness) {
            return refused(e);
        }
        let readers = core.consensus.database().readers();
        let cancel = options.cancel.as_ref().unwrap_or(&self.handle.closing);
        let answer = match readers.read_quickly(statement, self.timeout(options.timeout), cancel) {
            Some(answer) => Ok(answer),
            None if !may_take_long => return Ok(None),
            None => {
                let _kept = self.handle.reads.token();
                let Some(place) = readers.try_place() else { return Ok(None) };
                let (read, _standard) = (self.begin_read(options), StandardFloats::new());
                readers.read(statement, read.deadline, &read.cancel, place)
            }
        };
        core.counters.read(&answer);
        let (rows, index) = answer?;
        self.has_read(index);
        Ok(Some(rows))
    }

    /// Waits until some node leads, and returns its id.
    ///
    /// # Errors
    /// `Unavailable` (`NO_LEADER`) when the timeout passes.
    pub fn wait_for_leader(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<String>> + Send {
        boxed(async move { self.core()?.wait_for_leader(self.deadline(timeout)).await })
    }

    /// Takes back the commands of the log entry at `index`, which no node could apply: every node
    /// skips them, and whoever sent them gets the error `COMMAND_VOIDED`. The decision is replicated;
    /// it may be asked for on any node, and needs a majority of the voters. Returns when this node has
    /// gone on beyond it.
    ///
    /// `index` is what [`Status::halted`] says. A member that has applied the entry all the same will
    /// differ from the others and stop: so this is refused while the leader, or any member that
    /// answers, has applied it, or none has halted there. `force` leaves out what the other members
    /// say.
    ///
    /// # Errors
    /// `Config` (`CONFIG_VOID`) where it is refused, `Unavailable` or `Timeout` without a quorum.
    pub fn void_command(
        &self,
        index: u64,
        force: bool,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            let deadline = self.deadline(timeout);
            let core = self.core()?;
            let at = core.void_on_leader(index, force, deadline).await?;
            core.wait_voided(index, at, deadline).await?;
            self.saw(at);
            Ok(())
        })
    }

    /// Tries the command before which this node has halted once more, on this node alone, and goes on
    /// if it gets over it: when what ended the process came from outside or is mended (more memory,
    /// say). If it ends the process again, the node opens halted again. Does nothing on a node that
    /// has not halted.
    ///
    /// # Errors
    /// The error that stops the node where it has to stop again; `Timeout`.
    pub fn retry_apply(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move { self.core()?.retry_apply(self.deadline(timeout)).await })
    }

    /// Lets the time of commands (`CURRENT_TIMESTAMP`, `uuid7()`) go back to the leader's clock, on all
    /// nodes. It never goes back by itself, so a write under a clock that was far ahead makes it stand
    /// still until then. May be called on any node; returns when this node has applied it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_CLOCK`) where the time is not ahead of the leader's clock; `Unavailable` or
    /// `Timeout` without a quorum.
    pub fn reset_clock(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            let deadline = self.deadline(timeout);
            let core = self.core()?;
            let at = core.reset_clock_on_leader(deadline).await?;
            core.wait_applied(at, deadline).await?;
            self.saw(at);
            Ok(())
        })
    }

    /// A hash of the local database's content, and the applied index that it belongs to. Two nodes
    /// at the same index have the same hash.
    ///
    /// # Errors
    /// `Closed`, `Corruption`.
    pub fn content_hash(&self) -> impl Future<Output = Result<ContentHash>> + Send {
        boxed(async move {
            let database = self.core()?.consensus.database().clone();
            let cancel = Cancel::child([&self.handle.closing]);
            let kept = self.handle.reads.token();
            let work = async {
                let place = database.readers().hash_place().await;
                let (_on_drop, cancel) = (cancel.on_drop(), cancel.clone());
                let hash = blocking::run(move || {
                    let hash = database.content_hash_unless(&cancel);
                    drop((place, kept));
                    hash
                });
                hash.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
            };
            let (hash, index) = cancel.unless(work).await?;
            Ok(ContentHash { hash, index })
        })
    }

    /// Closes this handle; the last handle stops the node and releases its directory. Reads of the
    /// handle that are running end at once, with `Closed`, and have ended when this returns (unless
    /// SQLite does not let go of one for several seconds); writes that are under way get a second to end as
    /// they would have, and those that were [enqueued](Node::enqueue) get five. A node that leads hands over first.
    /// Closing again waits for the same end; who stops waiting does not stop it.
    ///
    /// # Errors
    /// `Timeout` (`QUEUE_NOT_WRITTEN`): the node is closed, but some of the enqueued writes were not written in
    /// time. Said once.
    pub fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        // At once: who opens the name next must not find the old content because closing had not begun yet.
        drop(self.handle.memory.lock().take());
        let handle = self.handle.clone();
        boxed(async move {
            if !handle.closed.swap(true, Ordering::AcqRel) {
                // Also where the task is dropped, with its runtime.
                let ended = handle.ended.clone().drop_guard();
                let closing = handle.clone();
                handle.runtime.spawn(async move {
                    closing.close().await;
                    drop(closing);
                    drop(ended);
                });
            }
            handle.ended.cancelled().await;
            handle.queue.take_loss().map_or(Ok(()), Err)
        })
    }
}

impl Handle {
    async fn close(&self) {
        self.closing.close();
        self.reads.close();
        self.writes.close();
        let reads = env::timeout(CLOSE_WAIT, self.reads.wait());
        let writes = async {
            let ended = env::timeout(WRITES_WAIT, self.writes.wait()).await;
            // Others need not wait for a read that does not end.
            if !self.is_guest {
                self.core.hand_over_if_last().await;
            }
            ended
        };
        let writes = async {
            self.queue.close().await;
            writes.await
        };
        if let (Err(_), _) | (_, Err(_)) = tokio::join!(reads, writes) {
            tracing::warn!("closing does not wait for calls any longer");
        }
        if !self.is_guest {
            close(&self.core, &self.slot).await;
        }
    }
}

/// How long closing waits for reads that were told to end.
const CLOSE_WAIT: Duration = Duration::from_secs(5);
/// How long closing waits for writes that are under way: without a leader they may take until their
/// deadlines.
const WRITES_WAIT: Duration = Duration::from_secs(2);

/// Longer timeouts are as good as this one, which clocks can reckon with.
pub(crate) const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// See [`ReadOptions::idle_timeout`].
pub(crate) const STREAM_IDLE: Duration = Duration::from_secs(300);

/// What was decided when a read began.
pub(crate) struct BegunRead {
    consistency: Consistency,
    timeout: Duration,
    pub(crate) deadline: Instant,
    pub(crate) cancel: Cancel,
}

/// Opening and closing take turns in the directory's slot.
async fn close(core: &ClusterCore, slot: &Slot) {
    let _place = slot.lock().await;
    if core.drop_handle() {
        core.shutdown().await;
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if !self.closed.swap(true, Ordering::AcqRel) && !self.is_guest {
            self.closing.close();
            let (core, slot, queue) = (self.core.clone(), self.slot.clone(), self.queue.clone());
            self.runtime.spawn(async move {
                queue.close().await;
                close(&core, &slot).await;
            });
        }
    }
}

fn only(mut results: Vec<ExecuteResult>) -> Result<ExecuteResult> {
    results.pop().ok_or_else(|| {
        Error::new(ErrorKind::Corruption, "MALFORMED_MESSAGE", "a write without a result")
    })
}

fn still_opening(dir: &Path) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        format!(
            "another call of this process is still opening or closing {}, and did not end in time",
            dir.display()
        ),
    )
}
