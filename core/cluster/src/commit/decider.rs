//! [`Decider`]: the leader's checks before it appends commits, which every replica must then apply.
//!
//! It decides against the applied state, which equals the end of the log for all that matters here: the
//! leader has applied an entry of its own term, it appends only in that term, and the [`Gates`] keep
//! other entries about the same subjects from being in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{ConflictCause, Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_changes::TableMap;
use quorumlite_pages::proto::{Change, Condition, State};
use quorumlite_system::leases::FENCED_LOCKS;
use quorumlite_system::proto::{Commits, Receipt, Receipts};
use quorumlite_system::{Lookup, Lookups, RENAMES_FEATURE_VERSION, feeds};

use super::gates::{Entered, Gates, Subject, Subjects};
use crate::codec;
use crate::databases::LeaseTable;
use crate::proto::{AppendedCommits, CommitRequest, CommitResponse};
use crate::replica::Replica;
use crate::routing::deadline::within;
use crate::routing::leader::replaced;
use crate::write_lock::locks::MAX_PENDING_BYTES;
use quorumlite_consensus::{Commit, not_ready};

/// A commit is refused if its last chunk is older. The replicas keep chunks for twice as long.
pub(crate) const UPLOAD_TIME: Duration = Duration::from_secs(60);

/// Decides the commits of all nodes.
pub struct Decider {
    pub(crate) replica: Arc<Replica>,
    pub(crate) gates: Gates,
    lease_table: Arc<LeaseTable>,
    /// For each database with feeds, a version and its map.
    pub(crate) maps: Mutex<BTreeMap<String, (u64, TableMap)>>,
}

enum Decision {
    Appended(Commit),
    /// The commits have passed every check, and have nothing for the log.
    Unchanged,
    /// Every later attempt is refused too.
    Refused(Error),
}

/// Work that continues on the runtime if its caller gives up.
struct Detached<'a, T: 'static>(Option<Boxed<'static, T>>, &'a env::Spawner);

impl<T> Drop for Detached<'_, T> {
    fn drop(&mut self) {
        if let Some(work) = self.0.take().filter(|_| !std::thread::panicking()) {
            self.1.spawn(async move { _ = work.await });
        }
    }
}

impl Decider {
    pub(crate) fn new(replica: &Arc<Replica>, lease_table: &Arc<LeaseTable>) -> Arc<Self> {
        let (gates, maps) = Default::default();
        Arc::new(Decider {
            replica: replica.clone(),
            gates,
            lease_table: lease_table.clone(),
            maps,
        })
    }

    /// Appends the commits or refuses them, and waits until that may be acknowledged.
    ///
    /// # Errors
    /// `LEADER_CHANGED`, `SQLITE_FULL`, `BUSY_LIMIT`, `MALFORMED_MESSAGE`, or one whose effect is unknown.
    pub async fn handle(self: &Arc<Self>, request: CommitRequest) -> Result<CommitResponse> {
        let consensus = &self.replica.consensus;
        let read_lease = request.read_lease;
        let skips_read_leases = request.skips_read_leases;
        let ends_lease = request.ends_lease;
        within(request.timeout_ms, async {
            consensus.leadership.check_leader()?;
            let mut subjects =
                Subjects::from([(Subject::Database(request.database.clone()), true)]);
            for old_name in old_names(&request.changes) {
                subjects.insert(Subject::Database(old_name.database.clone()), true);
            }
            let entered = self.gates.enter(subjects).await;
            let term = self.current_term().await?;
            let is_chunk = request.id == 0;

            let decided = self.detach(self.clone().decide(request, term, entered)).await?;
            // The lease still exists after a refusal, or if the commits were too large to pass on.
            if let Some(lease) = ends_lease {
                self.lease_table.end(term, lease, None);
            }
            match decided {
                Decision::Appended(commit) => {
                    if skips_read_leases {
                        // This records how long the commit has taken.
                        consensus.read_leases.may_acknowledge(commit, read_lease);
                    } else if !is_chunk && !InjectedBug::IgnoreReadLeases.is_active() {
                        consensus.read_leases.wait(commit, read_lease).await;
                    }
                    Ok(CommitResponse { index: commit.index, refusal: None })
                }
                Decision::Unchanged => {
                    Ok(CommitResponse { index: self.confirm(term).await?, refusal: None })
                }
                Decision::Refused(refusal) => {
                    let index = self.confirm(term).await?;
                    // A conflict has no cause that the caller could read.
                    let is_complete =
                        refusal.has_cause(ConflictCause::StaleBase) || refusal.index().is_some();
                    let refusal = if is_complete { refusal } else { refusal.with_index(index) };
                    Ok(CommitResponse { index, refusal: Some((&refusal).into()) })
                }
            }
        })
        .await
    }

