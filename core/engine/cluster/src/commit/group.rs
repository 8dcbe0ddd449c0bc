//! [`Group`]: consecutive pending commits that go to the leader in one request, and into one entry.

use std::collections::vec_deque;
use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::random::random_u64;
use quorumlite_pages::proto::{CHUNK_BYTES, Change, Condition};
use quorumlite_pages::store::Store;
use quorumlite_system::Fence;

use crate::proto::{CommitRequest, LeaseId};
use crate::routing::deadline::remaining_ms;
use crate::write_lock::{HolderState, Lock, Outcome, Pending};

pub(super) struct Group {
    pub(super) database: String,
    /// One for each commit.
    pub(super) changes: Vec<Change>,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) fence: Option<Fence>,
    /// The conditions of the first commit. A commit with conditions cannot join another.
    conditions: Vec<Condition>,
    pub(super) receipts: Bytes,
    pub(super) skips_read_leases: bool,
    pub(super) may_use_read_lease: bool,
    pub(super) ends_lease: Option<LeaseId>,
    /// See `CommitRequest.creates_after`.
    creates_after: Option<u64>,
    /// See `CommitRequest.inherited_term`.
    inherited_term: Option<u64>,
    /// See `Commit.id`. A commit that needs it is conditional, and so alone in its group.
    first_id: u64,
    pub(super) sent: Instant,
    /// The last deadline of its callers.
    pub(super) deadline: Instant,
}

impl Group {
    /// Marks the oldest pending commits of `lock` as sent, and returns them. Returns `None` if
    /// there are none, or a group is in flight already. `instance` is that of this node's leases.
    pub(super) fn take_next(
        database: &str,
        lock: &mut Lock,
        holder: HolderState,
        instance: u64,
        store: &Store,
    ) -> Option<Group> {
        if lock.pending.in_flight() > 0 {
            return None;
        }
        let count = count_members(lock.pending.own())?;
        lock.pending.mark_sent(count);
        let ends_lease = lock.end_lease(holder).map(|id| LeaseId { instance, id });

        let members = || lock.pending.own().take(count);
        let first = members().next()?;
        let receipts = match count {
            1 => first.receipts.clone(),
            _ => members().flat_map(|commit| &commit.receipts).copied().collect(),
        };
        let creates = members().any(|commit| commit.change.is_creation());
        let sent = env::now();
        Some(Group {
            database: database.to_owned(),
            changes: members().map(|commit| commit.change.clone()).collect(),
            outcomes: members().map(|commit| commit.outcome.clone()).collect(),
            fence: first.fence,
            conditions: first.conditions.clone(),
            receipts,
            skips_read_leases: members().all(|commit| commit.skips_read_leases),
            may_use_read_lease: members().all(|commit| commit.may_use_read_lease),
            ends_lease,
            creates_after: creates.then(|| lock.required_index().max(store.applied())),
            inherited_term: lock.pending.inherited_term(),
            first_id: first.id,
            sent,
            deadline: members().map(|commit| commit.deadline).fold(sent, Instant::max),
        })
    }

    pub(super) fn is_chunk(&self) -> bool {
        self.changes.iter().any(|change| change.is_chunk)
    }

    /// The version of the database after the group, unless it changes no page.
    pub(super) fn version(&self) -> Option<u64> {
        self.changes.iter().rev().find_map(|change| Some(change.state?.version))
    }

    /// Chooses the ID by which this node recognizes the group's entry. It is never 0.
    pub(super) fn choose_id(&self) -> Result<u64> {
        match self.version().unwrap_or(self.first_id) {
            0 => Ok(random_u64()?.max(1)),
            id => Ok(id),
        }
    }

    /// The request for one attempt. `read_lease` is the ID of this node's.
    pub(super) fn request(&self, id: u64, read_lease: u64, deadline: Instant) -> CommitRequest {
        CommitRequest {
            database: self.database.clone(),
            changes: self.changes.clone(),
            id: if self.is_chunk() { 0 } else { id },
            conditions: self.conditions.clone(),
            receipts: self.receipts.clone(),
            fence: self.fence,
            read_lease,
            timeout_ms: remaining_ms(deadline),
            skips_read_leases: false,
            ends_lease: self.ends_lease,
            creates_after: self.creates_after,
            inherited_term: self.inherited_term,
        }
    }
}

/// How many of the oldest `commits` can share an entry. `None` if there is no commit.
fn count_members(mut commits: vec_deque::Iter<'_, Pending>) -> Option<usize> {
    let first = commits.next()?;
    let mut bytes = first.change.delta.len();
    let mut count = 1;
    for commit in commits {
        bytes += commit.change.delta.len();
        if bytes > CHUNK_BYTES || commit.fence != first.fence || !can_join(commit) {
            break;
        }
        count += 1;
    }
    Some(count)
}

/// Whether `commit` may follow another in a group.
fn can_join(commit: &Pending) -> bool {
    let change = &commit.change;
    let is_chunked = change.is_chunk || change.chunks > 0;
    let is_drop = change.state.is_some_and(|state| !state.exists());
    // The replicas save the version before a replacement, which must be the end of an entry.
    !is_chunked && !is_drop && !change.is_replacement && !commit.is_conditional
}
