//! [`Archive`]: lists, uploads and verifies backups.
//!
//! The [crate's documentation](crate) defines timelines, bases, segments and markers. A **family**
//! consists of the timelines that descend from one cluster.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::sync::Mutex;

use crate::catalog::{Catalog, Object};
use crate::format::{Decoder, Encoder, FRAME, Header, MAX_HEADER};
use crate::io::{Frozen, PART, run_blocking};
use crate::keys::Keys;
use crate::marker::{Marker, are_related};
use crate::name::{LATEST, Name, Point, is_cluster};
use crate::options::Backups;
use crate::proto::{ArchivedEntry, Segment};
use crate::store::{Store, patiently};

/// S3 allows 10,000 parts; leave a margin for framing.
const MAX_PARTS: usize = 9000;
/// The timeout for aborting a multipart upload.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How an object is encrypted.
#[derive(Clone, PartialEq, Eq)]
pub enum StoredKey {
    /// With this one of the archive's keys. `None` if neither has a key.
    Known(Option<String>),
    /// With a key that the archive lacks.
    Unknown,
    /// Not at all, although the archive has keys.
    Unencrypted,
}

/// What a listing does with an object whose name is in a header that is [`Frozen`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfFrozen {
    /// For a writer, which then makes a new base.
    Skip,
    /// For a restore, which would otherwise return an older state, or none.
    Fail,
}

/// A store, and the keys with which it is read. Uploads use the key of their options.
pub struct Archive {
    pub(crate) store: Store,
    pub keys: Keys,
    /// The sizes of the objects that this process has written or verified.
    sizes: Mutex<HashMap<Name, u64>>,
    /// The timelines that had two histories when they were last listed in full.
    branched: Mutex<HashSet<String>>,
}

impl Archive {
    /// Prepares the client for the store at `url`, without sending a request.
    ///
    /// # Errors
    /// `CONFIG_INVALID`.
    pub async fn open(
        url: &str,
        options: &BTreeMap<String, String>,
        keys: Keys,
    ) -> Result<Archive> {
        let url = url.to_owned();
        let options = options.clone();
        let store = run_blocking(move || Store::open(&url, &options)).await?;
        Ok(Archive { store, keys, sizes: Mutex::default(), branched: Mutex::default() })
    }

    /// The objects of one timeline.
    pub async fn catalog(&self, timeline: &str) -> Result<Catalog> {
        let catalog = self.list(vec![timeline.to_owned()], IfFrozen::Skip).await?;
        if catalog.has_branches() {
            self.branched.lock().insert(timeline.to_owned());
        } else {
            self.branched.lock().remove(timeline);
        }
        Ok(catalog)
    }

    /// As [`Archive::catalog`], but without the log before the newest base up to `end`, so that the
    /// cost does not grow with the history. If that does not lead to `end`, or two histories are
    /// known, it lists everything.
    pub async fn recent(&self, timeline: &str, end: Option<Point>) -> Result<Catalog> {
        let mut keys = self.store.list_before(timeline, 0).await?;
        // A later base may have been stored since the caller chose `end`.
        let is_early_enough = |base: &Point| end.is_none_or(|end| base.index <= end.index);
        let newest = base_points(&keys).into_iter().rfind(is_early_enough).unwrap_or_default();
        keys.extend(self.store.list_from(timeline, newest.index).await?);
        let is_enough = |recent: &Catalog| end.is_none_or(|end| !recent.chain_to(end).is_empty());
        self.part_or_all(timeline, keys, is_enough).await
    }

    /// What a new writer needs: as [`Archive::recent`], but with enough of the log to tell at which
    /// index the last write is, even if the newest base has it.
    pub async fn tail(&self, timeline: &str) -> Result<Catalog> {
        let mut keys = self.store.list_before(timeline, 0).await?;
        let start = tail_start(&base_points(&keys));
        keys.extend(self.store.list_from(timeline, start).await?);
        self.part_or_all(timeline, keys, |_| true).await
    }

    /// What [`Catalog::surplus`] needs: the [tail](Archive::tail), and the log before the last
    /// `keep` bases. If that log has a loose end, or the tail a loose start, the part between may
    /// connect to it, so it lists everything.
    pub async fn expiring(&self, timeline: &str, keep: usize) -> Result<Catalog> {
        let bases = base_points(&self.store.list_before(timeline, 0).await?);
        let start = tail_start(&bases);
        let oldest_kept = bases.get(bases.len().saturating_sub(keep));
        let end = oldest_kept.map_or(0, |base| base.index).min(start);
        let mut keys = self.store.list_before(timeline, end).await?;
        keys.extend(self.store.list_from(timeline, start).await?);
        let is_enough = |part: &Catalog| {
            let tail_is_whole = end == start || !part.has_loose_start_from(start, keep);
            tail_is_whole && !part.has_loose_end_before(end)
        };
        self.part_or_all(timeline, keys, is_enough).await
    }

