//! [`Committer`]: takes the pending commits of a database to the leader, and reports their outcome.
//!
//! A commit goes through these steps:
//!
//! 1. [`Committer::submit`] adds it to the pending commits, and the write lock can pass on.
//! 2. It leaves in a [`Group`]. One group is in flight at a time, and the commits that arrive
//!    meanwhile form the next.
//! 3. The group is **settled** once this node has applied it, or it has failed. It is then no
//!    longer pending, and the next group leaves.
//! 4. Its callers get the outcome when the leader has acknowledged it.
//!
//! If a group fails, so do all later commits, because they have built on it. So a commit that the
//! leader may refuse keeps the write lock, and a caller's deadline ends only its own wait.
//!
//! While another node waits for the write lock, this node keeps its lease on that lock only for a
//! short **time slice** (`write_lock/lock.rs`). The commits of that time slice wait for each other
//! and form one group, so that they take one round trip together. That group also returns the lease
//! to the leader.
//!
//! Two special kinds of commit take the same steps. A **chunk** is an early part of a large commit,
//! and takes effect only with the last part. A [confirmation](super::confirmation) is the commit of
//! a transaction that has changed no page.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures_util::FutureExt;
use quorumlite_base::env::{self, InjectedBug, TaskGroup};
use quorumlite_base::error::{ConflictCause, Effect, Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::Commit;
use quorumlite_pages::store::Store;
use quorumlite_system::proto::{Receipt, Receipts};
use tokio::sync::oneshot;

use super::confirmation::confirm_with_read_lease;
use super::decider::Decider;
use super::delivery::{Delivery, Sighting};
use super::group::Group;
use crate::codec;
use crate::proto::{CommitRequest, CommitResponse, Method};
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::deadline::deadline_exceeded;
use crate::routing::leader::{Request, is_transient};
use crate::write_lock::{
    APPLY_PATIENCE, HolderState, LeaseKeeper, Lock, Locks, Outcome, Pending, STALL_TIME, Ticket,
    WriteLocks, conflict,
};

/// The timeout of a large commit grows by this much for each of its chunks, which it must apply.
const CHUNK_TIME: Duration = Duration::from_secs(1);
/// A caller waits a tenth of its timeout longer, up to this, so that it learns why its commit has
/// failed.
const MAX_ANSWER_TIME: Duration = Duration::from_millis(250);
/// How long after the end of a time slice its commits wait for that of the last holder.
const LAST_HOLDER_TIME: Duration = Duration::from_millis(5);
/// A feed with less room may refuse the next commit, which must not fail others.
const FEED_MARGIN_BYTES: u64 = 16 << 20;

pub(crate) struct Committer {
    replica: Arc<Replica>,
    store: Arc<Store>,
    acknowledger: Arc<Acknowledger>,
    decider: Arc<Decider>,
    locks: Arc<Locks>,
    leases: Arc<LeaseKeeper>,
    /// How long after sending a group this node keeps trying to learn its outcome, even if its
    /// callers have given up. Later commits may depend on it.
    timeout: Duration,
    /// Why this node's last commit has failed, if it has.
    last_error: Mutex<Option<Error>>,
    /// They send groups and wait for them. The committing thread starts them, and the apply thread
    /// finishes them.
    tasks: TaskGroup,
}

impl Committer {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        acknowledger: &Arc<Acknowledger>,
        decider: &Arc<Decider>,
        write_locks: &WriteLocks,
        timeout: Duration,
    ) -> Arc<Committer> {
        Arc::new(Committer {
            replica: replica.clone(),
            store: replica.store().clone(),
            acknowledger: acknowledger.clone(),
            decider: decider.clone(),
            locks: write_locks.locks.clone(),
            leases: write_locks.leases.clone(),
            timeout,
            last_error: Mutex::default(),
            tasks: TaskGroup::start(),
        })
    }

    /// See `ProblemCode::CommitFailed`.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().as_ref().map(|error| error.message().to_owned())
    }

    /// Queues a commit of the holder of `ticket`, who may then release the lock.
    ///
    /// # Errors
    /// `CONFLICT` if the change does not continue the pending commits; `SQLITE_FULL`.
    pub(crate) fn submit(
        self: &Arc<Self>,
        ticket: &Ticket,
        commit: Commit,
        timeout: Duration,
    ) -> Result<Outcome> {
        let name = &ticket.name;
        let is_confirmation = commit.is_confirmation();
        let mut pending = self.prepare(commit, timeout)?;
        let limits = self.leases.size_limits();
        self.locks.change(name, |lock| {
            let change = &pending.change;
            let head = lock.pending.head().unwrap_or_else(|| self.store.state(name));
            let continues_head = change.database == *name && change.base_version == head.version;
            if !ticket.confirm_in(lock) || !continues_head {
                return Err(conflict());
            }
            let growth = limits
                .check_growth(&change.database, head, change.result())
                .inspect_err(|error| self.record_failure(name, error))?;
            if let Some(state) = change.state
                && !change.is_chunk
            {
                self.store.memory().recent_commits.record(change.base_version, state.version);
            }
            if !is_confirmation && limits.may_lack_space(growth) {
                pending.is_conditional = true;
            }
            let outcome = pending.outcome.clone();
            lock.pending.push(pending);
            match self.locks.rest_of_time_slice(lock) {
                None => self.send_next(name, lock, HolderState::HasCommitted),
                Some(rest) if lock.pending.own().len() == 1 => {
                    // The next holder may not commit, and then nothing else would send this.
                    self.send_later(name, &outcome, rest + LAST_HOLDER_TIME);
                }
                Some(_) => {}
            }
            Ok(outcome)
        })
    }

    /// Turns `commit` into a pending commit. This is the part of [`Committer::submit`] that does
    /// not need the state of the write lock.
    fn prepare(&self, commit: Commit, timeout: Duration) -> Result<Pending> {
        let deadline = env::now() + commit_timeout(&commit, timeout);
        let may_use_read_lease = commit.is_confirmation() && !commit.is_linearizable;
        let mut change = codec::present(commit.change, "a commit")?;
        let receipts: Receipts = codec::decode(commit.receipts.clone(), "a commit")?;
        change.is_replacement =
            receipts.forgets_keys && change.base_version != 0 && change.result().exists();
        if change.discards_data() {
            change.sent_at =
                env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        }
        let is_fenced_out =
            self.replica.consensus.system_database().leases().check_fence(commit.fence).is_err();
        let feeds = self.replica.consensus.system_database().feeds_of(&change.database);
        let may_fill_feed =
            change.state.is_some() && feeds.iter().any(|feed| feed.refuses(FEED_MARGIN_BYTES));
        let changes_header = change.state.is_some() && change.changes_header();
        let may_leave_feed = changes_header && feeds.iter().any(|feed| !feed.tables.is_empty());
        let is_conditional = is_fenced_out
            || may_fill_feed
            || may_leave_feed
            || !commit.conditions.is_empty()
            || receipts.receipts.iter().any(Receipt::has_conditions);
        let keeps_lock =
            commit.keeps_lock || change.is_chunk || change.chunks > 0 || changes_header;
        Ok(Pending {
            change,
            fence: commit.fence,
            conditions: commit.conditions,
            receipts: commit.receipts,
            skips_read_leases: receipts.skips_read_leases,
            is_conditional,
            keeps_lock,
            id: commit.id,
            may_use_read_lease,
            deadline,
            outcome: Outcome::default(),
        })
    }

    /// Waits for the log index of a commit, for a caller with that `timeout`. The commit itself
    /// continues afterwards. The timer runs in the task group, so the result may be polled outside
    /// the runtime.
    pub(crate) fn result_within(
        &self,
        outcome: Outcome,
        timeout: Duration,
    ) -> impl Future<Output = Result<u64>> + use<> {
        let limit = env::now() + timeout + MAX_ANSWER_TIME.min(timeout / 10);
        let (sender, receiver) = oneshot::channel();
        self.tasks.spawn(async move {
            let result = env::timeout_at(limit, outcome.wait()).await;
            _ = sender.send(result.unwrap_or_else(|_| Err(deadline_exceeded())));
        });
        let closed = |_| Err(Error::closed().with_effect(Effect::Unknown));
        receiver.map(move |received| received.unwrap_or_else(closed))
    }

    /// Sends the commits that wait for the end of this node's time slice.
    pub(crate) fn send_pending(self: &Arc<Self>, name: &str) {
        self.locks.change(name, |lock| self.send_next(name, lock, HolderState::MayCommit));
    }

    /// Sends the pending commits after `delay`, unless `outcome` is known by then.
    fn send_later(self: &Arc<Self>, name: &str, outcome: &Outcome, delay: Duration) {
        let committer = self.clone();
        let name = name.to_owned();
        let outcome = outcome.clone();
        self.replica.runtime.spawn(async move {
            if env::timeout(delay, outcome.wait()).await.is_err() {
                committer.send_pending(&name);
            }
        });
    }

    /// Sends the next group, unless one is in flight.
    fn send_next(self: &Arc<Self>, name: &str, lock: &mut Lock, holder: HolderState) {
        let instance = self.leases.instance();
        let Some(group) = Group::take_next(name, lock, holder, instance, &self.store) else {
            return;
        };
        let committer = self.clone();
        self.tasks.spawn(async move {
            let result = committer.commit(&group).await;
            if group.ends_lease.is_some() {
                // The next holder of the write lock may have to confirm what it has seen.
                committer.replica.consensus.pages.awaited_elsewhere.notify_one();
            }
            committer.report(&group, &result);
        });
    }

    /// Settles `group`, and returns its log index once it is acknowledged.
    async fn commit(self: &Arc<Self>, group: &Group) -> Result<u64> {
        let name = &group.database;
        if group.may_use_read_lease
            && let Some(index) =
                confirm_with_read_lease(&self.replica, &group.changes[0], group.fence)
        {
            self.settle(name, index, None);
            if !InjectedBug::EmptyCommitIgnoresReadLeases.is_active() {
                self.acknowledger.acknowledge(index, group.deadline).await?;
            }
            return Ok(index);
        }

        let id = group.choose_id().inspect_err(|error| self.settle(name, 0, Some(error)))?;
        let mut watch = self.replica.consensus.pages.watch(id);
        let mut delivery = self.deliver(group, id, &mut watch.applied).await;
        let index = delivery.answer_index();
        if delivery.is_accepted() {
            self.replica.memory().read_lease.require(index);
            if !group.is_chunk() && !group.skips_read_leases {
                self.acknowledger.remember(index);
            }
        }

        let deadline = group.deadline.max(group.sent + self.timeout);
        if delivery.applied_index().is_none() {
            let has_caught_up = self.catch_up(group, &delivery, deadline).await;
            delivery.entry = delivery.entry.update(&mut watch.applied);
            let failure = delivery.failure(group, has_caught_up);
            self.settle(name, index.max(delivery.applied_index().unwrap_or(0)), failure.as_ref());
            if let Some(failure) = failure {
                return Err(failure);
            }
        }

        if !delivery.is_accepted()
            && let Some(applied) = delivery.applied_index()
        {
            // An attempt whose answer was lost has succeeded.
            self.acknowledger.acknowledge(applied, deadline).await?;
            return Ok(applied);
        }
        Ok(index)
    }

    /// Gets the leader's answer. If the group's entry is `applied` here before that, this settles
    /// the group at once, so that the next one can leave.
    async fn deliver(
        self: &Arc<Self>,
        group: &Group,
        id: u64,
        applied: &mut oneshot::Receiver<u64>,
    ) -> Delivery {
        let mut has_unknown_attempt = false;
        let mut entry = Sighting::NotSeen;
        let mut request = Box::pin(self.keep_asking_leader(group, id, &mut has_unknown_attempt));
        let response = loop {
            tokio::select! {
                biased;
                index = &mut *applied, if entry == Sighting::NotSeen => {
                    entry = index.map_or(Sighting::Unknowable, Sighting::Applied);
                    if let Sighting::Applied(index) = entry {
                        self.settle(&group.database, index, None);
                    }
                }
                response = &mut request => break response,
            }
        };
        drop(request);
        Delivery { response, has_unknown_attempt, entry }
    }

    /// Asks until the deadline of the group's callers, and then for as long as others need its
    /// outcome.
    async fn keep_asking_leader(
        &self,
        group: &Group,
        id: u64,
        has_unknown_attempt: &mut bool,
    ) -> Result<CommitResponse> {
        let mut deadline = group.deadline;
        loop {
            let response = self.ask_leader(group, id, has_unknown_attempt, deadline).await;
            if response.is_ok() || env::now() < deadline || group.is_chunk() {
                return response;
            }
            self.locks.change(&group.database, |lock| {
                for commit in lock.pending.own() {
                    deadline = deadline.max(commit.deadline);
                }
                // The holder has built on the group. If that may commit, later holders must do so
                // too.
                if group.version().is_some() && (lock.is_held() || *has_unknown_attempt) {
                    deadline = deadline.max(group.sent + self.timeout);
                }
            });
            if deadline < env::now() + MAX_ANSWER_TIME {
                return response;
            }
        }
    }

    async fn ask_leader(
        &self,
        group: &Group,
        id: u64,
        has_unknown_attempt: &mut bool,
        deadline: Instant,
    ) -> Result<CommitResponse> {
        let router = &self.acknowledger.router;
        let request = || group.request(id, self.acknowledger.read_lease.id(), deadline);
        // The leader itself need not encode the pages, unless it is replaced meanwhile.
        if self.replica.consensus.leadership.is_leader() && !*has_unknown_attempt {
            let me = self.replica.node_id();
            let skips_read_leases = group.skips_read_leases;
            let decided =
                pin!(self.decider.answer(CommitRequest { skips_read_leases, ..request() }));
            match router.unless_replaced(me, "", deadline, decided).await {
                Some(Ok(Ok(response))) => return Ok(response),
                Some(Ok(Err(error))) if error.effect() == Effect::None => {
                    if !is_transient(&error) {
                        return Err(error);
                    }
                }
                _ => *has_unknown_attempt = true,
            }
        }
        let remote = Request::new(Method::CommitPages, codec::encode(&request()));
        // Boxed, so that neither way makes the other's future large.
        let local = || Box::pin(self.decider.handle(request()));
        let decode = |body| codec::decode(body, "the outcome of a commit");
        Box::pin(router.on_leader(has_unknown_attempt, deadline, remote, local, decode)).await
    }

    /// Waits until this node has applied the log up to the leader's answer, if the group may be in
    /// it. Returns false if that has failed.
    async fn catch_up(&self, group: &Group, delivery: &Delivery, deadline: Instant) -> bool {
        let name = &group.database;
        let index = delivery.answer_index();
        let begun = env::now();
        self.locks.change(name, |lock| {
            if delivery.response.is_ok() && !group.is_chunk() {
                lock.pending.mark_decided();
            }
        });
        let has_caught_up = !delivery.may_be_in_log()
            || tokio::select! {
                biased;
                applied = self.replica.wait_applied(index, deadline) => applied.is_ok(),
                never = self.yield_when_stalled(name) => match never {},
            };
        if self.locks.change(name, |lock| lock.is_recalled()) {
            self.locks.record_delay(env::since(begun));
        }
        if !has_caught_up {
            // The next holder here would keep the other nodes waiting for the same entry.
            self.locks.record_missed(index);
        }
        has_caught_up
    }

    /// Runs while this node has yet to apply the group in flight. The later commits cannot leave
    /// until then, so they fail if that keeps another node from the write lock for long.
    async fn yield_when_stalled(&self, name: &str) -> Infallible {
        env::sleep(APPLY_PATIENCE).await;
        loop {
            self.locks.change(name, |lock| {
                if lock.pending.is_group_decided() && lock.is_recalled() {
                    let error = conflict().with_advice("this node is slow to apply the log");
                    lock.pending.fail_unsent(&error);
                }
            });
            env::sleep(STALL_TIME).await;
        }
    }

    /// Removes the group in flight, after which the lock's next holder must see the log up to
    /// `index`. The later commits then leave, or fail if the group has.
    fn settle(self: &Arc<Self>, name: &str, index: u64, failure: Option<&Error>) {
        self.locks.change(name, |lock| {
            lock.pending.remove_group(index);
            lock.require(index);
            lock.record_progress();
            if let Some(cause) = failure
                && lock.pending.has_own()
            {
                self.record_failure(name, cause);
                lock.pending.fail_unsent(&conflict_after(cause));
            }
            self.send_next(name, lock, HolderState::MayCommit);
        });
    }

    /// Gives the callers of `group` their result.
    fn report(&self, group: &Group, result: &Result<u64>) {
        // An error with a log index is a refusal, such as that of a condition. It is no fault of
        // this node, unless the commit has a fence.
        let is_fault = |error: &&Error| error.index().is_none() || group.fence.is_some();
        let fault = result.as_ref().err().filter(is_fault);
        if let Some(error) = fault {
            tracing::warn!(database = group.database, %error, "a commit has failed");
        }
        // A confirmation does not show that commits work again.
        if !group.may_use_read_lease {
            *self.last_error.lock() = fault.map(|error| error.clone().context(&group.database));
        }
        for outcome in &group.outcomes {
            outcome.set(result.clone());
        }
    }

    fn record_failure(&self, name: &str, error: &Error) {
        *self.last_error.lock() = Some(error.clone().context(name));
    }
}

/// How long a caller with that `timeout` waits for `commit`.
pub(crate) fn commit_timeout(commit: &Commit, timeout: Duration) -> Duration {
    let last_part = commit.change.as_ref().filter(|change| !change.is_chunk);
    timeout + CHUNK_TIME * last_part.map_or(0, |change| change.chunks)
}

/// The error of a commit that has built on one that has failed with `cause`.
fn conflict_after(cause: &Error) -> Error {
    let error = conflict();
    if cause.has_cause(ConflictCause::StaleBase) {
        return error;
    }
    error.with_advice(format_args!("the earlier commit failed with: {}", cause.message()))
}
