//! Chooses the folder that a leader writes.
//!
//! Members share the folder of their cluster, because Raft gives them one history. A standalone
//! directory can be copied, so it leaves its folder if it is a copy or its log lacks a write that
//! the folder has.

use quorumlite_base::error::{ErrorCode, Result};

use super::service::Work;
use super::writer::{BackupWriter, clash};
use crate::backup::timeline_file::TimelineFile;
use crate::directory::hex;
use quorumlite_archive::{Catalog, Marker, Reason, related_id};

impl BackupWriter {
    /// Lists this node's timeline and then confirms its leadership. Returns `None` for a copy that
    /// has no write of its own. `opened_at` is the applied index when the node opened.
    pub(super) async fn enter_timeline(&mut self, opened_at: u64) -> Result<Option<Catalog>> {
        let backups = self.backups.clone();
        let dir = backups.replica.identity.path()?;
        let cluster = backups.replica.identity.cluster_hex();
        let load = move || {
            let stored = TimelineFile::load(&dir, cluster)?;
            let file = stored.written_by(&dir);
            Ok((stored.has_other_writer_than(&file), stored, file))
        };
        let (is_copy, stored, mut file) = self.backups.run_blocking(load).await?;
        let is_standalone = backups.is_standalone();
        file.origin.take_if(|origin| !is_standalone && origin.reason == Reason::Copy);
        backups.progress.lock().timeline = Some(file.timeline().to_owned());
        let mut catalog = self.archive.tail(file.timeline()).await?;
        self.confirm().await?;
        let chosen = self.choose_key(file.timeline(), &catalog).await;
        // The writes of a copy are not missing from the original's backups.
        let is_refused = chosen.as_ref().is_err_and(|e| e.code() == ErrorCode::ConfigBackups);
        backups.progress.lock().lacks_key = is_refused && !(is_standalone && is_copy);
        chosen?;
        let shared = self.last_shared_write(&catalog).await?;
        if is_standalone && (is_copy || shared.is_none()) {
            let origin = self.fork(file.timeline(), &catalog, shared, is_copy, opened_at).await?;
            let Some(origin) = origin else { return Ok(None) };
            tracing::warn!(%origin, "this directory or its original is a copy: its backups go to a \
                                     new folder, and a restore must choose one");
            catalog = catalog.only(&origin.timeline);
            file.origin = Some(origin);
            self.save(&file).await?;
            backups.reaches(0);
        } else if file != stored
            && let Err(error) = self.save(&file).await
        {
            // Backups must work on a full disk.
            tracing::warn!(%error, "the directory's timeline was not recorded");
        }
        if let Some(origin) = file.origin.as_ref().filter(|m| !catalog.markers.contains(m)) {
            self.archive.write_marker(origin).await?;
        }
        self.timeline = file.timeline().to_owned();
        backups.progress.lock().timeline = Some(self.timeline.clone());
        Ok(Some(catalog))
    }

    /// The marker of a new timeline, unless this is a copy without a write of its own. The writer of
    /// `parent` always needs one: an undetected copy has written there, and would be restored.
    async fn fork(
        &self,
        parent: &str,
        catalog: &Catalog,
        shared: Option<u64>,
        is_copy: bool,
        opened_at: u64,
    ) -> Result<Option<Marker>> {
        let end = catalog.end_point();
        let problem = format!("another directory has written to {parent}, and this one lacks that");
        self.backups.report(Work::Check, shared.is_none().then(|| clash(problem)));
        let first_write =
            self.backups.write_after(shared.map_or(opened_at, |at| at.min(opened_at))).await?;
        if is_copy
            && first_write.is_none()
            && let Some(base) = catalog.chain_to(end).first()
        {
            self.backups.reaches(shared.map_or(0, |_| end.index));
            self.backups.progress.lock().base_time = base.name.made().unwrap_or(0);
            return Ok(None);
        }
        // The last shared write is unknown if the parent has others.
        let fork = shared.map(|_| end).unwrap_or_default();
        let begun = shared.map_or(self.backups.now(), |_| fork.time.saturating_add(1));
        Ok(Some(Marker {
            timeline: hex(&related_id(parent)?),
            reason: Reason::Copy,
            other: parent.to_owned(),
            index: fork.index,
            supersedes: fork.time,
            time: first_write.and_then(|(_, time)| time).unwrap_or(begun),
        }))
    }

    async fn save(&self, file: &TimelineFile) -> Result<()> {
        let replica = self.backups.replica.clone();
        let text = file.to_string();
        self.backups
            .run_blocking(move || replica.identity.save_file(TimelineFile::NAME, &text, true))
            .await
    }
}
