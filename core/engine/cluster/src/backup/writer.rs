//! [`BackupWriter`]: copies the database and the log to the store.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::{backup_failed, check_free_space};
use quorumlite_base::host::files;
use quorumlite_system::proto::KeyRotation;
use quorumlite_system::verify_image;

use super::service::BackupService;
use crate::proto::ArchivedEntry;
use crate::replica::POLL_INTERVAL;
use quorumlite_archive::{Archive, Backups, Catalog, Kind, Name, Point, StoredKey};
use quorumlite_base::random::random_u64;
use quorumlite_consensus::Consensus;

/// The maximum size of a segment, unless one entry is larger.
const SEGMENT: usize = 4 << 20;
/// How long it may take to make sure that this node leads.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);

/// The context of a node's uploads between two resyncs.
#[derive(Clone)]
pub(super) struct BackupWriter {
    pub backups: Arc<BackupService>,
    pub archive: Arc<Archive>,
    pub options: Arc<Backups>,
    /// The folder in the store.
    pub timeline: String,
    pub key: ChosenKey,
    pub term: u64,
    pub epoch: u64,
}

/// The key of a node's uploads.
#[derive(Clone, Default)]
pub(super) struct ChosenKey {
    pub key: Option<String>,
    /// The last rotation when it was chosen. The choice holds until the next one.
    pub rotation: Option<KeyRotation>,
}

impl BackupWriter {
    pub(super) fn is_current(&self) -> bool {
        self.leads_in_term() && self.is_key_current()
    }

    /// Whether no rotation has been applied since the key was chosen.
    fn is_key_current(&self) -> bool {
        self.backups.consensus.system_database().key_rotation() == self.key.rotation
    }

    fn leads_in_term(&self) -> bool {
        let consensus = &self.backups.consensus;
        consensus.leadership.is_leader()
            && consensus.leadership.term() == self.term
            && consensus.failure().is_none()
    }

    /// The options with the chosen key.
    fn upload_options(&self) -> Backups {
        Backups { key: self.key.key.clone(), ..Backups::clone(&self.options) }
    }

    pub(super) async fn write_segment(
        &self,
        name: &Name,
        entries: Vec<ArchivedEntry>,
    ) -> Result<()> {
        self.archive.write_segment(name, entries, &self.upload_options()).await
    }

    /// Confirms that this node still leads in this term and has applied everything that earlier
    /// leaders uploaded.
    pub(super) async fn confirm(&self) -> Result<()> {
        let consensus = &self.backups.consensus;
        let confirmed = env::timeout(CONFIRM_TIMEOUT, async {
            let index = consensus.reads.read_index().await?;
            let applied =
                consensus.apply.applied().wait_for(|applied| *applied >= index).await.is_ok();
            Ok::<_, Error>(applied && self.leads_in_term())
        });
        if confirmed.await.unwrap_or(Ok(false))? {
            return self.check_sound();
        }
        let message = "this node is no longer the leader, or has not applied all committed entries";
        Err(Error::new(ErrorCode::BackupFailed, message))
    }

    pub(super) fn check_sound(&self) -> Result<()> {
        self.backups.consensus.system_database().health().check_sound()
    }

    pub(super) fn name(&self, kind: Kind, to: Point) -> Name {
        Name { cluster: self.timeline.clone(), epoch: self.epoch, kind, to }
    }

    /// The point at `index`, or `None` if that entry is unapplied or purged.
    pub(super) async fn point(&self, index: u64) -> Result<Option<Point>> {
        let backups = self.backups.clone();
        self.backups
            .run_blocking(move || {
                if index > backups.consensus.system_database().applied_index() {
                    return Ok(None);
                }
                let mut entries = Vec::new();
                for at in (0..=index).rev() {
                    let Some(entry) = backups.consensus.export.to_ship(at, at, 0)?.pop() else {
                        return Ok(None);
                    };
                    let is_first = entry.time().is_some();
                    entries.push(entry);
                    if is_first {
                        break;
                    }
                }
                entries.reverse();
                Ok(Some(Point::default().after(&entries)))
            })
            .await
    }

