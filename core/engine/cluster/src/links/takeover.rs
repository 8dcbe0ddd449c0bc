//! [`Takeover`]: finishes, exactly once, the commits whose write lock an earlier owner of this node
//! has granted.
//!
//! Such a commit is the end of a **chain**, which begins with the pending commits on which it has
//! built. The database's current version says what has become of it:
//!
//! - If a commit of the chain has that version as its base, the rest is missing and is sent again.
//!   That cannot apply anything twice, because a version is never reused.
//! - Otherwise the chain can never continue, and the log shows whether the commit has succeeded.
//!
//! The earlier commits are sent too, because their callers may have ended with the owner.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{ConflictCause, Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::check_name;
use quorumlite_pages::proto::{Change, Commit, Grant, Resume};

use super::grace_period::{Arrival, GracePeriod};
use crate::codec;
use crate::commit::{Committer, check_space};
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::reads::Reads;
use crate::write_lock::{Acquirer, Locks, Ticket, WriteLocks, conflict};

pub(super) struct Takeover {
    replica: Arc<Replica>,
    reads: Arc<Reads>,
    acknowledger: Arc<Acknowledger>,
    locks: Arc<Locks>,
    acquirer: Arc<Acquirer>,
    committer: Arc<Committer>,
    pub(super) grace_period: GracePeriod,
}

struct Chain {
    database: String,
    /// The version on which `commit` ran.
    base_version: u64,
    /// The last of the chain, which is the caller's own.
    commit: Commit,
    /// The grant of the write lock, which has the earlier commits.
    grant: Grant,
    /// See `Resume.sent_after`.
    sent_after: Option<u64>,
    /// A write of a process that has ended must not appear much later without need.
    may_send_earlier: bool,
}

/// What a [`Chain`] needs next.
enum Step {
    SendOwn,
    SendEarlier(Box<Commit>),
    /// An earlier commit is missing, which only another node or its own caller may send.
    Wait,
    /// The database has a version that is not the base of any of the commits.
    GiveUp,
}

/// The final result of the last commit of a [`Chain`].
enum Verdict {
    /// It has this log index.
    Committed(u64),
    /// No attempt has succeeded, and none ever will.
    Failed(Error),
}

impl Takeover {
    pub(super) fn new(
        replica: &Arc<Replica>,
        reads: &Arc<Reads>,
        acknowledger: &Arc<Acknowledger>,
        write_locks: &WriteLocks,
        committer: &Arc<Committer>,
    ) -> Takeover {
        Takeover {
            replica: replica.clone(),
            reads: reads.clone(),
            acknowledger: acknowledger.clone(),
            locks: write_locks.locks.clone(),
            acquirer: write_locks.acquirer.clone(),
            committer: committer.clone(),
            grace_period: GracePeriod::default(),
        }
    }

    /// Returns the log index of the commit in `request`, once that is acknowledged. If its
    /// transaction continues, it gets the write lock in `lock`.
    ///
    /// # Errors
    /// Those of a commit. Their effect also covers the attempts with earlier owners.
    pub(super) async fn resume(
        &self,
        request: Resume,
        lock: &mut Option<Ticket>,
        deadline: Instant,
    ) -> Result<u64> {
        let arrival = self.grace_period.arrive();
        let commit = codec::present(request.commit, "a commit")?;
        let change = codec::present(commit.change.clone(), "a commit")?;
        check_name(&change.database)?;
        let was_sent = request.sent_after.is_some();
        let chain = Chain {
            database: change.database,
            base_version: change.base_version,
            commit,
            grant: request.grant.unwrap_or_default(),
            sent_after: request.sent_after,
            may_send_earlier: was_sent || arrival.is_some(),
        };
        let verdict = self.finish_chain(&chain, arrival, lock, deadline).await;
        if !chain.commit.continues {
            *lock = None;
        }
        let result = match verdict {
            Ok(Verdict::Committed(index)) => {
                self.replica.memory().session_index.fetch_max(index, Ordering::AcqRel);
                self.acknowledger.acknowledge(index, deadline).await.map(|()| index)
            }
            Ok(Verdict::Failed(error)) => Err(error),
            Err(error) if was_sent => Err(undecided(error)),
            Err(error) => Err(error),
        };
        if result.is_err() {
            *lock = None;
        }
        result
    }

    /// Takes one step at a time, each from the database's current version. An error concerns only
    /// this attempt.
    async fn finish_chain(
        &self,
        chain: &Chain,
        mut arrival: Option<Arrival<'_>>,
        ticket: &mut Option<Ticket>,
        deadline: Instant,
    ) -> Result<Verdict> {
        let mut refusal = None;
        loop {
            let version = self.current_version(&chain.database, deadline).await?;
            let step = self.next_step(chain, version);
            // A commit without pages keeps the version, but its key or acknowledgement cannot
            // repeat.
            if let Some(refusal) = refusal.take() {
                return self.verdict_from_log(chain, refusal).await;
            }
            if matches!(step, Step::GiveUp) {
                return self.verdict_from_log(chain, conflict()).await;
            }
            // The database may have been created by an earlier attempt, and dropped since.
            if chain.commit.change.as_ref().is_some_and(Change::is_creation)
                && let Some(index) = self.find_in_own_log(chain).await?
            {
                return Ok(Verdict::Committed(index));
            }
            let is_own = matches!(step, Step::SendOwn);
            let commit = match step {
                Step::SendOwn => chain.commit.clone(),
                Step::SendEarlier(commit) => *commit,
                Step::Wait | Step::GiveUp => {
                    if chain.sent_after.is_none() {
                        return Err(conflict());
                    }
                    // Any other commit decides this one.
                    *ticket = None;
                    drop(arrival.take());
                    self.await_other_version(&chain.database, version, deadline).await?;
                    continue;
                }
            };
            let Some(held) = ticket.as_ref() else {
                // The version may change during this wait.
                *ticket = Some(self.acquirer.lock_settled(&chain.database, deadline).await?);
                continue;
            };
            match self.send_again(held, commit, deadline).await {
                Ok(index) if is_own => return Ok(Verdict::Committed(index)),
                Ok(_) => {}
                Err(error) if is_own && is_refusal(&error, &chain.commit) => refusal = Some(error),
                // The earlier owner's copy may have arrived first.
                Err(error)
                    if error.has_cause(ConflictCause::StaleBase) && env::now() < deadline => {}
                Err(error) if is_own => return Err(error),
                Err(error) if error.index().is_some() => refusal = Some(conflict()),
                Err(error) => return Err(conflict().with_advice(error.message())),
            }
        }
    }

