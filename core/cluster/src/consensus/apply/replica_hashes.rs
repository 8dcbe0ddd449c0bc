//! [`ReplicaHashes`]: this replica's content hashes at the log indexes marked for comparison.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use quorumlite_base::env::threads;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::Database;
use tokio::sync::watch;

use crate::proto::HashResponse;

/// The number of hashes kept for other members to request.
const KEPT: usize = 8;
/// How long the apply thread waits for hashing to start. A later start would hash a later index, so
/// that check is skipped.
const BEGIN_WAIT: Duration = Duration::from_secs(1);

/// The latest hashes. Clones share state.
#[derive(Clone, Default)]
pub(crate) struct ReplicaHashes {
    hashes: Arc<Mutex<VecDeque<(u64, HashResponse)>>>,
    latest: watch::Sender<u64>,
}

impl ReplicaHashes {
    /// The hash at `index`, if it was made.
    pub(crate) fn get(&self, index: u64) -> Option<String> {
        self.find(index).map(|found| found.hash).filter(|hash| !hash.is_empty())
    }

    fn find(&self, index: u64) -> Option<HashResponse> {
        self.hashes.lock().iter().find(|(i, _)| *i == index).map(|(_, found)| found.clone())
    }

    /// This replica's contribution to the comparison at `index`.
    pub(crate) fn response(&self, database: &Database, index: u64) -> HashResponse {
        if database.health().check_sound().is_err() {
            return HashResponse::default();
        }
        let behind = database.applied_index() <= index;
        self.find(index).unwrap_or(HashResponse { behind, ..Default::default() })
    }

    /// Watches the index of the latest attempt that has ended, with or without a hash.
    pub(crate) fn latest(&self) -> watch::Receiver<u64> {
        self.latest.subscribe()
    }

    /// Discards the hashes of a database that is being replaced.
    pub(crate) fn clear(&self) {
        self.hashes.lock().clear();
    }

    /// Hashes the database at `index` on a new thread. Returns once that thread holds its read
    /// snapshot.
    pub(crate) fn make(&self, database: &Database, index: u64) {
        let foreign = database.is_foreign();
        let mut hashes = self.hashes.lock();
        // Overlapping hashes could pin the WAL forever.
        if hashes.iter().any(|(_, earlier)| earlier.running) {
            return tracing::info!(index, "skipping a scrub: the previous one is still running");
        }
        hashes.push_back((index, HashResponse { foreign, running: true, ..Default::default() }));
        if hashes.len() > KEPT {
            hashes.pop_front();
        }
        drop(hashes);
        let (begun, begins) = sync_channel::<()>(1);
        let (database, this) = (database.clone(), self.clone());
        let work = move || match database.content_hash_from(move || drop(begun)) {
            Ok((hash, at)) if at == index => this.finish(index, Ok(hash)),
            Ok((_, at)) => this.finish(index, Err(format!("it began late, at index {at}"))),
            Err(e) => this.finish(index, Err(e.to_string())),
        };
        match threads::spawn("quorumlite-hash", work) {
            // Dropping the sender is the signal.
            Ok(_) => drop(begins.recv_timeout(BEGIN_WAIT)),
            Err(e) => self.finish(index, Err(e.to_string())),
        }
    }

    fn finish(&self, index: u64, hash: Result<String, String>) {
        if let Err(reason) = &hash {
            tracing::warn!(index, "a scrub did not hash the content: {reason}");
        }
        if let Some((_, kept)) = self.hashes.lock().iter_mut().find(|(i, _)| *i == index) {
            (kept.hash, kept.running) = (hash.unwrap_or_default(), false);
        }
        self.latest.send_replace(index);
    }
}
