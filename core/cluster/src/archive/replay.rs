//! [`Replay`]: applies the archived log to a base with the writer that replicas use, and compares
//! the results with the archived digests and content hashes.

use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::{self, File};
use quorumlite_pages::store::{BACKUP_MAGIC, Restoration};
use quorumlite_sqlite::{Database, Writer, check_free_space, verify_image};
use tokio::sync::mpsc;

use super::catalog::{Goal, Object};
use super::format::{Decoder, Header, damaged};
use super::name::Point;
use super::options::not_restored;
use crate::consensus::{TRANSACTION_ENTRIES, codec};
use crate::proto::{ArchivedEntry, Segment};

/// The size at which SQLite's write-ahead log is truncated.
const MAX_WAL_BYTES: u64 = 16 << 20;

/// The blocking half of a restore.
pub(super) struct Replay {
    /// The parts of all objects, in order. An empty part ends each object.
    pub parts: mpsc::Receiver<Bytes>,
    pub secret: Option<String>,
    pub goal: Goal,
    pub cancel: Cancel,
}

impl Replay {
    pub(super) fn run(mut self, plan: &[Object], dir: &Path) -> Result<Point> {
        let Some((base, segments)) = plan.split_first() else { return Err(Error::closed()) };
        let path = Database::prepare_path(dir)?;
        let failed = |e| backup_failed("write", &path, e);
        let mut file = File::create(&path).map_err(failed)?;
        self.open(base, |bytes| {
            check_free_space(&file, bytes.len() as u64)
                .and_then(|()| file.write_all(bytes))
                .map_err(failed)
        })?;
        file.on_disk().map_or(Ok(()), |file| file.sync_all()).map_err(failed)?;
        drop(file);
        let pages = split_off_pages(&path, dir, base.name.to.index)?;
        match verify_image(&path) {
            Ok(applied) if applied.index() == base.name.to.index => {}
            Err(e) if e.kind() != ErrorKind::Corruption => return Err(e),
            _ => return Err(damaged(&base.key, "the database does not match its name")),
        }
        let (database, mut writer) = Database::open(dir)?;
        let applied = self.apply(segments, base.name.to, (&database, &pages), &mut writer);
        drop(writer);
        let applied = applied.and_then(|at| database.barrier().map(|_| at));
        database.close();
        applied.and_then(|at| pages.finish().map(|()| at))
    }

    fn apply(
        &mut self,
        segments: &[Object],
        mut at: Point,
        (database, pages): (&Database, &Restoration),
        writer: &mut Writer,
    ) -> Result<Point> {
        let mut verifier = Verifier {
            database,
            good_results: at.index,
            good_content: at.index,
            other_release: None,
            is_unchecked: false,
        };
        for (number, segment) in segments.iter().enumerate() {
            let mut plain = Vec::new();
            let is_of_this_build = self.open(segment, |bytes| {
                plain.extend_from_slice(bytes);
                Ok(())
            })?;
            let wrong = || damaged(&segment.key, "its entries do not match its name");
            let mut entries = Segment::decode(Bytes::from(plain)).map_err(|_| wrong())?.entries;
            let follows = entries.iter().zip(at.index + 1..).all(|(e, index)| e.index == index);
            // Builds without digests counted a scrub as a write when they named a segment.
            let has_old_name = entries.iter().any(|entry| entry.digest == 0 && entry.is_scrub());
            if !follows || (!has_old_name && at.after(&entries) != segment.name.to) {
                return Err(wrong());
            }
            if number + 1 == segments.len() {
                let beyond = entries.iter().position(|entry| match self.goal {
                    Goal::Latest => false,
                    Goal::Index(index) => entry.index > index,
                    Goal::Time(time) => entry.time() > Some(time),
                });
                entries.truncate(beyond.unwrap_or(entries.len()));
                at = at.after(&entries);
            } else {
                at = segment.name.to;
            }
            let runs = entries.split_inclusive(|e| !e.content_hash.is_empty() || e.sets_version());
            for some in runs.flat_map(|run| run.chunks(TRANSACTION_ENTRIES)) {
                if let Some(reason) = self.cancel.reason() {
                    return Err(reason);
                }
                verifier.apply(some, is_of_this_build, writer)?;
                let changes = some.iter().map(|it| Ok((it.index, codec::changes_of(&it.payload)?)));
                pages.apply(&changes.collect::<Result<Vec<_>>>()?, writer.applied().index())?;
                if database.wal_bytes() > MAX_WAL_BYTES {
                    database.checkpoint_truncate(Duration::from_secs(1))?;
                }
            }
            pages.sync()?;
        }
        verifier.finish().map(|()| at)
    }

