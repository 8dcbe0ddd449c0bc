//! The two internal tables of feeds, created with the first feed. Part of the replicated format.
//!
//! A record's rowid consists of its feed's slot, its position and a part number. It also holds the
//! running total of the feed's bytes, so recording a command takes a single INSERT.

use std::time::{Duration, UNIX_EPOCH};

use prost::Message;
use quorumlite_base::changes::{Commit, Webhook};
use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, OptionalExtension, Row, params};

use crate::exec::feed_pragmas::{Definition, check_build, invalid};
use crate::feeds::buffer::Buffer;
use crate::feeds::record;
use crate::runtime::internal;
use crate::state::meta;

/// The tables have no constraints, so that writing them needs no statement savepoint. That would
/// flush full-text indexes outside a user statement.
const TABLES: &str = "\
    CREATE TABLE _quorumlite_feeds(slot INTEGER PRIMARY KEY, name, definition, cluster_id, start, \
    position, acknowledged, deleted_bytes, lost, sealed); \
    CREATE TABLE _quorumlite_changes(id INTEGER PRIMARY KEY, total_bytes, log_index, timestamp_us, \
    is_snapshot, is_last, changes)";

/// The meta key of a position above those of all dropped feeds. It exists if the tables do.
const NEXT_START: &str = "feeds_next_start";

const POSITION_BITS: u32 = 52;
const PART_BITS: u32 = 5;
const MAX_POSITION: u64 = (1 << POSITION_BITS) - 1;
const MAX_FEEDS: u32 = 1 << (63 - POSITION_BITS - PART_BITS);
/// A record is stored in parts of this size, since one change can exceed SQLite's limit for a row.
const PART_BYTES: usize = 8 << 20;
/// What a record counts toward the size limit in addition to its changes.
const RECORD_OVERHEAD: usize = 32;

/// A feed's definition and progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedState {
    pub name: String,
    /// Empty for all tables.
    pub tables: Vec<String>,
    pub snapshot: bool,
    pub max_bytes: u64,
    pub webhook: Option<Webhook>,
    /// The cluster that created or last resumed the feed.
    pub cluster_id: String,
    /// The position before its first record. It differs from that of any earlier feed of this name.
    pub start: u64,
    /// The position of the newest record. Positions are consecutive.
    pub position: u64,
    pub acknowledged: u64,
    /// The last position that a webhook may send. It is replicated so that every leader ends its
    /// batches at the same records.
    pub sealed: u64,
    /// The size of the stored records.
    pub bytes: u64,
    /// It exceeded `max_bytes`, and has no records.
    pub lost: bool,
}

impl FeedState {
    /// Whether it has a webhook that the cluster `cluster_id` must not send.
    pub fn is_paused(&self, cluster_id: &str) -> bool {
        self.webhook.is_some() && self.cluster_id != cluster_id
    }
}

/// The origin of a commit.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub index: u64,
    pub timestamp_us: i64,
}

/// A row of the feeds table, with the counters of its newest record. See [`FeedState`].
#[derive(Default)]
pub(super) struct Feed {
    slot: u32,
    name: String,
    pub definition: Definition,
    pub cluster_id: String,
    start: u64,
    pub position: u64,
    pub acknowledged: u64,
    sealed: u64,
    total_bytes: u64,
    deleted_bytes: u64,
    pub lost: bool,
}

impl Feed {
    /// All feeds, by slot. Fails with `CONFIG_FEATURE` if this build cannot record them.
    pub(super) fn all(conn: &Connection) -> Result<Vec<Feed>> {
        Feed::select(conn, None)
    }

    pub(super) fn find(conn: &Connection, name: &str) -> Result<Option<Feed>> {
        Ok(Feed::select(conn, Some(name))?.pop())
    }

