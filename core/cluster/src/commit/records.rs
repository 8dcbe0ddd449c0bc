//! [`RecordDeriver`]: derives the records of feeds from pages, on the leader and while it holds the
//! gate of their database.
//!
//! Records that do not fit into the entry of their commit go ahead in entries of their own. Changes
//! that cannot be derived make the feeds lost, so that the database can still be written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::changes::Change as RowChange;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_changes::{RecordWriter, TableMap};
use quorumlite_consensus::{not_ready, with_callback};
use quorumlite_pages::proto::{CHUNK_BYTES, Change};
use quorumlite_pages::{MAIN, Pages, check_name};
use quorumlite_system::feeds::{self, FeedState, RECORD_OVERHEAD};
use quorumlite_system::proto::{
    Commits, CreateFeed, FeedRecords, RecordPart, RecordsEnd, StoredFeed,
};

use super::UPLOAD_TIME;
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

/// Appends records ahead of their commit.
type Stage<'a> = &'a dyn Fn(Vec<FeedRecords>) -> Result<()>;

/// Numbers the records of one decision, for all feeds.
struct Recorder<'a> {
    feeds: Vec<Recording>,
    stage: Stage<'a>,
    /// The size of the parts that are not staged.
    bytes: usize,
    /// Why staging has failed.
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

    /// The records that must be in the entry of `changes`, which continue the applied state.
    pub(super) async fn derive(
        self: &Arc<Self>,
        term: u64,
        database: &str,
        changes: &[Change],
    ) -> Result<Vec<FeedRecords>> {
        let feeds = self.replica.consensus.system_database().feeds_of(database);
        let known = self.maps.lock().remove(database);
        if feeds.is_empty()
            || InjectedBug::LoseChange.is_active() && changes[0].base_version.is_multiple_of(8)
        {
            return Ok(Vec::new());
        }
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
            let mut recorder = Recorder::new(feeds, false, stage);
            let each = |old: &mut dyn Pages, new: &mut dyn Pages, written: &BTreeSet<u32>| {
                let scanned = map.take().map_or_else(|| TableMap::scan(old), Ok)?;
                let difference = map.insert(scanned).advance(new, written)?;
                let repeats =
                    InjectedBug::RepeatChange.is_active() && last.version.is_multiple_of(8);
                let count = recorder.feeds.len();
                for at in (0..count).chain(0..if repeats { count } else { 0 }) {
                    recorder.record(at, |wanted, emit| {
                        difference.changes(old, new, wanted, &mut |row| check_time().and(emit(row)))
                    })?;
                }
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
                    if let Some(map) = map {
                        deriver.maps.lock().insert(name, KnownMap { version: last.version, map });
                    }
                }
                (Err(error), _) => {
                    tracing::error!(database = name, %error, "a commit has made the feeds lost");
                    for recording in &mut recorder.feeds {
                        recording.lose();
                    }
                }
            }
            Ok(recorder.finish().filter(|records| records.end.is_some_and(has_news)).collect())
        };
        with_callback(derive, |records| self.stage(term, database, records)).await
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
        if consensus.system_database().watch_feeds().borrow().iter().any(|feed| feed.name == *name)
        {
            return Ok(Ok(None));
        }
        let stored =
            StoredFeed { id: random_u64()?, definition: definition.clone(), ..Default::default() };
        let feed = FeedState::from(stored);
        let database = feed.database.clone();
        if let Err(refusal) = check_name(&database) {
            return Ok(Err(refusal));
        }
        let derive = move |stage: Stage<'_>| {
            let local = |error: Error| not_ready(error.message());
            let store = consensus.store();
            let mut recorder = Recorder::new(vec![feed.clone()], true, stage);
            let (mut pages, state) = store.snapshot(&feed.database).map_err(local)?.unzip();
            if state.unwrap_or_default().version != store.state(&feed.database).version {
                return Err(not_ready("the leader's file of the database is behind: retry later"));
            }
            let mut record = || {
                if pages.is_none() && feed.database != MAIN {
                    return Err(feeds::invalid(format!("no such database: {}", feed.database)));
                }
                let pages = pages.as_mut();
                let lists = pages.filter(|_| !feed.tables.is_empty());
                let map = lists.map(|pages| TableMap::scan(pages)).transpose()?.unwrap_or_default();
                match feed.tables.iter().find(|table| !map.has_table(table)) {
                    Some(table) => Err(feeds::invalid(format!(
                        "no such table: {table}. A feed cannot list views, shadow tables or \
                         internal tables"
                    ))),
                    None => Ok(()),
                }
            };
            let recorded = record().and_then(|()| match pages.as_mut().filter(|_| feed.snapshot) {
                Some(pages) => recorder
                    .record(0, |wanted, emit| quorumlite_changes::snapshot(pages, wanted, emit)),
                None => Ok(()),
            });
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
        consensus.append(term, codec::commits_to_entry(&commits), 0, None).await.map(drop)
    }
}

fn has_news(end: RecordsEnd) -> bool {
    end.is_lost || end.last >= end.first
}

impl<'a> Recorder<'a> {
    fn new(feeds: Vec<FeedState>, is_snapshot: bool, stage: Stage<'a>) -> Recorder<'a> {
        let recording = |feed: FeedState| {
            let last = feed.position - feed.start;
            let total_bytes = feed.total_bytes;
            let end = RecordsEnd { first: last + 1, last, total_bytes, ..RecordsEnd::default() };
            Recording { feed, writer: RecordWriter::default(), is_snapshot, parts: Vec::new(), end }
        };
        Recorder { feeds: feeds.into_iter().map(recording).collect(), stage, bytes: 0, fault: None }
    }

    /// Adds a commit to the feed `at`. `derive` gets the choice of tables, and a sink for their
    /// changes.
    fn record(
        &mut self,
        at: usize,
        derive: impl FnOnce(
            &dyn Fn(&str) -> bool,
            &mut dyn FnMut(RowChange) -> Result<()>,
        ) -> Result<()>,
    ) -> Result<()> {
        if self.feeds[at].end.is_lost {
            return Ok(());
        }
        let tables = self.feeds[at].feed.tables.clone();
        let wanted = |name: &str| {
            tables.is_empty() || tables.iter().any(|table| table.eq_ignore_ascii_case(name))
        };
        let derived = derive(&wanted, &mut |change| match self.feeds[at].writer.push(&change) {
            Some(record) => self.add(at, &record, false),
            None => Ok(()),
        });
        let added = derived.and_then(|()| match self.feeds[at].writer.finish() {
            Some(record) => self.add(at, &record, true),
            None => Ok(()),
        });
        if self.feeds[at].end.is_lost { Ok(()) } else { added }
    }

    /// Fails if the feed is lost, or the record cannot be staged.
    fn add(&mut self, at: usize, record: &[u8], is_last: bool) -> Result<()> {
        let Recording { feed, end, is_snapshot, .. } = &mut self.feeds[at];
        end.last += 1;
        end.total_bytes += (record.len() + RECORD_OVERHEAD) as u64;
        let RecordsEnd { first, last: number, total_bytes, .. } = *end;
        let is_snapshot = *is_snapshot;
        if feed.bytes + total_bytes - feed.total_bytes > feed.max_bytes {
            self.feeds[at].lose();
            return Err(feeds::lost(&self.feeds[at].feed.name));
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
            self.bytes += changes.len() + RECORD_OVERHEAD;
            let part = RecordPart {
                number,
                part,
                continues,
                first,
                total_bytes,
                is_snapshot,
                is_last,
                changes,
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
    fn lose(&mut self) {
        self.end.is_lost = true;
        self.parts = Vec::new();
    }
}