    /// The index of the last write in `catalog`, or `None` if this node's log lacks that write.
    pub(super) async fn last_shared_write(&self, catalog: &Catalog) -> Result<Option<u64>> {
        let consensus = self.backups.consensus.clone();
        let end = catalog.end_point();
        let Some(indexes) = catalog.indexes_of(end.time) else { return Ok(Some(end.index)) };
        self.backups.run_blocking(move || consensus.export.find_write(end.time, indexes)).await
    }

    /// The next segment after `from`, up to `last`, and its end. Empty if the log was purged.
    pub(super) async fn read_segment(
        &self,
        from: Point,
        last: u64,
    ) -> Result<(Point, Vec<ArchivedEntry>)> {
        let consensus = self.backups.consensus.clone();
        let read = self.backups.run_blocking(move || {
            let entries = consensus.export.to_ship(from.index + 1, last, SEGMENT)?;
            Ok((from.after(&entries), entries))
        });
        read.await.and_then(|segment| self.check_sound().map(|()| segment))
    }

    /// Uploads a closing member's writes after `tip`, or after the end of the store. They are
    /// committed, so this needs no quorum, and overlapping uploads of other members agree.
    pub(super) async fn flush(&mut self, tip: Option<Point>) -> Result<()> {
        if !self.options.is_continuous() {
            return Ok(());
        }
        let tip = tip.filter(|_| self.is_key_current());
        let tip = if tip.is_some() { tip } else { self.prepare_flush().await? };
        let Some(mut from) = tip else { return Ok(()) };
        let consensus = self.backups.consensus.clone();
        let last = consensus.system_database().applied_index();
        if !self.backups.run_blocking(move || consensus.export.matches_database()).await? {
            return Ok(());
        }
        while from.index < last && self.backups.write_after(from.index).await?.is_some() {
            let (to, entries) = self.read_segment(from, last).await?;
            if entries.is_empty() || !self.is_key_current() {
                break;
            }
            let name = self.name(Kind::Segment { from, is_early: false }, to);
            self.write_segment(&name, entries).await?;
            from = to;
        }
        Ok(())
    }

    /// Selects the cluster's folder and an epoch, and uploads a base if the folder has none.
    /// Returns the folder's last position, if this member can continue from it.
    async fn prepare_flush(&mut self) -> Result<Option<Point>> {
        self.timeline = self.backups.replica.identity.cluster_hex();
        let catalog = self.archive.tail(&self.timeline).await?;
        self.choose_key(&self.timeline.clone(), &catalog).await?;
        // Members that close together must not write to the same name.
        let me = self.backups.replica.node_id();
        let before =
            self.backups.consensus.membership.others().filter(|m| m.node_id.as_str() < me).count();
        self.epoch = catalog.next_epoch().saturating_add(1 + before as u64);
        let Some(last) = catalog.latest().pop() else { return self.first_base().await };
        let end = last.name.to;
        let is_ours = self.point(end.index).await?.is_none_or(|point| point == end);
        let is_readable = matches!(self.archive.key_of(last).await?, Some(StoredKey::Known(_)));
        Ok((is_ours && is_readable).then_some(end))
    }

    /// Uploads a base to a folder that has none, unless the log has no write. Its name is new, so
    /// this needs no leadership.
    async fn first_base(&self) -> Result<Option<Point>> {
        let consensus = self.backups.consensus.clone();
        let cancel = &self.backups.cancel;
        if !self.backups.run_blocking(move || consensus.export.matches_database()).await? {
            return Ok(None);
        }
        let (copy, index) = self.copy(cancel).await?;
        let Some(to) = self.point(index).await?.filter(|to| to.time != 0) else { return Ok(None) };
        let name = self.name(Kind::Base { made: self.backups.now() }, to);
        self.upload(&name, copy, cancel, async { self.check_sound() }).await?;
        Ok(Some(to))
    }