    /// The catalog of `keys`, unless it is not enough or the timeline shows an irregularity.
    async fn part_or_all(
        &self,
        timeline: &str,
        keys: Vec<(String, u64)>,
        is_enough: impl FnOnce(&Catalog) -> bool,
    ) -> Result<Catalog> {
        let part = self.parse(keys, IfFrozen::Skip).await?;
        let is_branched = self.branched.lock().contains(timeline);
        if !is_branched && is_enough(&part) && !part.has_gap() && !part.has_branches() {
            return Ok(part);
        }
        self.catalog(timeline).await
    }

    /// The [recent](Archive::recent) objects of `timeline` and of all timelines related to it.
    pub async fn recent_family(&self, timeline: &str, end: Option<Point>) -> Result<Catalog> {
        let Catalog { mut objects, mut markers, .. } = self.recent(timeline, end).await?;
        for id in self.relatives(timeline).await? {
            let relative = self.recent(&id, None).await?;
            objects.extend(relative.objects);
            markers.extend(relative.markers);
        }
        Ok(Catalog::new(objects, markers))
    }

    /// The bases of one timeline, which are much quicker to list than its log.
    pub async fn bases(&self, timeline: &str) -> Result<Catalog> {
        self.parse(self.store.list_before(timeline, 0).await?, IfFrozen::Skip).await
    }

    /// The objects of `timeline` and of all timelines related to it.
    async fn family(&self, timeline: &str) -> Result<Catalog> {
        let mut ids = self.relatives(timeline).await?;
        ids.push(timeline.to_owned());
        self.list(ids, IfFrozen::Skip).await
    }

    /// The IDs of the other timelines in the family of `timeline`.
    pub async fn relatives(&self, timeline: &str) -> Result<Vec<String>> {
        let mut ids = self.store.clusters().await?;
        ids.retain(|id| id != timeline && are_related(id, timeline));
        Ok(ids)
    }

    /// The objects of the family of `named`, or of all timelines if the store has no such one.
    pub(crate) async fn search(&mut self, named: Option<&str>) -> Result<Catalog> {
        let mut ids = self.store.clusters().await?;
        if let Some(named) = named.filter(|named| ids.iter().any(|id| id == named)) {
            ids.retain(|id| are_related(id, named));
        }
        let catalog = self.list(ids, IfFrozen::Fail).await?;
        if catalog.is_empty() {
            self.store.verify_endpoint().await?;
            // The URL may point to a timeline's folder instead of its parent.
            if let Some(timeline) = self.store.strip_cluster_suffix() {
                return self.list(vec![timeline], IfFrozen::Fail).await;
            }
        }
        Ok(catalog)
    }

    pub(crate) async fn list(&self, timelines: Vec<String>, frozen: IfFrozen) -> Result<Catalog> {
        let mut keys = Vec::new();
        for timeline in timelines {
            keys.extend(self.store.list(&timeline).await?);
        }
        self.parse(keys, frozen).await
    }

    async fn parse(&self, keys: Vec<(String, u64)>, frozen: IfFrozen) -> Result<Catalog> {
        let mut objects = Vec::new();
        let mut markers = Vec::new();
        for (key, bytes) in keys {
            let name = match key.split_once('/') {
                Some((folder, LATEST)) if is_cluster(folder) => {
                    let head = match self.head(&key).await {
                        Err(e) if frozen == IfFrozen::Skip && Frozen::caused(&e) => continue,
                        head => head?,
                    };
                    let name = Header::parse(&head, &key).ok().and_then(|header| header.name());
                    name.filter(|name| name.cluster == folder)
                }
                _ => Name::parse(&key),
            };
            markers.extend(Marker::parse(&key));
            objects.extend(name.map(|name| Object { name, key, bytes }));
        }
        Ok(Catalog::new(objects, markers))
    }

    async fn head(&self, key: &str) -> Result<Bytes> {
        self.store.read(key, false).next(MAX_HEADER as usize).await
    }

