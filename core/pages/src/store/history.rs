//! [`History`]: what the log says about one database.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Error;

use crate::page::Position;
use crate::proto::{Change, State};

/// The index of a log entry, and the number of a change within it.
pub(super) type Part = (u64, usize);

#[derive(Default)]
pub(super) struct History {
    pub(super) state: State,
    /// The commits that the file may lack after a power cut, oldest first.
    pub(super) unsynced: Vec<Commit>,
    upload: Option<Upload>,
    /// Why the file is not in `state`.
    pub(super) problem: Option<Error>,
}

#[derive(Clone)]
pub(super) struct Commit {
    /// The state on which it ran, with an index just below its own.
    pub(super) base: Position,
    pub(super) state: State,
    /// Where the log has its deltas. Empty if this node does not have all of them.
    pub(super) parts: Vec<Part>,
}

/// The chunks of a commit that has not come yet.
struct Upload {
    version: u64,
    parts: Vec<Part>,
    extended: Instant,
}

impl History {
    /// Adds the next change. Returns whether it replaces or drops an existing database.
    pub(super) fn record(&mut self, part: Part, change: &Change) -> bool {
        let state = State { index: part.0, ..change.result() };
        let upload = self.upload.take().filter(|upload| upload.version == state.version);
        let mut parts = upload.map(|upload| upload.parts).unwrap_or_default();
        // A snapshot may have skipped the first chunks.
        match parts.len() == change.chunks as usize {
            true => parts.push(part),
            false => parts.clear(),
        }
        if change.is_chunk {
            self.upload = Some(Upload { version: state.version, parts, extended: env::now() });
            return false;
        }
        let (version, checksum) = (change.base_version, change.base_checksum);
        self.push(Position { index: part.0 - 1, version, checksum }, state, parts);
        state.is_independent() && version != 0
    }

    /// Goes to `state` without its commits, and returns whether that is a change. The file is known to
    /// be durable up to the log index `synced`.
    pub(super) fn skip_to(&mut self, state: State, synced: u64) -> bool {
        let before = self.state;
        if state == before {
            return false;
        }
        if state.exists() && state.index <= synced && self.unsynced.is_empty() {
            self.state = state;
        } else {
            let index = if state.exists() { state.index } else { synced.max(before.index + 1) };
            self.push(before.position(), State { index, ..state }, Vec::new());
        }
        true
    }

    fn push(&mut self, base: Position, state: State, parts: Vec<Part>) {
        self.state = if state.exists() { state } else { State::default() };
        self.unsynced.push(Commit { base, state, parts });
    }

    /// See `Store::chunks`.
    pub(super) fn chunks(&self, version: u64, max_age: Duration) -> u32 {
        let is_wanted = |it: &&Upload| it.version == version && env::since(it.extended) < max_age;
        self.upload.as_ref().filter(is_wanted).map_or(0, |upload| upload.parts.len() as u32)
    }

    /// Forgets the chunks of a commit that has made no progress for `max_age`.
    pub(super) fn expire_upload(&mut self, max_age: Duration) {
        self.upload.take_if(|upload| env::since(upload.extended) >= max_age);
    }

    /// The first log index that the file may still need.
    pub(super) fn first_needed(&self) -> Option<u64> {
        let commits = self.unsynced.iter().map(|commit| &commit.parts);
        let mut all = commits.chain(self.upload.iter().map(|upload| &upload.parts));
        all.find_map(|parts| parts.first()).map(|(index, _)| *index)
    }

    /// Whether forgetting this history loses nothing.
    pub(super) fn is_empty(&self) -> bool {
        !self.state.exists() && self.unsynced.is_empty() && self.upload.is_none()
    }
}
