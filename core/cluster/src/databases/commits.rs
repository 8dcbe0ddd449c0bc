//! Takes the pending commits of a database to the leader, and finds out what has become of them.
//!
//! One group is on its way at a time, and the commits that arrive meanwhile form the next. If a group
//! fails, so do all later commits, because they have built on it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::host::disk::Space;
use quorumlite_pages::proto::{CHUNK_BYTES, Change};
use quorumlite_sqlite::{Fence, no_space};
use tokio::sync::oneshot::error::TryRecvError;

use super::Databases;
use super::locks::{Lock, Outcome, Pending, Ticket};
use crate::consensus::codec;
use crate::proto::{CommitRequest, CommitResponse, Method};
use crate::routing::deadline::remaining_ms;
use crate::routing::leader::{Request, maybe_applied};

/// The timeout of a large commit grows by this much for each of its chunks, which it must apply.
const CHUNK_TIME: Duration = Duration::from_secs(1);
/// The free space is measured only for a commit that makes the file cross a multiple of this.
const MEASURE_BYTES: u64 = 256 << 10;

/// The consecutive commits of one request.
struct Group {
    name: String,
    changes: Vec<Change>,
    fence: Option<Fence>,
    deadline: Instant,
    outcomes: Vec<Outcome>,
}

impl Databases {
    /// Queues a change of the holder of `ticket`, who may then release the lock.
    ///
    /// # Errors
    /// `COMMIT_CONFLICT` if the change does not continue the pending commits; `SQLITE_FULL`.
    pub(super) fn submit(
        self: &Arc<Self>,
        ticket: &Ticket,
        change: Change,
        (fence, keeps_lock, timeout): (Option<Fence>, bool, Duration),
    ) -> Result<Outcome> {
        self.replica.check_not_claimed()?;
        self.check_space(&change)?;
        let keeps_lock =
            keeps_lock || change.is_chunk || change.chunks > 0 || change.changes_header();
        let timeout =
            timeout + if change.is_chunk { Duration::ZERO } else { CHUNK_TIME * change.chunks };
        self.locks.change(&ticket.name, |lock| {
            let head = lock.head().unwrap_or_else(|| self.store.state(&ticket.name));
            if !ticket.confirm_in(lock)
                || change.database != ticket.name
                || change.base_version != head.version
            {
                return Err(conflict());
            }
            let outcome = Outcome::default();
            lock.pending.push_back(Pending {
                change,
                fence,
                keeps_lock,
                timeout,
                outcome: outcome.clone(),
            });
            self.send_next(&ticket.name, lock);
            Ok(outcome)
        })
    }

    /// The leader knows only the space in the data directories, and a place may be on another volume.
    fn check_space(&self, change: &Change) -> Result<()> {
        let (old, new) =
            (self.store.state(&change.database).shape().bytes(), change.result().shape().bytes());
        if new / MEASURE_BYTES <= old / MEASURE_BYTES {
            return Ok(());
        }
        let path = self.store.places().paths(&change.database).database;
        // New pages are written to the WAL first.
        match path.parent().and_then(Space::at) {
            Some(space) if space.free < 2 * (new - old) + space.reserve() => {
                Err(no_space(&format!("free space on the disk of {}", path.display())))
            }
            _ => Ok(()),
        }
    }

    fn send_next(self: &Arc<Self>, name: &str, lock: &mut Lock) {
        let Some(first) = lock.pending.front().filter(|_| lock.in_flight == 0) else { return };
        let (fence, deadline, mut bytes) =
            (first.fence, env::now() + first.timeout, first.change.delta.len());
        let joins = |next: &&Pending| {
            bytes += next.change.delta.len();
            next.fence == fence
                && bytes <= CHUNK_BYTES
                && !next.change.is_chunk
                && next.change.chunks == 0
                && next.change.result().exists()
        };
        lock.in_flight = 1 + lock.pending.iter().skip(1).take_while(joins).count();
        let members = lock.pending.iter().take(lock.in_flight);
        let (changes, outcomes) = members.map(|it| (it.change.clone(), it.outcome.clone())).unzip();
        let (this, group) =
            (self.clone(), Group { name: name.to_owned(), changes, fence, deadline, outcomes });
        self.replica.runtime.spawn(async move {
            let outcome = this.commit(&group).await;
            if let Err(error) = &outcome {
                tracing::warn!(database = group.name, %error, "a commit has failed");
            }
            *this.commit_error.lock() = outcome.clone().err().map(|e| e.context(&group.name));
            group.outcomes.iter().for_each(|it| _ = it.send_replace(Some(outcome.clone())));
        });
    }

