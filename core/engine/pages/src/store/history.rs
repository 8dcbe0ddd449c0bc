//! [`History`]: what the log says about one database.
//!
//! It has the database's latest [`State`], and where the log has the commits that the file may
//! still need. `replicas/replay.rs` applies those to the file.
//!
//! A [`Change`] is a commit, or a **chunk** of a large commit. Chunks take effect only with the
//! change that completes their commit, and until then they form an [`Upload`].

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Error;

use super::errors::is_disk_fault;
use crate::page::Position;
use crate::proto::{Change, State};

/// The log keeps the chunks of an unfinished commit for this long after the last one.
pub const CHUNK_RETENTION: Duration = Duration::from_secs(120);
/// One check adds at most this much to an upload's idle time, however long ago the last one was.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// A disk fault that lasts this long is taken for a bad sector.
const BAD_SECTOR_TIME: Duration = Duration::from_secs(10);

/// Where the log has a change.
#[derive(Clone, Copy)]
pub(super) struct LogLocation {
    /// The log index of the entry.
    pub(super) index: u64,
    /// The number of the change within it.
    pub(super) slot: usize,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) state: State,
    /// The commits that the file may lack after a power cut, oldest first. While the file has a
    /// problem they all stay, however many come. The files of all members may have a problem while
    /// a device goes on committing, and then only the log has those commits.
    pub(super) unsynced: Vec<Commit>,
    upload: Option<Upload>,
    /// Why the file is not in `state`, and so cannot be read.
    pub(super) problem: Option<Error>,
    /// Since when every attempt has ended in a [disk fault](is_disk_fault).
    disk_fault_since: Option<Instant>,
    /// A transfer or a check has the file, so that commits wait.
    pub(super) is_fetching: bool,
    /// The problem is a change by another program, which may yet be accepted.
    pub(super) is_undecided: bool,
}

#[derive(Clone)]
pub(super) struct Commit {
    /// The state on which the commit ran. Its index is the one before the commit's own.
    pub(super) base: Position,
    pub(super) state: State,
    /// Where the log has its deltas. Empty if this node does not have all of them.
    pub(super) parts: Vec<LogLocation>,
    /// See [`Change::discards_data`].
    pub(super) discards_data: bool,
    /// The first of its entries that this node has. Another node may have only the earlier ones.
    first_index: Option<u64>,
}

/// The chunks of a commit that has not come yet.
struct Upload {
    version: u64,
    parts: Vec<LogLocation>,
    /// The number of pages in them.
    pages: u64,
    first_index: u64,
    /// When the last chunk came.
    extended: Instant,
    /// When it was last checked for expiry.
    checked: Instant,
    /// The applied index then.
    checked_index: u64,
    /// For how long other entries have come since the last chunk.
    idle: Duration,
}

impl History {
    /// Adds the next change. Returns whether it replaces or drops an existing database.
    pub(super) fn record(&mut self, part: LogLocation, change: &Change) -> bool {
        let state = State { index: part.index, ..change.result() };
        // Any change of another commit ends an upload.
        let upload = self.upload.take().filter(|upload| upload.version == state.version);
        let earlier_pages = upload.as_ref().map_or(0, |upload| upload.pages);
        let first_index = upload.as_ref().map_or(part.index, |upload| upload.first_index);
        let mut parts = upload.map(|upload| upload.parts).unwrap_or_default();
        if parts.len() == change.chunks as usize {
            parts.push(part);
        } else {
            // A snapshot has skipped the first chunks.
            parts.clear();
        }

        if change.is_chunk {
            let now = env::now();
            self.upload = Some(Upload {
                version: state.version,
                parts,
                pages: earlier_pages + change.page_numbers().count() as u64,
                first_index,
                extended: now,
                checked: now,
                checked_index: part.index,
                idle: Duration::ZERO,
            });
            return false;
        }
        let base = Position {
            index: part.index - 1,
            version: change.base_version,
            checksum: change.base_checksum,
        };
        let discards_data = change.discards_data();
        self.push(Commit { base, state, parts, discards_data, first_index: Some(first_index) });
        state.is_independent() && base.version != 0
    }

    /// Goes to `state` without the commits that lead there, as after a snapshot, and returns
    /// whether that is a change. The file is known to be durable up to the log index `synced`.
    pub(super) fn skip_to(&mut self, state: State, synced: u64) -> bool {
        let before = self.state;
        if state == before {
            return false;
        }
        if state.exists() && state.index <= synced && self.unsynced.is_empty() {
            self.state = state;
        } else {
            let index = if state.exists() { state.index } else { synced.max(before.index + 1) };
            self.push(Commit {
                base: before.position(),
                state: State { index, ..state },
                parts: Vec::new(),
                discards_data: false,
                first_index: None,
            });
        }
        true
    }

    fn push(&mut self, commit: Commit) {
        self.state = if commit.state.exists() { commit.state } else { State::default() };
        self.unsynced.push(commit);
    }

