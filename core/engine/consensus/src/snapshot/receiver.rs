//! [`SnapshotReceiver`]: brings a snapshot onto this node's disk, ready to be installed.
//!
//! One transfer at a time has the folder `incoming`, from its start until its image is installed or
//! dropped. A new transfer ends one that is still fetching the system database, since the source of
//! that may hang, and otherwise waits for it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::files;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::Store;
use quorumlite_system::proto::View;
use quorumlite_system::{Applied, Database, FeatureVersions, catalog_of};
use tokio::sync::Notify;

use super::data::{Snapshot, SnapshotData};
use super::databases::fetch_catalog;
use super::pace::Pace;
use super::partial_image::fetch_image;
use super::progress::Transfers;
use super::source::{Ask, Source, run_transfer};
use crate::apply::queue::ReadyImage;
use crate::codec;
use crate::errors::storage_failed;
use crate::proto::Method;
use crate::types::{LogId, SnapshotMeta};

/// The folder for snapshots, within the data directory.
pub const INCOMING: &str = "incoming";
/// The file that collects the pages of the system database.
pub(super) const PARTIAL_FILE: &str = "partial.image";
/// The former system database of a node that rejoins, within [`INCOMING`].
pub const SEED_FILE: &str = "seed";
/// The system database that a device with a token makes for itself.
const VIEW_FILE: &str = "view.image";
/// An older partial file is removed at startup.
const PARTIAL_TTL: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct SnapshotReceiver {
    folder: PathBuf,
    /// This node's own system database.
    live_file: PathBuf,
    /// What this build can apply.
    feature_versions: FeatureVersions,
    transfers: Arc<Transfers>,
    folder_lock: Arc<tokio::sync::Mutex<()>>,
    /// Notifies when a transfer begins.
    begun: Notify,
    last_error: Mutex<Option<Error>>,
}

/// A verified system database beside the live one.
pub(crate) struct Received {
    /// The last entry that it includes.
    pub(crate) last: LogId,
    pub(crate) meta: SnapshotMeta,
    pub(crate) image: ReadyImage,
}

impl Received {
    pub(crate) fn into_snapshot(self) -> Snapshot {
        Snapshot { meta: self.meta, snapshot: SnapshotData::Received(self.image) }
    }
}

impl SnapshotReceiver {
    /// Removes what earlier transfers have left in the data directory `dir`, unless it is of use.
    pub(crate) fn open(
        dir: &Path,
        feature_versions: FeatureVersions,
        transfers: Arc<Transfers>,
    ) -> Result<SnapshotReceiver> {
        let folder = dir.join(INCOMING);
        let failed = |error| storage_failed(&folder, error);
        if folder.exists() {
            for path in files::list(&folder).map_err(failed)? {
                if !is_worth_keeping(&path) {
                    files::remove_file(&path).map_err(failed)?;
                }
            }
        }
        Ok(SnapshotReceiver {
            folder,
            live_file: Database::path_in(dir),
            feature_versions,
            transfers,
            folder_lock: Arc::default(),
            begun: Notify::new(),
            last_error: Mutex::default(),
        })
    }

    /// The fault of this machine that has ended the last transfer, such as a full disk.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.last_error.lock().clone()
    }

    /// Fetches the system database of `source` at the log index `min_index` or later.
    ///
    /// # Errors
    /// `SNAPSHOT_REPLACED` if the source has released its image, or another transfer has begun;
    /// those of [`FeatureVersions::check`]; network and disk errors.
    pub(crate) async fn fetch_system_database(
        &self,
        source: &impl Source,
        min_index: u64,
    ) -> Result<Received> {
        self.begun.notify_waiters();
        let fetched = tokio::select! {
            biased;
            () = self.begun.notified() => return Err(replaced()),
            fetched = self.fetch_exclusively(source, min_index) => fetched,
        };
        *self.last_error.lock() = fetched.as_ref().err().filter(|error| is_local(error)).cloned();
        fetched
    }

    async fn fetch_exclusively(&self, source: &impl Source, min_index: u64) -> Result<Received> {
        let mut image = self.lock_file(PARTIAL_FILE).await?;
        if InjectedBug::TransferIntoLiveFile.is_active() {
            image = ReadyImage::new(self.live_file.clone(), None);
        }
        let seed = self.folder.join(SEED_FILE);
        let live_file = self.live_file.clone();
        // The thread owns the lock, since it keeps running for a while if this future is dropped.
        let transfer = move |ask: Ask<'_>| {
            let old_copy = if seed.exists() { seed } else { live_file };
            let applied = fetch_image(image.path(), &old_copy, min_index, ask)?;
            Ok((image, applied))
        };
        let on_response = |request: &FetchRequest, response: &FetchResponse| {
            if request.snapshot == 0 {
                self.transfers.begin_receiving(response.state.unwrap_or_default().shape().bytes());
            }
            self.transfers.record_received(request, response);
        };
        let method = Method::FetchSystemDatabase;
        let pace = Pace::single();
        let (image, applied) =
            run_transfer(source, method, Some(&pace), transfer, &on_response).await?;
        self.accept(image, &applied)
    }

    /// Makes a system database from `view`, for a device whose token has these `patterns`.
    pub(crate) async fn write_view(&self, view: View, patterns: Vec<String>) -> Result<Received> {
        let applied = view.applied()?;
        let image = self.lock_file(VIEW_FILE).await?;
        let image = blocking(move || view.write(image.path(), &patterns).map(|()| image)).await?;
        self.transfers.begin_receiving(0);
        self.accept(image, &applied)
    }

    /// Makes the files of `store` durable, and at least as new as `received`.
    pub(crate) async fn fetch_databases(
        &self,
        store: &Arc<Store>,
        received: &Received,
        sources: &[impl Source],
    ) -> Result<()> {
        let path = received.image.path().to_owned();
        let catalog = blocking(move || catalog_of(&path)).await?;
        fetch_catalog(store, catalog, received.last.index, sources, &self.transfers).await
    }

    /// Waits until no other transfer has the folder, and returns the file `name` in it.
    async fn lock_file(&self, name: &str) -> Result<ReadyImage> {
        let guard = self.folder_lock.clone().lock_owned().await;
        // Applications such as diskcache remove the empty folders beside their database.
        let folder = self.folder.clone();
        let create = move || files::create_dir_all(&folder).map_err(|e| storage_failed(&folder, e));
        blocking(create).await?;
        Ok(ReadyImage::new(self.folder.join(name), Some(guard)))
    }

    /// Refuses an image that this build cannot apply. Raft would stop if the installation did that.
    fn accept(&self, image: ReadyImage, applied: &Applied) -> Result<Received> {
        if applied.has_feature_version() {
            self.feature_versions.check(applied.feature_version())?;
        }
        let meta = codec::snapshot_meta(applied)?;
        let last = codec::present(meta.last_log_id, "a snapshot")?;
        Ok(Received { last, meta, image })
    }
}

fn is_worth_keeping(path: &Path) -> bool {
    let changed = std::fs::symlink_metadata(path).and_then(|found| found.modified());
    let age = changed.ok().and_then(|changed| env::wall_clock().duration_since(changed).ok());
    let is_recent = age.is_some_and(|age| age <= PARTIAL_TTL);
    path.ends_with(SEED_FILE) || (path.ends_with(PARTIAL_FILE) && is_recent)
}

/// Whether `error` is a fault of this machine. A source reports its own faults with other codes.
fn is_local(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::StorageFailed | ErrorCode::OutOfResources)
}

fn replaced() -> Error {
    Error::new(ErrorCode::SnapshotReplaced, "this snapshot transfer was replaced by another one")
}
