//! Takes the pending commits of a database to the leader, and finds out what has become of them.
//!
//! One group is on its way at a time, and the commits that arrive meanwhile form the next. If a group
//! fails, so do all later commits, because they have built on it. So a commit that the leader may refuse keeps
//! the write lock, and a caller's deadline ends only its own wait.
//!
//! While another node waits for the write lock, a node's time slice should take one round trip. So the commits of
//! that turn wait for each other and form one group, which also returns the lease to the leader.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::FutureExt;
use quorumlite_base::env::{self, InjectedBug, TaskGroup};
use quorumlite_base::error::{ConflictCause, Effect, Error, Result};
use quorumlite_pages::proto::{CHUNK_BYTES, Change, Commit, Condition};
use quorumlite_system::Fence;
use quorumlite_system::proto::{Receipt, Receipts};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::decider::conflict;
use crate::codec;
use crate::databases::Databases;
use crate::proto::{CommitRequest, CommitResponse, LeaseId, Method};
use crate::routing::deadline::{deadline_exceeded, remaining_ms};
use crate::routing::leader::{Request, is_transient, maybe_applied};
use crate::write_lock::locks::{Lock, Outcome, Pending, STALL_TIME, Ticket};
use quorumlite_base::random::random_u64;

/// The timeout of a large commit grows by this much for each of its chunks, which it must apply.
const CHUNK_TIME: Duration = Duration::from_secs(1);
/// A caller waits a tenth of its timeout longer, up to this, so that it learns why its commit has failed.
const MAX_ANSWER_TIME: Duration = Duration::from_millis(250);

/// How long other nodes wait for this one to apply a commit on which it has built.
pub(crate) const APPLY_PATIENCE: Duration = Duration::from_secs(1);

/// How long after the end of a turn its commits wait for that of the last holder.
const LAST_HOLDER_TIME: Duration = Duration::from_millis(5);

/// The consecutive commits of one request.
struct Group {
    name: String,
    changes: Vec<Change>,
    fence: Option<Fence>,
    conditions: Vec<Condition>,
    receipts: Bytes,
    skips_read_leases: bool,
    ends_lease: Option<LeaseId>,
    /// See `CommitRequest.creates_after`.
    creates_after: Option<u64>,
    /// See `CommitRequest.inherited_term`.
    inherited_term: Option<u64>,
    /// See `Commit.id`. A commit that needs it is conditional, and so alone in its group.
    id: u64,
    may_use_read_lease: bool,
    sent: Instant,
    /// The last deadline of its callers.
    deadline: Instant,
    outcomes: Vec<Outcome>,
}

impl Group {
    fn is_chunk(&self) -> bool {
        self.changes.iter().any(|change| change.is_chunk)
    }

    /// The version of the database after the group, unless it changes no page.
    fn version(&self) -> Option<u64> {
        self.changes.iter().rev().find_map(|change| Some(change.state?.version))
    }
}

impl Databases {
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
        self.replica.check_not_claimed()?;
        let deadline = env::now() + commit_timeout(&commit, timeout);
        let is_confirmation = commit.is_confirmation();
        let Commit { change, keeps_lock, conditions, receipts, fence, id, is_linearizable, .. } =
            commit;
        let mut change = codec::present(change, "a commit")?;

