//! The log between a member and a dial-out replica.
//!
//! The replica runs Raft without being a member, and hands it the entries that the member has
//! applied as if a leader had sent and committed them. Storage, recovery and apply are thus those
//! of any follower.
//!
//! Unlike a member, it must recover from a power cut without the cluster. So it applies an entry
//! only once its own log has synced that, and applies its whole log when it starts.

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::Change;
use quorumlite_system::FIRST_FEATURE_VERSION;
use quorumlite_system::proto::Commits;

use crate::proto::{self, FollowRequest, FollowResponse};
use crate::space::check_append;
use crate::types::{self, Entry, LeaderId, NodeId, Vote};
use crate::{Consensus, codec};

/// The bytes of entries in one response, unless a single entry is larger. A replica that stops
/// reading occupies this much of its member's memory.
pub(crate) const BATCH_BYTES: usize = 96 << 10;
/// A backlog below this many bytes is sent even if the database is smaller.
pub(crate) const SMALL_BACKLOG: u64 = 1 << 20;

/// The member's side.
impl Consensus {
    /// Whether the sender of `request` must or should fetch pages instead of entries. Its build
    /// supports the feature versions from `oldest` on.
    ///
    /// # Errors
    /// `CORRUPTION_HISTORY` if it has applied an entry that this node has not.
    pub fn replica_needs_pages(&self, request: &FollowRequest, oldest: u32) -> Result<bool> {
        let Some(theirs) = request.applied else { return Ok(true) };
        let database = &self.database;
        let Some(mine) = database.applied().position.filter(|at| at.index >= theirs.index) else {
            return Ok(false);
        };
        // Just after a snapshot, the log may still hold uncommitted entries.
        let is_committed = self.log.term_at(mine.index) == Some(mine.term);
        match self.log.term_at(theirs.index).filter(|_| is_committed) {
            Some(term) if term == theirs.term => {}
            None if theirs.term <= mine.term => return Ok(true),
            _ => return Err(other_history(theirs.index)),
        }
        let is_unsupported = oldest > FIRST_FEATURE_VERSION
            && theirs.index < mine.index.min(database.last_of_earlier_feature_versions());
        let backlog = self.mean_entry_bytes() * (mine.index - theirs.index);
        Ok(is_unsupported
            || (backlog > SMALL_BACKLOG && backlog > database.file_bytes() + self.store().bytes()))
    }

    /// An estimate, because exact sizes take a scan under the log's lock.
    pub(crate) fn mean_entry_bytes(&self) -> u64 {
        let purged = self.log.state().purged.map_or(0, |at| at.index);
        self.log.size_bytes() / self.database.applied_index().saturating_sub(purged).max(1)
    }

    /// Adds a batch of the entries from `first` to `response.applied_index`.
    pub async fn read_entries(&self, first: u64, response: &mut FollowResponse) {
        let export = self.export.clone();
        let last = response.applied_index;
        let read = move || export.to_ship(first, last, BATCH_BYTES);
        let read = if self.log.is_on_disk_only(first) { blocking(read).await } else { read() };
        // Pages replace a part of the log that is damaged or has just been purged.
        let entries = read.unwrap_or_default();
        response.needs_pages = entries.is_empty();
        response.entries.extend(entries.into_iter().map(|entry| proto::Entry {
            term: entry.term,
            index: entry.index,
            body: entry.payload,
        }));
    }
}

/// The replica's side.
impl Consensus {
    /// Whether this directory has followed a cluster as a dial-out replica.
    pub fn has_dialled_out(&self) -> bool {
        crate::integrity::startup_check::has_dialled_out(&self.log)
    }

    /// A vote under which Raft accepts entries up to `term`. It names no node, since the leaders
    /// of past terms are unknown.
    pub(crate) async fn anonymous_vote(&self, term: u64) -> Result<Vote> {
        let known = self.raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        let term = term.max(known.map_err(|e| self.raft.stopped(&e))?);
        Ok(Vote { leader_id: LeaderId { term, voted_for: NodeId::from("") }, committed: true })
    }

    /// Describes the applied state, unless that is damaged or has other databases than the
    /// `patterns` of the token. The log may be longer, and its entries are then requested again.
    pub fn follow_request(&self, patterns: Option<&[String]>) -> FollowRequest {
        let is_sound = self.database.health().check_sound().is_ok()
            && self.database.view_patterns().as_deref() == patterns;
        let position = self.database.applied().position.filter(|_| is_sound);
        let applied = position.map(|at| proto::LogId { term: at.term, index: at.index });
        FollowRequest { applied, ..Default::default() }
    }

    /// Returns when only pages can make this replica apply entries again.
    pub async fn stuck(&self) {
        _ = self.database.health().watch().wait_for(|now| now.damage.is_some()).await;
    }

    /// Stores and applies the entries after `prev`. Returns false if pages are needed instead.
    pub async fn apply_followed(
        &self,
        prev: proto::LogId,
        sent: Vec<proto::Entry>,
    ) -> Result<bool> {
        check_append(&self.database, sent.iter().map(|entry| entry.body.len()).sum()).await?;
        let mut last = prev;
        let mut entries = Vec::new();
        for entry in &sent {
            if entry.index != last.index + 1 || entry.term < last.term {
                return Err(codec::malformed("a batch of entries"));
            }
            if self.log.term_at(entry.index).is_some_and(|term| term != entry.term) {
                return Err(other_history(entry.index));
            }
            if self.lacks_chunks_of(entry) {
                return Ok(false);
            }
            last = proto::LogId { term: entry.term, index: entry.index };
            // A copy, because the body is a slice of the connection's buffer.
            let payload = codec::payload_from_bytes(Bytes::copy_from_slice(&entry.body))?;
            entries.push(Entry { log_id: types::log_id(entry.term, entry.index), payload });
        }
        if entries.is_empty() {
            return Ok(true);
        }
        let vote = self.anonymous_vote(last.term).await?;
        // Raft answers the first request after the sync. The second commits the entries.
        for (committed, entries) in [(prev, entries), (last, Vec::new())] {
            let committed = Some(codec::log_id_from_proto(&committed));
            let append = AppendEntriesRequest {
                vote: vote.clone(),
                prev_log_id: committed,
                leader_commit: committed,
                entries,
            };
            let stored = self.raft.append_entries(append).await;
            if stored.map_err(|e| self.raft.stopped(&e))?.is_err() {
                return Ok(false);
            }
        }
        _ = self.apply.applied().wait_for(|index| *index >= last.index).await;
        Ok(true)
    }

    /// Whether `entry` completes a large commit whose first chunks a snapshot has skipped. Applying
    /// it would leave the database unreadable until a repair, and the replica may go offline before
    /// that.
    fn lacks_chunks_of(&self, entry: &proto::Entry) -> bool {
        let store = self.store();
        let is_incomplete = |change: &Change| {
            let present = store.chunks(&change.database, change.result().version, env::FOREVER);
            !change.is_chunk && present < change.chunks
        };
        let Ok(Some(Commits { changes, .. })) = codec::commits_of(&entry.body) else {
            return false;
        };
        entry.index > store.applied() && changes.iter().any(is_incomplete)
    }
}

/// The error for a replica that has the entry `index` from another history of its cluster.
pub fn other_history(index: u64) -> Error {
    let message = format!(
        "this replica has log entry {index}, which its cluster does not have; the members may \
         have been restored from older copies. Local reads still work. To follow the cluster \
         again, move this replica's directory away"
    );
    Error::new(ErrorCode::CorruptionHistory, message)
}
