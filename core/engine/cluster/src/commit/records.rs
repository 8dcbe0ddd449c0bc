//! [`RecordDeriver`]: derives the records of feeds from pages, on the leader and while it holds the
//! gate of their database.
//!
//! Records that do not fit into the entry of their commit go ahead in entries of their own. A commit
//! whose records do not fit into a feed is refused, unless that is lossy, and so is one that renames
//! a table out of a feed. Damaged pages make the feeds lost, so that the database can still be
//! repaired.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::changes::Change as RowChange;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_changes::{Difference, RecordWriter, TableMap};
use quorumlite_consensus::{Growth, not_ready, with_callback};
use quorumlite_pages::proto::{CHUNK_BYTES, Change};
use quorumlite_pages::store::Store;
use quorumlite_pages::{MAIN, Pages, check_name};
use quorumlite_system::feeds::{self, FeedState, RECORD_OVERHEAD};
use quorumlite_system::proto::{
    Commits, CreateFeed, FeedRecords, RecordPart, RecordsEnd, StoredFeed,
};
use tokio::sync::OnceCell;

use super::UPLOAD_TIME;
use super::gates::{Entered, Gates, Mode, Subject, Subjects};
use crate::codec;
use crate::replica::Replica;

/// A larger record is stored in several parts.
const PART_BYTES: usize = 256 << 10;
/// The records of a commit with chunks must be ready before those expire.
const CHUNKED_TIME: Duration = UPLOAD_TIME.saturating_sub(Duration::from_secs(15));

pub(super) struct RecordDeriver {
    replica: Arc<Replica>,
    /// For each database with feeds.
    maps: Mutex<BTreeMap<String, KnownMap>>,
}

/// The tables of the pages at one version of a database.
struct KnownMap {
    version: u64,
    map: TableMap,
}

/// The records that must be in the entry of a commit.
#[derive(Default)]
pub(super) struct Derived {
    pub(super) records: Vec<FeedRecords>,
    /// Must be held until that entry is applied.
    pub(super) entered: Entered,
}

/// Appends records ahead of their commit.
type Stage<'a> = &'a dyn Fn(Vec<FeedRecords>) -> Result<()>;

/// Numbers the records of one decision, for all feeds.
struct Recorder<'a> {
    feeds: Vec<Recording>,
    stage: Stage<'a>,
    /// The size of the parts that are not staged.
    bytes: usize,
    /// The records may take a feed that is not lossy beyond its limit.
    may_exceed: bool,
    writer: Option<String>,
    /// Why the commit cannot be appended: staging has failed, or a feed refuses it.
    fault: Option<Error>,
}

struct Recording {
    feed: FeedState,
    writer: RecordWriter,
    is_snapshot: bool,
    parts: Vec<RecordPart>,
    end: RecordsEnd,
}

impl RecordDeriver {
    pub(super) fn new(replica: &Arc<Replica>) -> Arc<RecordDeriver> {
        Arc::new(RecordDeriver { replica: replica.clone(), maps: Mutex::default() })
    }

