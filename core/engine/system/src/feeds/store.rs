//! [`Feeds`]: applies the entries that change feeds, and reads their records.
//!
//! A record is stored in parts, under the feed's ID and its own number. The records of a large
//! commit come in several entries, and stay hidden until the last. If that never comes, the records
//! of the next commit overwrite them.

use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::changes::Commit;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use super::actions::{invalid, lost, unknown};
use super::state::FeedState;
use crate::proto::{
    Acknowledgement, CreateFeed, FeedDefinition, FeedRecords, RecordPart, ResumeFeed, StoredFeed,
    StoredFeeds, StoredRecord,
};
use crate::state::leases::Leases;
use crate::storage::errors::damaged;
use crate::storage::rows::{Rows, Table};

/// What a record counts toward `max_bytes` in addition to its changes.
pub const RECORD_OVERHEAD: usize = 32;
/// The most feeds of one database, and of all.
const MAX_FEEDS: (usize, usize) = (64, 1024);

/// A commit without its changes, and their encoding.
pub type Record = (Commit, Vec<u8>);

#[derive(Default)]
pub(crate) struct Feeds {
    /// By name. No borrow lasts while a row is read.
    pub(crate) states: watch::Sender<Vec<FeedState>>,
    /// All but its `feeds`.
    rest: Mutex<StoredFeeds>,
}

impl Feeds {
    pub(crate) fn reset(&self, mut stored: StoredFeeds) {
        self.states.send_replace(stored.feeds.drain(..).map(FeedState::from).collect());
        *self.rest.lock() = stored;
    }

    /// Brings the row with all feeds up to date.
    pub(crate) fn store(&self, rows: &Rows) {
        let feeds = self.states.borrow().iter().map(StoredFeed::from).collect();
        rows.put(Table::Feeds.key(&[]), &StoredFeeds { feeds, ..self.rest.lock().clone() });
    }

    pub(crate) fn find(&self, name: &str) -> Result<FeedState> {
        let found = self.states.borrow().iter().find(|feed| feed.name == name).cloned();
        found.ok_or_else(|| unknown(name))
    }

    fn change(&self, id: u64, change: impl FnOnce(&mut FeedState)) {
        self.states.send_if_modified(|all| {
            all.iter_mut().find(|feed| feed.id == id).map(change).is_some()
        });
    }

    /// Creates a feed whose first `records` end in the entry with this index and time.
    pub(crate) fn create(
        &self,
        rows: &Rows,
        CreateFeed { name, definition, cluster_id }: CreateFeed,
        records: FeedRecords,
        at: (u64, i64),
    ) -> Result<()> {
        let id = records.feed;
        let start = self.rest.lock().next_start;
        let stored = StoredFeed { id, name, definition, cluster_id, start, ..Default::default() };
        let feed = FeedState::from(StoredFeed { position: start, acknowledged: start, ..stored });
        if let Ok(existing) = self.find(&feed.name) {
            let message =
                format!("the feed {:?} exists with other options: drop it first", feed.name);
            let is_same = existing.is_equivalent(&feed);
            return is_same
                .then_some(())
                .ok_or_else(|| Error::new(ErrorCode::ConfigExists, message));
        }
        let (own, all) = MAX_FEEDS;
        let siblings =
            self.states.borrow().iter().filter(|other| other.database == feed.database).count();
        if siblings >= own || self.states.borrow().len() >= all {
            return Err(invalid(format!(
                "a database can have {own} feeds, and a cluster {all}: drop one, or follow many \
                 databases with one feed by giving it the option databases"
            )));
        }
        // The leader saw a feed of this name, which has been dropped since.
        if records.end.is_none() {
            return Err(invalid("the feed was dropped while it was being created: try again"));
        }
        self.rest.lock().unfinished.retain(|unfinished| unfinished.id != id);
        let database = feed.database.clone();
        self.states.send_modify(|all| {
            all.insert(all.partition_point(|other| other.name < feed.name), feed);
        });
        self.append(rows, &database, vec![records], at);
        Ok(())
    }

