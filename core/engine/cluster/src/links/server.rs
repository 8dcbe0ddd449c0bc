//! [`LinkServer`]: answers the requests of one SQLite connection.
//!
//! A write transaction makes two requests. `Lock` returns a grant, which has the pending commits
//! on which the transaction builds. `Commit` queues its change, releases the lock, and waits for
//! the outcome. A large transaction first sends **chunks**, each as a `Commit` that keeps the lock.
//!
//! A request is expensive for a connection in another process. So the answer to its commit **offers**
//! it the lock again, and its next transaction then needs no `Lock`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{
    Change, Commit, Condition, Grant, Locate, Lock, Open, Opened, PlainFile, Reply, Request,
    Resume, Supervise,
};
use quorumlite_pages::store::User;
use quorumlite_pages::{ExclusiveLock, FILES_DATABASE, OFFER_TIME, check_name};
use quorumlite_sqlite::with_stack;
use quorumlite_system::Fence;
use quorumlite_system::proto::Receipts;
use tokio::sync::Notify;

use super::Links;
use super::instance::INSTANCE_TIMEOUT;
use crate::codec;
use crate::commit::{check_space, commit_timeout, not_confirmed};
use crate::files::Folders;
use crate::pending_writes::Found;
use crate::routing::deadline::deadline;
use crate::write_lock::{Granted, LockRequest, Outcome, Ticket, conflict};

/// How long the answer to a commit waits for its write-through. The connection then asks for that
/// separately, so that an interruption cannot hide the commit's success.
const WRITE_THROUGH_WAIT: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct LinkServer {
    /// Names the database and keeps its files open, once the connection has opened one.
    user: Option<User>,
    /// The number of a request for the lock that has given up, and keeps its place if it is
    /// repeated.
    place: Option<u64>,
    /// The time until which requests for the lock wait for a leader. Only the first of them has a
    /// timeout.
    lock_deadline: Option<Instant>,
    pub(super) lock: Option<Ticket>,
    pub(super) takes_offers: bool,
    offer: Option<Offer>,
    /// The outcome of the last pending commit that came with the lock.
    predecessor: Option<Outcome>,
    /// The outcome of the holder's last chunk, which goes into the log while the connection encodes
    /// the next.
    chunk: Option<Outcome>,
    /// The receipts for the commit that creates the database, if that did not exist at `Open`.
    permissions: Bytes,
    /// The lock of a guest in exclusive locking mode.
    exclusive: Option<ExclusiveLock>,
    /// What this connection has said to be running on this machine.
    runner: Option<Supervise>,
    /// The thread that uses the connection, if it is in this process.
    pub(super) thread: Option<ThreadId>,
}

/// The lock that the connection may take without a request.
struct Offer {
    ticket: Ticket,
    deadline: Instant,
    /// Another user of the lock has ended it.
    ended: Arc<Notify>,
}

impl LinkServer {
    /// Returns `None` if the request has no reply, or the node closes.
    pub(super) async fn handle(&mut self, node: &Arc<Links>, request: Request) -> Option<Reply> {
        let timeout = Duration::from_millis(request.timeout_ms).min(env::FOREVER);
        let with_index = |index| Reply { index, ..Reply::default() };
        self.unpin(node);
        // These come between two transactions, and have nothing to do with the lock.
        if !matches!(request.call, Some(Call::WriteThrough(_) | Call::Refresh(_))) {
            self.end_offer();
        }
        if let Some(Call::Lock(lock)) = &request.call
            && let Some(reply) = self.try_lock(node, lock)
        {
            return Some(reply);
        }
        let reply = match request.call {
            Some(Call::Unlock(_)) => {
                self.lock = None;
                return None;
            }
            Some(Call::Commit(commit)) => self.answer_commit(node, commit, timeout).await,
            Some(Call::IsLockWanted(_)) => {
                let is_lock_wanted = self.lock.as_ref().is_some_and(Ticket::is_wanted);
                Ok(Reply { is_lock_wanted, ..Reply::default() })
            }
            Some(Call::AwaitChunks(_)) => {
                if let Some(chunk) = &self.chunk {
                    // The last part of the commit reports a failure.
                    _ = chunk.wait().await;
                }
                Ok(Reply::default())
            }
            Some(Call::AwaitPending(_)) => self.await_pending(node, timeout).await.map(with_index),
            call => {
                // Boxed, to keep an idle server small.
                let answer = Box::pin(self.answer(node, call, deadline(request.timeout_ms)));
                node.stop.run_until_cancelled(answer).await?
            }
        };
        let failed = |error: Error| Reply { failure: Some((&error).into()), ..Reply::default() };
        Some(reply.unwrap_or_else(failed))
    }