    fn select(conn: &Connection, name: Option<&str>) -> Result<Vec<Feed>> {
        if meta::integer(conn, NEXT_START)?.is_none() {
            return Ok(Vec::new());
        }
        let sql = "SELECT * FROM _quorumlite_feeds WHERE ?1 IS NULL OR name = ?1 ORDER BY slot";
        let feeds: Option<Vec<Feed>> =
            internal::with(conn, sql, |s| s.query_map([name], Feed::from_row)?.collect())?;
        let mut feeds = feeds.ok_or_else(damaged)?;
        for feed in &mut feeds {
            check_build()?;
            if let Some(newest) = feed.newest_record(conn, MAX_POSITION)? {
                (feed.position, feed.total_bytes) = newest;
            }
        }
        Ok(feeds)
    }

    fn from_row(row: &Row<'_>) -> rusqlite::Result<Option<Feed>> {
        let Ok(definition) = Definition::decode(row.get_ref(2)?.as_blob()?) else {
            return Ok(None);
        };
        Ok(Some(Feed {
            slot: row.get(0)?,
            name: row.get(1)?,
            definition,
            cluster_id: row.get(3)?,
            start: unsigned(row, 4)?,
            position: unsigned(row, 5)?,
            acknowledged: unsigned(row, 6)?,
            total_bytes: unsigned(row, 7)?,
            deleted_bytes: unsigned(row, 7)?,
            lost: row.get(8)?,
            sealed: unsigned(row, 9)?,
        }))
    }

    /// A feed that is not stored yet. The inner error is the same on every replica.
    pub(super) fn allocate(
        conn: &Connection,
        name: &str,
        definition: Definition,
        cluster_id: &str,
    ) -> Result<Result<Feed>> {
        let feeds = Feed::all(conn)?;
        let Some(slot) = (0..MAX_FEEDS).find(|slot| feeds.iter().all(|f| f.slot != *slot)) else {
            return Ok(Err(invalid(format!("there are already {MAX_FEEDS} feeds: drop one"))));
        };
        let start = meta::integer(conn, NEXT_START)?.unwrap_or(0).cast_unsigned();
        let (name, cluster_id) = (name.to_owned(), cluster_id.to_owned());
        let (position, acknowledged) = (start, start);
        Ok(Ok(Feed {
            slot,
            name,
            definition,
            cluster_id,
            start,
            position,
            acknowledged,
            ..Feed::default()
        }))
    }

    pub(super) fn insert(&self, conn: &Connection) -> Result<()> {
        if meta::integer(conn, NEXT_START)?.is_none() {
            internal::batch(conn, TABLES)?;
            meta::put(conn, NEXT_START, 0)?;
        }
        let sql =
            "INSERT INTO _quorumlite_feeds(slot, name, definition, start) VALUES (?, ?, ?, ?)";
        let (definition, start) = (self.definition.encode_to_vec(), self.start.cast_signed());
        internal::with(conn, sql, |s| s.execute(params![self.slot, self.name, definition, start]))?;
        self.update(conn)
    }

    pub(super) fn update(&self, conn: &Connection) -> Result<()> {
        let sql = "UPDATE _quorumlite_feeds SET cluster_id = ?, position = ?, acknowledged = ?, \
                   deleted_bytes = ?, lost = ?, sealed = ? WHERE slot = ?";
        let [position, acknowledged, deleted] =
            [self.position, self.acknowledged, self.deleted_bytes].map(u64::cast_signed);
        internal::with(conn, sql, |s| {
            s.execute(params![
                self.cluster_id,
                position,
                acknowledged,
                deleted,
                self.lost,
                self.sealed.cast_signed(),
                self.slot
            ])
        })
        .map(drop)
    }

    /// Releases a webhook's new records for sending, if the earlier ones are acknowledged. Returns
    /// whether the feed's row needs an update.
    pub(super) fn seal(&mut self) -> bool {
        let is_due = self.definition.url.is_some() && self.acknowledged >= self.sealed;
        if is_due {
            self.sealed = self.position;
        }
        is_due
    }

