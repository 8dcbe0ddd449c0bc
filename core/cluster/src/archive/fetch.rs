//! Restore: downloads a base, and replays the archived log with the writer that replicas use.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::threads;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;
use quorumlite_sqlite::{DEEP_STACK, Database, Writer, check_free_space, verify_image};
use tokio::sync::{mpsc, oneshot};

use super::catalog::{Catalog, FAMILY, Goal, Object, StoredBackup};
use super::format::{Decoder, Header, MAGIC, MAX_HEADER, damaged};
use super::io::{PART, run_blocking};
use super::name::{Point, microseconds, system_time};
use super::options::{Restore, is_path, not_restored};
use super::upload::Archive;
use crate::consensus::TRANSACTION_ENTRIES;
use crate::proto::Segment;
use crate::random::random_id;

/// The number of concurrent requests, each for at most one part.
const PREFETCH: usize = 4;
/// The size at which SQLite's write-ahead log is truncated.
const MAX_WAL_BYTES: u64 = 16 << 20;

/// What a directory was restored to: see `Node::restored`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The ID of the cluster that made the backups, 32 hexadecimal digits.
    pub cluster_id: String,
    /// The last restored log index.
    pub index: u64,
    /// The time of the last restored write.
    pub time: SystemTime,
}

impl Restored {
    /// An ID for the restored cluster that identifies it as a successor of the original.
    pub(crate) fn successor(&self) -> Result<[u8; 16]> {
        let before = u128::from_str_radix(&self.cluster_id, 16).unwrap_or(0).to_be_bytes();
        let mut id = random_id()?;
        id[..FAMILY].copy_from_slice(&before[..FAMILY]);
        Ok(id)
    }
}

/// What [`Restore::url`] points to.
pub enum Source {
    /// A backup archive.
    Backups(Box<Archive>, Catalog),
    /// Any other file, assumed to be an SQLite database.
    File(PathBuf),
    /// An empty store, with `or_empty` set.
    Nothing,
}

impl Source {
    /// Inspects the URL.
    pub async fn find(restore: &Restore) -> Result<Source> {
        let Restore { url, options, key, .. } = restore;
        let path = Path::new(url);
        if !is_path(url) || !path.is_file() {
            let mut archive = Archive::open(url, options, key.as_deref()).await?;
            let catalog = archive.search(restore.cluster.as_deref()).await?;
            return match (catalog.is_empty(), restore.or_empty) {
                (false, _) => Ok(Source::Backups(archive.into(), catalog)),
                (true, true) => Ok(Source::Nothing),
                (true, false) => Err(not_restored(format_args!(
                    "there is no backup at {url}. Check the url, or set or_empty to start with an \
                     empty database"
                ))),
            };
        }
        let mut head = Vec::new();
        let read = File::open(path).and_then(|file| {
            (&file).take(MAX_HEADER).read_to_end(&mut head)?;
            file.len()
        });
        let bytes = read.map_err(|e| not_restored(format_args!("{url} cannot be read: {e}")))?;
        if !head.starts_with(MAGIC) {
            if restore.goal() != Goal::Latest {
                return Err(not_restored(
                    "an SQLite file has no history: omit to_index and to_time",
                ));
            }
            return Ok(Source::File(path.to_owned()));
        }
        let name = Header::parse(&head, url)?.name().filter(|name| name.made().is_some());
        let (Some(name), Some((folder, file))) = (name, url.rsplit_once(std::path::is_separator))
        else {
            return Err(not_restored(format_args!("{url} is not a full backup")));
        };
        let archive = Archive::open(&format!("{folder}/"), options, key.as_deref()).await?;
        let object = Object { name, key: file.to_owned(), bytes };
        Ok(Source::Backups(archive.into(), Catalog::new(vec![object])))
    }
}

impl Restore {
    /// Lists the full backups of all clusters at [`url`](Restore::url), oldest first. Needs no key.
    ///
    /// # Errors
    /// `Config` (`CONFIG_STORE`) for invalid options; `Forbidden` (`FORBIDDEN_STORE`) or
    /// `Unavailable` (`STORE_FAILED`) if the store cannot be listed.
    pub async fn list(&self) -> Result<Vec<StoredBackup>> {
        let restore = Restore { or_empty: true, ..self.clone() }.anchored();
        boxed(async move {
            restore.validate()?;
            Ok(match Source::find(&restore).await? {
                Source::Backups(_, catalog) => catalog.describe(),
                Source::File(_) | Source::Nothing => Vec::new(),
            })
        })
        .await
    }

    fn goal(&self) -> Goal {
        let time = self.to_time.map(|time| Goal::Time(microseconds(time)));
        self.to_index.map(Goal::Index).or(time).unwrap_or(Goal::Latest)
    }
}

