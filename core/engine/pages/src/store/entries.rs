//! [`Entries`]: reads commits from the log, and writes them to a file. The caller chooses the
//! commits, and must have the file to itself.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;

use super::errors::missed_commits;
use super::history::{Commit, History, LogLocation};
use crate::delta::Delta;
use crate::error::Error;
use crate::files::{Paths, remove};
use crate::page::{EmptyDatabase, Pages, Shape, empty_database};
use crate::places::Places;
use crate::proto::{Change, State};
use crate::writer::{NewFile, Writer};

/// A transaction that has written this much to the WAL takes no further commit.
const BATCH_BYTES: u64 = 8 << 20;

/// The changes in the log entry with an index. They all belong to one database, but one of them may
/// be [renamed from](Change::renamed_from) another.
pub type Entry = (u64, Vec<Change>);
/// Returns the changes in the committed log entry with an index. Other kinds of entry have none.
pub type ReadEntry = Box<dyn Fn(u64) -> Result<Vec<Change>> + Send + Sync>;

pub(super) struct Entries {
    read_entry: ReadEntry,
    /// The entries that are being applied. Any thread may get to write them, and a device with a
    /// token has no log to read them from.
    recent: Mutex<Arc<[Entry]>>,
    /// Whether a log on this machine can repeat the entries after a power cut.
    has_log: AtomicBool,
}

/// The commits of one database that the log still has, up to its current state.
pub(super) struct Backlog {
    pub(super) commits: Vec<Commit>,
    /// They begin at the checksum that was searched for.
    pub(super) continues_file: bool,
}

/// Finds the parts of commits, without reading an entry again for each of its changes.
struct PartReader<'a> {
    entries: &'a Entries,
    recent: Arc<[Entry]>,
    last_read: Option<Entry>,
}

impl Entries {
    pub(super) fn new(read_entry: ReadEntry) -> Entries {
        Entries { read_entry, recent: Mutex::default(), has_log: AtomicBool::new(true) }
    }

    pub(super) fn work_without_log(&self) {
        self.has_log.store(false, SeqCst);
    }

    pub(super) fn set_recent(&self, entries: &[Entry]) {
        *self.recent.lock() = entries.into();
    }

    pub(super) fn clear_recent(&self) {
        *self.recent.lock() = Arc::default();
    }

    /// The changes in the committed entry `index`, from the log.
    pub(super) fn read(&self, index: u64) -> Result<Vec<Change>> {
        (self.read_entry)(index)
    }

    /// Applies `commits`, which lead to `state`.
    pub(super) fn write(
        &self,
        writer: &mut Writer,
        commits: &[Commit],
        state: State,
    ) -> Result<()> {
        let mut position = state.position();
        if !self.has_log.load(SeqCst) {
            writer.record_intent(position)?;
        }
        if commits.is_empty() {
            if InjectedBug::PublishUnverified.is_active() {
                position.checksum = writer.checksum();
            }
            writer.identify(position)?;
            return Ok(());
        }
        let mut rest = self.write_batch(writer, commits, state, BATCH_BYTES)?;
        while !rest.is_empty() {
            writer.rewind_wal()?;
            rest = self.write_batch(writer, rest, state, BATCH_BYTES)?;
        }
        Ok(())
    }