    /// The key of `object`. `None` if it is frozen, or this version cannot read its header.
    pub async fn key_of(&self, object: &Object) -> Result<Option<StoredKey>> {
        let head = match self.head(&object.key).await {
            Err(e) if Frozen::caused(&e) => return Ok(None),
            head => head?,
        };
        let Ok(header) = Header::parse(&head, &object.key) else { return Ok(None) };
        Ok(match header.find_key(&self.keys, &object.key) {
            Ok(found) => Some(StoredKey::Known(found.map(|(key, _)| key.to_owned()))),
            Err(error) if error.code() != ErrorCode::ConfigInvalid => None,
            Err(_) if header.is_encrypted() => Some(StoredKey::Unknown),
            Err(_) => Some(StoredKey::Unencrypted),
        })
    }

    /// The key of the base that a new one in `timeline` would supersede. That is the newest in its
    /// `catalog`, or else one that it inherits, as after a restore. Unreadable headers are skipped.
    pub async fn newest_key(&self, timeline: &str, catalog: &Catalog) -> Result<Option<StoredKey>> {
        if let Some(key) = self.key_of_last(catalog.bases().collect()).await? {
            return Ok(Some(key));
        }
        // The log may still be readable when all bases are frozen.
        let segment = catalog.latest().pop().filter(|last| last.name.start().is_some());
        if let Some(key) = self.key_of_last(segment.into_iter().collect()).await? {
            return Ok(Some(key));
        }
        let family = self.family(timeline).await?;
        self.key_of_last(family.inherited_bases(timeline)).await
    }