/// Creates a durable replica database in `dir`, which must have none. The database is closed on
/// return, also after an error.
///
/// # Errors
/// `CONFIG_RESTORE`, `CONFIG_BACKUP_KEY`, `CORRUPTION_BACKUP`; store and disk errors; cancellation.
pub async fn fetch(
    archive: &Archive,
    catalog: Catalog,
    restore: &Restore,
    dir: &Path,
    cancel: &Cancel,
) -> Result<Restored> {
    let goal = restore.goal();
    let catalog = catalog.of_cluster(restore.cluster.as_deref(), goal)?;
    let plan: Vec<Object> = catalog.plan(goal)?.into_iter().cloned().collect();
    let mut reads = Vec::new();
    for object in &plan {
        // Read an empty object too, so that it is rejected.
        for at in (0..object.bytes.max(1)).step_by(PART) {
            reads.push((object.key.clone(), at..object.bytes.min(at + PART as u64)));
        }
    }
    let (sender, parts) = mpsc::channel(1);
    let (done, outcome) = oneshot::channel();
    let replay = Replay { parts, secret: archive.secret.clone(), goal, cancel: cancel.clone() };
    let dir = dir.to_owned();
    // Use the apply thread's stack size: a command's result must not depend on its thread.
    let work = move || drop(done.send(replay.run(&plan, &dir)));
    let thread = threads::spawn_with_stack("quorumlite-restore", DEEP_STACK, work)
        .map_err(threads::spawn_error)?;
    let fetched = cancel.unless(async move {
        let read = |(key, range): (String, _)| async move {
            archive.store.read_with_retries(&key, range).await
        };
        let mut fetched = stream::iter(reads).map(read).buffered(PREFETCH);
        while let Some(part) = fetched.next().await {
            if sender.send(part?).await.is_err() {
                break;
            }
        }
        Ok(())
    });
    let fetched = fetched.await;
    let outcome = outcome.await;
    run_blocking(move || Ok(thread.join().is_ok())).await?;
    fetched?;
    outcome.unwrap_or_else(|_| {
        Err(Error::new(
            ErrorKind::Unavailable,
            "START_FAILED",
            "the restore thread failed unexpectedly",
        ))
    })
}

/// The blocking half of a restore.
struct Replay {
    /// The parts of all objects, in order.
    parts: mpsc::Receiver<Bytes>,
    secret: Option<String>,
    goal: Goal,
    cancel: Cancel,
}

impl Replay {
    fn run(mut self, plan: &[Object], dir: &Path) -> Result<Restored> {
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
        match verify_image(&path) {
            Ok(applied) if applied.index() == base.name.to.index => {}
            Err(e) if e.kind() != ErrorKind::Corruption => return Err(e),
            _ => return Err(damaged(&base.key, "the database does not match its name")),
        }
        let (database, mut writer) = Database::open(dir)?;
        let applied = self.apply(segments, base.name.to, &database, &mut writer);
        drop(writer);
        let applied = applied.and_then(|at| database.barrier().map(|_| at));
        database.close();
        let Point { index, time, .. } = applied?;
        Ok(Restored { cluster_id: base.name.cluster.clone(), index, time: system_time(time) })
    }

    fn apply(
        &mut self,
        segments: &[Object],
        mut at: Point,
        database: &Database,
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
            for some in entries.chunks(TRANSACTION_ENTRIES) {
                if let Some(reason) = self.cancel.reason() {
                    return Err(reason);
                }
                some.iter().filter(|entry| entry.voided).for_each(|e| writer.void(e.index));
                writer.apply(some.iter().map(|entry| entry.to_apply()).collect::<Result<_>>()?)?;
                if database.wal_bytes() > MAX_WAL_BYTES {
                    database.checkpoint_truncate(Duration::from_secs(1))?;
                }
            }
        }
        Ok(at)
    }

    /// Passes the decoded content of the next object to `each`.
    fn open(&mut self, object: &Object, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let Object { name, key, bytes } = object;
        let mut next = || self.parts.blocking_recv().ok_or_else(Error::closed);
        let first = next()?;
        let header = Header::parse(&first, key)?;
        let mut decoder = Decoder::new(&header, name, key, self.secret.as_deref())?;
        decoder.take(&first, &mut each)?;
        if let Some(from) = name.start()
            && !header.is_of_this_build()
        {
            return Err(not_restored(format_args!(
                "the log after index {} was written by a build that computes differently (see fingerprint in the \
                 status). Restore with that version, or with to_index of a full backup",
                from.index
            )));
        }
        for _ in 1..bytes.div_ceil(PART as u64) {
            decoder.take(&next()?, &mut each)?;
        }
        decoder.finish()
    }
}