    /// The records of `changes`, which continue the applied state. If they `may_exceed` the limits,
    /// no feed refuses them. `writer` is the token that has made all of them.
    ///
    /// # Errors
    /// `BUSY_FEED_FULL`; `CONFIG_FEED` for a renamed table; a fault of this leader.
    pub(super) async fn derive(
        self: &Arc<Self>,
        term: u64,
        database: &str,
        changes: &[Change],
        may_exceed: bool,
        writer: Option<String>,
        gates: &Gates,
    ) -> Result<Derived> {
        let feeds = self.replica.consensus.system_database().feeds_of(database);
        let known = self.maps.lock().remove(database);
        if feeds.is_empty()
            || InjectedBug::LoseChange.is_active() && changes[0].base_version.is_multiple_of(8)
        {
            return Ok(Derived::default());
        }
        let has_shared_feed = feeds.iter().any(FeedState::is_shared);
        let deriver = self.clone();
        let name = database.to_owned();
        let changes = changes.to_vec();
        let derive = move |stage: Stage<'_>| {
            let first = &changes[0];
            let last = changes[changes.len() - 1].result();
            let mut map =
                known.filter(|known| known.version == first.base_version).map(|known| known.map);
            let deadline = (first.chunks > 0).then(|| env::now() + CHUNKED_TIME);
            let check_time = || {
                if deadline.is_some_and(|deadline| env::now() > deadline) {
                    Err(feeds::invalid("the commit is too large"))
                } else {
                    Ok(())
                }
            };
            let lossless = feeds.iter().find(|feed| !feed.lossy).map(|feed| feed.name.clone());
            let mut recorder =
                Recorder { may_exceed, writer, ..Recorder::new(feeds, false, stage) };
            let each = |old: &mut dyn Pages, new: &mut dyn Pages, written: &BTreeSet<u32>| {
                let scanned = map.take().map_or_else(|| TableMap::scan(old), Ok)?;
                let difference = map.insert(scanned).advance(new, written)?;
                // A load replaces the tables, whatever they are called.
                if !first.result().is_independent() {
                    recorder.check_renames(&difference)?;
                }
                let repeats =
                    InjectedBug::RepeatChange.is_active() && last.version.is_multiple_of(8);
                let count = recorder.feeds.len();
                let mut all = (0..count).chain(0..if repeats { count } else { 0 });
                let recorded = all.try_for_each(|at| {
                    recorder.record(at, &name, |wanted, emit| {
                        difference.changes(old, new, wanted, &mut |row| check_time().and(emit(row)))
                    })
                });
                // A scan of the database for each refused write would stall those that fit.
                if recorded.as_ref().is_err_and(|error| error.code() == ErrorCode::BusyFeedFull)
                    && changes.len() == 1
                    && let Some(map) = map.take().and_then(|map| undo(map, old, new, written))
                {
                    let known = KnownMap { version: first.base_version, map };
                    deriver.maps.lock().insert(name.clone(), known);
                }
                recorded?;
                check_time()
            };
            let derived = match deriver.replica.consensus.store().preview(&name, &changes, each) {
                Err(error)
                    if first.result().is_independent() && deriver.is_beyond_repair(&name) =>
                {
                    Err(error)
                }
                previewed => previewed?,
            };
            match (derived, recorder.fault.take()) {
                (_, Some(fault)) => return Err(fault),
                (Ok(()), _) => {
                    if let Some(map) = map.filter(|_| last.exists()) {
                        deriver.maps.lock().insert(name, KnownMap { version: last.version, map });
                    }
                }
                (Err(error), _) => {
                    if let Some(feed) = lossless.filter(|_| check_time().is_err()) {
                        let reason =
                            "cannot record it in time: write less at once, or drop the feed";
                        return Err(feeds::full(&feed, reason).with_retryable(false));
                    }
                    tracing::error!(database = name, %error, "a commit has made the feeds lost");
                    for recording in &mut recorder.feeds {
                        recording.lose();
                    }
                }
            }
            recorder.feeds.iter().for_each(Recording::warn);
            Ok(recorder.finish().filter(|records| records.end.is_some_and(has_news)).collect())
        };
        let enter = |mode| {
            let subject = has_shared_feed.then_some((Subject::SharedRecords, mode));
            gates.enter(Subjects::from_iter(subject))
        };
        let staging = OnceCell::new();
        let stage = |records| async {
            staging.get_or_init(|| enter(Mode::Exclusive)).await;
            self.stage(term, database, records).await
        };
        let records = with_callback(derive, stage).await?;
        let entered = match staging.into_inner() {
            Some(entered) => entered,
            None => enter(Mode::Shared).await,
        };
        Ok(Derived { records, entered })
    }

    /// Whether the current pages of `database` are gone, so that no other leader could read them
    /// either.
    fn is_beyond_repair(&self, database: &str) -> bool {
        let is_changed = self.replica.consensus.store().replicas().is_undecided(database);
        is_changed && self.replica.has_only_copy() || self.replica.file_faults.is_refused(database)
    }

    /// The ID and the snapshot of a new feed, or `None` if it exists. The inner error is a refusal.
    pub(super) async fn first_records(
        self: &Arc<Self>,
        term: u64,
        CreateFeed { name, definition, .. }: &CreateFeed,
    ) -> Result<Result<Option<FeedRecords>>> {
        let consensus = self.replica.consensus.clone();
        let states = consensus.system_database().watch_feeds();
        match states.borrow().iter().find(|feed| feed.name == *name) {
            Some(existing) if existing.lost => return Ok(Err(feeds::lost(name))),
            Some(_) => return Ok(Ok(None)),
            None => {}
        }
        let stored =
            StoredFeed { id: random_u64()?, definition: definition.clone(), ..Default::default() };
        let feed = FeedState::from(stored);
        let database = feed.database.clone();
        if let Err(refusal) = check_name(&database) {
            return Ok(Err(refusal));
        }
        let derive = move |stage: Stage<'_>| {
            let store = consensus.store();
            let mut recorder = Recorder::new(vec![feed.clone()], true, stage);
            let databases = match feed.is_shared() {
                false => vec![feed.database.clone()],
                true if feed.snapshot => {
                    store.select(&feed.databases).into_iter().map(|(name, _)| name).collect()
                }
                true => Vec::new(),
            };
            let recorded =
                databases.iter().try_for_each(|name| record_existing(store, name, &mut recorder));
            match (recorded, recorder.fault.take()) {
                (_, Some(fault)) => Err(fault),
                (Err(error), _) if error.retryable() => Err(error),
                (Err(refusal), _) => Ok(Err(refusal)),
                _ if recorder.feeds[0].end.is_lost => Ok(Err(feeds::invalid(
                    "the snapshot exceeds max_bytes: raise it, or list fewer tables",
                ))),
                _ => Ok(Ok(recorder.finish().next())),
            }
        };
        with_callback(derive, |records| self.stage(term, &database, records)).await
    }

    async fn stage(&self, term: u64, database: &str, records: Vec<FeedRecords>) -> Result<()> {
        let consensus = &self.replica.consensus;
        let database = database.to_owned();
        let commits = Commits {
            timestamp_us: consensus.log_time_us(),
            database,
            records,
            ..Default::default()
        };
        consensus
            .append(term, codec::commits_to_entry(&commits), Growth::default(), None)
            .await
            .map(drop)
    }
}

