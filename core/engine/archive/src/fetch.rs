//! Restore: finds the backups, and downloads a base and the archived log.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use futures_util::{StreamExt, stream};
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, threads};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use tokio::sync::{mpsc, oneshot};

use crate::catalog::{Catalog, Goal, Object, StoredBackup};
use crate::encrypted_file;
use crate::format::{Damage, Header, MAGIC, MAX_HEADER};
use crate::io::{PART, run_blocking};
use crate::marker::{Marker, Reason, related_id};
use crate::name::{Point, microseconds, system_time, timestamp};
use crate::options::{Restore, is_path, not_restored};
use crate::replay::Replay;
use crate::store::patiently;
use crate::upload::{Archive, IfFrozen};
use quorumlite_transport::hex;

/// The number of objects that are requested at once.
const PREFETCH: usize = 4;
/// How often a restore starts again because a running cluster has replaced its backup.
const RESTARTS: usize = 10;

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
    /// The time from which the backups lack writes, because the leader had no `backups` option,
    /// another key or another store. `None` if they lack none, or an earlier state was requested.
    pub missing_since: Option<SystemTime>,
}

/// What [`Restore::url`] points to.
pub enum Source {
    /// A backup archive.
    Backups(Box<Archive>, Catalog),
    /// Any other file, assumed to be an SQLite database. It may be compressed and encrypted.
    File(PathBuf),
    /// An empty store, with `or_empty` set.
    Nothing,
}

impl Source {
    /// Inspects the URL.
    pub async fn find(restore: &Restore) -> Result<Source> {
        let Restore { url, options, .. } = restore;
        let keys = restore.keys()?;
        let path = Path::new(url);
        if !is_path(url) || !path.is_file() {
            let mut archive = Archive::open(url, options, keys).await?;
            let catalog = patiently(Box::pin(archive.search(restore.cluster.as_deref()))).await?;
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
            Ok(file.metadata()?.len())
        });
        let bytes = read.map_err(|e| not_restored(format_args!("{url} cannot be read: {e}")))?;
        let is_single_file = |header: Header<'_>| header.has_name(encrypted_file::NAME);
        if !head.starts_with(MAGIC) || Header::parse(&head, url).is_ok_and(is_single_file) {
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
        let archive = Archive::open(&format!("{folder}/"), options, keys).await?;
        let object = Object { name, key: file.to_owned(), bytes };
        Ok(Source::Backups(archive.into(), Catalog::new(vec![object], Vec::new())))
    }
}

impl Restore {
    /// Lists the full backups of all clusters at [`url`](Restore::url), oldest first. Needs no key.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for invalid options; `Forbidden` (`FORBIDDEN_CREDENTIALS`) or
    /// `Unavailable` (`BACKUP_FAILED`) if the store cannot be listed.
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

/// Creates durable databases in `dir`, which must have none. They are closed on
/// return, also after an error. The marker begins the restored cluster's timeline.
///
/// # Errors
/// `CONFIG_RESTORE`, `CONFIG_INVALID`, `CORRUPTION_BACKUP`; store and disk errors; cancellation.
pub async fn fetch(
    archive: &Archive,
    mut all: Catalog,
    restore: &Restore,
    dir: &Path,
    cancel: &Cancel,
) -> Result<(Restored, Marker)> {
    let mut restarts = 0;
    loop {
        let error = match fetch_listed(archive, &all, restore, dir, cancel).await {
            Err(error) if restarts < RESTARTS => error,
            outcome => return outcome,
        };
        match cancel.unless(Box::pin(list_again(archive, &all))).await {
            Ok(Some(newer)) => all = newer,
            _ => return Err(error),
        }
        tracing::info!(error = error.message(), "the backups have changed: restoring them again");
        clear(dir).await?;
        restarts += 1;
    }
}

/// The timelines of `listed` as they are now, if a base has been added or removed since. A writer
/// replaces and removes objects only then.
async fn list_again(archive: &Archive, listed: &Catalog) -> Result<Option<Catalog>> {
    // A single file is in no timeline's folder.
    let folders = listed.objects.iter().filter_map(|object| Some(object.key.split_once('/')?.0));
    let marked = listed.markers.iter().map(|marker| marker.timeline.as_str());
    let timelines: BTreeSet<String> = folders.chain(marked).map(str::to_owned).collect();
    let now = archive.list(Vec::from_iter(timelines), IfFrozen::Fail).await?;
    Ok((!now.is_empty() && !now.bases().eq(listed.bases())).then_some(now))
}

/// Removes what a failed attempt has left.
async fn clear(dir: &Path) -> Result<()> {
    let dir = dir.to_owned();
    run_blocking(move || match files::remove_dir_all(&dir) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(|e| backup_failed("remove", &dir, e)),
    })
    .await
}