    /// Commits, and spares a connection in another process the requests that would follow.
    async fn answer_commit(
        &mut self,
        node: &Links,
        commit: Commit,
        timeout: Duration,
    ) -> Result<Reply> {
        let commit = self.with_permissions(commit);
        let version = commit.change.as_ref().map_or(0, version_after);
        let Commit { fence, writes_through, .. } = commit;
        let index = self.commit(node, commit, timeout).await?;
        if self.thread.is_some() {
            return Ok(Reply { index, ..Reply::default() });
        }
        let is_written_through = writes_through && {
            let written =
                env::timeout_at(env::now() + WRITE_THROUGH_WAIT, self.write_through(node));
            matches!(Box::pin(written).await, Ok(Ok(())))
        };
        let offer = self.offer(node, version, fence).unwrap_or_default();
        Ok(Reply { index, is_written_through, ..offer })
    }

    /// Offers the lock for the next transaction, after one with `fence` has ended at `version`.
    fn offer(&mut self, node: &Links, version: u64, fence: Option<Fence>) -> Option<Reply> {
        if !self.takes_offers || self.lock.is_some() || !node.grants_locks_at_once() {
            return None;
        }
        let consensus = &node.replica.consensus;
        // Read first, so that the fence and the version are at least as recent.
        let applied = *consensus.apply.applied().borrow();
        consensus.system_database().leases().check_fence(fence).ok()?;
        let ended = Arc::<Notify>::default();
        let name = self.user.as_ref()?.name();
        let (ticket, grant) = Ticket::offer(&node.locks, name, version, ended.clone())?;
        self.offer = Some(Offer { ticket, deadline: env::now() + OFFER_TIME, ended });
        // Even a commit without pages waits for the files before it.
        let checked_index = (!node.files.folders.has_replicator()).then_some(applied);
        Some(Reply { grant: Some(grant), checked_index, ..Reply::default() })
    }

    pub(super) fn has_offer(&self) -> bool {
        self.offer.is_some()
    }

    /// Waits until there is no offer any more. Cancel safe.
    pub(super) async fn outlast_offer(&mut self) {
        if let Some(Offer { deadline, ended, .. }) = &self.offer {
            _ = env::timeout_at(*deadline, ended.notified()).await;
            self.end_offer();
        }
    }

    /// If the connection has taken the offer, it has an ordinary lock from now on.
    fn end_offer(&mut self) {
        if let Some(Offer { ticket, .. }) = self.offer.take()
            && ticket.is_holder()
        {
            self.lock = Some(ticket);
            self.predecessor = None;
            self.chunk = None;
        }
    }

    /// Any request after `Open` shows that the connection has opened its files. The writer of a file
    /// that the application knows stays open, because it locks other programs out.
    fn unpin(&mut self, node: &Links) {
        if let Some(user) = &mut self.user
            && node.replica.store().places().is_private(user.name())
        {
            user.unpin();
        }
    }