    /// The commits that a file at `position` lacks. Without a position, that may be all.
    pub(super) fn commits_after(&self, position: Option<Position>) -> &[Commit] {
        let Some(position) = position else { return &self.unsynced };
        let present = self.unsynced.partition_point(|commit| commit.state.index <= position.index);
        &self.unsynced[present..]
    }

    /// Says that the file no longer needs the commits up to the log index `index`.
    pub(super) fn set_synced(&mut self, index: u64) {
        self.unsynced.retain(|commit| commit.state.index > index);
    }

    /// Records the outcome of an attempt to use the file. Returns whether it had a problem before.
    pub(super) fn set_problem(&mut self, problem: Option<Error>) -> bool {
        self.disk_fault_since = match &problem {
            Some(error) if is_disk_fault(error) => self.disk_fault_since.or(Some(env::now())),
            _ => None,
        };
        std::mem::replace(&mut self.problem, problem).is_some()
    }

    /// See `Replicas::has_bad_sector`.
    pub(super) fn has_bad_sector(&self) -> bool {
        let is_lasting = |since| env::since(since) >= BAD_SECTOR_TIME;
        self.state.exists() && self.disk_fault_since.is_some_and(is_lasting)
    }

    /// See `Store::chunks`.
    pub(super) fn chunks(&self, version: u64, max_age: Duration) -> u32 {
        match self.upload_of(version) {
            Some(upload) if env::since(upload.extended) < max_age => upload.parts.len() as u32,
            _ => 0,
        }
    }

    /// The number of pages in the chunks of the commit that has not come yet.
    pub(super) fn uploaded_pages(&self) -> u64 {
        self.upload.as_ref().map_or(0, |upload| upload.pages)
    }

    /// Where the log has the chunks of the commit `version`.
    pub(super) fn chunk_parts(&self, version: u64) -> Vec<LogLocation> {
        self.upload_of(version).map(|upload| upload.parts.clone()).unwrap_or_default()
    }

    /// Whether chunks of the commit `version` are still coming, or the file may still lack it.
    pub(super) fn expects(&self, version: u64) -> bool {
        let is_unsynced = self.unsynced.iter().any(|commit| commit.state.version == version);
        is_unsynced || self.chunks(version, CHUNK_RETENTION) > 0
    }

    fn upload_of(&self, version: u64) -> Option<&Upload> {
        self.upload.as_ref().filter(|upload| upload.version == version)
    }

    /// Forgets the chunks of a commit that has made no progress while the log, now at `applied`,
    /// has. A node that was cut off keeps them, since it may be the only one that has them when the
    /// commit comes.
    pub(super) fn expire_upload(&mut self, applied: u64) {
        let Some(upload) = &mut self.upload else { return };
        if upload.checked_index < applied {
            upload.idle += env::since(upload.checked).min(MAX_CHECK_INTERVAL);
        }
        upload.checked = env::now();
        upload.checked_index = applied;
        if upload.idle >= CHUNK_RETENTION {
            self.upload = None;
        }
    }

    /// The first log index that the file may still need.
    pub(super) fn first_needed(&self) -> Option<u64> {
        let first = self.unsynced.iter().find_map(|commit| commit.first_index);
        first.or(self.upload.as_ref().map(|upload| upload.first_index))
    }

    /// Whether the last commit can be applied without a repair.
    pub(super) fn may_be_updated(&self) -> bool {
        self.problem.is_none()
            || self.unsynced.last().is_some_and(|last| last.state.is_independent())
    }

    /// Whether forgetting this history loses nothing.
    pub(super) fn is_empty(&self) -> bool {
        !self.state.exists() && self.unsynced.is_empty() && self.upload.is_none()
    }
}

#[cfg(test)]
mod tests {
    use quorumlite_base::error::ErrorCode;

    use super::*;

    #[test]
    fn the_log_keeps_every_commit_that_a_file_with_a_problem_has_missed() {
        let problem =
            Some(Error::new(ErrorCode::DatabaseUnavailable, "the file cannot be written"));
        let mut history = History { problem, ..History::default() };
        for index in 1..=100 {
            let state = State {
                id: 1,
                version: index + 1,
                page_size: 4096,
                page_count: 9,
                ..State::default()
            };
            let change = Change { state: Some(state), base_version: index, ..Change::default() };
            history.record(LogLocation { index, slot: 0 }, &change);
        }
        assert_eq!(history.first_needed(), Some(1));
        assert_eq!(history.unsynced.len(), 100);
    }

    #[test]
    fn the_log_keeps_the_rest_of_a_commit_whose_first_chunks_a_snapshot_has_skipped() {
        let state =
            Some(State { id: 1, version: 2, page_size: 4096, page_count: 9, ..State::default() });
        let last = Change { state, base_version: 1, chunks: 4, ..Change::default() };
        let mut history = History::default();
        history.record(
            LogLocation { index: 7, slot: 0 },
            &Change { is_chunk: true, chunks: 3, ..last.clone() },
        );
        assert_eq!(history.first_needed(), Some(7));
        history.record(LogLocation { index: 8, slot: 0 }, &last);
        assert_eq!(history.first_needed(), Some(7));
    }
}