/// Checks the definition of the new feed in `recorder` against `database`, and records its snapshot.
///
/// # Errors
/// A retryable one for a fault of this leader, and otherwise a refusal.
fn record_existing(store: &Store, database: &str, recorder: &mut Recorder<'_>) -> Result<()> {
    let feed = &recorder.feeds[0].feed;
    let snapshot = store.snapshot(database).map_err(|error| not_ready(error.message()))?;
    let (mut pages, state) = snapshot.unzip();
    if state.unwrap_or_default().version != store.state(database).version {
        return Err(not_ready("the leader's file of the database is behind: retry later"));
    }
    if pages.is_none() && database != MAIN {
        return Err(feeds::invalid(format!("no such database: {database}")));
    }
    if !feed.is_shared() && !feed.tables.is_empty() {
        let map =
            pages.as_mut().map(|pages| TableMap::scan(pages)).transpose()?.unwrap_or_default();
        if let Some(table) = feed.tables.iter().find(|table| !map.has_table(table)) {
            return Err(feeds::invalid(format!(
                "no such table: {table}. A feed cannot list views, shadow tables or internal tables"
            )));
        }
    }
    let Some(mut pages) = pages.filter(|_| feed.snapshot) else { return Ok(()) };
    recorder
        .record(0, database, |wanted, emit| quorumlite_changes::snapshot(&mut pages, wanted, emit))
}

/// Takes a `map` of the `new` pages back to the `old` ones.
fn undo(
    mut map: TableMap,
    old: &mut dyn Pages,
    new: &dyn Pages,
    written: &BTreeSet<u32>,
) -> Option<TableMap> {
    let cut_off = new.shape().page_count + 1..=old.shape().page_count;
    map.advance(old, &written.iter().copied().chain(cut_off).collect()).ok()?;
    Some(map)
}

/// A table of `feed` that has gone without a successor in it, and a new one that it does not list.
fn possible_rename<'a>(difference: &'a Difference, feed: &FeedState) -> Option<(&'a str, &'a str)> {
    let successors = difference.added_tables().filter(|table| feed.has_table(table)).count();
    let from = difference.removed_tables().filter(|table| feed.has_table(table)).nth(successors)?;
    let to = difference.added_tables().find(|table| !feed.has_table(table))?;
    Some((from, to))
}

fn has_news(end: RecordsEnd) -> bool {
    end.is_lost || end.last >= end.first
}

