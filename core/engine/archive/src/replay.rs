//! [`Replay`]: unpacks a base, and applies the archived log to it as a replica would.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::{backup_failed, check_free_space};
use quorumlite_base::host::files;
use quorumlite_pages::store::Restoration;
use quorumlite_system::{Database, EntryKind, Writer, verify_image};
use tokio::sync::mpsc;

use crate::catalog::{Goal, Object};
use crate::format::{Decoder, Header, damaged};
use crate::keys::Keys;
use crate::name::Point;
use crate::proto::Segment;

/// The changes are applied when they have this size. Decompressed, those of a segment may not fit in
/// memory.
const BATCH_BYTES: usize = 32 << 20;

/// The blocking half of a restore.
pub(crate) struct Replay {
    /// The parts of all objects, in order. An empty part ends each object.
    pub parts: mpsc::Receiver<Bytes>,
    pub keys: Keys,
    pub goal: Goal,
    pub cancel: Cancel,
}

impl Replay {
    pub(crate) fn run(mut self, plan: &[Object], dir: &Path) -> Result<Point> {
        let Some((base, segments)) = plan.split_first() else { return Err(Error::closed()) };
        let pages = self.unpack(base, dir)?;
        let (database, mut writer) = Database::open(dir)?;
        let applied = self.apply(segments, base.name.to, &pages, &mut writer);
        let applied = applied.and_then(|at| database.flush().map(|_| at));
        database.close();
        applied.and_then(|at| pages.finish().map(|()| at))
    }

    /// A base has the application's databases, and then the system database.
    fn unpack(&mut self, base: &Object, dir: &Path) -> Result<Restoration> {
        let system = Database::prepare_path(dir)?;
        let path = dir.join("base");
        let failed = |e| backup_failed("write", &path, e);
        let mut file = files::create(&path).map_err(failed)?;
        self.open(base, |bytes| {
            check_free_space(&file, bytes.len() as u64)
                .and_then(|()| file.write_all(bytes))
                .map_err(failed)
        })?;
        let mut input = File::open(&path).map_err(failed)?;
        let pages = Restoration::import(dir, &mut input)?;
        let copied =
            files::create(&system).and_then(|mut output| io::copy(&mut input, &mut output));
        drop((file, input));
        copied
            .and_then(|_| files::sync(&system))
            .and_then(|()| files::remove_file(&path))
            .map_err(failed)?;
        match verify_image(&system) {
            Ok(applied) if applied.index() == base.name.to.index => Ok(pages),
            Err(e) if e.kind() != ErrorKind::Corruption => Err(e),
            _ => Err(damaged(&base.key, "the database does not match its name")),
        }
    }

    fn apply(
        &mut self,
        segments: &[Object],
        mut at: Point,
        pages: &Restoration,
        writer: &mut Writer,
    ) -> Result<Point> {
        for (number, segment) in segments.iter().enumerate() {
            let mut plain = Vec::new();
            self.open(segment, |bytes| {
                plain.extend_from_slice(bytes);
                Ok(())
            })?;
            let wrong = || damaged(&segment.key, "its entries do not match its name");
            let mut entries = Segment::decode(Bytes::from(plain)).map_err(|_| wrong())?.entries;
            let follows = entries.iter().zip(at.index + 1..).all(|(e, index)| e.index == index);
            if !follows || at.after(&entries) != segment.name.to {
                return Err(wrong());
            }
            if number + 1 == segments.len() {
                let beyond = entries.iter().position(|entry| match self.goal {
                    Goal::Latest => false,
                    Goal::Index(index) => entry.index > index,
                    Goal::Time(time) => entry.time() > Some(time),
                });
                entries.truncate(beyond.unwrap_or(entries.len()));
            }
            at = at.after(&entries);
            self.cancel.reason().map_or(Ok(()), Err)?;
            let mut changes = Vec::new();
            let mut bytes = 0;
            for entry in &entries {
                let entry = entry.to_apply()?;
                let index = entry.position.index;
                if let EntryKind::Commits(commits) = &entry.kind
                    && !commits.changes.is_empty()
                {
                    bytes += commits.changes.iter().map(|change| change.delta.len()).sum::<usize>();
                    changes.push((index, commits.changes.clone()));
                }
                writer.apply(entry)?;
                if bytes >= BATCH_BYTES {
                    pages.apply(&std::mem::take(&mut changes), index)?;
                    bytes = 0;
                }
            }
            pages.apply(&changes, at.index)?;
            pages.sync()?;
        }
        Ok(at)
    }

    /// Passes the decoded content of the next object to `each`.
    fn open(&mut self, object: &Object, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let Object { name, key, .. } = object;
        let mut next = || self.parts.blocking_recv().ok_or_else(Error::closed);
        let mut part = next()?;
        let mut decoder =
            Decoder::new(&Header::parse(&part, key)?, &name.to_string(), key, &self.keys)?;
        while !part.is_empty() {
            decoder.take(&part, &mut each)?;
            part = next()?;
        }
        decoder.finish()
    }
}
