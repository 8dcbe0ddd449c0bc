//! [`DecidedWrites`]: which pending writes of a device are in the commits that it has received.
//!
//! Reads show the pending writes on top of the database. A write must stop counting as one in the
//! very commit that brings it, or its rows would be there twice, or not at all. So the device stores
//! the log index of each outcome **before** its files get the pages, and a snapshot's own index then
//! says which writes it has. That holds after a power cut too.
//!
//! Log entries name their writes. For a copy of a database, the device asks the member.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::env::{InjectedBug, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::proto::{OutboxPosition, Receipts};

use crate::codec;
use crate::directory::outbox_files::OutboxFiles;
use crate::proto::{self, DecidedWrite, OutboxPositions};

const FILE: &str = "decided";
const TEMPORARY_FILE: &str = "decided.new";
/// A question names only the oldest epochs, because writes are sent in their order.
const MAX_EPOCHS: usize = 256;

/// What has become of a write, on the cluster or in the device's own replay.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// See `Receipt::changed_keys`.
    Applied {
        changed_keys: u64,
    },
    Rejected,
}

#[derive(Default)]
pub(crate) struct DecidedWrites {
    /// The pending writes, by ID.
    writes: Mutex<BTreeMap<u64, Tracked>>,
    /// `None` while the outbox is not open. It is held until a change is on disk and in memory.
    files: Arc<tokio::sync::Mutex<Option<OutboxFiles>>>,
}

struct Tracked {
    database: String,
    position: OutboxPosition,
    decided: Option<DecidedWrite>,
}

impl DecidedWrites {
    /// Loads the outcomes of the writes that are tracked by now.
    pub(crate) async fn open(&self, files: OutboxFiles) -> Result<()> {
        let source = files.clone();
        let stored = blocking(move || source.load::<proto::DecidedWrites>(FILE)).await?;
        self.set(&stored.unwrap_or_default().writes);
        *self.files.lock().await = Some(files);
        Ok(())
    }

    /// Returns when nothing uses the file any more.
    pub(crate) async fn close(&self) {
        *self.files.lock().await = None;
    }

    /// Call this before the write at `position` is sent.
    pub(crate) fn track(&self, database: &str, position: OutboxPosition) {
        let tracked = Tracked { database: database.to_owned(), position, decided: None };
        self.writes.lock().insert(position.sequence, tracked);
    }

    /// Call this when the write `id` is no longer pending.
    pub(crate) fn forget(&self, id: u64) {
        self.writes.lock().remove(&id);
    }

    /// The outcome of the write `id`, if its database has that at the log index `index`.
    pub(crate) fn outcome_at(&self, id: u64, index: u64) -> Option<Outcome> {
        let decided =
            self.writes.lock().get(&id)?.decided.filter(|decided| decided.index <= index)?;
        let changed_keys = decided.changed_keys;
        Some(if decided.is_rejected {
            Outcome::Rejected
        } else {
            Outcome::Applied { changed_keys }
        })
    }

    /// Stores the outcomes in `entries`. Call this before they are applied.
    pub(crate) async fn note_entries(self: &Arc<Self>, entries: &[proto::Entry]) -> Result<()> {
        if self.writes.lock().is_empty() {
            return Ok(());
        }
        let mut found = Vec::new();
        for entry in entries {
            let Some(commits) = codec::commits_of(&entry.body)? else { continue };
            let Receipts { receipts, .. } = codec::decode(commits.receipts, "a commit")?;
            found.extend(receipts.iter().filter_map(|receipt| {
                let OutboxPosition { epoch_nonce, sequence, .. } = receipt.outbox?;
                let is_rejected = receipt.is_error;
                let changed_keys = receipt.changed_keys;
                let index = entry.index;
                Some(DecidedWrite { epoch_nonce, sequence, index, is_rejected, changed_keys })
            }));
        }
        self.store(found).await
    }

    /// What to ask the member about a copy of `database` at the log index `index`, if anything.
    pub(crate) fn question(&self, database: &str, index: u64) -> Option<OutboxPositions> {
        let writes = self.writes.lock();
        let is_open = |write: &&Tracked| write.database == database && !write.is_decided_by(index);
        let mut epochs: Vec<_> =
            writes.values().filter(is_open).map(|write| write.position).collect();
        epochs.dedup_by_key(|position| (position.device, position.epoch_nonce));
        epochs.truncate(MAX_EPOCHS);
        let is_needed = !epochs.is_empty() && !InjectedBug::SkipOutboxPositions.is_active();
        is_needed.then(|| OutboxPositions { database: database.to_owned(), index, epochs })
    }

    /// Stores the member's `answer`. Call this before the copy is installed.
    pub(crate) async fn note_answer(self: &Arc<Self>, answer: OutboxPositions) -> Result<()> {
        let OutboxPositions { database, index, epochs } = answer;
        let decided = |write: &Tracked| {
            let OutboxPosition { device, epoch_nonce, sequence, .. } = write.position;
            let covers = |last: &OutboxPosition| {
                (last.device, last.epoch_nonce) == (device, epoch_nonce)
                    && sequence <= last.sequence
            };
            let is_included = write.database == database && epochs.iter().any(covers);
            is_included.then(|| DecidedWrite { epoch_nonce, sequence, index, ..Default::default() })
        };
        let found = self.writes.lock().values().filter_map(decided).collect();
        self.store(found).await
    }

    /// Makes those of `found` durable that are new, or earlier than what is known.
    async fn store(self: &Arc<Self>, mut found: Vec<DecidedWrite>) -> Result<()> {
        let files = self.files.clone().lock_owned().await;
        let all: Vec<_> = {
            let writes = self.writes.lock();
            found.retain(|new| writes.get(&new.sequence).is_some_and(|write| write.learns(new)));
            if found.is_empty() {
                return Ok(());
            }
            writes.values().filter_map(|write| write.decided).chain(found).collect()
        };
        let this = self.clone();
        blocking(move || {
            let all = proto::DecidedWrites { writes: all };
            if !InjectedBug::ForgetDecidedWrites.is_active() {
                files.as_ref().ok_or_else(Error::closed)?.save(FILE, TEMPORARY_FILE, &all)?;
            }
            this.set(&all.writes);
            Ok(())
        })
        .await
    }

    fn set(&self, all: &[DecidedWrite]) {
        let mut writes = self.writes.lock();
        for decided in all {
            if let Some(write) = writes.get_mut(&decided.sequence).filter(|it| it.learns(decided)) {
                write.decided = Some(*decided);
            }
        }
    }
}

impl Tracked {
    fn is_decided_by(&self, index: u64) -> bool {
        self.decided.is_some_and(|decided| decided.index <= index)
    }

    /// Whether `new` is about this write, and not about one of another outbox, and adds something.
    fn learns(&self, new: &DecidedWrite) -> bool {
        self.position.epoch_nonce == new.epoch_nonce && !self.is_decided_by(new.index)
    }
}