    /// Runs `work`, whose gates must outlast a caller that gives up.
    pub(crate) async fn detach<T: 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let mut detached = Detached(None, &self.replica.runtime);
        let result = detached.0.insert(boxed(work)).await;
        detached.0 = None;
        result
    }

    /// Waits until this leader has applied all entries of earlier terms, and returns its own.
    pub(crate) async fn current_term(&self) -> Result<u64> {
        let consensus = &self.replica.consensus;
        let database = self.replica.consensus.database();
        self.replica.check_running()?;
        if database.health().get().is_paused() {
            let paused = || not_ready("the leader is not applying the log at the moment");
            return Err(self.replica.beyond_repair().unwrap_or_else(paused));
        }
        let term = consensus.leadership.leading_term()?;
        if database.applied_term() < Some(term) {
            let is_current = |_: &u64| database.applied_term() >= Some(term);
            consensus.apply.applied().wait_for(is_current).await.map_err(|_| Error::closed())?;
        }
        Ok(term)
    }

    /// Waits until the commits of `database` that this leader has appended are applied, or its term is over.
    pub(crate) async fn await_commits(&self, database: &str) {
        self.gates.enter([(Subject::Database(database.to_owned()), false)]).await;
    }

    /// Makes an answer from the applied state as good as one from the log: checks that this node still
    /// leads in `term`, and waits until all reads include that state. Returns its log index.
    pub(crate) async fn confirm(&self, term: u64) -> Result<u64> {
        let consensus = &self.replica.consensus;
        let index = self.replica.consensus.store().applied();
        consensus.reads.read_index().await?;
        consensus.apply.applied().wait_for(|it| *it >= index).await.map_err(|_| Error::closed())?;
        if consensus.leadership.leading_term()? != term {
            return Err(replaced());
        }
        if !InjectedBug::RepeatIgnoresReadLeases.is_active() {
            consensus.read_leases.wait(Commit { term, index, took: None }, 0).await;
        }
        Ok(index)
    }

    async fn decide(
        self: Arc<Self>,
        request: CommitRequest,
        term: u64,
        _entered: Entered,
    ) -> Result<Decision> {
        let CommitRequest {
            database,
            mut changes,
            id,
            conditions,
            receipts,
            fence,
            ends_lease,
            creates_after,
            inherited_term,
            ..
        } = request;
        let consensus = &self.replica.consensus;
        let store = self.replica.consensus.store();
        let base = store.state(&database);
        let first = changes.first().cloned();
        let chunks = |first: &Change| store.chunks(&database, first.result().version, UPLOAD_TIME);
        let is_unchecked = InjectedBug::SkipBaseCheck.is_active()
            || InjectedBug::AcceptLostBase.is_active() && ends_lease.is_some();
        match &first {
            Some(first) if first.is_chunk && first.chunks + 1 == chunks(first) => {
                return Ok(Decision::Appended(Commit { term, index: store.applied(), took: None }));
            }
            Some(first) if !is_unchecked && first.base_version != base.version => {
                return Ok(Decision::Refused(conflict()));
            }
            Some(first) if first.chunks != chunks(first) => {
                return Ok(Decision::Refused(conflict()));
            }
            _ => {}
        }
        if let Some(inherited_term) = inherited_term
            && !self.was_appended_in(base, inherited_term)?
        {
            return Ok(Decision::Refused(conflict()));
        }
        if let Some(index) = creates_after
            && self.has_existed(&database, index).await?
        {
            return Ok(Decision::Refused(conflict()));
        }
        if !old_names(&changes).all(|drop| self.can_drop_old_name(drop, &database)) {
            return Ok(Decision::Refused(conflict()));
        }
        let is_chunk = first.as_ref().is_some_and(|first| first.is_chunk);
        let is_bare = conditions.is_empty() && receipts.is_empty();
        let result = is_unchecked.then_some(base).or_else(|| follow(base, &database, &changes));
        let result = result.filter(|_| is_chunk == (id == 0) && (is_bare || !is_chunk));
        let result = result.ok_or_else(|| codec::malformed("a commit"))?;
        let decoded: Receipts = codec::decode(receipts.clone(), "a commit")?;
        let growth = self.replica.size_limits().check_growth(base, result)?;

        changes.retain(|change| change.state.is_some());
        let records = if is_chunk || changes.is_empty() {
            Vec::new()
        } else {
            self.derive_records(term, &database, &changes).await?
        };
        let _gates =
            self.gates.enter(subjects(fence.is_some(), &conditions, &decoded.receipts)).await;
        let system = consensus.database();
        if let Err(refusal) = system.leases().check_fence(fence) {
            return Ok(Decision::Refused(refusal));
        }
        if let Err(refusal) = self.check_receipts(&database, decoded.receipts).await? {
            return Ok(Decision::Refused(refusal));
        }
        if let Err(refusal) = self.check_conditions(&conditions) {
            return Ok(Decision::Refused(refusal));
        }
        if changes.is_empty() && is_bare {
            return Ok(Decision::Unchanged);
        }
        // The chunks may have expired during those waits.
        if first.as_ref().is_some_and(|first| first.chunks != chunks(first)) {
            return Ok(Decision::Refused(conflict()));
        }
        let acknowledgements = conditions.into_iter().filter(|it| it.position.is_some()).collect();
        let timestamp_us = consensus.log_time_us();
        let commits =
            Commits { timestamp_us, changes, id, database, receipts, acknowledgements, records };
        let bytes: usize = commits.changes.iter().map(|change| change.delta.len()).sum();
        let pass_on = ends_lease.filter(|_| bytes <= MAX_PENDING_BYTES).map(|lease| {
            let table = &self.lease_table;
            let changes = &commits.changes;
            move || {
                table.end(term, lease, Some(AppendedCommits { changes: changes.clone(), id, term }))
            }
        });
        let when_logged = pass_on.as_ref().map(|pass_on| pass_on as _);
        let appended =
            consensus.append(term, codec::commits_to_entry(&commits), growth, when_logged).await;
        if pass_on.is_some() {
            self.lease_table.forget_appended(&commits.database);
        }
        Ok(Decision::Appended(appended?.0))
    }

    /// Whether one entry can give `database` another name. Otherwise that takes two, of which the drop
    /// comes last. An entry has the records of only one database's feeds.
    pub(crate) fn can_rename(&self, database: &str) -> bool {
        let system = self.replica.consensus.database();
        system.applied().feature_version() >= RENAMES_FEATURE_VERSION
            && system.feeds_of(database).is_empty()
    }

    /// Whether the database that is renamed to `new_name` has had no commit since its file was read.
    fn can_drop_old_name(&self, drop: &Change, new_name: &str) -> bool {
        let base = self.replica.consensus.store().state(&drop.database);
        let is_valid =
            drop.database != new_name && drop.renamed_from.is_none() && !drop.result().exists();
        is_valid
            && drop.base_version == base.version
            && drop.fits(&base)
            && self.can_rename(&drop.database)
    }

    /// Whether the entry of `base` is the one that the leader of `term` has appended, and no later copy.
    ///
    /// # Errors
    /// `CONFLICT` if the log no longer shows it. That is no refusal, because the next leader's may.
    fn was_appended_in(&self, base: State, term: u64) -> Result<bool> {
        self.replica.consensus.is_from_term(base.index, term).ok_or_else(conflict)
    }

    /// Version 0 is the only one that a database can have twice. Without this check, a late copy of a
    /// creation would bring back a database that was dropped after the log index `after`.
    ///
    /// # Errors
    /// `CONFLICT` if the log no longer shows it. That is no refusal, because the next leader's may.
    async fn has_existed(&self, database: &str, after: u64) -> Result<bool> {
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        blocking(move || consensus.has_changed(&database, after)).await.map_err(|_| conflict())
    }

    fn check_conditions(&self, conditions: &[Condition]) -> Result<()> {
        // The last position that each feed has within this commit.
        let mut acknowledged = BTreeMap::new();
        for condition @ Condition { name, position, .. } in conditions {
            match position {
                None if InjectedBug::SkipGuardCheck.is_active() => continue,
                Some(_) if InjectedBug::SkipAcknowledgementCheck.is_active() => continue,
                Some(position) if acknowledged.insert(name, position) >= Some(position) => {
                    return Err(feeds::conflict(name, *position, "it is already acknowledged"));
                }
                _ => self.replica.consensus.database().check_condition(condition)?,
            }
        }
        Ok(())
    }

    /// The inner error is a refusal.
    async fn check_receipts(&self, database: &str, receipts: Vec<Receipt>) -> Result<Result<()>> {
        if receipts.is_empty() || InjectedBug::SkipReceiptCheck.is_active() {
            return Ok(Ok(()));
        }
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        let blocks = receipts.iter().any(Lookups::blocks);
        let check = move || {
            let mut lookups =
                Lookups::new(consensus.database(), &database, consensus.log_time_us());
            for receipt in &receipts {
                match lookups.add(receipt)? {
                    Lookup::Fails(error) if !receipt.is_error => return Err(error),
                    Lookup::New | Lookup::Fails(_) => {}
                    Lookup::Answered(Err(refusal)) => return Ok(Err(refusal)),
                    Lookup::Answered(Ok(_)) | Lookup::Repeated => return Ok(Err(conflict())),
                }
            }
            Ok(Ok(()))
        };
        if blocks { blocking(check).await } else { check() }
    }
}

