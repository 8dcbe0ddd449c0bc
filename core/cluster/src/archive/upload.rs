//! [`Archive`]: a store with the user's key; what it has, and how objects get there.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;

use super::catalog::{Catalog, Object};
use super::name::{LATEST, Name, is_cluster};
use super::options::Backups;
use super::seal::{FRAME, Header, LONGEST_HEADER, Sealer};
use super::store::Store;
use crate::consensus::Shipped;

/// The smallest part that S3 takes. All but the last are of one size, as some stores demand.
pub(super) const PART: usize = 5 << 20;
/// S3 takes 10,000, and frames add a little.
const MOST_PARTS: usize = 9000;
/// How long is tried to take back the parts of an object.
const ABORT: Duration = Duration::from_secs(2);

/// What is in a segment.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Segment {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Shipped>,
}

/// See the module's documentation.
pub struct Archive {
    pub(super) store: Store,
    pub(super) secret: Option<String>,
}

/// Does what may block, and waits for it.
pub(super) async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    blocking::run(work).await.unwrap_or_else(|e| {
        Err(Error::new(ErrorKind::Unavailable, "BACKUP_FAILED", "work on a backup did not end")
            .with_source(e))
    })
}

impl Archive {
    /// Asks nobody yet.
    ///
    /// # Errors
    /// `CONFIG_STORE`.
    pub async fn open(
        url: &str,
        options: &BTreeMap<String, String>,
        secret: Option<&str>,
    ) -> Result<Archive> {
        let (url, options) = (url.to_owned(), options.clone());
        let store = aside(move || Store::open(&url, &options)).await?;
        Ok(Archive { store, secret: secret.map(str::to_owned) })
    }

    /// What one cluster has there.
    pub(crate) async fn catalog(&self, cluster: &str) -> Result<Catalog> {
        self.objects(cluster).await.map(Catalog::new)
    }

    /// What a restore chooses from: what `cluster` has there, or else all.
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
            self.store.check_is_one().await?;
            // Who has looked into the store may have named the folder in which the objects are.
            if let Some(cluster) = self.store.go_up() {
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
                    let head = self.store.read(&key, 0..bytes.min(LONGEST_HEADER)).await?;
                    let name = Header::parse(&head, &key).ok().and_then(|header| header.name());
                    name.filter(|name| name.cluster == folder)
                }
                _ => Name::parse(&key),
            };
            objects.extend(name.map(|name| Object { name, key, bytes }));
        }
        Ok(objects)
    }

    /// Whether what this node writes could be restored together with `object`: it has the same key, and a build that
    /// makes the same of a log.
    pub(crate) async fn goes_with(&self, object: &Object) -> Result<bool> {
        let head = self.store.read(&object.key, 0..object.bytes.min(LONGEST_HEADER)).await?;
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
        entries: Vec<Shipped>,
        options: &Backups,
    ) -> Result<()> {
        let mut sealer = Sealer::new(name, self.secret.as_deref(), options.compress)?;
        let sealed = aside(move || {
            let plain = Segment { entries }.encode_to_vec();
            let mut frames = plain.chunks(FRAME).peekable();
            while let Some(frame) = frames.next() {
                sealer.frame(frame, frames.peek().is_none())?;
            }
            Ok(sealer.made)
        });
        self.store.write(&name.to_string(), sealed.await?).await
    }

    /// Writes the database `file`, with one part of it in memory at a time. It gets its name after `may_appear`.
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
        let sealer = Sealer::new(name, self.secret.as_deref(), options.compress)?;
        let (mut reading, mut part) = Reading::open(file, sealer)?.next().await?;
        if reading.is_over() {
            cancel.unless(may_appear).await?;
            return cancel.unless(self.store.write(&key, part)).await;
        }
        let mut parts = cancel.unless(self.store.begin(&key)).await?;
        let written = cancel.unless(async {
            while !reading.is_over() {
                let (next, added) = tokio::join!(reading.next(), parts.add(part));
                added?;
                (reading, part) = next?;
            }
            parts.add(part).await?;
            may_appear.await?;
            parts.complete().await
        });
        let written = written.await;
        if written.is_err() && !matches!(env::timeout(ABORT, parts.abort()).await, Ok(Ok(()))) {
            tracing::warn!(key, "parts of a backup may be left in the store");
        }
        written
    }

    pub async fn remove(&self, keys: &[String]) -> Result<()> {
        self.store.remove(keys).await
    }
}

/// A file that becomes the parts of an object.
struct Reading {
    file: File,
    left: usize,
    part: usize,
    sealer: Sealer,
}

impl Reading {
    fn open(path: &Path, sealer: Sealer) -> Result<Reading> {
        let failed = |e| backup_failed("read", path, e);
        let file = File::open(path).map_err(failed)?;
        let left = file.len().map_err(failed)? as usize;
        Ok(Reading { file, left, part: PART.max(left / MOST_PARTS), sealer })
    }

    fn is_over(&self) -> bool {
        self.left == 0 && self.sealer.made.is_empty()
    }

    async fn next(mut self) -> Result<(Reading, Vec<u8>)> {
        aside(move || {
            while self.left > 0 && self.sealer.made.len() < self.part {
                let mut frame = vec![0; self.left.min(FRAME)];
                let read = self.file.read_exact(&mut frame);
                read.map_err(|e| backup_failed("read", Path::new("the copy"), e))?;
                self.left -= frame.len();
                self.sealer.frame(&frame, self.left == 0)?;
            }
            let rest = self.sealer.made.split_off(self.part.min(self.sealer.made.len()));
            let part = std::mem::replace(&mut self.sealer.made, rest);
            Ok((self, part))
        })
        .await
    }
}
