//! [`Decider`]: the leader's checks before it appends commits, which every replica must then apply.
//!
//! [`Decider::decide`] checks, in this order, that the commits continue the log, that they are well
//! formed and within the size limit, and then their fence, their receipts and their conditions.
//!
//! It decides against the applied state, which equals the end of the log for all that matters here:
//! the leader has applied an entry of its own term, it appends only in that term, and the [`Gates`]
//! keep other entries about the same subjects from being in flight.

use std::collections::BTreeMap;
use std::iter::once;
use std::pin::pin;
use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{ConflictCause, Error, Result};
use quorumlite_consensus::{Commit, Growth, not_ready};
use quorumlite_pages::proto::{CHUNK_BYTES, Change, Condition, State};
use quorumlite_system::leases::FENCED_LOCKS;
use quorumlite_system::proto::{Commits, FeedRecords, Receipt, Receipts};
use quorumlite_system::{Lookup, Lookups, feeds};

use super::UPLOAD_TIME;
use super::gates::{Entered, Gates, Mode, Subject, Subjects, exclusive};
use super::records::{Derived, RecordDeriver};
use super::size_limits::wal_growth;
use crate::codec;
use crate::proto::{AppendedCommits, CommitRequest, CommitResponse};
use crate::replica::Replica;
use crate::routing::deadline::within;
use crate::routing::leader::replaced;
use crate::write_lock::{LeaseTable, MAX_PENDING_BYTES, conflict};

/// Decides the commits of all nodes.
pub struct Decider {
    pub(super) replica: Arc<Replica>,
    pub(super) gates: Gates,
    pub(super) records: Arc<RecordDeriver>,
    lease_table: Arc<LeaseTable>,
}

enum Decision {
    Appended(Commit),
    /// The commits have passed every check, and have nothing for the log.
    Unchanged,
    /// Every later attempt is refused too.
    Refused(Error),
}

/// Work that continues on the runtime if its caller gives up.
struct Detached<'a, T: 'static> {
    /// `None` once it has finished.
    work: Option<Boxed<'static, T>>,
    runtime: &'a env::Spawner,
}

impl<T> Drop for Detached<'_, T> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take()
            && !std::thread::panicking()
        {
            self.runtime.spawn(async move { _ = work.await });
        }
    }
}

impl Decider {
    pub(crate) fn new(replica: &Arc<Replica>, lease_table: &Arc<LeaseTable>) -> Arc<Self> {
        Arc::new(Decider {
            replica: replica.clone(),
            gates: Gates::default(),
            records: RecordDeriver::new(replica),
            lease_table: lease_table.clone(),
        })
    }

    /// Appends the commits or refuses them, and waits until that may be acknowledged.
    ///
    /// # Errors
    /// `LEADER_CHANGED`, `SQLITE_FULL`, `BUSY_LIMIT`, `BUSY_FEED_FULL`, `MALFORMED_MESSAGE`, or one
    /// whose effect is unknown.
    pub async fn handle(self: &Arc<Self>, request: CommitRequest) -> Result<CommitResponse> {
        let timeout_ms = request.timeout_ms;
        within(timeout_ms, pin!(self.answer(request))).await
    }

