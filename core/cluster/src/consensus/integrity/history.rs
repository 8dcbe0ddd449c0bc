//! [`History`]: what this node has applied stays in its log, and is what the whole cluster has applied.
//!
//! Raft promises that, as long as no member forgets what it has acknowledged. One that was restored from
//! an older copy has; with another one it may elect a leader that lacks what this node has applied, and
//! the cluster goes on with other entries in their places. Raft does not look at what it takes for
//! settled, so it would go on here after the old entries, with the new ones on top. This looks: every
//! entry that a leader sends or names must be the one that is here.

use std::io::{ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};

use openraft::raft::AppendEntriesRequest;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::folder::Folder;
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_sqlite::Database;

use super::startup_check::read_error;
use crate::consensus::types::{Entry, LogId, Payload, TypeConfig, Vote};
use crate::consensus::{codec, types};
use crate::proto;

/// The file in a node's directory that says that its history is not that of its cluster.
const MARKER_FILE: &str = "diverged";

/// See the module's documentation.
pub struct History {
    log: Log,
    database: Database,
    dir: PathBuf,
    /// The entry whose checksum was asked for last, and that.
    checksum: Mutex<Option<(LogId, Option<u32>)>>,
    /// The leader that was looked at last.
    leader: Mutex<Option<Vote>>,
}

impl History {
    pub fn new(log: Log, database: Database, dir: &Path) -> History {
        let dir = dir.to_owned();
        History { log, database, dir, checksum: Mutex::default(), leader: Mutex::default() }
    }

    /// A checksum of the commands at `id`; none where there are none, or they are not in the log.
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

    /// Looks whether the entries of an append, and the one before them, are those that are here.
    /// `checksum` is the leader's of that one.
    ///
    /// # Errors
    /// Where they are not, and one of them is settled: what is here and what the leader has. This
    /// node must stop then, see [`History::stop`].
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
        // Usually none: a leader sends them again where an answer was lost, or after an election.
        let known = append.entries.partition_point(|entry| entry.log_id.index <= last.index);
        match &append.entries[..known] {
            [] => Ok(()),
            known => self.check_known(known, &append.vote),
        }
    }

    /// As [`History::check`], for a snapshot that ends with `last`.
    pub(crate) fn check_snapshot(&self, last: &LogId, leader: &Vote) -> Result<(), String> {
        self.check_leader(leader)?;
        self.check_position(last, leader)
    }

    /// Whether `leader` may lead its term: another one, if there was one, was elected by a member that
    /// has forgotten it, and places in the log do not tell the entries of the two apart.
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
                "term {term} was led by {:?} here, and has another leader there",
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
        // Raft meets the same error, and stops.
        let Ok(records) = self.log.read(range, usize::MAX) else { return Ok(()) };
        let mut records = records.into_iter().peekable();
        for entry in entries {
            self.check_position(&entry.log_id, leader)?;
            let Some(record) = records.next_if(|record| record.index == entry.log_id.index) else {
                continue;
            };
            if record.term != types::term_of(&entry.log_id) {
                // Not settled: it is cut, with all after it.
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

    /// Whether what is settled here at the index of `theirs` may be that entry.
    fn check_position(&self, theirs: &LogId, leader: &Vote) -> Result<(), String> {
        let (index, term) = (theirs.index, types::term_of(theirs));
        // Before the entry: what was settled then is not cut any more, while Raft goes on beside this.
        let applied = self.database.applied().position;
        let committed = self.log.committed();
        let mine = self.log.term_at(index);
        if mine == Some(term) {
            return Ok(());
        }
        let mine = match mine {
            Some(mine) => mine,
            // Purged. No term is lower than those before it.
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
            "entry {index} of the log was written in term {mine} here, and in term {term} there"
        ))
    }

    /// Whether a later leader is known: what this one says is refused anyway. The vote for a leader is
    /// stored before anything that it has committed.
    fn is_stale(&self, leader: &Vote) -> bool {
        self.stored_vote().is_some_and(|vote| vote.term > leader.leader_id.term)
    }

    /// Stops this node for good: it has applied what `leader` does not have, or lacks what the others
    /// have. Blocks.
    pub(crate) fn stop(&self, leader: &Vote, what: &str) -> Error {
        let leader = &leader.leader_id;
        let what = format!(
            "{what}; \"there\" is with {:?}, which leads in term {}",
            leader.voted_for.as_str(),
            leader.term
        );
        if let Err(e) = mark(&self.dir, &what) {
            // It is found again when the node meets a leader again.
            tracing::warn!(error = %e, "cannot write down that this node's data differs");
        }
        let error = diverged(&what);
        tracing::error!(%error, "this node stops");
        self.give_up(&error);
        error
    }

    /// Stops this node until it is opened again.
    pub(crate) fn give_up(&self, error: &Error) {
        self.log.give_up(&std::io::Error::other(error.clone()));
    }
}

fn other_commands(id: &LogId) -> String {
    format!(
        "entry {} of the log, of term {}, holds other commands here than there",
        id.index,
        types::term_of(id)
    )
}

fn diverged(what: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_HISTORY",
        format!(
            "this node has applied what its cluster has not: {what}. So the data here and there differ; \
             were members restored from older copies? Where theirs is to be kept, remove this node's \
             directory and let it join again; where this node's is, make it the start of a new cluster \
             with recover_lost_quorum"
        ),
    )
}

fn mark(dir: &Path, what: &str) -> std::io::Result<()> {
    let folder = Folder::open(dir)?;
    let mut file = folder.create_file(MARKER_FILE)?;
    file.write_all(what.as_bytes())?;
    file.sync_all()?;
    folder.sync()
}

/// # Errors
/// `Corruption` (`CORRUPTION_HISTORY`) where the node in `dir` was stopped because its history is not
/// that of its cluster; `Unavailable` where the disk fails.
pub(crate) fn check_divergence_marker(dir: &Path) -> Result<()> {
    match files::read(&dir.join(MARKER_FILE)) {
        Ok(what) => Err(diverged(&String::from_utf8_lossy(&what))),
        Err(e) if e.kind() == IoKind::NotFound => Ok(()),
        Err(e) => Err(read_error(&e)),
    }
}

/// From here on the node in `dir` is a cluster of its own: its history is the right one.
pub(crate) fn remove_divergence_marker(dir: &Path) -> Result<()> {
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