    /// Answers the requests that may wait for a timer.
    async fn answer(
        &mut self,
        node: &Arc<Links>,
        call: Option<Call>,
        deadline: Instant,
    ) -> Result<Reply> {
        let files = &node.files;
        let mut reply = Reply::default();
        match call.ok_or_else(malformed)? {
            Call::Open(open) => reply.opened = self.open(node, open, deadline).await?,
            Call::Refresh(is_linearizable) => {
                let level = if is_linearizable {
                    Consistency::Linearizable
                } else {
                    Consistency::Acknowledged
                };
                node.reads.check_majority(level, deadline)?;
                node.reads.refresh_files(level, deadline).await?;
            }
            Call::Reach(index) => {
                node.replica.check_can_reach(index, deadline)?;
                node.replica.catch_up(index, deadline).await?;
                reply.index = index;
            }
            Call::Lock(lock) => {
                reply.grant = self.lock(node, lock, deadline).await?;
                if reply.grant.is_none() {
                    let outage = node.replica.check_majority(env::now()).err();
                    reply.outage = outage.as_ref().map(Into::into);
                }
            }
            Call::Overlay(version) => {
                let name = self.user.as_ref().ok_or_else(malformed)?.name();
                match node.pending_writes.overlay(name, version, deadline).await? {
                    Found::Overlay(overlay) => reply.overlay = overlay,
                    Found::Outdated => reply.is_outdated = true,
                }
            }
            Call::Resume(request) => reply.index = self.resume(node, request, deadline).await?,
            Call::Check(condition) => check_condition(node, &condition, deadline).await?,
            Call::Checkpoint(truncates) => self.checkpoint(node, truncates).await?,
            Call::WriteThrough(_) => self.write_through(node).await?,
            Call::SyncFiles(request) => files.folders.sync(request).await?,
            Call::RewindWal(_) => reply.must_pause = self.rewind_wal(node).await?,
            Call::Close(_) => self.close(node).await,
            Call::Supervise(request) => files.checker.supervise(request, &mut self.runner).await?,
            Call::CompareFiles(request) => {
                reply.waits_for = files.start.check(request.needs_majority).await?;
            }
            Call::AdoptFiles(_) => reply.adopted = files.start.adopt_files().await?,
            Call::RejectFiles(_) => reply.rejected = files.start.reject_files().await?,
            Call::Load(load) => {
                node.replica.check_majority(deadline)?;
                reply.index = files.adopter.load(load, deadline).await?;
            }
            Call::PlainFile(file) => note_plain_file(node, file).await?,
            Call::Exclude(is_exclusive) => {
                reply.is_excluded = self.exclude(node, is_exclusive).await?;
            }
            Call::ApplyPermissions(name) => files.permissions.apply_now(name, deadline).await?,
            Call::Locate(file) => reply.located = locate(node, file).await?,
            _ => return Err(malformed()),
        }
        Ok(reply)
    }

    async fn open(
        &mut self,
        node: &Links,
        open: Open,
        deadline: Instant,
    ) -> Result<Option<Opened>> {
        let access = open.access();
        let Open { database, is_damaged, stamp, .. } = open;
        // Only `run` and `quorumlite files` can name that database: no path in a place leads to it.
        if database != FILES_DATABASE {
            check_name(&database)?;
        }
        node.replica.check_not_missing_main(&database)?;
        let user = node.replica.store().replicas().add_user(&database);
        self.lock = None;
        self.user = Some(user);
        if is_damaged {
            let name = database.clone();
            // Opening reports the result.
            _ = node.replica.on_store(move |store| store.replicas().verify(&name)).await;
        }
        let opened = match node.replica.store().replicas().open_if_unchanged(&database, &stamp) {
            Some(opened) => Ok(Some(opened)),
            None => node.files.opener.open(&database, access, deadline).await,
        };
        node.files.checker.note_activity();
        if let Ok(Some(Opened { id: 0, .. })) = opened {
            self.permissions = node.files.permissions.receipts_for_new(&database).await?;
        }
        opened
    }

    fn with_permissions(&self, mut commit: Commit) -> Commit {
        if commit.change.as_ref().is_some_and(|change| change.is_creation()) {
            commit.receipts = [commit.receipts, self.permissions.clone()].concat().into();
        }
        commit
    }

