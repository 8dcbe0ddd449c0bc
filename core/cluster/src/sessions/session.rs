//! [`Session`]: answers the requests of one SQLite connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::check_name;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{
    Commit, Condition, Grant, Lock, Open, Opened, Reply, Request, Resume, Supervise,
};
use quorumlite_pages::store::User;
use quorumlite_sqlite::with_stack;
use quorumlite_system::proto::Receipts;

use super::instance::INSTANCE_TIMEOUT;
use crate::codec;
use crate::commit::committer::{commit_timeout, result_of};
use crate::commit::confirmation::not_confirmed;
use crate::commit::decider::conflict;
use crate::databases::Databases;
use crate::routing::deadline::deadline;
use crate::write_lock::lock_delays::LockDelays;
use crate::write_lock::locks::{Outcome, Patience, Ticket};

/// How often a holder that is catching up looks whether another node waits.
const RECALL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct Session {
    user: Option<User>,
    /// The number of a request for the lock that has given up, and keeps its place if it is repeated.
    place: Option<u64>,
    /// Until then the lock's requests wait for a leader. Only the first of them has a timeout.
    lock_deadline: Option<Instant>,
    pub(crate) lock: Option<Ticket>,
    /// That of the last pending commit that came with the lock.
    predecessor: Option<Outcome>,
    /// That of the holder's last chunk, which goes into the log while the connection encodes the next.
    chunk: Option<Outcome>,
    /// What this connection has said to be running on this machine.
    runner: Option<Supervise>,
    /// The thread that uses the connection, if it is in this process.
    pub(crate) thread: Option<ThreadId>,
}

impl Databases {
    /// Waits for the write lock of `name`. If the request is a repeated one, `first_deadline` is that of
    /// the first.
    pub(crate) async fn lock(
        &self,
        name: &str,
        (number, thread): (u64, Option<ThreadId>),
        Lock { is_early, wait_us }: Lock,
        (deadline, first_deadline): (Instant, Instant),
    ) -> Result<Option<Ticket>> {
        let patience = Patience {
            is_early,
            local: Duration::from_micros(wait_us).min(env::FOREVER),
            remote: deadline.saturating_duration_since(env::now()),
            round_trip: if self.locks.needs_lease {
                self.peers.longest_round_trip()
            } else {
                Duration::ZERO
            },
        };
        self.replica.check_running()?;
        loop {
            let begun = env::now();
            let ticket = tokio::select! {
                biased;
                ticket = self.locks.acquire(name, (number, thread), patience) => ticket,
                error = self.replica.offline_since(begun), if !is_early => return Err(error),
            };
            let Some(ticket) = ticket else {
                // "Database is locked" would hide the reason. But a busy handler outlasts an election.
                let has_timed_out = wait_us == 0 && env::now() >= deadline;
                let refusal = self.locks.refusal.lock().clone();
                return match refusal {
                    _ if is_early => Ok(None),
                    Some(refusal) => Err(refusal),
                    None if has_timed_out && !self.replica.is_connected() => {
                        Err(self.replica.no_leader())
                    }
                    None if has_timed_out => {
                        let missed = self.locks.delays.lock().missed_index;
                        self.replica.wait_applied(missed, deadline).await.map(|()| None)
                    }
                    None => Ok(None),
                };
            };
            // The waits for the lock and for catching up share one timeout, unless a busy handler outlasts it.
            let allowed = if begun < first_deadline { self.timeout / 8 } else { self.timeout };
            let limit = first_deadline.max(env::now() + allowed);
            let missed = match self.catch_up(ticket, env::since(begun), limit).await {
                Ok(ticket) => return Ok(ticket),
                Err(_) if is_early => return Ok(None),
                Err(missed) => missed,
            };
            self.reach(missed, limit).await?;
            if begun >= deadline {
                return Ok(None);
            }
        }
    }