    pub(super) async fn copy(&self, cancel: &Cancel) -> Result<(TempCopy, u64)> {
        let consensus = self.backups.consensus.clone();
        let bytes = consensus.system_database().file_bytes() + consensus.store().bytes();
        let folder = self
            .backups
            .replica
            .identity
            .staging_dir_for(bytes)?
            .join(format!("{:016x}", random_u64()?));
        let cancel = cancel.clone();
        self.backups
            .run_blocking(move || {
                files::create_dir_all(&folder).map_err(|e| backup_failed("create", &folder, e))?;
                let copy = TempCopy(folder);
                copy.write(&consensus, &cancel).map(|index| (copy, index))
            })
            .await
    }

    /// Uploads a base, which becomes visible only if `confirm` succeeds.
    pub(super) async fn upload(
        &self,
        name: &Name,
        copy: TempCopy,
        cancel: &Cancel,
        confirm: impl Future<Output = Result<()>> + Send,
    ) -> Result<()> {
        let file = copy.file();
        let pages = copy.pages();
        let assemble = move || {
            verify_image(&file)?;
            let append = || {
                std::io::copy(
                    &mut File::open(&file)?,
                    &mut File::options().append(true).open(&pages)?,
                )
            };
            append().map_err(|e| backup_failed("write", &pages, e)).map(|_| pages)
        };
        let uploaded = async {
            let base = self.backups.run_blocking(assemble).await?;
            // The copy may have writes from after a rotation.
            if !self.is_key_current() {
                return Err(Error::new(ErrorCode::BackupFailed, "the key has just been rotated"));
            }
            self.archive.write_base(name, &base, &self.upload_options(), cancel, confirm).await
        };
        let uploaded = uploaded.await;
        let removed = self.backups.run_blocking(move || {
            drop(copy);
            Ok(())
        });
        removed.await.and(uploaded)
    }

    /// Writes a **claim** for each timeline in `family` that a restore would take for this one's
    /// replacement: a marker which says that this one still runs.
    pub(super) async fn claim(&self, family: &mut Catalog) -> Result<()> {
        for claim in family.missing_claims(&self.timeline) {
            self.archive.write_marker(&claim).await?;
            family.markers.push(claim);
        }
        Ok(())
    }

    /// Claims against the timelines that were restored since the last check.
    pub(super) async fn claim_at_close(&self) -> Result<()> {
        if self.archive.relatives(&self.timeline).await?.is_empty() {
            return Ok(());
        }
        self.claim(&mut self.archive.recent_family(&self.timeline, None).await?).await
    }
}

/// A copy of all databases, deleted on drop.
pub(super) struct TempCopy(PathBuf);

impl TempCopy {
    /// The system database.
    fn file(&self) -> PathBuf {
        self.0.join("base")
    }

    /// The application's databases, with which a base begins.
    fn pages(&self) -> PathBuf {
        self.0.join("pages")
    }

    /// Writes both files, and returns their log index.
    fn write(&self, consensus: &Consensus, cancel: &Cancel) -> Result<u64> {
        let path = self.pages();
        let failed = |e| backup_failed("write", &path, e);
        let mut file = files::create(&path).map_err(failed)?;
        let write = |bytes: &[u8]| {
            cancel.reason().map_or(Ok(()), Err)?;
            check_free_space(&file, bytes.len() as u64)
                .and_then(|()| file.write_all(bytes))
                .map_err(failed)
        };
        consensus.store().export(write, |index| {
            loop {
                cancel.reason().or_else(|| consensus.failure()).map_or(Ok(()), Err)?;
                // A transfer may still share an older image.
                let image = (consensus.system_database().applied_index() >= index)
                    .then(|| consensus.system_database().image());
                match image.transpose()?.filter(|image| image.applied().index() >= index) {
                    Some(image) => {
                        return image
                            .copy_to(&self.file(), cancel)
                            .map(|()| image.applied().index());
                    }
                    None => env::block_for(POLL_INTERVAL),
                }
            }
        })
    }
}

impl Drop for TempCopy {
    fn drop(&mut self) {
        if let Err(e) = files::remove_dir_all(&self.0) {
            tracing::warn!(path = %self.0.display(), error = %e, "cannot remove a temporary backup copy");
        }
    }
}

/// The error for a second writer under the same prefix.
pub(super) fn clash(description: String) -> Error {
    Error::invalid(description).with_advice(
        "stop the unwanted node or give it another url, then move its folder out of the store",
    )
}
