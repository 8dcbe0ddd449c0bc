//! [`Digests`]: this replica's recent result digests, and those that it gets from other members.
//!
//! A replica is *foreign* if its build lacks the active engine. It commits commands only after
//! another member has supplied their digest, so every committed digest comes from that engine.

use std::collections::VecDeque;
use std::sync::OnceLock;

use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use crate::build;
use crate::state::meta::Applied;

/// The number of entries whose digests are kept.
const HISTORY: usize = 1 << 16;

/// Whether a foreign replica can get digests from other members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DigestSource {
    /// The database belongs to no node. Only [`Writer::expect`](crate::Writer::expect) applies.
    #[default]
    Offline,
    /// The node is starting or closing. The writer does not wait, because that would block Raft.
    Stopped,
    /// A task serves [`Reference::wanted`].
    Running,
}

/// The state that a foreign replica's writer shares with the task that fetches digests.
#[derive(Debug, Default)]
pub struct Reference {
    pub source: DigestSource,
    /// The last entry whose digest the writer asked for; 0 once it is supplied.
    pub wanted: u64,
    /// Indexes and digests that the writer has not taken yet.
    pub supplied: Vec<(u64, u64)>,
    /// Entries up to this index need no digest.
    pub unchecked_upto: u64,
    /// After a mismatch the writer asks for digests again, and the replica is not quarantined. It
    /// keeps serving the state before that entry.
    pub survives_mismatch: bool,
}

pub(crate) struct Digests {
    history: Mutex<History>,
    pub reference: watch::Sender<Reference>,
    pub pretended_engine: OnceLock<u64>,
}

/// The digests after consecutive entries. Never empty.
struct History {
    last: u64,
    digests: VecDeque<u64>,
}

impl History {
    fn push(&mut self, index: u64, digest: u64) {
        if index != self.last + 1 {
            self.digests.clear();
        } else if self.digests.len() == HISTORY {
            self.digests.pop_front();
        }
        self.digests.push_back(digest);
        self.last = index;
    }
}

impl Digests {
    pub(crate) fn new(applied: &Applied) -> Digests {
        Digests {
            history: Mutex::new(History {
                last: applied.index(),
                digests: [applied.digest].into(),
            }),
            reference: watch::Sender::default(),
            pretended_engine: OnceLock::new(),
        }
    }

    /// Records the indexes and digests of a committed transaction.
    pub(crate) fn extend(&self, digests: &[(u64, u64)]) {
        let mut history = self.history.lock();
        digests.iter().for_each(|(index, digest)| history.push(*index, *digest));
    }

    /// Ends the history at `applied`. A load keeps it; an image that does not continue it resets it.
    pub(crate) fn continue_at(&self, applied: &Applied) {
        let mut history = self.history.lock();
        if history.digests.back() != Some(&applied.digest) {
            history.digests.clear();
        } else if history.last == applied.index() {
            return;
        }
        history.push(applied.index(), applied.digest);
    }

    /// See [`Database::digests_from`](crate::Database::digests_from).
    pub(crate) fn range(&self, index: u64, limit: usize) -> (u64, Vec<u64>) {
        let history = self.history.lock();
        let oldest = history.last + 1 - history.digests.len() as u64;
        let first = index.max(oldest);
        let digests = history.digests.iter().skip((first - oldest) as usize);
        (first, digests.take(limit).copied().collect())
    }

    pub(crate) fn is_foreign(&self, applied: &Applied) -> bool {
        let own = || self.pretended_engine.get().copied().unwrap_or_else(build::engine_id);
        applied.engine.as_ref().is_some_and(|active| active.id != own())
    }
}
