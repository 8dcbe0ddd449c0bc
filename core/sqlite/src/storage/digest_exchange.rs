//! The [`Database`]'s methods for serving result digests to other members, and for using theirs.

use tokio::sync::watch;

use crate::build;
use crate::state::meta::Engine;
use crate::storage::database::Database;
use crate::storage::digests::{DigestSource, Reference};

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
        self.shared.digests.range(index, limit)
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
