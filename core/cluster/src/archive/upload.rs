//! [`Archive`]: lists and uploads backups.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;

use super::catalog::{Catalog, Object};
use super::format::{Encoder, FRAME, Header, MAX_HEADER};
use super::io::{PART, run_blocking};
use super::name::{LATEST, Name, is_cluster};
use super::options::Backups;
use super::store::Store;
use crate::proto::{ArchivedEntry, Segment};

/// S3 allows 10,000 parts; leave a margin for framing.
const MAX_PARTS: usize = 9000;
/// The timeout for aborting a multipart upload.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A store and its encryption key.
pub struct Archive {
    pub(super) store: Store,
    pub(super) secret: Option<String>,
}

impl Archive {
    /// Sends no request.
    ///
    /// # Errors
    /// `CONFIG_STORE`.
    pub async fn open(
        url: &str,
        options: &BTreeMap<String, String>,
        secret: Option<&str>,
    ) -> Result<Archive> {
        let (url, options) = (url.to_owned(), options.clone());
        let store = run_blocking(move || Store::open(&url, &options)).await?;
        Ok(Archive { store, secret: secret.map(str::to_owned) })
    }

    /// The objects of one cluster.
    pub(crate) async fn catalog(&self, cluster: &str) -> Result<Catalog> {
        self.objects(cluster).await.map(Catalog::new)
    }

    /// The objects of `cluster`, or of all clusters if it has none.
    pub(super) async fn search(&mut self, cluster: Option<&str>) -> Result<Catalog> {
        let mut objects = match cluster.filter(|named| is_cluster(named)) {
            Some(named) => self.objects(named).await?,
            None => Vec::new(),
        };
        if objects.is_empty() {
            for cluster in self.store.clusters().await? {
                objects.extend(self.objects(&cluster).await?);
            }
        }
        if objects.is_empty() {
            self.store.verify_endpoint().await?;
            // The URL may point to a cluster's folder instead of its parent.
            if let Some(cluster) = self.store.strip_cluster_suffix() {
                objects = self.objects(&cluster).await?;
            }
        }
        Ok(Catalog::new(objects))
    }

    async fn objects(&self, cluster: &str) -> Result<Vec<Object>> {
        let mut objects = Vec::new();
        for (key, bytes) in self.store.list(cluster).await? {
            let name = match key.split_once('/') {
                Some((folder, LATEST)) if is_cluster(folder) => {
                    let head = self.store.read(&key, 0..bytes.min(MAX_HEADER)).await?;
                    let name = Header::parse(&head, &key).ok().and_then(|header| header.name());
                    name.filter(|name| name.cluster == folder)
                }
                _ => Name::parse(&key),
            };
            objects.extend(name.map(|name| Object { name, key, bytes }));
        }
        Ok(objects)
    }

    /// Whether `object` has this node's key and build fingerprint, so that new segments can follow
    /// it.
    pub(crate) async fn is_compatible(&self, object: &Object) -> Result<bool> {
        let head = self.store.read(&object.key, 0..object.bytes.min(MAX_HEADER)).await?;
        Ok(Header::parse(&head, &object.key).is_ok_and(|header| {
            header.is_of_this_build() && header.frames(self.secret.as_deref(), &object.key).is_ok()
        }))
    }

    /// Whether an object can be read under its own name.
    pub(crate) async fn has(&self, name: &Name) -> bool {
        self.store.read(&name.to_string(), 0..1).await.is_ok()
    }

    pub(crate) async fn write_segment(
        &self,
        name: &Name,
        entries: Vec<ArchivedEntry>,
        options: &Backups,
    ) -> Result<()> {
        let mut encoder = Encoder::new(name, self.secret.as_deref(), options.compress)?;
        let sealed = run_blocking(move || {
            let plain = Segment { entries }.encode_to_vec();
            let mut frames = plain.chunks(FRAME).peekable();
            while let Some(frame) = frames.next() {
                encoder.frame(frame, frames.peek().is_none())?;
            }
            Ok(encoder.made)
        });
        self.store.write(&name.to_string(), sealed.await?).await
    }

    /// Uploads the database `file` part by part. The object becomes visible only after `may_appear`
    /// succeeds.
    pub(crate) async fn write_base(
        &self,
        name: &Name,
        file: &Path,
        options: &Backups,
        cancel: &Cancel,
        may_appear: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let key = match options.timestamped {
            true => name.to_string(),
            false => format!("{}/{LATEST}", name.cluster),
        };
        let encoder = Encoder::new(name, self.secret.as_deref(), options.compress)?;
        let (mut reader, mut part) = PartReader::open(file, encoder)?.next().await?;
        if reader.is_done() {
            cancel.unless(may_appear).await?;
            return cancel.unless(self.store.write(&key, part)).await;
        }
        let mut parts = cancel.unless(self.store.begin(&key)).await?;
        let written = cancel.unless(async {
            while !reader.is_done() {
                let (next, added) = tokio::join!(reader.next(), parts.add(part));
                added?;
                (reader, part) = next?;
            }
            parts.add(part).await?;
            may_appear.await?;
            parts.complete().await
        });
        let written = written.await;
        if written.is_err()
            && !matches!(env::timeout(ABORT_TIMEOUT, parts.abort()).await, Ok(Ok(())))
        {
            tracing::warn!(key, "parts of a backup may be left in the store");
        }
        written
    }

    pub async fn remove(&self, keys: &[String]) -> Result<()> {
        self.store.remove(keys).await
    }
}

/// Encodes a file into the parts of an upload.
struct PartReader {
    file: File,
    left: usize,
    part: usize,
    encoder: Encoder,
}

impl PartReader {
    fn open(path: &Path, encoder: Encoder) -> Result<PartReader> {
        let failed = |e| backup_failed("read", path, e);
        let file = File::open(path).map_err(failed)?;
        let left = file.len().map_err(failed)? as usize;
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
