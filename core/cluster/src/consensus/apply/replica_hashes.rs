//! [`ReplicaHashes`]: this replica's content hashes at the log indexes marked for comparison.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use quorumlite_base::env::threads;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::Database;
use tokio::sync::watch;

/// The number of hashes kept for other members to request.
const KEPT: usize = 8;
/// How long the apply thread waits for hashing to start. A later start would hash a later index, so
/// that check is skipped.
const BEGIN_WAIT: Duration = Duration::from_secs(1);

/// The latest hashes. Clones share state.
#[derive(Clone)]
pub(crate) struct ReplicaHashes {
    hashes: Arc<Mutex<VecDeque<(u64, String)>>>,
    latest: Arc<watch::Sender<u64>>,
}

impl Default for ReplicaHashes {
    fn default() -> Self {
        ReplicaHashes { hashes: Arc::default(), latest: Arc::new(watch::Sender::new(0)) }
    }
}

impl ReplicaHashes {
    /// The hash at `index`, if it was made.
    pub(crate) fn get(&self, index: u64) -> Option<String> {
        self.hashes.lock().iter().find(|(i, _)| *i == index).map(|(_, hash)| hash.clone())
    }

    /// Watches the index of the latest hash.
    pub(crate) fn latest(&self) -> watch::Receiver<u64> {
        self.latest.subscribe()
    }

    /// Hashes the database at `index` on a new thread. Returns once that thread holds its read
    /// snapshot.
    pub(crate) fn make(&self, database: &Database, index: u64) {
        let (begun, begins) = sync_channel::<()>(1);
        let (database, this) = (database.clone(), self.clone());
        let work = move || match database.content_hash_from(move || drop(begun)) {
            Ok((hash, at)) if at == index => this.keep(index, hash),
            Ok((_, at)) => tracing::info!(index, at, "a replica check was skipped: it began late"),
            Err(e) => tracing::info!(index, error = %e, "a replica check was skipped"),
        };
        let thread = threads::spawn("quorumlite-hash", work);
        match thread {
            // Dropping the sender is the signal.
            Ok(_) => drop(begins.recv_timeout(BEGIN_WAIT)),
            Err(e) => tracing::warn!(error = %e, "a replica check was skipped"),
        }
    }

    fn keep(&self, index: u64, hash: String) {
        let mut hashes = self.hashes.lock();
        hashes.push_back((index, hash));
        if hashes.len() > KEPT {
            hashes.pop_front();
        }
        drop(hashes);
        self.latest.send_replace(index);
    }
}
