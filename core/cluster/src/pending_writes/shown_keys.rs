//! [`ShownKeys`]: the rowids that views have given to pending writes, and that those did not have
//! when they were added. All calls block.
//!
//! A commit can give a pending insert another rowid, and the next commit a third. The application
//! may have read any of them, and may use it after a restart. So they are stored before a view that
//! has them is published, and kept for as long as the write is pending. If their file is damaged,
//! every rowid counts as shown.

use std::collections::{BTreeMap, BTreeSet};

use quorumlite_base::error::Result;

use super::mentions::Mentions;
use super::store::Store;
use crate::codec;
use crate::directory::outbox_files::{OutboxFiles, WriteState};
use crate::proto::{self, OutboxRecord, Rowids, ShownWrite};

const FILE: &str = "shown";
const TEMPORARY_FILE: &str = "shown.new";

#[derive(Default)]
pub(super) struct ShownKeys {
    files: OutboxFiles,
    /// By the ID of a pending write.
    writes: BTreeMap<u64, Vec<Rowids>>,
    is_unsaved: bool,
}

impl ShownKeys {
    /// Loads the keys of the writes that are pending in `store`.
    pub(super) fn open(files: OutboxFiles, store: &Store) -> Result<ShownKeys> {
        let stored = match files.load::<proto::ShownKeys>(FILE)? {
            Some(stored) => stored.writes,
            None if files.exists(FILE)? => return ShownKeys::after_damage(files, store),
            None => Vec::new(),
        };
        // The file may also list writes that have been removed since it was saved.
        let pending = stored.into_iter().filter(|write| store.is_pending(write.sequence));
        let writes = pending.map(|write| (write.sequence, write.rowids)).collect();
        Ok(ShownKeys { files, writes, is_unsaved: false })
    }

    /// Assumes that each pending write has shown every rowid of the tables that it may change.
    fn after_damage(files: OutboxFiles, store: &Store) -> Result<ShownKeys> {
        let mut writes = BTreeMap::new();
        for record in store.list(WriteState::Pending)? {
            let statements = codec::statements_from_proto(record.statements.clone())?;
            let mut tables: BTreeSet<_> = Mentions::of(&statements).inserted_tables;
            tables.extend(record.tables.iter().cloned());
            tables.extend(record.rowids.iter().map(|rowids| rowids.table.clone()));
            writes.insert(record.id(), tables.iter().map(|table| Rowids::all(table)).collect());
        }
        if !writes.is_empty() {
            tracing::warn!(
                "the outbox's list of keys is damaged: until the pending writes are sent, a new \
                 write that may use a key of their tables fails with OUTBOX_DEPENDENCY"
            );
        }
        Ok(ShownKeys { files, writes, is_unsaved: true })
    }

    /// Notes that `record` has inserted `rowids` into `table` in a new view.
    pub(super) fn add(&mut self, record: &OutboxRecord, table: &str, rowids: &[i64]) {
        let all = record.rowids.iter().chain(self.of(record.id()));
        let known: Vec<_> = all.filter(|known| known.table == table).collect();
        let is_new = |rowid: &i64| !known.iter().any(|known| known.contains(*rowid));
        let new: Vec<_> = rowids.iter().copied().filter(is_new).collect();
        if new.is_empty() {
            return;
        }
        let tables = self.writes.entry(record.id()).or_default();
        match tables.iter_mut().find(|shown| shown.table == table) {
            Some(shown) => shown.add(&new),
            None => tables.push(Rowids::of(table, &new)),
        }
        self.is_unsaved = true;
    }

    pub(super) fn of(&self, id: u64) -> &[Rowids] {
        self.writes.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Call this when the write `id` is no longer pending.
    pub(super) fn forget(&mut self, id: u64) {
        self.writes.remove(&id);
    }

    /// Makes all that was added durable. That costs nothing if no rowid was new.
    pub(super) fn save(&mut self) -> Result<()> {
        if self.is_unsaved {
            let writes = self.writes.clone().into_iter();
            let writes = writes.map(|(sequence, rowids)| ShownWrite { sequence, rowids }).collect();
            self.files.save(FILE, TEMPORARY_FILE, &proto::ShownKeys { writes })?;
            self.is_unsaved = false;
        }
        Ok(())
    }
}