    /// Takes the write lock of `name` for the node itself, and waits until the store has the outcome of all
    /// earlier commits.
    pub(crate) async fn lock_settled(&self, name: &str, deadline: Instant) -> Result<Ticket> {
        let wait_us = deadline.saturating_duration_since(env::now()).as_micros() as u64;
        let request = Lock { is_early: false, wait_us };
        let place = (self.locks.next_number(), None);
        let ticket = self.lock(name, place, request, (deadline, deadline)).await?.ok_or_else(|| {
            let message = "database is locked: a transaction held its write lock until the timeout. Try again later";
            Error::of_kind(ErrorKind::Busy, ErrorCode::SQLITE_BUSY, message)
        })?;
        if let (_, Some(predecessor)) = self.grant(&ticket, deadline).await? {
            _ = result_of(&predecessor).await;
        }
        Ok(ticket)
    }

    /// Keeps a lock for which it has `queued` while this node applies the commits of earlier holders,
    /// unless that delays other nodes too much. The error is then the log index that it has missed.
    async fn catch_up(
        &self,
        ticket: Ticket,
        queued: Duration,
        deadline: Instant,
    ) -> Result<Option<Ticket>, u64> {
        let mut recalled = None;
        while let Some((index, is_recalled)) = ticket.requirement() {
            let mut is_behind = self.store.memory().applied() < index;
            recalled = recalled.or((is_behind && is_recalled).then(env::now));
            let delay = recalled.map_or(Duration::ZERO, env::since);
            let may_wait =
                delay < LockDelays::limit(queued) || InjectedBug::CatchUpWithLock.is_active();
            if is_behind && may_wait && env::now() < deadline {
                match self.replica.wait_applied(index, env::now() + RECALL_INTERVAL).await {
                    Err(error) if error.kind() == ErrorKind::Timeout => continue,
                    Err(_) => {}
                    Ok(()) => is_behind = false,
                }
            }
            if recalled.is_some() || is_behind {
                let mut delays = self.locks.delays.lock();
                delays.record(queued, recalled.map_or(Duration::ZERO, env::since), env::now());
                delays.missed_index = index;
            }
            if !is_behind {
                return Ok(ticket.requirement().map(|_| ticket));
            }
            ticket.give_way();
            return Err(index);
        }
        Ok(None)
    }

    /// Waits until this node has the commits of the lock's earlier holders.
    pub(crate) async fn grant(
        &self,
        ticket: &Ticket,
        deadline: Instant,
    ) -> Result<(Grant, Option<Outcome>)> {
        let mut applied = self.store.memory().applied();
        loop {
            match ticket.grant(applied) {
                Ok(grant) => return Ok(grant),
                Err(index) => {
                    applied = self.reach(index, deadline.max(env::now() + self.timeout)).await?
                }
            }
        }
    }

    /// Waits until the files have what a read at `level` must include.
    pub(crate) async fn refresh(&self, level: Consistency, deadline: Instant) -> Result<()> {
        self.reach(self.reads.shared_read_index(level, deadline).await?, deadline).await.map(drop)
    }

    /// The wait continues beyond `deadline` while this node is applying a large commit.
    async fn reach(&self, index: u64, deadline: Instant) -> Result<u64> {
        let timeout = deadline.saturating_duration_since(env::now());
        self.replica.wait_while_applying(index, timeout).await.map(|()| index)
    }

    /// Checks `condition` on this replica, which first catches up if it may not know the subject yet.
    async fn check(&self, condition: &Condition, deadline: Instant) -> Result<()> {
        let system = self.replica.consensus.database();
        let knows_token = condition.token <= system.applied_index();
        match system.check_condition(condition) {
            Err(error) if !knows_token || error.kind() == ErrorKind::Config => {}
            checked => return checked.map_err(|error| error.with_index(self.store.applied())),
        }
        self.refresh(Consistency::Linearizable, deadline).await?;
        system.check_condition(condition).map_err(|error| error.with_index(self.store.applied()))
    }