    pub(crate) fn drop(&self, rows: &Rows, name: &str) -> Result<()> {
        let feed = self.find(name)?;
        let mut rest = self.rest.lock();
        rest.next_start = rest.next_start.max(feed.position + 1);
        self.states.send_modify(|all| all.retain(|other| other.id != feed.id));
        discard(rows, feed.id);
        Ok(())
    }

    /// Drops the feeds of `database`.
    pub(crate) fn drop_all(&self, rows: &Rows, database: &str) {
        let all = self.states.borrow().clone();
        for feed in all.iter().filter(|feed| feed.database == database) {
            _ = self.drop(rows, &feed.name);
        }
    }

    pub(crate) fn resume(&self, ResumeFeed { name, cluster_id }: ResumeFeed) -> Result<()> {
        self.change(self.find(&name)?.id, |feed| feed.cluster_id = cluster_id);
        Ok(())
    }

    /// Checks an acknowledgement that may be repeated.
    pub(crate) fn check(&self, acknowledgement: &Acknowledgement, leases: &Leases) -> Result<()> {
        let Acknowledgement { name, position, token } = acknowledgement;
        match self.find(name)? {
            feed if !feed.lost && *position <= feed.acknowledged => Ok(()),
            feed => feed.check_acknowledgement(*position, *token, leases),
        }
    }

    /// Deletes the records of the feed `name` up to `position`, as far as there are any.
    ///
    /// # Errors
    /// Those of the file.
    pub(crate) fn acknowledge(&self, rows: &Rows, name: &str, position: u64) -> Result<()> {
        let Some(feed) = self.find(name).ok().filter(|feed| !feed.lost) else { return Ok(()) };
        let id = feed.id;
        let is_new = (feed.acknowledged + 1..=feed.position).contains(&position);
        let read = || read_part(rows, id, position - feed.start, 0)?.ok_or_else(missing);
        let last = is_new.then(read).transpose()?.map(|(_, part)| part);
        self.change(id, |feed| {
            if let Some(last) = &last {
                feed.acknowledged = position;
                feed.bytes = feed.total_bytes.saturating_sub(last.total_bytes);
            }
            if feed.webhook.is_some() && feed.acknowledged >= feed.sealed {
                feed.sealed = feed.position;
            }
        });
        if let Some(RecordPart { number, first, .. }) = last {
            for (table, end) in [(Table::Records, number + 1), (Table::StagedCommits, first)] {
                rows.discard(table.key(&[id]), table.key(&[id, end]));
            }
        }
        Ok(())
    }

    /// Stores the records that an entry of `database` has. `at` is its index and time.
    pub(crate) fn append(
        &self,
        rows: &Rows,
        database: &str,
        all: Vec<FeedRecords>,
        at: (u64, i64),
    ) {
        let mut rest = self.rest.lock();
        // A database has one decision at a time, so an earlier creation of a feed has been given
        // up.
        rest.unfinished.retain(|feed| {
            let is_over =
                feed.definition.as_ref().is_some_and(|definition| definition.database == database)
                    && all.iter().all(|records| records.feed != feed.id);
            is_over.then(|| discard(rows, feed.id)).is_none()
        });
        for mut records in all {
            self.place(&mut records);
            let FeedRecords { feed: id, parts, end } = records;
            let is_lost =
                self.states.borrow().iter().find(|state| state.id == id).map(|state| state.lost);
            match is_lost {
                Some(false) => {}
                None if end.is_none()
                    && rest.unfinished.iter().any(|unfinished| unfinished.id == id) => {}
                None if end.is_none() => {
                    let database = database.to_owned();
                    let definition = Some(FeedDefinition { database, ..Default::default() });
                    rest.unfinished.push(StoredFeed { id, definition, ..Default::default() });
                }
                _ => continue,
            }
            let (index, timestamp_us) = if end.is_some() { at } else { (0, 0) };
            for part in parts {
                let key = Table::Records.key(&[id, part.number, part.part.into()]);
                rows.put(key, &StoredRecord { index, timestamp_us, part: Some(part) });
            }
            let Some(end) = end else { continue };
            if end.is_lost {
                self.change(id, |feed| {
                    feed.lost = true;
                    feed.bytes = 0;
                });
                discard(rows, id);
                continue;
            }
            if end.was_staged {
                let key = Table::StagedCommits.key(&[id, end.first]);
                rows.put(key, &StoredRecord { index, timestamp_us, part: None });
            }
            self.change(id, |feed| {
                feed.bytes += end.total_bytes.saturating_sub(feed.total_bytes);
                feed.position = feed.start + end.last;
                feed.total_bytes = end.total_bytes;
            });
        }
    }

