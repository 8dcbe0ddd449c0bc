//! How a writer lets the node rewind the real WAL. The node's part is in
//! `pages/store/wals/readers.rs`.
//!
//! A writer never waits here with this database's write lock, which other machines may want, nor
//! with a snapshot that is itself in the way. A failure only leaves the WAL larger, so the
//! transaction continues.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_pages::proto::Empty;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::store::{LARGE_WAL_BYTES, MAX_WRITER_PAUSE, MIN_REWIND_BYTES};

use super::Connection;

/// After an attempt has failed, the next one is made when the WAL has grown by this many bytes.
const RETRY_BYTES: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Connection {
    /// For a transaction that has read nothing yet. If writers must pause, this ends the
    /// transaction, waits, and returns true. The check follows the early lock, or each queued
    /// writer would still add a commit.
    pub(super) fn pause_before_reading(&mut self) -> bool {
        if !self.is_rewind_due(LARGE_WAL_BYTES) || !self.request_rewind() {
            return false;
        }
        self.end_read();
        let deadline = env::now() + self.longest_pause();
        while self.request_rewind() && env::now() < deadline {
            env::block_for(POLL_INTERVAL);
        }
        true
    }

    /// For a transaction that must keep what it has read, and has yet to ask for the write lock.
    pub(super) fn pause_with_snapshot(&mut self) {
        let has_committed = self.version != self.snapshot.state.version;
        self.rewind_with_snapshot(if has_committed { MIN_REWIND_BYTES } else { LARGE_WAL_BYTES });
    }

    /// Has the WAL rewound if it has `limit` bytes, and keeps the snapshot.
    pub(super) fn rewind_with_snapshot(&mut self, limit: u64) {
        if self.snapshot.has_unsettled() || !self.is_rewind_due(limit) {
            return;
        }
        let deadline = env::now() + self.longest_pause();
        // The first renewal lets the node copy all frames, and the second lets it rewind the WAL.
        if self.renew_snapshot() {
            self.request_rewind();
        }
        while self.renew_snapshot() && self.request_rewind() && env::now() < deadline {
            env::block_for(POLL_INTERVAL);
        }
    }

    /// Returns false if another connection has committed, so that the snapshot must stay where it
    /// is.
    fn renew_snapshot(&mut self) -> bool {
        self.snapshot.renew(self.version).unwrap_or(false)
    }

    fn is_rewind_due(&self, limit: u64) -> bool {
        let bytes = self.snapshot.wal_bytes();
        let tried = self.tried_wal_bytes..self.tried_wal_bytes + RETRY_BYTES;
        bytes >= limit && !tried.contains(&bytes) && !self.runs_single_writes
    }

    /// Returns whether to wait and ask again.
    fn request_rewind(&mut self) -> bool {
        let must_pause = self.call(Call::RewindWal(Empty {})).is_ok_and(|reply| reply.must_pause);
        self.tried_wal_bytes = if must_pause { 0 } else { self.snapshot.wal_bytes() };
        must_pause
    }

    /// A caller with a short timeout must have time left for its write.
    fn longest_pause(&self) -> Duration {
        MAX_WRITER_PAUSE.min(self.options.timeout / 8)
    }
}