impl<'a> Recorder<'a> {
    fn new(feeds: Vec<FeedState>, is_snapshot: bool, stage: Stage<'a>) -> Recorder<'a> {
        let recording = |mut feed: FeedState| {
            // Each replica moves these records to the end of the feed.
            if feed.is_shared() {
                feed.position = feed.start;
                feed.total_bytes = 0;
            }
            let last = feed.position - feed.start;
            let total_bytes = feed.total_bytes;
            let end = RecordsEnd { first: last + 1, last, total_bytes, ..RecordsEnd::default() };
            Recording { feed, writer: RecordWriter::default(), is_snapshot, parts: Vec::new(), end }
        };
        let feeds = feeds.into_iter().map(recording).collect();
        Recorder { feeds, stage, bytes: 0, may_exceed: false, writer: None, fault: None }
    }

    /// Fails if a feed would miss the later changes to a renamed table. A lossy one is lost instead.
    fn check_renames(&mut self, difference: &Difference<'_>) -> Result<()> {
        for recording in &mut self.feeds {
            let feed = &recording.feed;
            let Some((from, to)) = possible_rename(difference, feed) else { continue };
            if !feed.lossy {
                let refusal = feeds::would_miss(&feed.name, from, to);
                return Err(self.fault.insert(refusal).clone());
            }
            recording.lose();
        }
        Ok(())
    }

    /// Adds a commit of `database` to the feed `at`. `derive` gets the choice of tables, and a sink
    /// for their changes.
    fn record(
        &mut self,
        at: usize,
        database: &str,
        derive: impl FnOnce(
            &dyn Fn(&str) -> bool,
            &mut dyn FnMut(RowChange) -> Result<()>,
        ) -> Result<()>,
    ) -> Result<()> {
        if self.feeds[at].end.is_lost {
            return Ok(());
        }
        let feed = self.feeds[at].feed.clone();
        let wanted = |name: &str| feed.has_table(name);
        let derived = derive(&wanted, &mut |change| match self.feeds[at].writer.push(&change) {
            Some(record) => self.add(at, database, &record, false),
            None => Ok(()),
        });
        let added = derived.and_then(|()| match self.feeds[at].writer.finish() {
            Some(record) => self.add(at, database, &record, true),
            None => Ok(()),
        });
        if self.feeds[at].end.is_lost { Ok(()) } else { added }
    }

    /// Fails if the feed is lost or full, or the record cannot be staged.
    fn add(&mut self, at: usize, database: &str, record: &[u8], is_last: bool) -> Result<()> {
        let Recording { feed, end, is_snapshot, .. } = &mut self.feeds[at];
        end.last += 1;
        end.total_bytes += (record.len() + RECORD_OVERHEAD) as u64;
        let RecordsEnd { first, last: number, total_bytes, .. } = *end;
        let is_snapshot = *is_snapshot;
        let database = if feed.is_shared() { database } else { "" };
        let added = total_bytes - feed.total_bytes;
        if feed.bytes + added > feed.max_bytes && (feed.lossy || is_snapshot) {
            self.feeds[at].lose();
            return Err(feeds::lost(&self.feeds[at].feed.name));
        }
        if feed.refuses(added) && !self.may_exceed {
            let reason = format!(
                "would exceed its max_bytes of {}, of which {} are not acknowledged: let its \
                 consumer catch up, write less at once, or drop the feed",
                feed.max_bytes, feed.bytes
            );
            let may_fit_later = added <= feed.max_bytes;
            let refusal = feeds::full(&feed.name, &reason).with_retryable(may_fit_later);
            return Err(self.fault.insert(refusal).clone());
        }
        for (part, changes) in (0..).zip(record.chunks(PART_BYTES)) {
            if self.bytes >= CHUNK_BYTES {
                let staged =
                    self.feeds.iter_mut().filter(|recording| !recording.parts.is_empty()).map(
                        |recording| {
                            recording.end.was_staged = true;
                            FeedRecords {
                                feed: recording.feed.id,
                                parts: std::mem::take(&mut recording.parts),
                                end: None,
                            }
                        },
                    );
                (self.stage)(staged.collect())
                    .inspect_err(|fault| self.fault = Some(fault.clone()))?;
                self.bytes = 0;
            }
            let continues = (part as usize + 1) * PART_BYTES < record.len();
            let changes = changes.to_vec();
            let names = database.len() + self.writer.as_ref().map_or(0, String::len);
            self.bytes += changes.len() + names + RECORD_OVERHEAD;
            let part = RecordPart {
                number,
                part,
                continues,
                first,
                total_bytes,
                is_snapshot,
                is_last,
                changes,
                database: database.to_owned(),
                writer: self.writer.clone(),
            };
            self.feeds[at].parts.push(part);
        }
        Ok(())
    }

    fn finish(self) -> impl Iterator<Item = FeedRecords> + use<> {
        let records = |recording: Recording| FeedRecords {
            feed: recording.feed.id,
            parts: recording.parts,
            end: Some(recording.end),
        };
        self.feeds.into_iter().map(records)
    }
}

impl Recording {
    /// Logs it if the records make the feed lost, or half full.
    fn warn(&self) {
        let FeedState { name: feed, bytes, max_bytes, total_bytes, .. } = &self.feed;
        let half = max_bytes / 2;
        if self.end.is_lost {
            tracing::error!(feed, "a feed is lost: drop it, and create it again");
        } else if *bytes < half && bytes + self.end.total_bytes - total_bytes >= half {
            tracing::warn!(feed, max_bytes, "a feed is half full: check its consumer");
        }
    }

    fn lose(&mut self) {
        self.end.is_lost = true;
        self.parts = Vec::new();
    }
}
