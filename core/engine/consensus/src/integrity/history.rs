//! [`History`]: detects a leader whose log contradicts entries committed here.
//!
//! Raft rules this out only if no member forgets what it acknowledged. A member restored from an
//! old copy does forget, and can help elect a leader that lacks committed entries. Raft never
//! rechecks committed entries, so it would apply the new history on top of the old. This module
//! compares every entry that a leader sends or refers to with the local one.

use std::io::{ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};

use openraft::raft::AppendEntriesRequest;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::durable;
use quorumlite_base::host::folder::Folder;
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_system::Database;

use super::startup_check::read_error;
use crate::codec;
use crate::proto;
use crate::types::{self, Entry, LogId, Payload, TypeConfig, Vote};

/// The file that marks a directory as diverged from its cluster.
const MARKER_FILE: &str = "diverged";

/// Compares the leader's entries with the local log.
pub(crate) struct History {
    log: Log,
    database: Database,
    dir: PathBuf,
    /// The most recently computed checksum.
    checksum: Mutex<Option<(LogId, Option<u32>)>>,
    /// The most recently verified leader.
    leader: Mutex<Option<Vote>>,
}

impl History {
    pub(crate) fn new(log: Log, database: Database, dir: &Path) -> History {
        let dir = dir.to_owned();
        History { log, database, dir, checksum: Mutex::default(), leader: Mutex::default() }
    }

    /// Whether the entry after `prev` must be purged because of damage in the log.
    pub(crate) fn is_damaged_after(&self, prev: Option<&LogId>) -> bool {
        self.log.last_damaged() > prev.map(|id| id.index)
    }

    /// A checksum of the commands at `id`; none if there are none, or they are not in the log.
    pub(crate) fn checksum(&self, id: &LogId) -> Option<u32> {
        let mut last = self.checksum.lock();
        if let Some((same, checksum)) = &*last
            && same == id
        {
            return *checksum;
        }
        let records = self.log.read(id.index..id.index + 1, 0).ok()?;
        let checksum = records
            .first()
            .filter(|record| record.term == types::term_of(id))
            .filter(|record| codec::is_verbatim(&record.payload))
            .map(|record| crc32c::crc32c(&record.payload));
        *last = Some((*id, checksum));
        checksum
    }

    /// Compares the entries of an append, and the preceding one, with the local log. `checksum` is
    /// the leader's checksum of the preceding entry.
    ///
    /// # Errors
    /// A description of the conflict. The caller must then call [`History::stop`].
    pub(crate) fn check(
        &self,
        append: &AppendEntriesRequest<TypeConfig>,
        checksum: Option<u32>,
    ) -> Result<(), String> {
        self.check_leader(&append.vote)?;
        let Some(last) = self.log.state().last else { return Ok(()) };
        if let Some(prev) = &append.prev_log_id {
            self.check_position(prev, &append.vote)?;
            if let (Some(theirs), true) = (checksum, prev.index <= last.index)
                && self.checksum(prev).is_some_and(|mine| mine != theirs)
            {
                return Err(other_commands(prev));
            }
        }
        // Usually none: a leader resends entries after a lost response or an election.
        let known = append.entries.partition_point(|entry| entry.log_id.index <= last.index);
        match &append.entries[..known] {
            [] => Ok(()),
            known => self.check_known(known, &append.vote),
        }
    }

    /// Like [`History::check`], for a snapshot that ends with `last`.
    pub(crate) fn check_snapshot(&self, last: &LogId, leader: &Vote) -> Result<(), String> {
        self.check_leader(leader)?;
        self.check_position(last, leader)
    }

    /// Rejects a second leader of the same term, elected by a member that forgot its vote. Log IDs
    /// cannot distinguish their entries.
    fn check_leader(&self, leader: &Vote) -> Result<(), String> {
        let mut last = self.leader.lock();
        if last.as_ref() == Some(leader) {
            return Ok(());
        }
        let term = leader.leader_id.term;
        if let Some(mine) = self.stored_vote()
            && (mine.committed && leader.committed && mine.term == term)
            && mine.node_id != leader.leader_id.voted_for.as_str()
        {
            return Err(format!(
                "the leader of term {term} was {:?} on this node, but a different node in the \
                 cluster",
                mine.node_id
            ));
        }
        *last = Some(leader.clone());
        Ok(())
    }

    fn stored_vote(&self) -> Option<proto::Vote> {
        codec::decode(self.log.vote()?, "the stored vote").ok()
    }