/// The drops that come with the renames among `changes`.
fn old_names(changes: &[Change]) -> impl Iterator<Item = &Change> {
    changes.iter().filter_map(|change| change.renamed_from.as_deref())
}

/// What a decision about these commits depends on, besides their database.
fn subjects(is_fenced: bool, conditions: &[Condition], receipts: &[Receipt]) -> Subjects {
    let mut locks = BTreeSet::new();
    if is_fenced || receipts.iter().any(|receipt| receipt.fence.is_some()) {
        locks.extend(FENCED_LOCKS.map(str::to_owned));
    }
    let mut subjects = Subjects::new();
    for Condition { name, position, .. } in conditions {
        locks.insert(position.map_or_else(|| name.clone(), |_| feeds::lock_name(name)));
        subjects.extend(position.map(|_| (Subject::Feed(name.clone()), true)));
    }
    for Receipt { id, device, .. } in receipts {
        subjects.extend(id.map(|id| (Subject::Client(id.client()), false)));
        subjects.extend(device.iter().map(|device| (Subject::Token(device.name.clone()), false)));
    }
    subjects.extend(locks.into_iter().map(|name| (Subject::Lock(name), false)));
    subjects
}

/// The state after `changes`, unless one of them cannot be applied after those before it.
fn follow(base: State, database: &str, changes: &[Change]) -> Option<State> {
    changes.iter().try_fold(base, |base, change| {
        let is_small = !change.is_chunk && change.chunks == 0;
        let fits = match change.state {
            Some(state) => change.fits(&base) && (changes.len() == 1 || is_small && state.exists()),
            None => is_small,
        };
        let is_next = change.database == database && change.base_version == base.version;
        (fits && is_next).then(|| change.state.unwrap_or(base))
    })
}

pub(crate) fn conflict() -> Error {
    let message = "the transaction was not committed, because it has lost the write lock or a commit \
                   before it has failed: run it again";
    Error::conflict(ConflictCause::StaleBase, message)
}