    /// Releases all that `session` holds. Does not block.
    pub(crate) fn end_session(self: &Arc<Self>, mut session: Session) {
        self.set_runner(&mut session.runner, None);
        session.lock = None;
        if session.user.is_some() {
            let this = self.clone();
            let close = async move { session.close(&this).await };
            self.replica.runtime.spawn(self.sessions.0.track_future(close));
        }
    }
}

impl Session {
    /// Returns `None` if the request has no reply, or the node closes.
    pub(crate) async fn handle(
        &mut self,
        databases: &Arc<Databases>,
        request: Request,
    ) -> Option<Reply> {
        let timeout_ms = request.timeout_ms;
        let done = Reply::default();
        let timeout = Duration::from_millis(timeout_ms).min(env::FOREVER);
        let reply = match request.call {
            Some(Call::Unlock(_)) => {
                self.lock = None;
                return None;
            }
            Some(Call::Commit(commit)) => {
                self.commit(databases, commit, timeout).await.map(|index| Reply { index, ..done })
            }
            Some(Call::IsLockWanted(_)) => Ok(Reply {
                is_lock_wanted: self.lock.as_ref().is_some_and(Ticket::is_wanted),
                ..done
            }),
            Some(Call::AwaitChunks(_)) => {
                if let Some(chunk) = &self.chunk {
                    // The last part of the commit reports a failure.
                    _ = result_of(chunk).await;
                }
                Ok(done)
            }
            Some(Call::AwaitPending(_)) => match &self.predecessor {
                Some(predecessor) => {
                    if let Some(user) = &self.user {
                        databases.send_pending(user.name());
                    }
                    let result = databases.result_within(predecessor.clone(), timeout).await;
                    result.map(|index| Reply { index, ..done })
                }
                None => Err(conflict()),
            },
            // Boxed, to keep an idle session small.
            call => {
                let answer = Box::pin(self.answer(databases, call, deadline(timeout_ms)));
                databases.sessions.1.run_until_cancelled(answer).await?
            }
        };
        Some(
            reply.unwrap_or_else(|error| Reply {
                failure: Some((&error).into()),
                ..Reply::default()
            }),
        )
    }

    /// Answers the requests that may wait for a timer.
    async fn answer(
        &mut self,
        databases: &Arc<Databases>,
        call: Option<Call>,
        deadline: Instant,
    ) -> Result<Reply> {
        let mut reply = Reply::default();
        match call {
            Some(Call::Open(open)) => reply.opened = self.open(databases, open, deadline).await?,
            Some(Call::Refresh(true)) => {
                databases.refresh(Consistency::Linearizable, deadline).await?
            }
            Some(Call::Refresh(false)) => {
                databases.refresh(Consistency::Acknowledged, deadline).await?
            }
            Some(Call::Reach(index)) => reply.index = databases.reach(index, deadline).await?,
            Some(Call::Lock(lock)) => reply.grant = self.lock(databases, lock, deadline).await?,
            Some(Call::Resume(request)) => {
                reply.index = self.resume(databases, request, deadline).await?
            }
            Some(Call::Check(condition)) => databases.check(&condition, deadline).await?,
            Some(Call::Checkpoint(truncates)) => self.checkpoint(databases, truncates).await?,
            Some(Call::RewindWal(_)) => reply.must_pause = self.rewind_wal(databases).await?,
            Some(Call::Close(_)) => self.close(databases).await,
            Some(Call::Supervise(request)) => {
                databases.supervise(request, &mut self.runner).await?
            }
            Some(Call::CompareFiles(_)) => reply.waits_for = databases.compare_files().await?,
            Some(Call::AdoptFiles(_)) => reply.adopted = databases.adopt_all().await?,
            Some(Call::Load(load)) => reply.index = databases.load(load, deadline).await?,
            Some(Call::PlainFile(file)) if file.is_written => {
                databases.on_store(move |store| store.written().note(file.path.as_ref())).await?
            }
            Some(Call::PlainFile(file)) => {
                databases
                    .on_store(move |store| store.watcher().complete_if_moved(file.path.as_ref()))
                    .await?
            }
            _ => return Err(codec::malformed("a request")),
        }
        Ok(reply)
    }