        let decoded: Receipts = codec::decode(receipts.clone(), "a commit")?;
        change.is_replacement =
            decoded.forgets_keys && change.base_version != 0 && change.result().exists();
        if change.discards_data() {
            change.sent_at =
                env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        }
        let is_fenced_out = self.replica.consensus.database().leases().check_fence(fence).is_err();
        let has_conditions = is_fenced_out
            || !conditions.is_empty()
            || decoded.receipts.iter().any(Receipt::has_conditions);
        let keeps_lock = keeps_lock
            || change.is_chunk
            || change.chunks > 0
            || change.state.is_some() && change.changes_header();
        let limits = self.size_limits();
        self.locks.change(&ticket.name, |lock| {
            let head = lock.head().unwrap_or_else(|| self.store.state(&ticket.name));
            if !ticket.confirm_in(lock)
                || change.database != ticket.name
                || change.base_version != head.version
            {
                return Err(conflict());
            }
            let growth = limits.check_growth(head, change.result());
            let growth = growth.inspect_err(|error| self.record_failure(&ticket.name, error))?;
            let is_conditional =
                has_conditions || !is_confirmation && limits.may_lack_space(growth);
            if let Some(state) = change.state.filter(|_| !change.is_chunk) {
                self.store.memory().recent_commits.record(change.base_version, state.version);
            }
            let outcome = Outcome::default();
            lock.pending.push_back(Pending {
                change,
                fence,
                conditions,
                receipts,
                skips_read_leases: decoded.skips_read_leases,
                is_conditional,
                keeps_lock: keeps_lock || is_conditional,
                id,
                may_use_read_lease: is_confirmation && !is_linearizable,
                deadline,
                outcome: outcome.clone(),
            });
            match self.locks.rest_of_time_slice(lock) {
                None => self.send_next(&ticket.name, lock, true),
                // The next holder may not commit.
                Some(time) if lock.pending.len() == 1 => {
                    let this = self.clone();
                    let name = ticket.name.clone();
                    let outcome = outcome.clone();
                    self.replica.runtime.spawn(async move {
                        if env::timeout(time + LAST_HOLDER_TIME, result_of(&outcome)).await.is_err()
                        {
                            this.send_pending(&name);
                        }
                    });
                }
                Some(_) => {}
            }
            Ok(outcome)
        })
    }

    /// Sends the commits that wait for the end of this node's time slice.
    pub(crate) fn send_pending(self: &Arc<Self>, name: &str) {
        self.locks.change(name, |lock| self.send_next(name, lock, false));
    }

    /// `has_committed` says that the holder of the lock, if any, will add no commit.
    fn send_next(self: &Arc<Self>, name: &str, lock: &mut Lock, has_committed: bool) {
        let Some(first) = lock.pending.front().filter(|_| lock.in_flight == 0) else { return };
        let Pending { fence, id, .. } = *first;
        let mut bytes = first.change.delta.len();
        let conditions = first.conditions.clone();
        let joins = |next: &&Pending| {
            bytes += next.change.delta.len();
            next.fence == fence
                && bytes <= CHUNK_BYTES
                && !next.change.is_chunk
                && next.change.chunks == 0
                && !next.is_conditional
                // The replicas save the version before it, which must be the end of an entry.
                && !next.change.is_replacement
                && next.change.state.is_none_or(|state| state.exists())
        };
        lock.in_flight = 1 + lock.pending.iter().skip(1).take_while(joins).count();
        let ends_lease = lock
            .end_lease(has_committed)
            .map(|id| LeaseId { instance: self.lease_table.instance, id });
        let members = lock.pending.iter().take(lock.in_flight);
        let receipts = match lock.in_flight {
            1 => lock.pending[0].receipts.clone(),
            _ => members.clone().flat_map(|it| &it.receipts).copied().collect(),
        };
        let skips_read_leases = members.clone().all(|it| it.skips_read_leases);
        let may_use_read_lease = members.clone().all(|commit| commit.may_use_read_lease);
        let creates = members.clone().any(|commit| commit.change.is_creation());
        let creates_after = creates.then(|| lock.index.max(self.store.applied()));
        let sent = env::now();
        let deadline = members.clone().map(|commit| commit.deadline).fold(sent, Instant::max);
        let (changes, outcomes) = members.map(|it| (it.change.clone(), it.outcome.clone())).unzip();
        let this = self.clone();
        let group = Group {
            name: name.to_owned(),
            changes,
            fence,
            conditions,
            receipts,
            skips_read_leases,
            ends_lease,
            creates_after,
            inherited_term: lock.inherited.as_ref().map(|inherited| inherited.term),
            id,
            may_use_read_lease,
            sent,
            deadline,
            outcomes,
        };
        let task = async move {
            let outcome = this.commit(&group).await;
            // A refused condition is the caller's business.
            let fault = outcome
                .clone()
                .err()
                .filter(|error| error.index().is_none() || group.fence.is_some());
            if let Some(error) = &fault {
                tracing::warn!(database = group.name, %error, "a commit has failed");
            }
            // A confirmation does not show that commits work again.
            if !group.may_use_read_lease {
                *this.commit_error.lock() = fault.map(|error| error.context(&group.name));
            }
            group.outcomes.iter().for_each(|it| _ = it.send_replace(Some(outcome.clone())));
        };
        // A panic must not reach the thread that happens to run the group.
        self.commit_tasks().spawn(AssertUnwindSafe(task).catch_unwind().map(drop));
    }

    fn record_failure(&self, name: &str, error: &Error) {
        *self.commit_error.lock() = Some(error.clone().context(name));
    }

    pub(crate) fn commit_tasks(&self) -> &TaskGroup {
        &self.replica.consensus.pages.commit_tasks
    }

    /// Waits for the log index of a commit, for a caller with that `timeout`. The commit itself continues
    /// afterwards. The timer runs in the task group, so the result may be polled outside the runtime.
    pub(crate) fn result_within(
        &self,
        outcome: Outcome,
        timeout: Duration,
    ) -> impl Future<Output = Result<u64>> + use<> {
        let limit = env::now() + timeout + MAX_ANSWER_TIME.min(timeout / 10);
        let (sender, receiver) = oneshot::channel();
        let wait = async move {
            let result = env::timeout_at(limit, result_of(&outcome)).await;
            _ = sender.send(result.unwrap_or_else(|_| Err(deadline_exceeded())));
        };
        self.commit_tasks().spawn(AssertUnwindSafe(wait).catch_unwind().map(drop));
        let closed = |_| Err(Error::closed().with_effect(Effect::Unknown));
        receiver.map(move |received| received.unwrap_or_else(closed))
    }

    /// Returns the log index once the group is acknowledged. The next one leaves as soon as it is applied here.
    async fn commit(self: &Arc<Self>, group: &Group) -> Result<u64> {
        if group.may_use_read_lease
            && let Some(index) = self.confirm_with_read_lease(&group.changes[0], group.fence)
        {
            self.settle(&group.name, index, None);
            if !InjectedBug::EmptyCommitIgnoresReadLeases.is_active() {
                self.acknowledger.acknowledge(index, group.deadline).await?;
            }
            return Ok(index);
        }
        let is_chunk = group.is_chunk();
        let id = match group.version().unwrap_or(group.id) {
            0 => random_u64().map(|id| id.max(1)),
            id => Ok(id),
        };
        let id = id.inspect_err(|error| self.settle(&group.name, 0, Some(error)))?;
        let mut watch = self.replica.consensus.pages.watch(id);
        let mut is_unknown = false;
        let mut request = Box::pin(self.keep_asking_leader(
            group,
            if is_chunk { 0 } else { id },
            &mut is_unknown,
        ));
        let mut has_skipped = false;
        let mut applied = None;
        let response = loop {
            tokio::select! {
                biased;
                index = &mut watch.applied, if applied.is_none() && !has_skipped => {
                    (has_skipped, applied) = (index.is_err(), index.ok());
                    applied.inspect(|index| self.settle(&group.name, *index, None));
                }
                response = &mut request => break response,
            }
        };
        drop(request);
        let index = response.as_ref().map_or(0, |response| response.index);
        let is_accepted = response.as_ref().is_ok_and(|response| response.refusal.is_none());
        if is_accepted {
            self.replica.memory().read_lease.require(index);
        }
        if is_accepted && !is_chunk && !group.skips_read_leases {
            self.acknowledger.remember(index);
        }
        let deadline = group.deadline.max(group.sent + self.timeout);
        if applied.is_none() {
            // After a refusal, this shows whether another copy of the request has committed.
            let waits = is_accepted || is_unknown || response.as_ref().is_ok_and(is_conflict);
            let begun = env::now();
            self.locks.change(&group.name, |lock| lock.is_decided = response.is_ok() && !is_chunk);
            let has_caught_up = !waits
                || tokio::select! {
                    biased;
                    applied = self.replica.wait_applied(index, deadline) => applied.is_ok(),
                    never = self.yield_when_stalled(&group.name) => match never {},
                };
            if self.locks.change(&group.name, |lock| lock.is_recalled()) {
                self.locks.delays.lock().record(Duration::ZERO, env::since(begun), env::now());
            }
            if !has_caught_up {
                // The next holder here would keep the other nodes waiting for the same entry.
                self.locks.delays.lock().missed_index = index;
            }
            let seen =
                if has_skipped { Err(TryRecvError::Closed) } else { watch.applied.try_recv() };
            applied = seen.clone().ok();
            let failure = match &response {
                _ if is_accepted || applied.is_some() => None,
                // A chunk has no effect of its own.
                Err(error) if is_chunk => Some(error.clone().with_effect(Effect::None)),
                Err(error) => Some(error.clone()),
                Ok(response)
                    if !waits || is_chunk || has_caught_up && seen == Err(TryRecvError::Empty) =>
                {
                    // The reason may be the request ID of another commit in the group.
                    let is_own = group.outcomes.len() == 1 || group.receipts.is_empty();
                    Some(
                        response
                            .refusal
                            .clone()
                            .filter(|_| is_own)
                            .map_or_else(conflict, Error::from),
                    )
                }
                Ok(_) => {
                    Some(maybe_applied("this node has not seen whether the commit is in the log"))
                }
            };
            self.settle(&group.name, index.max(applied.unwrap_or(0)), failure.as_ref());
            failure.map_or(Ok(()), Err)?;
        }
        match applied.filter(|_| !is_accepted) {
            Some(index) => self.acknowledger.acknowledge(index, deadline).await.map(|()| index),
            None => Ok(index),
        }
    }

    /// Runs while this node has yet to apply the group in flight. The later commits cannot leave until
    /// then, so they fail if that keeps another node from the write lock for long.
    async fn yield_when_stalled(&self, name: &str) -> Infallible {
        env::sleep(APPLY_PATIENCE).await;
        loop {
            self.locks.change(name, |lock| {
                if lock.is_decided && lock.is_recalled() {
                    lock.fail_pending(
                        &conflict().with_advice("this node is slow to apply the log"),
                    );
                }
            });
            env::sleep(STALL_TIME).await;
        }
    }

    /// Asks until the deadline of the group's callers, and then for as long as others need its outcome.
    async fn keep_asking_leader(
        &self,
        group: &Group,
        id: u64,
        is_unknown: &mut bool,
    ) -> Result<CommitResponse> {
        let mut deadline = group.deadline;
        loop {
            let response = self.ask_leader(group, id, is_unknown, deadline).await;
            if response.is_ok() || env::now() < deadline || group.is_chunk() {
                return response;
            }
            deadline = self.locks.change(&group.name, |lock| {
                // The holder has built on the group. If that may commit, later holders must do so too.
                let is_base = group.version().is_some() && (lock.is_held() || *is_unknown);
                let callers = lock.pending.iter().map(|commit| commit.deadline);
                let holders = is_base.then_some(group.sent + self.timeout);
                callers.chain(holders).fold(deadline, Instant::max)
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
        is_unknown: &mut bool,
        deadline: Instant,
    ) -> Result<CommitResponse> {
        let request = || CommitRequest {
            database: group.name.clone(),
            changes: group.changes.clone(),
            id,
            conditions: group.conditions.clone(),
            receipts: group.receipts.clone(),
            fence: group.fence,
            read_lease: self.acknowledger.read_lease.id(),
            timeout_ms: remaining_ms(deadline),
            skips_read_leases: false,
            ends_lease: group.ends_lease,
            creates_after: group.creates_after,
            inherited_term: group.inherited_term,
        };
        // The leader itself need not encode the pages, unless it is replaced meanwhile.
        let me = self.replica.node_id();
        let router = &self.acknowledger.router;
        if self.replica.consensus.leadership.is_leader() && !*is_unknown {
            let skips_read_leases = group.skips_read_leases;
            let decided = self.decider.handle(CommitRequest { skips_read_leases, ..request() });
            match router.unless_replaced(me, "", deadline, decided).await {
                Some(Ok(Err(error))) if error.effect() == Effect::None && is_transient(&error) => {}
                Some(Ok(Err(error))) if error.effect() == Effect::None => return Err(error),
                Some(Ok(Ok(response))) => return Ok(response),
                _ => *is_unknown = true,
            }
        }
        let remote = Request::new(Method::CommitPages, codec::encode(&request()));
        let local = || self.decider.handle(request());
        let decode = |body| codec::decode(body, "the outcome of a commit");
        router.track_attempts(is_unknown, deadline, remote, local, decode).await
    }

    /// Removes the group in flight, after which the lock's next holder must see the log up to `index`.
    fn settle(self: &Arc<Self>, name: &str, index: u64, failure: Option<&Error>) {
        self.locks.change(name, |lock| {
            lock.pending.drain(..std::mem::take(&mut lock.in_flight));
            lock.is_decided = false;
            // An answer of the leader has a log index that includes the inherited commits, unless they are lost.
            lock.inherited.take_if(|it| index > 0 || it.outcome.borrow().is_some());
            lock.index = lock.index.max(index);
            lock.moved.0 = env::now();
            if let Some(cause) = failure {
                if !lock.pending.is_empty() {
                    self.record_failure(name, cause);
                }
                let mut error = conflict();
                if cause.code() != error.code() {
                    let cause = cause.message();
                    error =
                        error.with_advice(format_args!("the earlier commit failed with: {cause}"));
                }
                lock.fail_pending(&error);
            }
            self.send_next(name, lock, false);
        });
    }
}

fn is_conflict(response: &CommitResponse) -> bool {
    let refusal = response.refusal.clone().map(Error::from);
    refusal.is_some_and(|error| error.has_cause(ConflictCause::StaleBase))
}

/// How long a caller with that `timeout` waits for `commit`.
pub(crate) fn commit_timeout(commit: &Commit, timeout: Duration) -> Duration {
    let last_part = commit.change.as_ref().filter(|change| !change.is_chunk);
    timeout + CHUNK_TIME * last_part.map_or(0, |change| change.chunks)
}

/// Waits for the log index of a commit.
pub(crate) async fn result_of(outcome: &Outcome) -> Result<u64> {
    let mut results = outcome.subscribe();
    let result = results.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.unwrap_or_else(|| Err(Error::closed().with_effect(Effect::Unknown)))
}
