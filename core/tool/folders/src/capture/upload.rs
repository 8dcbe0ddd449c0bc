//! [`Upload`]: the transactions of one batch. It stages the chunks that differ from the stored ones.

use std::collections::HashMap;
use std::io;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::content::Content;
use crate::database::{Chunk, Database};
use crate::events::Events;
use crate::tree::Id;

/// A transaction is committed when it has this many bytes of chunks, which bounds the memory.
const TRANSACTION_BYTES: usize = 8 << 20;

pub(super) struct Upload<'a> {
    database: &'a Database,
    events: &'a Events,
    /// The sequence that the database has.
    published: i64,
    /// The next number that is unused.
    next: i64,
    /// The bytes of chunks in the open transaction, if there is one.
    open_bytes: Option<usize>,
    /// The chunks of each entry that has staged ones.
    contents: HashMap<Id, Vec<Chunk>>,
    /// The chunks to delete at the end.
    obsolete: Vec<i64>,
    /// The size of all chunks that were staged.
    pub(super) staged_bytes: u64,
}

impl<'a> Upload<'a> {
    pub(super) fn new(database: &'a Database, events: &'a Events, published: i64) -> Upload<'a> {
        Upload {
            database,
            events,
            published,
            next: published,
            open_bytes: None,
            contents: HashMap::new(),
            obsolete: Vec::new(),
            staged_bytes: 0,
        }
    }

    pub(super) fn next_number(&mut self) -> i64 {
        self.next += 1;
        self.next - 1
    }

    /// Reads `content` to its end, and makes it that of the entry `id`. Returns how many of its bytes
    /// were stored already, or why it could not be read. The entry then keeps its chunks.
    pub(super) fn store(&mut self, id: Id, content: &mut Content) -> Result<io::Result<u64>> {
        let old = match self.contents.get(&id) {
            Some(chunks) => chunks.clone(),
            None if id >= self.published => Vec::new(),
            None => self.database.chunks(id)?,
        };
        let first_staged = self.next;
        let mut new = Vec::new();
        let mut unchanged_bytes = 0;
        loop {
            let (bytes, hash) = match content.next_chunk() {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(error) => {
                    self.obsolete.extend(first_staged..self.next);
                    self.contents.insert(id, old);
                    return Ok(Err(error));
                }
            };
            if let Some(same) = old.get(new.len()).filter(|chunk| chunk.hash == hash) {
                unchanged_bytes += bytes.len() as u64;
                new.push(*same);
                continue;
            }
            let chunk = Chunk { id: self.next_number(), hash };
            self.reserve(bytes.len())?;
            self.database.stage(chunk, id, new.len(), bytes)?;
            self.staged_bytes += bytes.len() as u64;
            new.push(chunk);
        }
        let is_replaced = |(number, chunk): &(usize, &Chunk)| {
            new.get(*number).is_none_or(|now| now.id != chunk.id)
        };
        self.obsolete.extend(old.iter().enumerate().filter(is_replaced).map(|(_, chunk)| chunk.id));
        self.contents.insert(id, new);
        Ok(Ok(unchanged_bytes))
    }

    /// Makes sure that a transaction is open, and has room for `bytes` more.
    fn reserve(&mut self, bytes: usize) -> Result<()> {
        if self.open_bytes.is_some_and(|open| open + bytes > TRANSACTION_BYTES) {
            self.database.commit()?;
            self.open_bytes = None;
            self.events.count();
            self.events.check_running()?;
        }
        if self.open_bytes.is_none() {
            self.database.continue_write()?;
            if self.database.state()?.is_none_or(|state| state.sequence != self.published) {
                return Err(Error::new(
                    ErrorCode::Conflict,
                    "another writer has changed the files",
                ));
            }
        }
        *self.open_bytes.get_or_insert(0) += bytes;
        Ok(())
    }

    /// Whether there is anything to publish, even if no entry has changed.
    pub(super) fn has_staged(&self) -> bool {
        self.next != self.published
    }

    /// Commits the chunks together with the entries that `write_entries` stores under the number that
    /// it gets. Returns the new sequence.
    pub(super) fn publish(mut self, write_entries: impl FnOnce(i64) -> Result<()>) -> Result<i64> {
        self.reserve(0)?;
        write_entries(self.next_number())?;
        self.obsolete.iter().try_for_each(|id| self.database.delete_chunk(*id))?;
        self.database.publish(self.next)?;
        self.database.commit()?;
        Ok(self.next)
    }
}
