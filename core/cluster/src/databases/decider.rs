//! [`Decider`]: the leader's checks before it appends pages, which every replica must then apply.
//!
//! It decides against the applied state, which equals the end of the log for all that matters here:
//! the leader has applied an entry of its own term, each database has one entry in flight at a time,
//! and none is in flight while the holder of a fence changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::{Change, State};
use quorumlite_sqlite::{PAGES_FEATURE_VERSION, fence, no_space};
use tokio::sync::OwnedMutexGuard;

use crate::consensus::{codec, not_ready};
use crate::proto::{CommitRequest, CommitResponse};
use crate::replica::Replica;
use crate::routing::deadline::within;
use crate::routing::writes::Writes;

/// A commit is refused if its last chunk is older. The replicas keep chunks for twice as long.
const UPLOAD_TIME: Duration = Duration::from_secs(60);

pub(crate) struct Decider {
    replica: Arc<Replica>,
    writes: Arc<Writes>,
    max_database_bytes: Option<u64>,
    /// By database. Each is locked from a decision until its entry is applied or lost.
    turns: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

impl Decider {
    pub(super) fn new(
        replica: &Arc<Replica>,
        writes: &Arc<Writes>,
        max_database_bytes: Option<u64>,
    ) -> Arc<Self> {
        let (replica, writes) = (replica.clone(), writes.clone());
        Arc::new(Decider { replica, writes, max_database_bytes, turns: Mutex::default() })
    }

    /// Appends the changes unless the database has another version, and waits until they may be
    /// acknowledged.
    ///
    /// # Errors
    /// `NOT_LEADER`, `INSTANCE_REPLACED`, `SQLITE_FULL`, `MALFORMED_MESSAGE`, or one whose effect is unknown.
    pub(crate) async fn handle(&self, request: CommitRequest) -> Result<CommitResponse> {
        within(request.timeout_ms, self.decide(request)).await
    }

    async fn decide(&self, request: CommitRequest) -> Result<CommitResponse> {
        let CommitRequest { changes, fence, read_lease, .. } = request;
        let (consensus, store) = (&self.replica.consensus, self.replica.consensus.store());
        let first = changes.first().ok_or_else(|| codec::malformed("a commit"))?;
        consensus.leadership.check_leader()?;
        let turn = self.turn(&first.database).await;
        let fences = match fence {
            Some(_) => Some(self.writes.fenced_locks.clone().read_owned().await),
            None => None,
        };
        let term = self.current_term().await?;

        let (base, index) = (store.state(&first.database), store.applied());
        let chunks = store.chunks(&first.database, first.result().version, UPLOAD_TIME);
        if first.is_chunk && first.chunks + 1 == chunks {
            return Ok(CommitResponse { index, is_conflict: false });
        }
        let is_unchecked = InjectedBug::SkipBaseCheck.is_active();
        if !is_unchecked && first.base_version != base.version || first.chunks != chunks {
            return Ok(CommitResponse { index, is_conflict: true });
        }
        let result = is_unchecked.then_some(base).or_else(|| follow(base, &changes));
        let result = result.ok_or_else(|| codec::malformed("a commit"))?;
        if fence.is_some_and(|fence| !consensus.database().lease_ages().is_fence(fence)) {
            return Err(fence::instance_replaced());
        }
        let growth = result.shape().bytes().saturating_sub(base.shape().bytes());
        if growth > 0 && self.max_database_bytes.is_some_and(|max| result.shape().bytes() > max) {
            return Err(no_space(
                "the database would exceed max_database_bytes. Delete data, or raise the limit",
            ));
        }

        // The turn must outlast a caller that gives up.
        let bytes = changes.iter().map(|change| change.delta.len() as u64).sum::<u64>();
        let (leader, is_chunk) = (consensus.clone(), first.is_chunk);
        let appended = self.replica.runtime.spawn(async move {
            let _held = (turn, fences);
            leader.append_changes(term, changes, (bytes.max(growth), growth > 0)).await
        });
        let commit = appended.await.map_err(|_| Error::closed().with_effect(Effect::Unknown))??;
        if !is_chunk && !InjectedBug::IgnoreReadLeases.is_active() {
            consensus.read_leases.wait(commit, read_lease).await;
        }
        Ok(CommitResponse { index: commit.index, is_conflict: false })
    }

    async fn turn(&self, database: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.turns.lock();
            turns.get(database).and_then(Weak::upgrade).unwrap_or_else(|| {
                turns.retain(|_, turn| turn.strong_count() > 0);
                let turn = Arc::default();
                turns.insert(database.to_owned(), Arc::downgrade(&turn));
                turn
            })
        };
        turn.lock_owned().await
    }

    /// Waits until this leader has applied all entries of earlier terms, and returns its own.
    async fn current_term(&self) -> Result<u64> {
        let (consensus, database) = (&self.replica.consensus, self.replica.consensus.database());
        self.replica.check_running()?;
        self.replica.check_halted_before(u64::MAX)?;
        if database.health().get().is_paused() {
            return Err(not_ready("the leader is not applying the log at the moment"));
        }
        let term = consensus.leadership.leading_term()?;
        let is_current = |_: &u64| database.applied_term() >= Some(term);
        consensus.apply.applied().wait_for(is_current).await.map_err(|_| Error::closed())?;
        if consensus.membership.feature_version() < PAGES_FEATURE_VERSION {
            let message = "not all members can replicate pages: upgrade them, or wait for the cluster to form";
            return Err(Error::new(ErrorKind::Unavailable, "DATABASE_UNAVAILABLE", message));
        }
        Ok(term)
    }
}

/// The state after `changes`, unless one of them cannot be applied after those before it.
fn follow(base: State, changes: &[Change]) -> Option<State> {
    changes.iter().try_fold(base, |base, change| {
        let is_valid = change.database == changes[0].database
            && change.base_version == base.version
            && change.fits(&base)
            && (changes.len() == 1
                || !change.is_chunk && change.chunks == 0 && change.result().exists());
        is_valid.then(|| change.result())
    })
}
