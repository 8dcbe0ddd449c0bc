//! [`Check`]: verifies that the object store can restore what the leader has uploaded. It runs in
//! its own task, so a long listing or download does not delay the uploads of the log.
//!
//! [`quorumlite_archive`] defines timelines, bases, segments and markers. If an object is missing,
//! the [shipper](super::shipper) **resyncs**: it lists the store again to find where to continue.

use std::time::{Duration, Instant};

use quorumlite_archive::{Backups, Name, Point};
use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::service::{Work, task_failed};
use super::sharing;
use super::writer::{BackupWriter, clash};

/// The time between checks is this many times that between two uploads of the log, up to
/// [`MAX_INTERVAL`].
const SEGMENTS_PER_CHECK: u32 = 60;
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// What the shipper must do after a check.
pub(super) enum Verdict {
    Continue,
    /// The store is not as the shipper believes.
    Resync,
}

/// The checks between two resyncs. The first one starts at once.
#[derive(Default)]
pub(super) struct Check {
    /// The task of the current [`check`], and the guard that cancels it.
    running: Option<(JoinHandle<Result<Verdict>>, CancelOnDrop)>,
    /// The last base when the running check began.
    base: Option<Name>,
    /// When the last check was found to have finished.
    ended: Option<Instant>,
}

impl Check {
    pub(super) fn interval(options: &Backups) -> Duration {
        if options.is_continuous() {
            MAX_INTERVAL.min(options.continuous * SEGMENTS_PER_CHECK)
        } else {
            MAX_INTERVAL
        }
    }

    /// Starts a check of the backups up to `end` if one is due, without waiting for it. `base` is
    /// the last base that was uploaded.
    ///
    /// # Errors
    /// A finished check found a damaged object.
    pub(super) async fn poll(
        &mut self,
        writer: &BackupWriter,
        base: Option<&Name>,
        end: Option<Point>,
    ) -> Result<Verdict> {
        let backups = &writer.backups;
        if let Some((task, _cancel)) = self.running.take_if(|(task, _)| task.is_finished()) {
            self.ended = Some(env::now());
            match task.await.unwrap_or_else(|_| Err(task_failed())) {
                // A newer base has replaced the objects that were checked.
                _ if self.base.as_ref() != base => {}
                Err(e) if e.kind() != ErrorKind::Corruption => backups.report(Work::Check, Some(e)),
                outcome => return outcome,
            }
        }
        let interval = Check::interval(&writer.options);
        if self.running.is_none() && self.ended.is_none_or(|at| env::since(at) >= interval) {
            let writer = writer.clone();
            let cancel = Cancel::child([&backups.cancel]);
            let on_drop = cancel.on_drop();
            let task = async move { cancel.unless(check(&writer, end)).await };
            self.running =
                Some((env::spawn_tracked(&backups.tasks, task.in_current_span()), on_drop));
            self.base = base.cloned();
        }
        Ok(Verdict::Continue)
    }
}

/// Verifies the base and the segments that lead to `end`. Calls for a resync if one of them is
/// missing, or if the timeline has a write that this standalone node lacks.
///
/// It also looks at the related timelines, and reports another directory whose backups affect a
/// restore of this one.
async fn check(writer: &BackupWriter, end: Option<Point>) -> Result<Verdict> {
    let BackupWriter { backups, archive, timeline, .. } = writer;
    let mut family = archive.recent_family(timeline, end).await?;
    let own = family.only(timeline);
    if backups.is_standalone() && writer.last_shared_write(&own).await?.is_none() {
        return Ok(Verdict::Resync);
    }
    writer.claim(&mut family).await?;
    let unshared = sharing::review_marker(backups, archive, &own).await?;
    let id = timeline.clone();
    let problem = backups.run_blocking(move || Ok(family.clash(&id))).await?;
    backups.report(Work::Check, problem.map(clash).or(unshared));
    let Some(end) = end else { return Ok(Verdict::Continue) };
    let chain = own.chain_to(end);
    if chain.is_empty() {
        return Ok(Verdict::Resync);
    }
    archive.verify(chain).await.map(|()| Verdict::Continue)
}
