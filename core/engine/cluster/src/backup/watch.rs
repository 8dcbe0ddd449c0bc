//! Tracks the backups on a member that does not upload them, so that it knows their age when no
//! leader reports it.
//!
//! After each poll of the members, it takes the leader's report. Without one, it lists the store,
//! or asks the members that can. While the leader lacks the option `backups`, it also marks the
//! first missing write in the store, where a restore finds it.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use tracing::Instrument;

use super::check::Check;
use super::service::{BackupService, Destination};

#[derive(Default)]
struct Watch {
    /// When the store was last listed, unless a leader has reported since.
    listed: Option<Instant>,
}

impl Watch {
    async fn update(&mut self, backups: &BackupService) -> Result<()> {
        if is_uploading(backups) || !backups.are_expected() {
            self.listed = None;
            return Ok(());
        }
        if let Some(report) = backups.leader_report() {
            self.listed = None;
            adopt(backups, report.index, report.base_time);
            return Ok(());
        }
        let Some(destination) = backups.destination.lock().clone() else {
            let answers =
                backups.peers.health().into_iter().filter(|(id, _)| backups.has_option(id));
            let reports = answers.filter_map(|(_, answer)| answer?.backups);
            if let Some(best) = reports.max_by_key(|report| report.index).filter(|r| r.index > 0) {
                adopt(backups, best.index, best.base_time);
            }
            return backups.note_unarchived().await;
        };
        let listed = self.list(backups, &destination).await;
        backups.note_unarchived().await.and(listed)?;
        if backups.leader_without_option().is_some() {
            backups.mark_missing().await?;
        }
        Ok(())
    }

    /// Lists the store as often as a leader would.
    async fn list(
        &mut self,
        backups: &BackupService,
        (archive, options): &Destination,
    ) -> Result<()> {
        if self.listed.is_some_and(|at| env::since(at) < Check::interval(options)) {
            return Ok(());
        }
        let catalog = archive.recent(&backups.timeline(), None).await?;
        let mut progress = backups.progress.lock();
        if !is_uploading(backups) {
            progress.set_from(&catalog);
        }
        self.listed = Some(env::now());
        Ok(())
    }
}

fn is_uploading(backups: &BackupService) -> bool {
    backups.consensus.leadership.is_leader() && backups.has_option(backups.replica.node_id())
}

fn adopt(backups: &BackupService, index: u64, base_time: u64) {
    // Check under the lock, so that this never overwrites the progress of a newly elected leader.
    let mut progress = backups.progress.lock();
    if !is_uploading(backups) {
        progress.base_time = base_time;
        progress.reaches(index);
    }
}

/// Follows the polls until the node closes.
pub(crate) fn start(backups: &Arc<BackupService>) {
    let weak = Arc::downgrade(backups);
    let mut polled = backups.peers.polled.subscribe();
    let task = async move {
        let mut watch = Watch::default();
        while polled.changed().await.is_ok() {
            let Some(backups) = weak.upgrade().filter(|b| !b.closing.ended()) else { return };
            if let Err(error) = backups.closing.unless(watch.update(&backups)).await {
                tracing::debug!(%error, "cannot check the age of the backups");
            }
        }
    };
    env::spawn(task.in_current_span());
}