    /// Answers a request for the lock if that needs no wait.
    pub(super) fn try_lock(&mut self, node: &Links, request: &Lock) -> Option<Reply> {
        self.unpin(node);
        let is_new = self.lock.is_none() && self.place.is_none();
        if !is_new || !node.grants_locks_at_once() {
            return None;
        }
        let name = self.user.as_ref()?.name();
        let ticket = Ticket::try_acquire(&node.locks, name, request.is_early, self.thread)?;
        let granted = ticket.grant(node.replica.memory().applied()).ok()?;
        Some(Reply { grant: Some(self.hold(ticket, granted)), ..Reply::default() })
    }

    /// Returns `None` if the lock has not become free in time.
    async fn lock(
        &mut self,
        node: &Links,
        request: Lock,
        deadline: Instant,
    ) -> Result<Option<Grant>> {
        if self.user.is_none() {
            return Err(malformed());
        }
        let ticket = match self.lock.take().filter(Ticket::confirm) {
            Some(ticket) => Some(ticket),
            None => self.wait_for_lock(node, request, deadline).await?,
        };
        let Some(ticket) = ticket else { return Ok(None) };
        let granted = node.acquirer.grant(&ticket, deadline).await?;
        Ok(Some(self.hold(ticket, granted)))
    }

    async fn wait_for_lock(
        &mut self,
        node: &Links,
        request: Lock,
        deadline: Instant,
    ) -> Result<Option<Ticket>> {
        let name = self.user.as_ref().ok_or_else(malformed)?.name();
        let first_deadline = self.lock_deadline.map_or(deadline, |first| first.max(deadline));
        self.lock_deadline = Some(first_deadline);
        // The later requests of a busy handler have no timeout of their own.
        if deadline > env::now()
            && let Err(outage) = node.replica.check_majority(deadline)
        {
            // A transaction that asks early may only read.
            return if request.is_early { Ok(None) } else { Err(outage) };
        }
        let busy_until = env::now() + Duration::from_micros(request.wait_us).min(env::FOREVER);
        if !node.takeover.grace_period.wait(deadline.max(busy_until)).await {
            return Ok(None);
        }
        let request = LockRequest {
            number: *self.place.get_or_insert_with(|| node.locks.next_number()),
            thread: self.thread,
            is_early: request.is_early,
            wait_us: request.wait_us,
            deadline,
            first_deadline,
        };
        match node.acquirer.lock(name, request).await {
            Ok(Some(ticket)) => {
                self.place = None;
                Ok(Some(ticket))
            }
            Err(error) if error.code() == ErrorCode::NoLeader && env::now() < first_deadline => {
                Ok(None)
            }
            failed => failed,
        }
    }

    /// Begins a transaction with the lock, and returns what the connection must know.
    fn hold(&mut self, ticket: Ticket, granted: Granted) -> Grant {
        self.lock = Some(ticket);
        self.predecessor = granted.predecessor;
        self.chunk = None;
        granted.grant
    }

    /// Waits for the log index of the pending commits that came with the lock.
    async fn await_pending(&self, node: &Links, timeout: Duration) -> Result<u64> {
        let predecessor = self.predecessor.clone().ok_or_else(conflict)?;
        if let Some(user) = &self.user {
            node.committer.send_pending(user.name());
        }
        node.committer.result_within(predecessor, timeout).await
    }

    /// Returns the log index, or 0 for a chunk.
    async fn commit(&mut self, node: &Links, commit: Commit, timeout: Duration) -> Result<u64> {
        let is_chunk = commit.is_chunk();
        let is_confirmation = commit.is_confirmation();
        // In the leader's batch of single writes, each is counted by the node that sent it.
        let is_batch = codec::decode::<Receipts>(commit.receipts.clone(), "a commit")
            .is_ok_and(|receipts| receipts.skips_read_leases);
        let began = env::now();
        // A lock that this node has revoked is no failover, and drivers do report a failure to
        // begin.
        let can_be_lost = self.lock.is_some() && !commit.continues;
        let committed = match commit.fence {
            Some(fence) if can_be_lost && node.instance.may_be_supervised(fence) => {
                let submitted = self.submit(node, commit, timeout.max(INSTANCE_TIMEOUT));
                node.instance.commit_or_end(fence, submitted).await
            }
            _ => match node.replica.check_majority(began + commit_timeout(&commit, timeout)) {
                Ok(()) => self.submit(node, commit, timeout).await,
                Err(outage) => {
                    self.lock = None;
                    Err(outage)
                }
            },
        };
        if is_confirmation {
            return committed.map_err(not_confirmed);
        }
        let ends_transaction = !is_chunk || committed.is_err();
        if ends_transaction && !is_batch {
            node.counters.write_latency.record(env::since(began));
            node.counters.wrote(&committed);
        }
        committed
    }