    pub(super) fn remove(mut self, conn: &Connection) -> Result<()> {
        self.delete_records(conn, MAX_POSITION)?;
        let next_start = meta::integer(conn, NEXT_START)?.unwrap_or(0);
        meta::put(conn, NEXT_START, next_start.max(self.position.cast_signed() + 1))?;
        let sql = "DELETE FROM _quorumlite_feeds WHERE slot = ?1";
        internal::with(conn, sql, |s| s.execute([self.slot])).map(drop)
    }

    /// Deletes the records up to `position`. The caller must then update the feed's row.
    pub(super) fn delete_records(&mut self, conn: &Connection, position: u64) -> Result<()> {
        if let Some((_, total_bytes)) = self.newest_record(conn, position)? {
            self.deleted_bytes = total_bytes;
        }
        let sql = "DELETE FROM _quorumlite_changes WHERE id > ?1 AND id <= ?2";
        internal::with(conn, sql, |s| s.execute([self.last_id(0), self.last_id(position)]))
            .map(drop)
    }

    pub(super) fn has_room_for(&self, buffer: &Buffer) -> bool {
        let added = buffer.len() + buffer.record_count() * RECORD_OVERHEAD;
        self.total_bytes - self.deleted_bytes + added as u64 <= self.definition.max_bytes
    }

    /// Stores the records of `buffer`, or marks the feed as lost if they do not fit. `self` may
    /// lack later acknowledgements.
    pub(super) fn append(
        &mut self,
        conn: &Connection,
        buffer: &mut Buffer,
        origin: Origin,
        is_snapshot: bool,
    ) -> Result<()> {
        if !self.has_room_for(buffer) {
            *self = Feed::find(conn, &self.name)?.ok_or_else(damaged)?;
        }
        if !self.has_room_for(buffer) {
            self.lost = true;
            self.delete_records(conn, MAX_POSITION)?;
            return self.update(conn);
        }
        let sql = "INSERT INTO _quorumlite_changes VALUES (?, ?, ?, ?, ?, ?, ?)";
        let (index, time) = (origin.index.cast_signed(), origin.timestamp_us);
        let count = buffer.record_count();
        for number in 0..count {
            let (record, first_id) = (buffer.record(number)?, self.last_id(self.position) + 1);
            self.position += 1;
            self.total_bytes += (record.len() + RECORD_OVERHEAD) as u64;
            let (total, is_last) = (self.total_bytes.cast_signed(), number + 1 == count);
            for (id, part) in (first_id..).zip(record.chunks(PART_BYTES)) {
                internal::with(conn, sql, |s| {
                    s.execute(params![id, total, index, time, is_snapshot, is_last, part])
                })?;
            }
        }
        Ok(())
    }

    /// The position and running total of the newest record up to `position`.
    fn newest_record(&self, conn: &Connection, position: u64) -> Result<Option<(u64, u64)>> {
        let sql = "SELECT id, total_bytes FROM _quorumlite_changes WHERE id > ?1 AND id <= ?2 \
                   ORDER BY id DESC LIMIT 1";
        let ids = [self.last_id(0), self.last_id(position)];
        internal::with(conn, sql, |s| {
            s.query_row(ids, |row| Ok((position_of(row)?, unsigned(row, 1)?))).optional()
        })
    }

    /// The highest rowid that is reserved for `position`.
    fn last_id(&self, position: u64) -> i64 {
        let record = (u64::from(self.slot) << POSITION_BITS) | position.min(MAX_POSITION);
        (((record + 1) << PART_BITS) - 1).cast_signed()
    }