    /// As [`Decider::handle`], for a caller that enforces the timeout itself.
    pub(super) async fn answer(self: &Arc<Self>, request: CommitRequest) -> Result<CommitResponse> {
        let consensus = &self.replica.consensus;
        let CommitRequest { read_lease, skips_read_leases, ends_lease, .. } = request;
        let is_chunk = request.id == 0;
        consensus.leadership.check_leader()?;
        let entered = self.gates.enter(first_subjects(&request)).await;
        let term = self.current_term().await?;
        let decision = self.detach(self.clone().decide(request, term, entered)).await?;
        // The lease still exists after a refusal, or if the commits were too large to pass on.
        if let Some(lease) = ends_lease {
            self.lease_table.end(term, lease, None);
        }
        match decision {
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
                Ok(CommitResponse { index: boxed(self.confirm(term)).await?, refusal: None })
            }
            Decision::Refused(refusal) => Ok(refused(refusal, boxed(self.confirm(term)).await?)),
        }
    }

    /// Checks and appends the commits, while the gates of their databases are `_entered`.
    async fn decide(
        self: Arc<Self>,
        mut request: CommitRequest,
        term: u64,
        _entered: Entered,
    ) -> Result<Decision> {
        let store = self.replica.store();
        let base = store.state(&request.database);
        let first = request.changes.first().cloned();
        if let Some(chunk) = first.as_ref().filter(|first| first.is_chunk)
            && self.stored_chunks(&request.database, chunk) == chunk.chunks + 1
        {
            // An earlier attempt has appended it.
            return Ok(Decision::Appended(Commit { term, index: store.applied(), took: None }));
        }
        if !self.continues_log(&request, base).await? {
            return Ok(Decision::Refused(conflict()));
        }
        let result = state_after(&request, base).ok_or_else(|| codec::malformed("a commit"))?;
        let Receipts { receipts, .. } = codec::decode(request.receipts.clone(), "a commit")?;
        let growth = self.replica.size_limits().check_growth(&request.database, base, result)?;
        let growth =
            growth.saturating_sub(first.as_ref().map_or(0, |first| store.staged_bytes(first)));

        request.changes.retain(|change| change.state.is_some());
        let wal = wal_growth(&self.replica, &request.database, &request.changes);
        let growth = Growth { file: growth, wal };
        let is_chunk = first.as_ref().is_some_and(|first| first.is_chunk);
        let Derived { records, entered: _records_entered } = if is_chunk
            || request.changes.is_empty()
        {
            Derived::default()
        } else {
            let CommitRequest { database, changes, .. } = &request;
            let may_exceed = may_exceed_feeds(&request, &receipts, result);
            let writer = self.writer_for_feeds(database, &receipts)?;
            self.records.derive(term, database, changes, may_exceed, writer, &self.gates).await?
        };

        let _also_entered = self.gates.enter(other_subjects(&request, &receipts)).await;
        if let Some(refusal) = self.find_refusal(&request, receipts).await? {
            return Ok(Decision::Refused(refusal));
        }
        if request.changes.is_empty() && has_only_changes(&request) {
            return Ok(Decision::Unchanged);
        }
        if first.as_ref().is_some_and(|first| first.is_chunk && self.is_worth_compressing(first)) {
            let chunks = request.changes.into_iter().map(Change::compressed);
            request.changes = blocking(move || Ok(chunks.collect())).await?;
        }
        // The chunks may have expired during those waits.
        if first.is_some_and(|first| !self.has_chunks_of(&request.database, &first)) {
            return Ok(Decision::Refused(conflict()));
        }
        self.append_commits(request, records, term, growth).await.map(Decision::Appended)
    }

    /// Compressing takes longer than writing to a fast disk. It pays on a network, and where space
    /// matters, because the log keeps all chunks of a commit until that is in the files.
    fn is_worth_compressing(&self, chunk: &Change) -> bool {
        let consensus = &self.replica.consensus;
        let usual_log_bytes = consensus.max_log_bytes.saturating_mul(2);
        let has_room = |free: u64| free / 8 > usual_log_bytes;
        self.replica.server.is_some()
            || u64::from(chunk.chunks) * CHUNK_BYTES as u64 >= usual_log_bytes
            || !consensus.space.free_bytes(consensus.system_database()).is_some_and(has_room)
    }

    /// The token that the feeds of `database` name for the commits with these `receipts`. A commit
    /// with a token's receipt [has conditions](Receipt::has_conditions), so no other is in its group.
    ///
    /// # Errors
    /// `CONFLICT` if it has several writers, because its batch is older than the feed. The writes
    /// then run again, in separate commits.
    fn writer_for_feeds(&self, database: &str, receipts: &[Receipt]) -> Result<Option<String>> {
        let Some(writer) = receipts.iter().find_map(Receipt::writer) else { return Ok(None) };
        if !self.replica.consensus.system_database().records_writers(database) {
            return Ok(None);
        }
        if receipts.iter().any(|receipt| receipt.writer() != Some(writer)) {
            return Err(conflict());
        }
        Ok(Some(writer.to_owned()))
    }

    /// Whether the commits were built on `base`, which is the last state in the log.
    async fn continues_log(&self, request: &CommitRequest, base: State) -> Result<bool> {
        let database = &request.database;
        if let Some(first) = request.changes.first() {
            if first.base_version != base.version && !skips_base_check(request) {
                return Ok(false);
            }
            if !self.has_chunks_of(database, first) {
                return Ok(false);
            }
        }
        if let Some(inherited_term) = request.inherited_term
            && !self.was_appended_in(base, inherited_term)?
        {
            return Ok(false);
        }
        if let Some(index) = request.creates_after
            && self.has_existed(database, index).await?
        {
            return Ok(false);
        }
        Ok(old_names(&request.changes).all(|drop| self.can_drop_old_name(drop, database)))
    }

    /// Whether the log has exactly the chunks that must precede `change`.
    fn has_chunks_of(&self, database: &str, change: &Change) -> bool {
        self.stored_chunks(database, change) == change.chunks
    }

    /// How many chunks the log has of the commit to which `change` belongs.
    fn stored_chunks(&self, database: &str, change: &Change) -> u32 {
        self.replica.store().chunks(database, change.result().version, UPLOAD_TIME)
    }

    /// Whether the entry of `base` is the one that the leader of `term` has appended, and no later
    /// copy.
    ///
    /// # Errors
    /// `CONFLICT` if the log no longer shows it. That is no refusal, because the next
    /// leader's may.
    fn was_appended_in(&self, base: State, term: u64) -> Result<bool> {
        self.replica.consensus.is_from_term(base.index, term).ok_or_else(conflict)
    }

    /// Version 0 is the only one that a database can have twice. Without this check, a late copy of
    /// a creation would bring back a database that was dropped after the log index `after`.
    ///
    /// # Errors
    /// As [`Decider::was_appended_in`].
    async fn has_existed(&self, database: &str, after: u64) -> Result<bool> {
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        blocking(move || consensus.has_changed(&database, after)).await.map_err(|_| conflict())
    }

    /// Whether one entry can give `database` another name. Otherwise that takes two, of which the
    /// drop comes last. An entry has the records of only one database's feeds.
    pub(crate) fn can_rename(&self, database: &str) -> bool {
        self.replica.consensus.system_database().feeds_of(database).is_empty()
    }

    /// Whether the database that is renamed to `new_name` has had no commit since its file was
    /// read.
    fn can_drop_old_name(&self, drop: &Change, new_name: &str) -> bool {
        let base = self.replica.store().state(&drop.database);
        let is_valid =
            drop.database != new_name && drop.renamed_from.is_none() && !drop.result().exists();
        is_valid
            && drop.base_version == base.version
            && drop.fits(&base)
            && self.can_rename(&drop.database)
    }

    /// Checks the fence, the `receipts` and the conditions against the system database.
    async fn find_refusal(
        &self,
        request: &CommitRequest,
        receipts: Vec<Receipt>,
    ) -> Result<Option<Error>> {
        if let Err(refusal) =
            self.replica.consensus.system_database().leases().check_fence(request.fence)
        {
            return Ok(Some(refusal));
        }
        if let Some(refusal) = self.find_refused_receipt(&request.database, receipts).await? {
            return Ok(Some(refusal));
        }
        Ok(self.check_conditions(&request.conditions).err())
    }

    /// Returns why one of `receipts` must not be committed, for example because it has been.
    async fn find_refused_receipt(
        &self,
        database: &str,
        receipts: Vec<Receipt>,
    ) -> Result<Option<Error>> {
        if receipts.is_empty() || InjectedBug::SkipReceiptCheck.is_active() {
            return Ok(None);
        }
        let consensus = self.replica.consensus.clone();
        let database = database.to_owned();
        let blocks = receipts.iter().any(Lookups::blocks);
        let find = move || {
            let mut lookups =
                Lookups::new(consensus.system_database(), &database, consensus.log_time_us());
            for receipt in &receipts {
                match lookups.add(receipt)? {
                    Lookup::Fails(error) if !receipt.is_error => return Err(error),
                    Lookup::New | Lookup::Fails(_) => {}
                    Lookup::Answered(Err(refusal)) => return Ok(Some(refusal)),
                    Lookup::Answered(Ok(_)) | Lookup::Repeated => return Ok(Some(conflict())),
                }
            }
            Ok(None)
        };
        if blocks { blocking(find).await } else { find() }
    }

    fn check_conditions(&self, conditions: &[Condition]) -> Result<()> {
        // The last position that each feed has within this commit.
        let mut acknowledged = BTreeMap::new();
        for condition in conditions {
            match condition.position {
                None if InjectedBug::SkipGuardCheck.is_active() => continue,
                None => {}
                Some(_) if InjectedBug::SkipAcknowledgementCheck.is_active() => continue,
                Some(position) => {
                    let name = &condition.name;
                    let earlier = acknowledged.insert(name, position);
                    if earlier.is_some_and(|earlier| earlier >= position) {
                        return Err(feeds::conflict(name, position, "it is already acknowledged"));
                    }
                }
            }
            self.replica.consensus.system_database().check_condition(condition)?;
        }
        Ok(())
    }

    /// Appends the entry, and waits until it is applied here. If the commits end their node's
    /// lease, that passes on with them as soon as they are in this leader's log.
    async fn append_commits(
        &self,
        request: CommitRequest,
        records: Vec<FeedRecords>,
        term: u64,
        growth: Growth,
    ) -> Result<Commit> {
        let consensus = &self.replica.consensus;
        let CommitRequest { database, changes, id, conditions, receipts, ends_lease, .. } = request;
        let is_acknowledgement = |condition: &Condition| condition.position.is_some();
        let commits = Commits {
            timestamp_us: consensus.log_time_us(),
            acknowledgements: conditions.into_iter().filter(is_acknowledgement).collect(),
            changes,
            id,
            database,
            receipts,
            records,
        };
        let changes = &commits.changes;
        let bytes: usize = changes.iter().map(|change| change.delta.len()).sum();
        let passed_lease = ends_lease.filter(|_| bytes <= MAX_PENDING_BYTES);
        let pass_on = passed_lease.map(|lease| {
            move || {
                let appended = AppendedCommits { changes: changes.clone(), id, term };
                self.lease_table.end(term, lease, Some(appended));
            }
        });
        let when_logged = pass_on.as_ref().map(|pass_on| pass_on as _);
        let entry = codec::commits_to_entry(&commits);
        let appended = consensus.append(term, entry, growth, when_logged).await;
        if passed_lease.is_some() {
            self.lease_table.forget_appended(&commits.database);
        }
        appended.map(|(commit, _)| commit)
    }

    /// Runs `work`, whose gates must outlast a caller that gives up.
    pub(super) fn detach<T: 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = T> {
        // Boxed first, so that the caller's future has no room for it.
        let work = boxed(work);
        async move {
            let mut detached = Detached { work: None, runtime: &self.replica.runtime };
            let result = detached.work.insert(work).await;
            detached.work = None;
            result
        }
    }

    /// Waits until this leader has applied all entries of earlier terms, and returns its own.
    pub(crate) async fn current_term(&self) -> Result<u64> {
        let consensus = &self.replica.consensus;
        let system = consensus.system_database();
        self.replica.check_running()?;
        if system.health().get().is_paused() {
            let paused = || not_ready("the leader is not applying the log at the moment");
            return Err(self.replica.beyond_repair().unwrap_or_else(paused));
        }
        let term = consensus.leadership.leading_term()?;
        if system.applied_term() < Some(term) {
            let is_current = |_: &u64| system.applied_term() >= Some(term);
            consensus.apply.applied().wait_for(is_current).await.map_err(|_| Error::closed())?;
        }
        Ok(term)
    }

    /// Waits until the commits of `database` that this leader has appended are applied, or its term
    /// is over.
    pub(crate) async fn await_commits(&self, database: &str) {
        let subject = Subject::Database(database.to_owned());
        self.gates.enter(Subjects::from([(subject, Mode::Shared)])).await;
    }

    /// Makes an answer from the applied state as good as one from the log: checks that this node
    /// still leads in `term`, and waits until all reads include that state. Returns its log index.
    pub(crate) async fn confirm(&self, term: u64) -> Result<u64> {
        let consensus = &self.replica.consensus;
        let index = consensus.store().applied();
        consensus.reads.read_index().await?;
        let is_reached = |applied: &u64| *applied >= index;
        consensus.apply.applied().wait_for(is_reached).await.map_err(|_| Error::closed())?;
        if consensus.leadership.leading_term()? != term {
            return Err(replaced());
        }
        if !InjectedBug::RepeatIgnoresReadLeases.is_active() {
            consensus.read_leases.wait(Commit { term, index, took: None }, 0).await;
        }
        Ok(index)
    }
}