    /// Queues `commit`. Unless it is a chunk, this waits for the outcome.
    async fn submit(&mut self, node: &Links, commit: Commit, timeout: Duration) -> Result<u64> {
        let committer = &node.committer;
        let ticket = self.lock.take().ok_or_else(conflict)?;
        if let Some(chunk) = self.chunk.take() {
            chunk.wait().await?;
        }
        check_space(&node.replica, &commit)?;
        // A chunk is sent while this thread encodes the next.
        if commit.is_chunk() {
            self.chunk = Some(committer.submit(&ticket, commit, timeout)?);
            self.lock = Some(ticket);
            return Ok(0);
        }
        let continues = commit.continues;
        if !continues
            && ticket.name != FILES_DATABASE
            && let Some(barrier) = node.files.folders.barrier(commit.fence)?
        {
            ticket.begin_commit();
            Folders::pass(barrier).await?;
        }
        let wait = commit_timeout(&commit, timeout);
        let submit = || {
            let outcome = committer.submit(&ticket, commit, timeout)?;
            if continues {
                self.lock = Some(ticket);
            } else {
                drop(ticket);
            }
            Ok::<_, Error>(committer.result_within(outcome, wait))
        };
        // This thread sends the commit itself, and an application's thread may have a small stack.
        let submitted = with_stack(|| env::run_woken(submit))?;
        let result = submitted.await;
        publish_result(node, &result);
        result
    }

    /// As [`LinkServer::commit`], for a commit that an earlier owner of the node has not answered.
    async fn resume(&mut self, node: &Links, request: Resume, deadline: Instant) -> Result<u64> {
        let commit = request.commit.as_ref();
        let is_confirmation = commit.is_some_and(Commit::is_confirmation);
        let fence = commit.and_then(|commit| commit.fence);
        let effect = if request.sent_after.is_some() { Effect::Unknown } else { Effect::None };
        let resume = |deadline| async move {
            let files = node.files.folders.await_files(fence).await;
            files.map_err(|error| error.with_effect(effect))?;
            node.takeover.resume(request, &mut self.lock, deadline).await
        };
        let resumed = match fence {
            Some(fence) if node.instance.may_be_supervised(fence) => {
                let deadline = deadline.max(env::now() + INSTANCE_TIMEOUT);
                node.instance.commit_or_end(fence, resume(deadline)).await
            }
            _ => resume(deadline).await,
        };
        if is_confirmation { resumed.map_err(not_confirmed) } else { resumed }
    }

    async fn checkpoint(&self, node: &Links, truncates: bool) -> Result<()> {
        let Some(user) = &self.user else { return Ok(()) };
        let name = user.name().to_owned();
        if node.replica.on_store(move |store| store.wals().checkpoint(&name, truncates)).await?? {
            return Ok(());
        }
        let message = "a reader delays the checkpoint";
        Err(Error::of_kind(ErrorKind::Busy, ErrorCode::SQLITE_BUSY, message))
    }

    async fn write_through(&self, node: &Links) -> Result<()> {
        let name = self.user.as_ref().ok_or_else(malformed)?.name().to_owned();
        node.replica.on_store(move |store| store.wals().write_through(&name)).await?
    }

    /// Returns whether the connection should wait and ask again.
    async fn rewind_wal(&self, node: &Links) -> Result<bool> {
        let name = self.user.as_ref().ok_or_else(malformed)?.name().to_owned();
        node.replica.on_store(move |store| store.wals().rewind_or_pause(&name)).await?
    }

