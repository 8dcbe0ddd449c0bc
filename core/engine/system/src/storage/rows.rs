//! [`Rows`]: the rows of the file, with the changes that are not in it yet.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;

use super::errors::damaged;
use super::file::{Changes, File, GARBAGE};

/// What a changed row occupies besides its key and value.
const ROW_OVERHEAD: usize = 96;

/// The first byte of a key.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Table {
    Applied = b'a',
    BackupKey = b'b',
    Clients = b'c',
    Catalog = b'd',
    Feeds = b'f',
    KeyFloors = b'g',
    KeyChanges = b'h',
    Imported = b'i',
    Rejections = b'j',
    Keys = b'k',
    Locks = b'l',
    Permissions = b'm',
    KeyArrivals = b'n',
    Outboxes = b'o',
    RejectionOrder = b'p',
    Records = b'r',
    StagedCommits = b's',
    Tokens = b't',
    KeyTotals = b'u',
    View = b'v',
    Owner = b'w',
    RevokedDevices = b'x',
}

impl Table {
    /// The key of a row. Rows are sorted by their `numbers`.
    pub(crate) fn key(self, numbers: &[u64]) -> Vec<u8> {
        let numbers = numbers.iter().flat_map(|number| number.to_be_bytes());
        [self as u8].into_iter().chain(numbers).collect()
    }

    pub(crate) fn named(self, name: impl AsRef<[u8]>) -> Vec<u8> {
        [&[self as u8], name.as_ref()].concat()
    }
}

/// Only [`Rows::get`] and the calls that name the file block.
#[derive(Default)]
pub(crate) struct Rows {
    /// `None` while it is closed.
    pub(crate) file: Mutex<Option<File>>,
    unflushed: Mutex<Unflushed>,
}

#[derive(Default)]
struct Unflushed {
    recent: Changes,
    /// The earlier changes, which a flush is writing or has failed to write.
    frozen: Arc<Changes>,
    /// The size of each.
    bytes: [usize; 2],
}

pub(crate) fn decode<M: Message + Default>(value: Bytes) -> Result<M> {
    M::decode(value).map_err(|_| damaged("a row cannot be decoded"))
}

impl File {
    pub(crate) fn load<M: Message + Default>(&self, table: Table) -> Result<Option<M>> {
        self.get(&table.key(&[]))?.map(decode).transpose()
    }

    /// The rows of a table whose keys are text.
    pub(crate) fn load_named<M: Message + Default>(
        &self,
        table: Table,
    ) -> Result<Vec<(String, M)>> {
        let rows = self.list(table as u8)?.into_iter();
        rows.map(|(name, value)| Ok((String::from_utf8_lossy(&name).into(), decode(value)?)))
            .collect()
    }
}

impl Rows {
    pub(crate) fn get<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>> {
        let unflushed = self.unflushed.lock();
        let changed = unflushed.recent.get(key).or_else(|| unflushed.frozen.get(key)).cloned();
        drop(unflushed);
        let value = changed.map_or_else(|| self.on_file(|file| file.get(key)), Ok)?;
        value.map(decode).transpose()
    }

    pub(crate) fn put(&self, key: Vec<u8>, value: &impl Message) {
        self.unflushed.lock().set(key, Some(value.encode_to_vec().into()));
    }

    pub(crate) fn delete(&self, key: Vec<u8>) {
        self.unflushed.lock().set(key, None);
    }

    /// Deletes the rows `start..end` at some later time. They must never be read or written again.
    /// A later range with the same start must include this one.
    pub(crate) fn discard(&self, start: Vec<u8>, end: Vec<u8>) {
        let mut unflushed = self.unflushed.lock();
        let range = unflushed.recent.range(start.clone()..end.clone());
        for key in range.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            unflushed.remove(&key);
        }
        unflushed.set([&[GARBAGE], &start[..]].concat(), Some(end.into()));
    }

    /// As [`Rows::discard`], for the rows of `table` whose keys begin with `numbers`.
    pub(crate) fn discard_all(&self, table: Table, numbers: &[u64]) {
        let start = table.key(numbers);
        // No key has this many further bytes.
        self.discard(start.clone(), [&start[..], &[u8::MAX; 64]].concat());
    }

    pub(crate) fn on_file<T>(&self, work: impl FnOnce(&mut File) -> Result<T>) -> Result<T> {
        work(self.file.lock().as_mut().ok_or_else(Error::closed)?)
    }

    /// The memory that the changes occupy.
    pub(crate) fn unflushed_bytes(&self) -> usize {
        self.unflushed.lock().bytes.iter().sum()
    }

    /// Returns all changes so far. They stay readable until [`Rows::flushed`].
    pub(crate) fn freeze(&self) -> Arc<Changes> {
        let Unflushed { recent, frozen, bytes } = &mut *self.unflushed.lock();
        Arc::make_mut(frozen).append(recent);
        *bytes = [0, frozen.iter().map(|(key, value)| size(key, value)).sum()];
        frozen.clone()
    }

    /// Forgets the frozen changes, which the file now has.
    pub(crate) fn flushed(&self) {
        let mut unflushed = self.unflushed.lock();
        (unflushed.frozen, unflushed.bytes[1]) = Default::default();
    }

    /// Continues with another file.
    pub(crate) fn reset(&self, file: File) {
        let mut current = self.file.lock();
        *current = Some(file);
        *self.unflushed.lock() = Unflushed::default();
    }
}

impl Unflushed {
    fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.remove(&key);
        self.bytes[0] += size(&key, &value);
        self.recent.insert(key, value);
    }

    fn remove(&mut self, key: &[u8]) {
        self.bytes[0] -= self.recent.remove(key).map_or(0, |value| size(key, &value));
    }
}

fn size(key: &[u8], value: &Option<Bytes>) -> usize {
    ROW_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len)
}