    async fn key_of_last(&self, bases: Vec<&Object>) -> Result<Option<StoredKey>> {
        for base in bases.into_iter().rev() {
            if let Some(key) = self.key_of(base).await? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Checks `chain`, which is a base and the segments that follow it. It reads only the objects
    /// that this process has not written or verified, or whose size has changed since.
    ///
    /// # Errors
    /// `CORRUPTION_BACKUP` if one is damaged or frozen; store errors.
    pub async fn verify(&self, chain: Vec<&Object>) -> Result<()> {
        let first = chain.first().map_or(0, |base| base.name.to.index);
        let made = chain.first().and_then(|base| base.name.made());
        self.sizes.lock().retain(|name, _| (name.to.index, name.made()) >= (first, made));
        for Object { name, key, bytes } in chain {
            if self.sizes.lock().get(name) == Some(bytes) {
                continue;
            }
            match self.read_back(name, key).await {
                Err(e) if Frozen::caused(&e) => {
                    return Err(Error::new(
                        ErrorCode::CorruptionBackup,
                        format!("{key}: {Frozen}"),
                    ));
                }
                read => read?,
            }
            self.sizes.lock().insert(name.clone(), *bytes);
        }
        Ok(())
    }

    /// Checks every frame of an object.
    async fn read_back(&self, name: &Name, key: &str) -> Result<()> {
        let mut download = self.store.read(key, false);
        let mut part = download.next(PART).await?;
        let mut decoder =
            Decoder::new(&Header::parse(&part, key)?, &name.to_string(), key, &self.keys)?;
        while !part.is_empty() {
            decoder =
                run_blocking(move || decoder.take(&part, |_| Ok(())).map(|()| decoder)).await?;
            part = download.next(PART).await?;
        }
        decoder.finish()
    }

    pub async fn write_marker(&self, marker: &Marker) -> Result<()> {
        patiently(self.write_name(&marker.to_string())).await
    }

    /// Creates an object of which only the name matters.
    pub async fn write_name(&self, key: &str) -> Result<()> {
        // Some stores treat empty objects as folders.
        self.store.write(key, key.as_bytes().to_vec()).await
    }

    pub async fn has(&self, key: &str) -> Result<bool> {
        self.store.has(key).await
    }

    pub async fn write_segment(
        &self,
        name: &Name,
        entries: Vec<ArchivedEntry>,
        options: &Backups,
    ) -> Result<()> {
        let mut encoder =
            Encoder::new(&name.to_string(), options.key.as_deref(), options.compress)?;
        let sealed = run_blocking(move || {
            let plain = Segment { entries }.encode_to_vec();
            let mut frames = plain.chunks(FRAME).peekable();
            while let Some(frame) = frames.next() {
                encoder.frame(frame, frames.peek().is_none())?;
            }
            Ok(encoder.made)
        });
        let sealed = sealed.await?;
        let bytes = sealed.len() as u64;
        self.store.write(&name.to_string(), sealed).await?;
        self.sizes.lock().insert(name.clone(), bytes);
        Ok(())
    }

    /// Uploads the database `file`. The object appears only after `may_appear` succeeds.
    pub async fn write_base(
        &self,
        name: &Name,
        file: &Path,
        options: &Backups,
        cancel: &Cancel,
        may_appear: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        patiently(Box::pin(self.write_and_check(name, file, options, cancel, may_appear))).await
    }

    async fn write_and_check(
        &self,
        name: &Name,
        file: &Path,
        options: &Backups,
        cancel: &Cancel,
        may_appear: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let key = if options.timestamped {
            name.to_string()
        } else {
            format!("{}/{LATEST}", name.cluster)
        };
        // An interrupted overwrite could destroy the only backup.
        let needs_spare = !options.timestamped && !self.store.overwrites_atomically();
        let spare = name.to_string();
        if needs_spare {
            self.write_file(&spare, name, file, options, cancel, async { Ok(()) }).await?;
        }
        let bytes = self.write_file(&key, name, file, options, cancel, may_appear).await?;
        // Reading the first base proves that a restore can use this store.
        let is_first = self.sizes.lock().keys().all(|known| known.made().is_none());
        if is_first {
            cancel.unless(self.read_back(name, &key)).await?;
        }
        self.sizes.lock().insert(name.clone(), bytes);
        if needs_spare {
            cancel.unless(self.store.remove(&[spare])).await?;
        }
        Ok(())
    }

    /// Uploads part by part, and returns the stored size.
    async fn write_file(
        &self,
        key: &str,
        name: &Name,
        file: &Path,
        options: &Backups,
        cancel: &Cancel,
        may_appear: impl Future<Output = Result<()>>,
    ) -> Result<u64> {
        let encoder = Encoder::new(&name.to_string(), options.key.as_deref(), options.compress)?;
        let (mut reader, mut part) = PartReader::open(file, encoder)?.next().await?;
        let mut bytes = part.len() as u64;
        if reader.is_done() {
            cancel.unless(may_appear).await?;
            return cancel.unless(self.store.write(key, part)).await.map(|()| bytes);
        }
        let mut parts = cancel.unless(self.store.begin(key)).await?;
        let written = cancel.unless(async {
            while !reader.is_done() {
                let (next, added) = tokio::join!(reader.next(), parts.add(part));
                added?;
                (reader, part) = next?;
                bytes += part.len() as u64;
            }
            parts.add(part).await?;
            may_appear.await?;
            parts.complete().await
        });
        let written = written.await;
        if written.is_err()
            && !matches!(env::timeout(ABORT_TIMEOUT, parts.abort()).await, Ok(Ok(())))
        {
            tracing::warn!(key, "an incomplete backup upload may remain in the store");
        }
        written.map(|()| bytes)
    }

    pub async fn remove(&self, keys: &[String]) -> Result<()> {
        self.store.remove(keys).await
    }
}

/// Where the bases among `keys` are, in the order of the log.
fn base_points(keys: &[(String, u64)]) -> Vec<Point> {
    let bases = keys.iter().filter_map(|(key, _)| Name::parse(key)).filter(|n| n.made().is_some());
    let mut points: Vec<_> = bases.map(|base| base.to).collect();
    points.sort_unstable();
    points
}

/// The index of the last of `bases` that lacks the newest one's last write, or else of the first.
fn tail_start(bases: &[Point]) -> u64 {
    let last_write = bases.last().map(|base| base.time);
    let earlier = bases.iter().rfind(|base| Some(base.time) != last_write);
    earlier.or(bases.first()).map_or(0, |base| base.index)
}

/// Encodes a file into the parts of an upload.
struct PartReader {
    file: File,
    /// The bytes of the file that are not read yet.
    left: usize,
    /// The size of a part in bytes.
    part: usize,
    encoder: Encoder,
}

impl PartReader {
    fn open(path: &Path, encoder: Encoder) -> Result<PartReader> {
        let failed = |e| backup_failed("read", path, e);
        let file = File::open(path).map_err(failed)?;
        let left = file.metadata().map_err(failed)?.len() as usize;
        Ok(PartReader { file, left, part: PART.max(left / MAX_PARTS), encoder })
    }

    fn is_done(&self) -> bool {
        self.left == 0 && self.encoder.made.is_empty()
    }

    async fn next(mut self) -> Result<(PartReader, Vec<u8>)> {
        run_blocking(move || {
            while self.left > 0 && self.encoder.made.len() < self.part {
                let mut frame = vec![0; self.left.min(FRAME)];
                let read = self.file.read_exact(&mut frame);
                read.map_err(|e| backup_failed("read", Path::new("the copy"), e))?;
                self.left -= frame.len();
                self.encoder.frame(&frame, self.left == 0)?;
            }
            let rest = self.encoder.made.split_off(self.part.min(self.encoder.made.len()));
            let part = std::mem::replace(&mut self.encoder.made, rest);
            Ok((self, part))
        })
        .await
    }
}