/// The answer for a `refusal` that was decided at the log index `index`.
fn refused(refusal: Error, index: u64) -> CommitResponse {
    // A conflict has no cause that the caller could read.
    let is_complete = refusal.has_cause(ConflictCause::StaleBase) || refusal.index().is_some();
    let refusal = if is_complete { refusal } else { refusal.with_index(index) };
    CommitResponse { index, refusal: Some((&refusal).into()) }
}

/// The gates of the database of `request`, of those that it renames, and of the feeds that may
/// follow them.
fn first_subjects(request: &CommitRequest) -> Subjects {
    let renamed = old_names(&request.changes).map(|drop| &drop.database);
    let mut subjects =
        exclusive(once(&request.database).chain(renamed).cloned().map(Subject::Database));
    subjects.insert(Subject::SharedFeeds, Mode::Shared);
    subjects
}

/// The drops that come with the renames among `changes`.
fn old_names(changes: &[Change]) -> impl Iterator<Item = &Change> {
    changes.iter().filter_map(|change| change.renamed_from.as_deref())
}

/// What a decision about `request` and its `receipts` depends on, besides their database.
fn other_subjects(request: &CommitRequest, receipts: &[Receipt]) -> Subjects {
    let mut subjects = Subjects::new();
    if request.fence.is_some() || receipts.iter().any(|receipt| receipt.fence.is_some()) {
        for name in FENCED_LOCKS {
            subjects.insert(Subject::Lock(name.to_owned()), Mode::Shared);
        }
    }
    for Condition { name, position, .. } in &request.conditions {
        if position.is_some() {
            subjects.insert(Subject::Feed(name.clone()), Mode::Exclusive);
            subjects.insert(Subject::Lock(feeds::lock_name(name)), Mode::Shared);
        } else {
            subjects.insert(Subject::Lock(name.clone()), Mode::Shared);
        }
    }
    for receipt in receipts {
        if let Some(id) = receipt.id {
            subjects.insert(Subject::Client(id.client()), Mode::Shared);
        }
        if let Some(device) = &receipt.device {
            subjects.insert(Subject::Token(device.name.clone()), Mode::Shared);
        }
    }
    subjects
}