    /// Returns when the group is acknowledged. The next one leaves as soon as it is applied here.
    async fn commit(self: &Arc<Self>, group: &Group) -> Result<()> {
        let (version, is_chunk) =
            group.changes.last().map_or((0, false), |it| (it.result().version, it.is_chunk));
        let mut watch = self.replica.consensus.pages.watch(version);
        let mut is_unknown = false;
        let mut request = Box::pin(self.ask_leader(group, &mut is_unknown));
        let (mut has_skipped, mut applied) = (false, None);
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
        let is_accepted = response.as_ref().is_ok_and(|response| !response.is_conflict);
        if is_accepted {
            self.replica.read_lease().require(index);
        }
        if applied.is_none() {
            // After a conflict, this shows whether an earlier attempt has committed.
            let waits = is_accepted || is_unknown;
            let has_caught_up =
                !waits || self.replica.wait_applied(index, group.deadline).await.is_ok();
            let seen =
                if has_skipped { Err(TryRecvError::Closed) } else { watch.applied.try_recv() };
            applied = seen.clone().ok();
            let failure = match &response {
                _ if is_accepted || applied.is_some() => None,
                // A chunk has no effect of its own.
                Err(error) if is_chunk => Some(error.clone().with_effect(Effect::None)),
                Err(error) => Some(error.clone()),
                Ok(_)
                    if !is_unknown
                        || is_chunk
                        || has_caught_up && seen == Err(TryRecvError::Empty) =>
                {
                    Some(conflict())
                }
                Ok(_) => {
                    Some(maybe_applied("this node has not seen whether the commit is in the log"))
                }
            };
            self.settle(&group.name, index.max(applied.unwrap_or(0)), failure.as_ref());
            failure.map_or(Ok(()), Err)?;
        }
        match applied.filter(|_| !is_accepted) {
            Some(index) => self.writes.acknowledge(index, group.deadline).await,
            None => Ok(()),
        }
    }

    async fn ask_leader(&self, group: &Group, is_unknown: &mut bool) -> Result<CommitResponse> {
        let request = || CommitRequest {
            changes: group.changes.clone(),
            fence: group.fence,
            read_lease: self.writes.read_lease.id(),
            timeout_ms: remaining_ms(group.deadline),
        };
        let (remote, local) =
            (Request::new(Method::CommitPages, codec::encode(&request())), || {
                self.decider.handle(request())
            });
        let decode = |body| codec::decode(body, "the outcome of a commit");
        self.writes.router.track_attempts(is_unknown, group.deadline, remote, local, decode).await
    }

    /// Removes the group in flight, after which the lock's next holder must see the log up to `index`.
    fn settle(self: &Arc<Self>, name: &str, index: u64, failure: Option<&Error>) {
        self.locks.change(name, |lock| {
            lock.pending.drain(..std::mem::take(&mut lock.in_flight));
            (lock.index, lock.moved.0) = (lock.index.max(index), env::now());
            if let Some(cause) = failure {
                let error = conflict().with_advice(format_args!(
                    "the earlier commit failed with: {}",
                    cause.message()
                ));
                lock.pending
                    .drain(..)
                    .for_each(|later| _ = later.outcome.send_replace(Some(Err(error.clone()))));
            }
            self.send_next(name, lock);
        });
    }
}

/// Waits for the result of a commit.
pub(super) async fn result_of(outcome: &Outcome) -> Result<()> {
    let mut results = outcome.subscribe();
    let result = results.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.unwrap_or_else(|| Err(Error::closed().with_effect(Effect::Unknown)))
}

pub(super) fn conflict() -> Error {
    let message = "the transaction was not committed, because it has lost the write lock or a commit \
                   before it has failed: run it again";
    Error::new(ErrorKind::Conflict, "COMMIT_CONFLICT", message)
}