    async fn open(
        &mut self,
        databases: &Arc<Databases>,
        open: Open,
        deadline: Instant,
    ) -> Result<Option<Opened>> {
        let access = open.access();
        let Open { database, is_damaged, .. } = open;
        check_name(&database)?;
        self.lock = None;
        self.user = Some(databases.store.replicas().add_user(&database));
        if is_damaged {
            let name = database.clone();
            // Opening reports the result.
            _ = databases.on_store(move |store| store.replicas().verify(&name)).await;
        }
        let opened = databases.open(&database, access, deadline).await;
        databases.activity.send_replace(());
        opened
    }

    /// Answers a request for the lock if that needs no wait.
    pub(crate) fn try_lock(&mut self, databases: &Databases, request: &Lock) -> Option<Reply> {
        if !databases.grace_period.is_over() {
            return None;
        }
        let is_new = self.lock.is_none() && self.place.is_none();
        let user =
            self.user.as_ref().filter(|_| is_new && databases.replica.stopped().is_none())?;
        let ticket = databases.locks.try_acquire(user.name(), request.is_early, self.thread)?;
        let (grant, predecessor) = ticket.grant(databases.store.memory().applied()).ok()?;
        self.hold(ticket, predecessor);
        Some(Reply { grant: Some(grant), ..Reply::default() })
    }

    async fn lock(
        &mut self,
        databases: &Databases,
        request: Lock,
        deadline: Instant,
    ) -> Result<Option<Grant>> {
        let name = self.user.as_ref().ok_or_else(|| codec::malformed("a request"))?.name();
        let ticket = match self.lock.take().filter(Ticket::confirm) {
            Some(ticket) => ticket,
            None => {
                let busy_until =
                    env::now() + Duration::from_micros(request.wait_us).min(env::FOREVER);
                if !databases.grace_period.wait(deadline.max(busy_until)).await {
                    return Ok(None);
                }
                let number = *self.place.get_or_insert_with(|| databases.locks.next_number());
                let first = self.lock_deadline.map_or(deadline, |first| first.max(deadline));
                self.lock_deadline = Some(first);
                let locked =
                    databases.lock(name, (number, self.thread), request, (deadline, first)).await;
                let may_wait = env::now() < first;
                let ticket = match locked {
                    Err(error) if error.code() == ErrorCode::NoLeader && may_wait => None,
                    locked => locked?,
                };
                let Some(ticket) = ticket else { return Ok(None) };
                self.place = None;
                ticket
            }
        };
        let (grant, predecessor) = databases.grant(&ticket, deadline).await?;
        self.hold(ticket, predecessor);
        Ok(Some(grant))
    }

    fn hold(&mut self, ticket: Ticket, predecessor: Option<Outcome>) {
        self.lock = Some(ticket);
        self.predecessor = predecessor;
        self.chunk = None;
    }

    /// Returns the log index, or 0 for a chunk.
    async fn commit(
        &mut self,
        databases: &Arc<Databases>,
        commit: Commit,
        timeout: Duration,
    ) -> Result<u64> {
        let is_chunk = commit.is_chunk();
        let is_confirmation = commit.is_confirmation();
        // In the leader's batch of single writes, each is counted by the node that sent it.
        let is_batch = codec::decode::<Receipts>(commit.receipts.clone(), "a commit")
            .is_ok_and(|receipts| receipts.skips_read_leases);
        let began = env::now();
        // A lock that this node has revoked is no failover, and drivers do report a failure to begin.
        let can_be_lost = self.lock.is_some() && !commit.continues;
        let instance =
            commit.fence.filter(|fence| can_be_lost && databases.may_be_supervised(*fence));
        let committed = match instance {
            Some(fence) => {
                let submitted = self.submit(databases, commit, timeout.max(INSTANCE_TIMEOUT));
                databases.commit_or_end_instance(fence, submitted).await
            }
            None => self.submit(databases, commit, timeout).await,
        };
        if is_confirmation {
            return committed.map_err(not_confirmed);
        }
        if !is_batch && (!is_chunk || committed.is_err()) {
            databases.counters.write_latency.record(env::since(began));
            databases.counters.wrote(&committed);
        }
        committed
    }