async fn fetch_listed(
    archive: &Archive,
    all: &Catalog,
    restore: &Restore,
    dir: &Path,
    cancel: &Cancel,
) -> Result<(Restored, Marker)> {
    let supersedes = all.last_activity();
    let (mut catalog, goal) = all.select(restore.cluster.as_deref(), restore.goal())?;
    let mut plan: Vec<Object> = catalog.plan(goal)?.into_iter().cloned().collect();
    let end @ Point { index, time, .. } = loop {
        let error = match download(archive, plan.clone(), goal, dir, cancel).await {
            Ok(end) => break end,
            Err(error) => error,
        };
        let Some(other) = plan_around(&error, &mut catalog, &plan, goal) else { return Err(error) };
        tracing::warn!(error = error.message(), "the restore is skipping a damaged backup object");
        plan = other;
        clear(dir).await?;
    };
    let cluster_id = plan.first().map(|base| base.name.cluster.clone()).unwrap_or_default();
    let marker = Marker {
        timeline: hex(&related_id(&cluster_id)?),
        reason: Reason::Restore,
        other: cluster_id.clone(),
        index,
        supersedes,
        time: microseconds(env::wall_clock()),
    };
    let missing_since =
        all.missing_after(&cluster_id, end).filter(|since| restore.goal().reaches(*since));
    if let Some(since) = missing_since {
        tracing::warn!(since = %timestamp(since), "the backups lack the cluster's latest writes");
    }
    let missing_since = missing_since.map(system_time);
    Ok((Restored { cluster_id, index, time: system_time(time), missing_since }, marker))
}

/// Removes the damaged object that `error` names, and plans again. The new plan must reach the same
/// point, unless the object was the newest one and its upload did not finish.
fn plan_around(
    error: &Error,
    catalog: &mut Catalog,
    plan: &[Object],
    goal: Goal,
) -> Option<Vec<Object>> {
    let damage: &Damage = std::error::Error::source(error)?.downcast_ref()?;
    let damaged = plan.iter().find(|o| o.key == damage.key)?;
    let last = plan.last()?;
    catalog.objects.retain(|object| object != damaged);
    let other = catalog.plan(goal).ok()?;
    let is_unfinished = goal == Goal::Latest && damaged == last && damage.is_truncated();
    let is_usable = is_unfinished || other.last()?.name.to == last.name.to;
    is_usable.then(|| other.into_iter().cloned().collect())
}

/// Restores `plan` into `dir`, and returns the point reached.
async fn download(
    archive: &Archive,
    plan: Vec<Object>,
    goal: Goal,
    dir: &Path,
    cancel: &Cancel,
) -> Result<Point> {
    let keys: Vec<String> = plan.iter().map(|object| object.key.clone()).collect();
    let (sender, parts) = mpsc::channel(1);
    let (done, outcome) = oneshot::channel();
    let replay = Replay { parts, keys: archive.keys.clone(), goal, cancel: cancel.clone() };
    let dir = dir.to_owned();

    let work = move || drop(done.send(replay.run(&plan, &dir)));
    let thread = threads::spawn("quorumlite-restore", work).map_err(threads::spawn_error)?;
    let fetched = cancel.unless(async move {
        let begin = |key: String| async move {
            let mut download = archive.store.read(&key, true);
            let first = download.next(PART).await;
            (download, first)
        };
        let mut begun = stream::iter(keys).map(begin).buffered(PREFETCH);
        while let Some((mut download, first)) = begun.next().await {
            let mut part = first?;
            loop {
                let is_end = part.is_empty();
                if sender.send(part).await.is_err() {
                    return Ok(());
                }
                if is_end {
                    break;
                }
                part = download.next(PART).await?;
            }
        }
        Ok(())
    });
    let fetched = fetched.await;
    let outcome = outcome.await;
    run_blocking(move || Ok(thread.join().is_ok())).await?;
    fetched?;
    outcome.unwrap_or_else(|_| {
        Err(Error::new(ErrorCode::Internal, "the restore thread failed unexpectedly"))
    })
}