/// Whether a full feed must take the commit, which leads to the state `result`.
///
/// A consumer that writes with its acknowledgement could otherwise never make room, and two could
/// block each other. The other single writes of its batch get no such exception.
fn may_exceed_feeds(request: &CommitRequest, receipts: &[Receipt], result: State) -> bool {
    let acknowledges = request.conditions.iter().any(|condition| condition.position.is_some());
    let drops_database = !result.exists();
    (acknowledges && receipts.len() <= 1) || drops_database
}

/// Whether `request` has nothing for the system database.
fn has_only_changes(request: &CommitRequest) -> bool {
    request.conditions.is_empty() && request.receipts.is_empty()
}

/// The state after the commits of `request`. `None` if it is malformed, for example because one of
/// them cannot be applied after those before it.
fn state_after(request: &CommitRequest, base: State) -> Option<State> {
    let is_chunk = request.changes.first().is_some_and(|first| first.is_chunk);
    let is_well_formed =
        if is_chunk { request.id == 0 && has_only_changes(request) } else { request.id != 0 };
    if !is_well_formed {
        return None;
    }
    if skips_base_check(request) {
        return Some(base);
    }
    let is_alone = request.changes.len() == 1;
    let mut state = base;
    for change in &request.changes {
        let is_small = !change.is_chunk && change.chunks == 0;
        let fits = match change.state {
            Some(result) => change.fits(&state) && (is_alone || (is_small && result.exists())),
            None => is_small,
        };
        let is_next = change.database == request.database && change.base_version == state.version;
        if !fits || !is_next {
            return None;
        }
        state = change.state.unwrap_or(state);
    }
    Some(state)
}

fn skips_base_check(request: &CommitRequest) -> bool {
    InjectedBug::SkipBaseCheck.is_active()
        || (InjectedBug::AcceptLostBase.is_active() && request.ends_lease.is_some())
}