    fn into_state(self) -> FeedState {
        let Feed { name, cluster_id, start, position, acknowledged, sealed, lost, .. } = self;
        let Definition { tables, snapshot, max_bytes, url, credential, format } = self.definition;
        let format = format.parse().unwrap_or_default();
        let webhook = url.map(|url| Webhook { url, credential, format });
        let bytes = self.total_bytes - self.deleted_bytes;
        FeedState {
            name,
            tables,
            snapshot,
            max_bytes,
            webhook,
            cluster_id,
            start,
            position,
            acknowledged,
            sealed,
            bytes,
            lost,
        }
    }
}

/// Whether there is a feed. Fails with `CONFIG_FEATURE` if this build cannot record it.
pub(crate) fn has_feeds(conn: &Connection) -> Result<bool> {
    let exists = meta::integer(conn, NEXT_START)?.is_some()
        && internal::with(conn, "SELECT 1 FROM _quorumlite_feeds", |s| s.exists([]))?;
    if exists {
        check_build()?;
    }
    Ok(exists)
}

/// All feeds, by name.
pub(crate) fn states(conn: &Connection) -> Result<Vec<FeedState>> {
    let mut states: Vec<_> = Feed::all(conn)?.into_iter().map(Feed::into_state).collect();
    states.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(states)
}

/// See `Database::feed_records`. The inner error is about the feed, the outer one about `conn`.
pub(crate) fn commits(
    conn: &Connection,
    name: &str,
    after: u64,
    max_bytes: usize,
) -> Result<Result<Vec<Commit>>> {
    let feed = match Feed::find(conn, name)? {
        None => return Ok(Err(unknown(name))),
        Some(feed) if feed.lost => return Ok(Err(lost(name))),
        Some(feed) => feed,
    };
    let sql = "SELECT * FROM _quorumlite_changes WHERE id > ?1 AND id <= ?2 ORDER BY id";
    let mut records: Vec<(Commit, Vec<u8>)> = Vec::new();
    internal::with(conn, sql, |select| {
        let mut rows = select.query([feed.last_id(after), feed.last_id(MAX_POSITION)])?;
        let mut size = 0;
        while let Some(row) = rows.next()? {
            let (position, part) = (position_of(row)?, row.get_ref(6)?.as_blob()?);
            size += part.len() + RECORD_OVERHEAD;
            match records.last_mut() {
                Some((last, bytes)) if last.position == position => bytes.extend_from_slice(part),
                Some(_) if size > max_bytes => break,
                _ => {
                    let commit = Commit {
                        position,
                        index: unsigned(row, 2)?,
                        time: UNIX_EPOCH + Duration::from_micros(unsigned(row, 3)?),
                        snapshot: row.get(4)?,
                        last: row.get(5)?,
                        changes: Vec::new(),
                    };
                    records.push((commit, part.to_vec()));
                }
            }
        }
        Ok(())
    })?;
    let mut header = record::Header::default();
    let decoded = records.iter().map(|(commit, bytes)| {
        record::decode(bytes, &mut header)
            .map(|changes| Commit { changes, ..*commit })
            .ok_or_else(damaged)
    });
    Ok(decoded.collect())
}

fn position_of(record: &Row<'_>) -> rusqlite::Result<u64> {
    Ok((unsigned(record, 0)? >> PART_BITS) & MAX_POSITION)
}

fn unsigned(row: &Row<'_>, column: usize) -> rusqlite::Result<u64> {
    Ok(row.get::<_, i64>(column)?.max(0).cast_unsigned())
}

/// The error for a feed that does not exist.
pub fn unknown(name: &str) -> Error {
    let message = format!("there is no feed {name:?}: create it with create_feed()");
    Error::config("CONFIG_FEED_UNKNOWN", message)
}

/// The error for a feed that exceeded its size limit.
pub fn lost(name: &str) -> Error {
    let message = format!(
        "the feed {name:?} is lost because its unacknowledged changes exceeded max_bytes. To start \
         again, call drop_feed(), and then create_feed() with a snapshot"
    );
    Error::config("CONFIG_FEED_LOST", message)
}

fn damaged() -> Error {
    meta::not_a_replica("a change feed in it is damaged")
}