    /// Passes the decoded content of the next object to `each`. Returns whether its writer had this
    /// build's fingerprint.
    fn open(&mut self, object: &Object, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<bool> {
        let Object { name, key, .. } = object;
        let mut next = || self.parts.blocking_recv().ok_or_else(Error::closed);
        let first = next()?;
        let header = Header::parse(&first, key)?;
        let mut decoder = Decoder::new(&header, name, key, self.secret.as_deref())?;
        let mut part = first.clone();
        while !part.is_empty() {
            decoder.take(&part, &mut each)?;
            part = next()?;
        }
        decoder.finish().map(|()| header.is_of_this_build())
    }
}

/// Restores the databases with which the base at `path` begins, and leaves only the replica there.
fn split_off_pages(path: &Path, dir: &Path, index: u64) -> Result<Restoration> {
    let failed = |e| backup_failed("write", path, e);
    let mut magic = [0; BACKUP_MAGIC.len()];
    if File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_err()
        || magic != *BACKUP_MAGIC
    {
        return Restoration::new(dir, index);
    }
    let base = dir.join("base");
    files::rename(path, &base).map_err(failed)?;
    let mut input = File::open(&base).map_err(failed)?;
    let pages = Restoration::import(dir, &mut input)?;
    let mut replica = File::create(path).map_err(failed)?;
    std::io::copy(&mut input, &mut replica).map_err(failed)?;
    replica.on_disk().map_or(Ok(()), |file| file.sync_all()).map_err(failed)?;
    drop(input);
    files::remove_file(&base).map_err(failed).map(|()| pages)
}

/// Tracks how much of a replay is known to match the original.
struct Verifier<'a> {
    database: &'a Database,
    /// The last indexes at which the digest and the content hash matched.
    good_results: u64,
    good_content: u64,
    /// The release that wrote the replayed log, if it computes differently from this one.
    other_release: Option<String>,
    /// No digest covers the last write of that release yet.
    is_unchecked: bool,
}

impl Verifier<'_> {
    /// Only the last of `entries` may have a content hash or switch the engine.
    fn apply(
        &mut self,
        entries: &[ArchivedEntry],
        is_of_this_build: bool,
        writer: &mut Writer,
    ) -> Result<()> {
        let (before, is_foreign) =
            (writer.applied(), self.database.is_foreign() || !is_of_this_build);
        if is_foreign {
            let release = before.engine.map(|engine| engine.release);
            self.other_release =
                Some(release.unwrap_or_else(|| "the release that wrote it".into()));
        }
        for entry in entries {
            if entry.voided {
                writer.void(entry.index);
            }
            // Digests are chained, so each also covers the entries before it.
            if entry.digest != 0 {
                writer.expect(entry.index, entry.digest);
                self.is_unchecked &= before.digest == 0;
            } else if is_foreign && entry.time().is_some() {
                self.is_unchecked = true;
            }
        }
        // No later digest covers the entries before feature version 8.
        if before.digest == 0 {
            self.finish()?;
        }
        let failed_at = match writer
            .apply(entries.iter().map(ArchivedEntry::to_apply).collect::<Result<_>>()?)
        {
            Ok(_) => None,
            Err(e) if e.code() == "CORRUPTION_DIGEST" => Some(e.index().unwrap_or(0)),
            Err(e) => return Err(e),
        };
        let good =
            entries.iter().rfind(|e| e.digest != 0 && failed_at.is_none_or(|at| e.index < at));
        self.good_results = good.map_or(self.good_results, |entry| entry.index);
        if let Some(index) = failed_at {
            return Err(self
                .refusal(&format!("gives different results at index {index}"), self.good_results));
        }
        if let Some(last) = entries.last().filter(|last| !last.content_hash.is_empty()) {
            if self.database.content_hash_from(|| ())?.0 != last.content_hash {
                let problem = format!("gives different content at index {}", last.index);
                return Err(self.refusal(&problem, self.good_content));
            }
            self.good_content = last.index;
        }
        Ok(())
    }

    fn finish(&self) -> Result<()> {
        match self.is_unchecked {
            true => Err(self.refusal("has writes without a digest", self.good_results)),
            false => Ok(()),
        }
    }

    fn refusal(&self, problem: &str, good: u64) -> Error {
        match &self.other_release {
            Some(release) => not_restored(format_args!(
                "the log is from a build that computes differently, and {problem}. Restore with \
                 {release}, or with to_index {good}"
            )),
            None => {
                let message = format!("the archived log {problem}. Restore with to_index {good}");
                Error::new(ErrorKind::Corruption, "CORRUPTION_BACKUP", message)
            }
        }
    }
}
