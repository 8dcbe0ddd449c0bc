//! Initializes a new cluster or standalone database from a backup.
//!
//! The database is built in a subfolder and then installed like a `boot` file. An interruption
//! leaves the directory either empty or marked as incomplete.

use std::pin::Pin;
use std::sync::Arc;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};

use super::boot::{self, FOLDER};
use crate::archive::{Restored, Source, fetch};
use crate::config::Config;
use crate::directory::DataDirectory;

/// Initializes an empty `directory` from the `restore` option, if set. All background work has
/// ended on return.
///
/// # Errors
/// Those of [`fetch`] and [`boot::adopt`], and `Closed` if `abandoned` completes first; these leave
/// the directory empty. Disk errors.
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
    let Some(stored) = boot::vacant(directory)? else {
        tracing::info!("a database already exists: nothing is restored");
        return Ok(None);
    };
    let made = directory.path().join(FOLDER);
    let (fetched, file) = match cancel.unless(Source::find(restore)).await? {
        Source::Nothing => return Ok(None),
        Source::File(file) => (Ok(None), Some(file)),
        Source::Backups(archive, catalog) => {
            (fetch(&archive, catalog, restore, &made, cancel).await.map(Some), None)
        }
    };
    let (directory, config) = (directory.clone(), config.clone());
    let begun = blocking::run(move || {
        let fetched = file.map_or(Ok(()), |file| boot::adopt(&made, &file)).and(fetched);
        let restored = match fetched {
            Ok(restored) => restored,
            Err(e) => return boot::remove(&made).and(Err(e)),
        };
        let cluster = restored.as_ref().map(Restored::successor).transpose()?;
        boot::begin(&directory, &config, stored, cluster)?;
        if let Some(Restored { cluster_id, index, .. }) = &restored {
            tracing::info!(cluster_id, index, "a backup was restored");
        }
        Ok(restored)
    });
    begun.await.map_err(|e| Error::closed().with_source(e))?
}
