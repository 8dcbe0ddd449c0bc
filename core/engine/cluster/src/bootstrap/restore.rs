//! Initializes a new cluster or standalone database from a backup.
//!
//! The database is built in a subfolder and then installed like an import. An interruption
//! leaves the directory either empty or marked as incomplete.
//!
//! With `peers`, every node first starts empty. The one that would create the cluster stops,
//! restores, and starts again. The others cannot create a cluster without it.

use std::pin::Pin;
use std::sync::Arc;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};

use super::initialize::{self, FOLDER};
use crate::backup::timeline_file::TimelineFile;
use crate::config::Config;
use crate::directory::{DataDirectory, StoredIdentity, hex, unhex};
use quorumlite_archive::{Archive, Restored, Source, fetch};

/// Initializes an empty `directory` from the `restore` option, if set. All background work has
/// ended on return.
///
/// # Errors
/// Those of [`fetch`] and [`initialize::prepare`], and `Closed` if `abandoned` completes
/// first; these leave the directory empty. Disk errors.
pub(crate) async fn restore(
    directory: &Arc<DataDirectory>,
    config: &Config,
    abandoned: Pin<&mut impl Future<Output = ()>>,
) -> Result<Option<Restored>> {
    let cancel = Cancel::new();
    let mut work = std::pin::pin!(fill(directory, config, &cancel));
    tokio::select! {
        done = &mut work => done,
        () = abandoned => {
            cancel.close();
            work.await.and(Err(Error::closed()))
        }
    }
}

async fn fill(
    directory: &Arc<DataDirectory>,
    config: &Config,
    cancel: &Cancel,
) -> Result<Option<Restored>> {
    let Some(restore) = &config.restore else { return Ok(None) };
    let Some(stored) = initialize::vacant(directory)? else {
        tracing::info!("skipping the restore, because a database already exists");
        return Ok(None);
    };
    let made = directory.path().join(FOLDER);
    let keys = restore.keys()?;
    let (fetched, file) = match cancel.unless(Source::find(restore)).await? {
        Source::Nothing => return Ok(None),
        Source::File(file) => (Ok(None), Some(file)),
        Source::Backups(archive, catalog) => {
            (fetch(&archive, catalog, restore, &made, cancel).await.map(Some), None)
        }
    };
    let directory = directory.clone();
    let config = config.clone();
    let begun = blocking(move || {
        let fetched =
            file.map_or(Ok(()), |file| initialize::prepare(&made, &file, &keys, None)).and(fetched);
        let (restored, origin) = match fetched {
            Ok(fetched) => fetched.unzip(),
            Err(e) => return initialize::remove(&made).and(Err(e)),
        };
        let cluster = origin.as_ref().and_then(|origin| unhex(&origin.timeline));
        if let Some(cluster) = &cluster {
            let writer = String::new();
            let file = TimelineFile { cluster: hex(cluster), writer, origin, place: None };
            directory.save_file(TimelineFile::NAME, &file.to_string(), true)?;
        }
        initialize::begin(&directory, &config, stored, cluster)?;
        if let Some(Restored { cluster_id, index, .. }) = &restored {
            tracing::info!(cluster_id, index, "a backup was restored");
        }
        Ok(restored)
    });
    begun.await
}

/// Empties the directory if its restore was interrupted, so that it can look for its peers again.
pub(crate) async fn clear_interrupted(directory: &Arc<DataDirectory>) -> Result<()> {
    in_directory(directory, |directory| {
        let unused = directory.identity()?.filter(|stored| stored.booting);
        let Some(StoredIdentity { node_id, directory_id, .. }) = unused else { return Ok(()) };
        initialize::remove(&directory.path().join("state"))?;
        initialize::remove(&directory.path().join("log"))?;
        directory.save_identity(&StoredIdentity { node_id, directory_id, ..Default::default() })
    })
    .await
}

/// Empties the directory of the peer that must restore. Its log has just been found empty.
pub(crate) async fn clear_first_peer(directory: &Arc<DataDirectory>) -> Result<()> {
    let mark = |directory: &DataDirectory| match directory.identity()? {
        Some(stored) if stored.cluster_id.is_none() => {
            directory.save_identity(&StoredIdentity { booting: true, ..stored })
        }
        _ => Ok(()),
    };
    in_directory(directory, mark).await?;
    clear_interrupted(directory).await
}

/// Stores the marker of a restored directory when it is first opened with backups. Without the
/// marker, a restore to a later time would return the parent's state.
///
/// # Errors
/// Store and disk errors. The next open tries again.
pub(crate) async fn begin_timeline(
    directory: &Arc<DataDirectory>,
    archive: &Archive,
) -> Result<()> {
    let load = |directory: &DataDirectory| {
        let cluster = directory.identity()?.filter(|s| !s.booting).and_then(|s| s.cluster_id);
        cluster.map(|id| TimelineFile::load(directory.path(), hex(&id))).transpose()
    };
    let Some(file) = in_directory(directory, load).await? else { return Ok(()) };
    let Some(origin) = file.origin.as_ref().filter(|_| file.writer.is_empty()) else {
        return Ok(());
    };
    let stored = archive.write_marker(origin).await;
    stored.map_err(|e| e.context("cannot record the restore in the backups"))?;
    in_directory(directory, move |directory| {
        let file = file.written_by(directory.path());
        directory.save_file(TimelineFile::NAME, &file.to_string(), true)
    })
    .await
}

async fn in_directory<T: Send + 'static>(
    directory: &Arc<DataDirectory>,
    work: impl FnOnce(&DataDirectory) -> Result<T> + Send + 'static,
) -> Result<T> {
    let directory = directory.clone();
    blocking(move || work(&directory)).await
}