    /// Takes or releases the exclusive lock, and returns whether another connection has it.
    async fn exclude(&mut self, node: &Links, is_exclusive: bool) -> Result<bool> {
        let name = self.user.as_ref().ok_or_else(malformed)?.name().to_owned();
        let dir = node.replica.store().places().dir().to_owned();
        if !is_exclusive {
            self.exclusive = None;
            return env::blocking(move || Ok(!ExclusiveLock::is_free(&dir, &name)?)).await;
        }
        if self.exclusive.is_none() {
            let take = move || Ok(ExclusiveLock::try_take(&dir, &name)?);
            self.exclusive = env::blocking(take).await?;
        }
        Ok(self.exclusive.is_none())
    }

    async fn close(&mut self, node: &Links) {
        self.lock = None;
        self.exclusive = None;
        // The next connection of that process may continue the link.
        self.place = None;
        self.lock_deadline = None;
        if let Some(name) = self.user.take().and_then(User::leave) {
            if cfg!(windows) || !node.replica.store().replicas().is_complete(&name) {
                _ = node.replica.on_store(move |store| store.release_file(&name)).await;
            }
            node.files.checker.note_activity();
        }
    }

    /// Releases all that this holds, because its connection has ended. Does not block.
    pub(super) fn end(mut self, node: &Arc<Links>) {
        node.files.runners.replace(&mut self.runner, None);
        self.offer = None;
        self.lock = None;
        let places = node.replica.store().places();
        // Nobody waits for a private file to be complete, so the next sync may do that.
        if self.user.take_if(|user| places.is_private(user.name())).is_some() {
            node.files.checker.note_activity();
        }
        if self.user.is_some() {
            let links = node.clone();
            let close = async move { self.close(&links).await };
            node.replica.runtime.spawn(node.tasks.track_future(close));
        }
    }
}

/// The version that the database has once `change` is committed or confirmed.
fn version_after(change: &Change) -> u64 {
    change.state.map_or(change.base_version, |state| state.version)
}

/// Tells the connections of all processes about the result of a commit.
fn publish_result(node: &Links, result: &Result<u64>) {
    let index = match result {
        Ok(index) => *index,
        Err(error) => {
            // The leader would repeat a refusal that has an index, so only the others need
            // counting.
            if error.effect() == Effect::None && error.index().is_none() {
                node.replica.memory().failed_commits.fetch_add(1, Ordering::SeqCst);
            }
            error.index().unwrap_or(0)
        }
    };
    node.replica.memory().session_index.fetch_max(index, Ordering::AcqRel);
}

/// Checks `condition` on this replica, which first catches up if it may not know the subject yet.
async fn check_condition(node: &Links, condition: &Condition, deadline: Instant) -> Result<()> {
    let system = node.replica.consensus.system_database();
    let with_index = |error: Error| error.with_index(node.replica.store().applied());
    let knows_token = condition.token <= system.applied_index();
    match system.check_condition(condition) {
        Err(error) if !knows_token || error.kind() == ErrorKind::Config => {}
        checked => return checked.map_err(with_index),
    }
    node.replica.check_majority(deadline)?;
    node.reads.refresh_files(Consistency::Linearizable, deadline).await?;
    system.check_condition(condition).map_err(with_index)
}

async fn locate(node: &Links, file: Locate) -> Result<Option<String>> {
    let Locate { opened, real } = file;
    node.replica
        .on_store(move |store| store.places().discover(opened.as_ref(), real.as_ref()))
        .await?
}

/// Tells the store that a connection uses a file that is not replicated.
async fn note_plain_file(node: &Links, file: PlainFile) -> Result<()> {
    if file.is_written {
        node.replica
            .on_store(move |store| store.written().note(file.path.as_ref(), file.owner))
            .await
    } else {
        node.replica
            .on_store(move |store| store.watcher().complete_if_moved(file.path.as_ref()))
            .await
    }
}

fn malformed() -> Error {
    codec::malformed("a request")
}