    /// Moves the `records` of a shared feed to its end. The leader keeps that from moving while a
    /// commit has records in several entries.
    fn place(&self, records: &mut FeedRecords) {
        let states = self.states.borrow();
        let shared = states.iter().find(|feed| feed.id == records.feed && feed.is_shared());
        let Some(feed) = shared else { return };
        let earlier = feed.position - feed.start;
        for part in &mut records.parts {
            part.number += earlier;
            part.first += earlier;
            part.total_bytes += feed.total_bytes;
        }
        if let Some(end) = &mut records.end {
            end.first += earlier;
            end.last += earlier;
            end.total_bytes += feed.total_bytes;
        }
    }

    /// See `Database::feed_records`. The inner error is about the feed, the outer one about the
    /// file.
    pub(crate) fn read(
        &self,
        rows: &Rows,
        name: &str,
        after: u64,
        max_bytes: usize,
    ) -> Result<Result<Vec<Record>>> {
        loop {
            let feed = match self.find(name) {
                Ok(feed) if feed.lost => return Ok(Err(lost(name))),
                Ok(feed) => feed,
                Err(error) => return Ok(Err(error)),
            };
            let first = after.max(feed.acknowledged) + 1;
            let mut records = Vec::new();
            let mut bytes = 0;
            let mut is_complete = true;
            for position in first..=feed.position {
                let Some(record) = read_record(rows, &feed, position)? else {
                    is_complete = false;
                    break;
                };
                bytes += record.1.len() + RECORD_OVERHEAD;
                if bytes > max_bytes && !records.is_empty() {
                    break;
                }
                records.push(record);
            }
            // A row that was discarded meanwhile may be missing or stale. The state says so first.
            let now = self.find(name).ok().filter(|now| now.id == feed.id && !now.lost);
            if now.is_some_and(|now| now.acknowledged < first) {
                return if is_complete { Ok(Ok(records)) } else { Err(missing()) };
            }
        }
    }
}

fn read_record(rows: &Rows, feed: &FeedState, position: u64) -> Result<Option<Record>> {
    let number = position - feed.start;
    let Some((mut entry, mut part)) = read_part(rows, feed.id, number, 0)? else { return Ok(None) };
    if entry.index == 0 {
        let key = Table::StagedCommits.key(&[feed.id, part.first]);
        let Some(staged) = rows.get(&key)? else { return Ok(None) };
        entry = staged;
    }
    let mut changes = std::mem::take(&mut part.changes);
    while part.continues {
        let Some(next) = read_part(rows, feed.id, number, part.part + 1)? else { return Ok(None) };
        part = next.1;
        changes.append(&mut part.changes);
    }
    let commit = Commit {
        position,
        index: entry.index,
        time: UNIX_EPOCH + Duration::from_micros(entry.timestamp_us.max(0).cast_unsigned()),
        last: part.is_last,
        snapshot: part.is_snapshot,
        changes: Vec::new(),
        database: if feed.is_shared() { part.database } else { feed.database.clone() },
        writer: part.writer,
    };
    Ok(Some((commit, changes)))
}

fn read_part(
    rows: &Rows,
    feed: u64,
    number: u64,
    part: u32,
) -> Result<Option<(StoredRecord, RecordPart)>> {
    let stored = rows.get::<StoredRecord>(&Table::Records.key(&[feed, number, part.into()]))?;
    Ok(stored.and_then(|mut stored| stored.part.take().map(|part| (stored, part))))
}

fn discard(rows: &Rows, feed: u64) {
    rows.discard_all(Table::Records, &[feed]);
    rows.discard_all(Table::StagedCommits, &[feed]);
}

fn missing() -> Error {
    damaged("a record of a feed is missing")
}
