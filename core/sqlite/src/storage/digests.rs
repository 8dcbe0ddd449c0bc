//! [`Digests`]: this replica's recent result digests, and those that it gets from other members.
//!
//! A replica is *foreign* if its build lacks the active engine. It commits commands only after
//! another member has supplied their digest, so every committed digest comes from that engine.

use std::collections::VecDeque;
use std::sync::OnceLock;

use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use crate::build;
use crate::state::meta::{Applied, Engine};
use crate::storage::database::Database;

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

    pub(crate) fn is_foreign(&self, applied: &Applied) -> bool {
        let own = || self.pretended_engine.get().copied().unwrap_or_else(build::engine_id);
        applied.engine.as_ref().is_some_and(|active| active.id != own())
    }
}

impl Database {
    /// The result digest after entry `index`. `None` if the entry is not applied, precedes feature
    /// version 8, or is older than the last open, received image or 65,536 entries.
    pub fn digest_at(&self, index: u64) -> Option<u64> {
        let (first, mut digests) = self.digests_from(index, 1);
        digests.pop().filter(|digest| first == index && *digest != 0)
    }

    /// At most `limit` consecutive digests and the index of the first, which is later than `index`
    /// if that is no longer known. Entries before feature version 8 have the digest 0.
    pub fn digests_from(&self, index: u64, limit: usize) -> (u64, Vec<u64>) {
        let history = self.shared.digests.history.lock();
        let oldest = history.last + 1 - history.digests.len() as u64;
        let first = index.max(oldest);
        let digests = history.digests.iter().skip((first - oldest) as usize);
        (first, digests.take(limit).copied().collect())
    }

    /// Whether this node's engine differs from the active one.
    pub fn is_foreign(&self) -> bool {
        self.shared.digests.is_foreign(&self.applied())
    }

    /// Whether this foreign replica needs a digest that no member has supplied.
    pub fn awaits_digest(&self) -> bool {
        self.reference().borrow().wanted > self.applied_index()
    }

    /// This node's engine. Unlike [`crate::engine`], it reflects a pretended one.
    pub fn engine(&self) -> Engine {
        let pretended = self.shared.digests.pretended_engine.get();
        pretended.map_or_else(build::engine, |&id| Engine { id, release: format!("engine {id}") })
    }

    /// Makes a foreign replica depend on other members' digests. Tests may pretend an engine ID.
    pub fn require_digests(&self, pretended_engine: Option<u64>) {
        if let Some(id) = pretended_engine {
            _ = self.shared.digests.pretended_engine.set(id);
        }
        self.reference().send_modify(|reference| reference.source = DigestSource::Stopped);
    }

    /// Ends the task that fetches digests. A foreign replica leaves its backlog for the next start.
    pub fn stop_digests(&self) {
        if self.is_foreign() {
            self.health().update(|condition| condition.skips_backlog = true);
        }
        self.reference().send_modify(|reference| reference.source = DigestSource::Stopped);
    }

    /// Lets a foreign replica apply the entries up to `index` without their digests.
    pub fn allow_unchecked(&self, index: u64) {
        self.reference().send_modify(|reference| {
            reference.unchecked_upto = reference.unchecked_upto.max(index);
            reference.wanted = 0;
        });
    }

    /// The writer's requests for digests, and their answers.
    pub fn reference(&self) -> &watch::Sender<Reference> {
        &self.shared.digests.reference
    }
}