    fn check_known(&self, entries: &[Entry], leader: &Vote) -> Result<(), String> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let range = first.log_id.index..last.log_id.index + 1;
        // Raft gets the same read error and stops.
        let Ok(records) = self.log.read(range, usize::MAX) else { return Ok(()) };
        let mut records = records.into_iter().peekable();
        for entry in entries {
            self.check_position(&entry.log_id, leader)?;
            let Some(record) = records.next_if(|record| record.index == entry.log_id.index) else {
                continue;
            };
            if record.term != types::term_of(&entry.log_id) {
                // Uncommitted, so Raft truncates the log here.
                return Ok(());
            }
            if let Payload::Normal(theirs) = &entry.payload
                && codec::is_verbatim(&record.payload)
                && theirs.0 != record.payload
            {
                return Err(other_commands(&entry.log_id));
            }
        }
        Ok(())
    }

    /// Checks that `theirs` does not conflict with a committed entry.
    fn check_position(&self, theirs: &LogId, leader: &Vote) -> Result<(), String> {
        let index = theirs.index;
        let term = types::term_of(theirs);
        // Read these first. Raft runs concurrently, but never truncates what was already committed.
        let applied = self.database.applied().position;
        let committed = self.log.committed();
        let mine = self.log.term_at(index);
        if mine == Some(term) {
            return Ok(());
        }
        let mine = match mine {
            Some(mine) => mine,
            // The entry is purged, but terms never decrease.
            None => match applied {
                Some(end) if index <= end.index && term > end.term => end.term,
                _ => return Ok(()),
            },
        };
        let committed = committed.and_then(|bytes| {
            codec::decode::<proto::LogId>(bytes, "the stored committed index").ok()
        });
        let settled = applied.map_or(0, |end| end.index).max(committed.map_or(0, |id| id.index));
        if index > settled || self.is_stale(leader) {
            return Ok(());
        }
        Err(format!(
            "log entry {index} has term {mine} on this node, but term {term} in the cluster"
        ))
    }

    /// Whether a newer leader is known, so that Raft rejects this one anyway. A leader's vote is
    /// stored before any entry that it commits.
    fn is_stale(&self, leader: &Vote) -> bool {
        self.stored_vote().is_some_and(|vote| vote.term > leader.leader_id.term)
    }

    /// Stops this node permanently because its history differs from that of `leader`. Blocks.
    pub(crate) fn stop(&self, leader: &Vote, what: &str) -> Error {
        let leader = &leader.leader_id;
        let what = format!(
            "{what} (according to {:?}, the leader of term {})",
            leader.voted_for.as_str(),
            leader.term
        );
        if let Err(e) = mark(&self.dir, &what) {
            // The divergence is detected again at the next contact with a leader.
            tracing::warn!(error = %e, "cannot write the divergence marker");
        }
        let error = diverged(&what);
        tracing::error!(%error, "this node is stopping");
        self.fail(&error);
        error
    }

    /// Stops this node until it is opened again.
    pub(crate) fn fail(&self, error: &Error) {
        self.log.set_failed(&std::io::Error::other(error.clone()));
    }
}

fn other_commands(id: &LogId) -> String {
    format!(
        "log entry {} of term {} has different commands on this node and in the cluster",
        id.index,
        types::term_of(id)
    )
}

fn diverged(what: &str) -> Error {
    Error::new(
        ErrorCode::CorruptionHistory,
        format!(
            "this node has applied writes that its cluster does not have: {what}. Members may \
             have been restored from older copies. To keep the cluster's data, move this node's \
             directory away and let it join again; to keep this node's, start a new cluster with \
             recover_lost_quorum"
        ),
    )
}

fn mark(dir: &Path, what: &str) -> std::io::Result<()> {
    let folder = Folder::open(dir)?;
    let mut file = folder.create_file(MARKER_FILE)?;
    file.write_all(what.as_bytes())?;
    durable::sync_all(&file)?;
    folder.sync()
}

/// # Errors
/// `Corruption` (`CORRUPTION_HISTORY`) if the node in `dir` was stopped because its history is not
/// that of its cluster; `Unavailable` if the disk fails.
pub fn check_divergence_marker(dir: &Path) -> Result<()> {
    match std::fs::read(dir.join(MARKER_FILE)) {
        Ok(what) => Err(diverged(&String::from_utf8_lossy(&what))),
        Err(e) if e.kind() == IoKind::NotFound => Ok(()),
        Err(e) => Err(read_error(&e)),
    }
}

/// Removes the marker after recovery has made this node's history authoritative.
pub fn remove_divergence_marker(dir: &Path) -> Result<()> {
    let remove = || {
        let folder = Folder::open(dir)?;
        folder.remove(MARKER_FILE)?;
        folder.sync()
    };
    match remove() {
        Err(e) if e.kind() != IoKind::NotFound => Err(read_error(&e)),
        _ => Ok(()),
    }
}
