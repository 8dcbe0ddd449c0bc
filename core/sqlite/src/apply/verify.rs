//! Checks the [`Writer`]'s results against digests from other members or from an archive.

use std::mem;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::MutexGuard;

use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::apply::writer::Writer;
use crate::sql::mentions;
use crate::state::meta::Applied;
use crate::storage::database::Database;
use crate::storage::digests::DigestSource;

impl Writer {
    /// Requires this digest after entry `index`. Otherwise [`Writer::apply`] rolls its transaction
    /// back, reports damage, and returns `CORRUPTION_DIGEST` with that index. Only entries that are
    /// applied in a transaction are checked; those that replace the file keep the digest.
    pub fn expect(&mut self, index: u64, digest: u64) {
        self.expected.insert(index, digest);
    }

    pub(crate) fn check_digest(&mut self, applied: &Applied) -> Result<()> {
        let index = applied.index();
        if self.expected.get(&index).is_none_or(|expected| *expected == applied.digest) {
            return Ok(());
        }
        // Their source may be the damaged replica, so ask again after the repair.
        self.expected.clear();
        let release = applied.engine.as_ref().map_or("the cluster", |e| e.release.as_str());
        let evidence = format!("the results of log entry {index} differ from those of {release}");
        if self.shared.digests.reference.borrow().survives_mismatch {
            tracing::warn!(
                "{evidence}: this replica fetches pages instead, and should be upgraded"
            );
            return Err(Error::closed().context(evidence));
        }
        self.shared.health.report_damage(evidence.clone());
        Err(Error::new(ErrorKind::Corruption, "CORRUPTION_DIGEST", evidence).with_index(index))
    }

    /// Call this after a commit, before `applied` becomes the writer's state.
    pub(crate) fn publish_digests(&mut self, digests: &[(u64, u64)], applied: &Applied) {
        let shared = &self.shared;
        shared.digests.extend(digests);
        if !self.expected.is_empty() {
            self.expected = self.expected.split_off(&(applied.index() + 1));
        }
        // Commands before the first engine entry have no digests. If this node may have replayed
        // them with another engine, it replaces their effects with pages.
        if self.applied.engine.is_none()
            && applied.timestamp_us != 0
            && shared.digests.is_foreign(applied)
            && shared.digests.reference.borrow().source != DigestSource::Offline
        {
            shared.health.update(|condition| condition.skips_backlog = true);
        }
    }

    /// How many of `entries` may share the next transaction; at least one. A foreign replica waits
    /// for digests, and releases `write` meanwhile so that checkpoints can run.
    ///
    /// # Errors
    /// `Closed` if the replica has paused or nothing fetches digests. The entries can be retried.
    pub(crate) fn await_digests(
        &mut self,
        entries: &[Entry],
        write: &mut MutexGuard<'_, ()>,
    ) -> Result<usize> {
        // After a rollback, earlier entries would find statements cached under the later rules.
        let switch = entries.iter().position(|e| {
            matches!(e.kind, EntryKind::Engine { .. } | EntryKind::FeatureVersion(_))
        });
        let entries = &entries[..switch.map_or(entries.len(), |at| at + 1)];
        if !self.shared.digests.is_foreign(&self.applied) {
            return Ok(entries.len());
        }
        let database = Database { shared: self.shared.clone() };
        let (mut reference, mut health) =
            (database.reference().subscribe(), database.health().watch());
        loop {
            let (mut ready, mut source) = (0, DigestSource::Offline);
            database.reference().send_if_modified(|reference| {
                self.expected.extend(mem::take(&mut reference.supplied));
                source = reference.source;
                let is_ready = |entry: &&Entry| {
                    source == DigestSource::Offline
                        || entry.commands().is_empty()
                        || entry.position.index <= reference.unchecked_upto
                        || self.expected.contains_key(&entry.position.index)
                };
                ready = entries.iter().take_while(is_ready).count();
                let wanted = entries.get(ready).map_or(0, |entry| entry.position.index);
                mem::replace(&mut reference.wanted, wanted) != wanted
            });
            if ready > 0 {
                database.take_void_hints().into_iter().for_each(|index| self.void(index));
                return Ok(ready);
            }
            if source == DigestSource::Stopped || database.health().get().is_paused() {
                return Err(Error::closed().context("no member supplied the digest of an entry"));
            }
            let changed = async {
                tokio::select! {
                    biased;
                    _ = reference.changed() => {}
                    _ = health.changed() => {}
                }
            };
            _ = write.unlocked(|| env::park_until(changed, None, || false));
        }
    }

    /// For tests: pretended engine N shows a time N years ahead to commands that mention
    /// `engine_dependent`.
    pub(crate) fn pretended_skew_us(&self, command: &Command) -> i64 {
        const YEAR_US: i64 = 365 * 86_400 * 1_000_000;
        let differs = || command.statements.iter().any(|s| mentions(&s.sql, "engine_dependent"));
        let engine = self.shared.digests.pretended_engine.get().filter(|_| differs());
        engine.map_or(0, |id| i64::from(*id as u8) * YEAR_US)
    }
}