    /// Applies the first of `commits` as one transaction, and returns the rest. A long backlog
    /// would otherwise need room in the WAL for every version of every page, and could fail for
    /// ever.
    pub(super) fn write_batch<'a>(
        &self,
        writer: &mut Writer,
        commits: &'a [Commit],
        state: State,
        max_bytes: u64,
    ) -> Result<&'a [Commit]> {
        let mut transaction = writer.begin()?;
        let mut parts = PartReader::new(self);
        for (number, commit) in commits.iter().enumerate() {
            if commit.state.is_independent() {
                transaction.resize(Shape { page_count: 1, ..state.shape() })?;
                transaction.put(1, &empty_database(state.page_size))?;
            }
            let skips_first = InjectedBug::SkipFirstChunk.is_active() && commit.parts.len() > 1;
            for part in &commit.parts[usize::from(skips_first)..] {
                transaction.apply(Delta::parse(&parts.read(*part)?.delta)?)?;
            }

            let rest = &commits[number + 1..];
            // A position cannot lie within an entry. Without a log, it needs a recorded intent.
            let ends_entry = rest.first().is_some_and(|next| next.state.index > commit.state.index);
            let may_end = ends_entry && commit.state.exists() && self.has_log.load(SeqCst);
            if may_end && transaction.wal_bytes() >= max_bytes {
                transaction.commit(commit.state.position())?;
                return Ok(rest);
            }
        }
        transaction.commit(state.position())?;
        Ok(&[])
    }

    /// Applies `parts` of the commit that creates `file`.
    pub(super) fn write_new(&self, file: &mut NewFile, parts: &[LogLocation]) -> Result<()> {
        let mut reader = PartReader::new(self);
        for part in parts {
            file.apply(Delta::parse(&reader.read(*part)?.delta)?)?;
        }
        Ok(())
    }

    /// Brings the earlier version of the database `name` at `path` to `state`. The file then needs
    /// no WAL.
    pub(super) fn complete_copy(
        &self,
        places: &Places,
        name: &str,
        state: State,
        path: &Path,
    ) -> Result<()> {
        let checksums = places.private_path(name, "copy-checksums");
        let paths = Paths { database: path.to_owned(), checksums, obstacle: None };
        remove(&paths.checksums)?;
        let completed = self.complete(name, state, &paths);
        _ = remove(&paths.checksums);
        completed
    }

    fn complete(&self, name: &str, state: State, paths: &Paths) -> Result<()> {
        let mut writer = Writer::open(paths, None)?;
        if !writer.identify(state.position())? {
            let backlog = self.search(name, state, writer.checksum());
            if !backlog.continues_file {
                return Err(missed_commits().context(paths.database.display()));
            }
            self.write(&mut writer, &backlog.commits, state)?;
        }
        writer.sync()?;
        writer.detach()?;
        Ok(())
    }

    /// Reads the log backwards from `state`, until a commit of `name` that ran on `checksum`. It
    /// stops earlier where the log or the database begins.
    pub(super) fn search(&self, name: &str, state: State, checksum: u64) -> Backlog {
        let mut found = Vec::new();
        'entries: for index in (1..=state.index).rev() {
            let Ok(changes) = self.read(index) else { break };
            for (slot, change) in changes.into_iter().enumerate().rev() {
                if change.database != name {
                    continue;
                }
                let begins_database = change.result().version == state.id;
                let continues_file = change.base_checksum == checksum;
                let is_first = (begins_database || continues_file) && change.chunks == 0;
                // The deltas are read again when they are written, so that they need no memory.
                found.push((LogLocation { index, slot }, Change { delta: Bytes::new(), ..change }));
                if is_first {
                    break 'entries;
                }
            }
        }

        let mut history = History::default();
        for (part, change) in found.iter().rev() {
            history.record(*part, change);
        }
        let mut commits = history.unsynced;
        // The log may have purged the first chunks of the oldest commit.
        commits.retain(|commit| !commit.parts.is_empty());
        let continues_file = commits.first().is_some_and(|first| {
            if first.state.is_independent() {
                // Until its first checkpoint, a new replica has all of its data in the WAL.
                EmptyDatabase(state.page_size).checksum() == checksum
            } else {
                first.base.checksum == checksum
            }
        });
        Backlog { commits, continues_file }
    }
}

impl<'a> PartReader<'a> {
    fn new(entries: &'a Entries) -> PartReader<'a> {
        PartReader { entries, recent: entries.recent.lock().clone(), last_read: None }
    }

    fn read(&mut self, part: LogLocation) -> Result<&Change> {
        Ok(self.entry(part.index)?.get(part.slot).ok_or(Error::Malformed)?)
    }

    fn entry(&mut self, index: u64) -> Result<&[Change]> {
        if let Ok(found) = self.recent.binary_search_by_key(&index, |(index, _)| *index) {
            return Ok(&self.recent[found].1);
        }
        let entry = match self.last_read.take() {
            Some(entry) if entry.0 == index => entry,
            _ => (index, self.entries.read(index)?),
        };
        Ok(&self.last_read.insert(entry).1)
    }
}