    /// The version of `database` after all commits so far, once this node has applied it.
    async fn current_version(&self, database: &str, deadline: Instant) -> Result<u64> {
        self.reads.refresh_files(Consistency::Linearizable, deadline).await?;
        let state = self.replica.store().state(database);
        self.replica.wait_applied(state.index, deadline).await?;
        Ok(state.version)
    }

    fn next_step(&self, chain: &Chain, version: u64) -> Step {
        if chain.base_version == version {
            return Step::SendOwn;
        }
        let Grant { pending, local_commits, failed_commits, .. } = &chain.grant;
        // A commit must not take effect after its caller was told that it has failed.
        let may_have_failed =
            self.replica.memory().failed_commits.load(Ordering::SeqCst) != *failed_commits;
        // The last of the pending commits are this node's, and any others are inherited.
        let mut local_commits = local_commits.iter().rev();
        for change in pending.iter().rev() {
            let local = local_commits.next().cloned();
            if change.base_version != version {
                continue;
            }
            return match local {
                Some(commit) if chain.may_send_earlier && !may_have_failed => {
                    Step::SendEarlier(Box::new(Commit { change: Some(change.clone()), ..commit }))
                }
                _ => Step::Wait,
            };
        }
        Step::GiveUp
    }

    async fn send_again(&self, ticket: &Ticket, commit: Commit, deadline: Instant) -> Result<u64> {
        check_space(&self.replica, &commit)?;
        let timeout = deadline.saturating_duration_since(env::now());
        let commit = Commit { keeps_lock: true, ..commit };
        self.committer.submit(ticket, commit, timeout)?.wait().await
    }

    /// The verdict on a chain that cannot continue, for that `reason`.
    async fn verdict_from_log(&self, chain: &Chain, reason: Error) -> Result<Verdict> {
        Ok(match self.find_in_own_log(chain).await? {
            Some(index) => Verdict::Committed(index),
            None => Verdict::Failed(reason),
        })
    }

    /// The log index of the chain's last commit, if an earlier attempt has succeeded.
    async fn find_in_own_log(&self, chain: &Chain) -> Result<Option<u64>> {
        if chain.commit.continues {
            // The transaction could not commit on a replaced version.
            return Ok(None);
        }
        if chain.commit.is_confirmation() {
            return Ok(self.confirm_replaced_version(chain).await);
        }
        let Some(after) = chain.sent_after else { return Ok(None) };
        let id = chain.commit.log_id();
        if id == 0 {
            return Err(codec::malformed("a commit"));
        }
        let consensus = self.replica.consensus.clone();
        blocking(move || consensus.find_commit(id, after)).await
    }

    /// Confirms a transaction without changes whose version is no longer current. That version was
    /// still current after the transaction began if a later holder of this node's lock has replaced
    /// it.
    async fn confirm_replaced_version(&self, chain: &Chain) -> Option<u64> {
        let consensus = self.replica.consensus.clone();
        consensus.system_database().leases().check_fence(chain.commit.fence).ok()?;
        // Without other nodes, the write lock alone proves that.
        if !self.locks.needs_lease && chain.grant.pending.is_empty() {
            return Some(self.replica.store().applied());
        }
        // Commits are recorded there under the same mutex.
        let successors = self.locks.change(&chain.database, |_| {
            let memory = self.replica.memory();
            memory.recent_commits.successors(chain.base_version, chain.grant.queued_commits)
        });
        let find = move |version| consensus.find_commit(version, 0).ok()?;
        blocking(move || Ok(successors.into_iter().find_map(find))).await.ok()?
    }

    async fn await_other_version(&self, name: &str, version: u64, deadline: Instant) -> Result<()> {
        loop {
            let applied = *self.replica.consensus.apply.applied().borrow();
            if self.replica.store().state(name).version != version {
                return Ok(());
            }
            self.replica.wait_applied(applied + 1, deadline).await?;
        }
    }
}

/// Whether every later copy of `commit` would fail too, even if the version stays.
fn is_refusal(error: &Error, commit: &Commit) -> bool {
    // The cause of a conflict can then be a repeated request ID, or a missing chunk.
    let has_other_cause = |change: &Change| change.state.is_none() || change.chunks > 0;
    if error.has_cause(ConflictCause::StaleBase) {
        commit.change.as_ref().is_some_and(has_other_cause)
    } else {
        error.index().is_some()
    }
}

/// The error for a commit whose earlier attempt may have succeeded.
fn undecided(cause: Error) -> Error {
    // The connection recognizes a closed node, and asks the next owner.
    if cause.kind() == ErrorKind::Closed {
        return cause.with_effect(Effect::Unknown);
    }
    let message = format!(
        "the process that owned the node has ended during the commit, which may have been \
         applied: {}",
        cause.message()
    );
    Error::new(ErrorCode::StoppedMaybeApplied, message).with_effect(Effect::Unknown)
}