    /// As [`Session::commit`], for a commit that an earlier owner of the node has not answered.
    async fn resume(
        &mut self,
        databases: &Arc<Databases>,
        request: Resume,
        deadline: Instant,
    ) -> Result<u64> {
        let commit = request.commit.as_ref();
        let is_confirmation = commit.is_some_and(Commit::is_confirmation);
        let fence = commit.and_then(|commit| commit.fence);
        let resumed = match fence.filter(|fence| databases.may_be_supervised(*fence)) {
            Some(fence) => {
                let deadline = deadline.max(env::now() + INSTANCE_TIMEOUT);
                let resumed = databases.resume(request, &mut self.lock, deadline);
                databases.commit_or_end_instance(fence, resumed).await
            }
            None => databases.resume(request, &mut self.lock, deadline).await,
        };
        if is_confirmation { resumed.map_err(not_confirmed) } else { resumed }
    }

    /// Queues `commit`. Unless it is a chunk, this waits for the outcome.
    async fn submit(
        &mut self,
        databases: &Arc<Databases>,
        commit: Commit,
        timeout: Duration,
    ) -> Result<u64> {
        let ticket = self.lock.take().ok_or_else(conflict)?;
        if let Some(chunk) = self.chunk.take() {
            result_of(&chunk).await?;
        }
        databases.check_space(&commit)?;
        // A chunk is sent while this thread encodes the next.
        if commit.is_chunk() {
            self.chunk = Some(databases.submit(&ticket, commit, timeout)?);
            self.lock = Some(ticket);
            return Ok(0);
        }
        let wait = commit_timeout(&commit, timeout);
        let continues = commit.continues;
        let submit = || {
            let outcome = databases.submit(&ticket, commit, timeout)?;
            self.lock = continues.then_some(ticket);
            Ok::<_, Error>(databases.result_within(outcome, wait))
        };
        // An application's thread may have a small stack.
        let result = with_stack(|| databases.commit_tasks().help(submit))?.await;
        // The leader would repeat a refusal that has an index, so only the others need counting.
        if let Err(error) = &result
            && error.effect() == Effect::None
            && error.index().is_none()
        {
            databases.replica.memory().failed_commits.fetch_add(1, Ordering::SeqCst);
        }
        let index = result.as_ref().map_or_else(|error| error.index().unwrap_or(0), |index| *index);
        databases.replica.memory().session_index.fetch_max(index, Ordering::AcqRel);
        result
    }

    async fn checkpoint(&self, databases: &Databases, truncates: bool) -> Result<()> {
        let Some(name) = self.user.as_ref().map(|user| user.name().to_owned()) else {
            return Ok(());
        };
        let busy = || {
            Error::of_kind(
                ErrorKind::Busy,
                ErrorCode::SQLITE_BUSY,
                "a reader delays the checkpoint",
            )
        };
        let is_done =
            databases.on_store(move |store| store.wals().checkpoint(&name, truncates)).await??;
        is_done.then_some(()).ok_or_else(busy)
    }

    /// Returns whether the connection should wait and ask again.
    async fn rewind_wal(&self, databases: &Databases) -> Result<bool> {
        let user = self.user.as_ref().ok_or_else(|| codec::malformed("a request"))?;
        let name = user.name().to_owned();
        databases.on_store(move |store| store.wals().rewind_or_pause(&name)).await?
    }

    async fn close(&mut self, databases: &Databases) {
        self.lock = None;
        if let Some(name) = self.user.take().and_then(User::leave) {
            _ = databases.on_store(move |store| store.release_file(&name)).await;
            databases.activity.send_replace(());
        }
    }
}
