//! [`Shipper`]: uploads bases and log segments while this node leads.
//!
//! After an election or a failure the leader **resyncs**: it lists the store and then confirms its
//! leadership, which proves that no later leader listed it first. It continues from the end of the
//! store if its log contains that point, and otherwise uploads a new base. Only applied entries are
//! uploaded.
//!
//! A rotation of the key also causes a resync, and a new base. Segments with the new key continue the
//! old base meanwhile, so that the latest writes can always be restored.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::events::{Event, EventKind};
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::check::{Check, Verdict};
use super::prune::Pruner;
use super::service::{BackupService, Destination, Retries, STORE_WAIT, Work, task_failed};
use super::sharing;
use super::writer::{BackupWriter, ChosenKey};
use quorumlite_archive::{Archive, Backups, Kind, Name, Point, StoredKey};
use quorumlite_base::random::random_u64;

/// The longest interval between checks for leadership and for a due base.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// For this long after it led, a closing member continues from its own tip without a listing.
const TIP_LIFETIME: Duration = Duration::from_secs(10);

/// A base being uploaded.
struct Upload {
    name: Name,
    cancel: Cancel,
    task: JoinHandle<Result<()>>,
}

/// The state of the backup task.
pub(super) struct Shipper {
    writer: BackupWriter,
    /// The end of the archived log, if this node can continue from it.
    tip: Option<Point>,
    /// Whether a base that leads there is in the store.
    has_base: bool,
    /// The last base, unless a new one is needed at once.
    base: Option<Name>,
    upload: Option<Upload>,
    pruner: Pruner,
    /// The applied index when the node opened.
    opened_at: u64,
    last_led: Instant,
    logs: Retries,
    bases: Retries,
}

impl Shipper {
    pub(super) fn new(
        backups: Arc<BackupService>,
        archive: Arc<Archive>,
        options: Arc<Backups>,
        opened_at: u64,
    ) -> Shipper {
        Shipper {
            writer: BackupWriter {
                timeline: backups.timeline(),
                backups,
                archive,
                options,
                key: ChosenKey::default(),
                term: 0,
                epoch: 0,
            },
            tip: None,
            has_base: false,
            base: None,
            upload: None,
            pruner: Pruner::default(),
            opened_at,
            last_led: env::now(),
            logs: Retries::new(Work::Log),
            bases: Retries::new(Work::Base),
        }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self) {
        let backups = self.writer.backups.clone();
        let mut rotation = None;
        // Check only for failure: a closing node still makes a final upload.
        while backups.consensus.failure().is_none() {
            // A rotation may solve the problem that this node is waiting out.
            let latest = backups.consensus.system_database().key_rotation();
            if std::mem::replace(&mut rotation, latest) != rotation {
                self.logs.until = env::now();
            }
            let is_last = backups.closing.ended();
            if !backups.consensus.leadership.is_leader() {
                backups.consensus.export.keep_log_from(None);
                self.logs.succeeded(&backups);
                self.bases.succeeded(&backups);
                backups.report(Work::Check, None);
                backups.report(Work::Rotation, None);
            } else if is_last || env::now() >= self.logs.until {
                let led = backups.cancel.unless(self.lead()).await;
                if let Some(upload) = self.upload.take() {
                    upload.cancel.close();
                    self.base = None;
                }
                self.pruner = Pruner::default();
                match led {
                    Ok(true) => break,
                    Ok(false) => continue,
                    Err(e) => self.logs.failed(&backups, &e),
                }
            } else {
                // The lag grows between attempts too. The next one reports any error.
                _ = backups.note_unarchived().await;
            }
            let lacks_key = backups.progress.lock().lacks_key;
            if lacks_key
                && backups.consensus.leadership.is_leader()
                && let Err(error) = backups.cancel.unless(backups.mark_missing()).await
            {
                tracing::debug!(%error, "cannot mark the backups as incomplete");
            }
            if is_last {
                break;
            }
            self.pause(POLL_INTERVAL).await;
        }
        if backups.consensus.failure().is_some() {
            return;
        }
        let has_just_led = self.writer.epoch != 0 && env::since(self.last_led) < TIP_LIFETIME;
        if !backups.is_standalone() {
            let flushed = self.writer.flush(self.tip.filter(|_| has_just_led && self.has_base));
            if let Err(error) = backups.cancel.unless(flushed).await {
                tracing::warn!(%error, "the node closed before it could back up its last writes");
            }
        }
        if has_just_led {
            let claimed = backups.cancel.unless(self.writer.claim_at_close());
            if !matches!(env::timeout(STORE_WAIT, claimed).await, Ok(Ok(()))) {
                tracing::debug!("cannot look for restored copies in the backups");
            }
        }
    }

    /// Uploads until a resync is needed. Returns true if the node is closing.
    async fn lead(&mut self) -> Result<bool> {
        let backups = self.writer.backups.clone();
        let options = self.writer.options.clone();
        backups.note_unarchived().await?;
        // A resync needs a quorum, which a closing cluster may have lost.
        let is_standalone = backups.is_standalone();
        let limit = if is_standalone { &backups.cancel } else { &backups.closing };
        let was_closing = backups.closing.ended();
        let applied = backups.consensus.system_database().applied_index();
        match limit.unless(self.resync()).await {
            Ok(true) => {}
            Ok(false) => {
                self.logs.succeeded(&backups);
                let mut index = backups.consensus.apply.applied();
                let changed = async { Ok(index.wait_for(|index| *index > applied).await.is_ok()) };
                _ = env::timeout(Check::interval(&options), backups.closing.unless(changed)).await;
                return Ok(was_closing);
            }
            Err(_) if limit.ended() => return Ok(true),
            Err(e) => return Err(e),
        }
        let mut shipped = None::<Instant>;
        let mut check = Check::default();
        let pause = if options.is_continuous() { options.continuous } else { POLL_INTERVAL };
        let pause = pause.min(options.interval).min(POLL_INTERVAL);
        while self.writer.is_current() {
            self.last_led = env::now();
            backups.note_unarchived().await?;
            self.writer.check_sound()?;
            backups.report(Work::Rotation, self.writer.unfinished_rotation());
            let is_last = backups.closing.ended();
            if is_last && self.has_lost_bases().await {
                let message = "the full backups are missing from the store";
                self.start_over(Error::new(ErrorCode::BackupFailed, message));
            }
            if self.upload.is_none() && env::now() >= self.bases.until && self.is_due().await? {
                self.begin_base().await?;
            }
            let is_time = shipped.is_none_or(|at| env::since(at) >= options.continuous);
            if is_last || (is_time && env::now() >= self.logs.until) {
                shipped = Some(env::now());
                match self.ship(backups.consensus.system_database().applied_index()).await {
                    Ok(()) => self.logs.succeeded(&backups),
                    // Do not abort a running base upload because a segment failed.
                    Err(e) if self.upload.is_some() => self.logs.failed(&backups, &e),
                    Err(e) => return Err(e),
                }
            }
            if is_last {
                self.end_base().await;
                if let Err(e) = self.pruner.finish().await {
                    self.bases.failed(&backups, &e);
                }
                return Ok(true);
            }
            self.pause(pause).await;
            if self.upload.as_ref().is_some_and(|upload| upload.task.is_finished()) {
                self.end_base().await;
            }
            if let Err(e) = self.pruner.poll().await {
                self.bases.failed(&backups, &e);
            }
            // Members share the cluster's folder.
            if self.writer.timeline != backups.replica.identity.cluster_hex()
                && !backups.is_standalone()
            {
                break;
            }
            if self.upload.is_none() {
                match check.poll(&self.writer, self.base.as_ref(), self.restorable()).await {
                    Ok(Verdict::Continue) => {}
                    Ok(Verdict::Resync) => break,
                    Err(damage) => self.start_over(damage),
                }
            }
        }
        Ok(false)
    }

    /// The point up to which this node believes that the store can restore.
    fn restorable(&self) -> Option<Point> {
        if self.writer.options.is_continuous() {
            self.tip.filter(|_| self.has_base)
        } else {
            self.base.as_ref().map(|base| base.to)
        }
    }

    /// Whether the store has been emptied or moved since the last check.
    async fn has_lost_bases(&self) -> bool {
        if self.base.is_none() || self.upload.is_some() {
            return false;
        }
        let listed = env::timeout(STORE_WAIT, self.writer.archive.bases(&self.writer.timeline));
        matches!(listed.await, Ok(Ok(catalog)) if catalog.describe().is_empty())
    }

    /// Reports `problem` until a new base is stored.
    fn start_over(&mut self, problem: Error) {
        self.tip = None;
        self.base = None;
        self.has_base = false;
        self.writer.backups.reaches(0);
        self.writer
            .backups
            .report(Work::Base, Some(problem.context("a new full backup will be made")));
    }

    async fn pause(&self, time: Duration) {
        let sleep = async {
            env::sleep(time).await;
            Ok(())
        };
        _ = self.writer.backups.closing.unless(sleep).await;
    }

    /// Returns false for a copied directory that has nothing of its own to upload.
    async fn resync(&mut self) -> Result<bool> {
        let BackupWriter { backups, archive, options, .. } = self.writer.clone();
        if options.is_continuous() {
            backups.consensus.export.keep_log_from(Some(0));
        }
        let before = (self.writer.term, self.writer.timeline.clone());
        self.writer.check_sound()?;
        let mut writer =
            BackupWriter { term: backups.consensus.leadership.term(), ..self.writer.clone() };
        let Some(catalog) = writer.enter_timeline(self.opened_at).await? else { return Ok(false) };
        self.writer = BackupWriter { epoch: catalog.next_epoch(), ..writer };
        // Another leader may have pruned what this node uploaded.
        if before != (self.writer.term, self.writer.timeline.clone()) {
            self.base = None;
            self.has_base = false;
        }
        let expected = self.restorable();
        let latest = expected.map_or_else(|| catalog.latest(), |end| catalog.chain_to(end));
        if catalog.has_gap() || (expected.is_some() && latest.is_empty()) {
            let message = "a part of the latest backup is missing from the store";
            self.start_over(Error::new(ErrorCode::BackupFailed, message));
            return Ok(true);
        }
        let mut base = None;
        let mut tip = None;
        if let (Some(first), Some(last)) = (latest.first(), latest.last())
            && let Some(StoredKey::Known(key)) = archive.key_of(first).await?
        {
            let end = last.name.to;
            backups.progress.lock().base_time = first.name.made().unwrap_or(0);
            let is_ours = self.tip == Some(end) || self.writer.point(end.index).await? == Some(end);
            if is_ours {
                backups.reaches(end.index);
            }
            tip = (is_ours && options.is_continuous()).then_some(end);
            let is_usable = (is_ours || !options.is_continuous())
                && self.writer.is_since_rotation(&first.name, key.as_deref());
            base = is_usable.then(|| first.name.clone());
        }
        self.base = base;
        self.tip = tip;
        self.has_base = tip.is_some();
        Ok(true)
    }

    async fn is_due(&self) -> Result<bool> {
        let BackupWriter { backups, options, .. } = &self.writer;
        let Some(base) = &self.base else { return Ok(true) };
        // The absolute difference also handles a base dated in the future.
        let age = Duration::from_micros(backups.now().abs_diff(base.made().unwrap_or(0)));
        if age < options.interval || !options.only_if_changed {
            return Ok(age >= options.interval);
        }
        let applied = backups.consensus.system_database().applied_index();
        let now = match self.tip {
            Some(tip) => Some(tip),
            None if applied == base.to.index => Some(base.to),
            None => self.writer.point(applied).await?,
        };
        // Elections and membership changes alter nothing that is restored.
        match now {
            Some(now) if now.time == base.to.time => Ok(false),
            None if applied > base.to.index => {
                Ok(backups.write_after(base.to.index).await?.is_some())
            }
            _ => Ok(true),
        }
    }

    /// Sends the log up to `last`, which is applied.
    async fn ship(&mut self, last: u64) -> Result<()> {
        while let Some(from) = self.tip.filter(|tip| tip.index < last) {
            let (to, entries) = self.writer.read_segment(from, last).await?;
            // A follower that received a snapshot may have uncommitted entries in its log.
            if !self.writer.is_current() {
                return Ok(());
            }
            if entries.is_empty() {
                tracing::warn!(
                    first = from.index + 1,
                    "the log was purged before it was backed up: a full backup will be made"
                );
                self.tip = None;
                self.base = None;
                self.has_base = false;
                break;
            }
            // A later build may not support the entries of an earlier feature version.
            let needs_base = entries.iter().any(|entry| entry.sets_version());
            let backups = &self.writer.backups;
            let name = self.writer.name(Kind::Segment { from, is_early: !self.has_base }, to);
            self.writer.write_segment(&name, entries).await?;
            self.tip = Some(to);
            self.base.take_if(|_| needs_base);
            backups.consensus.export.keep_log_from(Some(to.index));
            if self.has_base {
                backups.reaches(to.index);
            }
        }
        Ok(())
    }

    /// Copies the database, ends a segment at the copy's index, and starts the upload.
    async fn begin_base(&mut self) -> Result<()> {
        let backups = self.writer.backups.clone();
        let cancel = Cancel::child([&backups.cancel]);
        if self.writer.options.is_continuous() && self.tip.is_none() {
            backups
                .consensus
                .export
                .keep_log_from(Some(backups.consensus.system_database().applied_index()));
        }
        // No segment is uploaded during the copy, which may take long.
        self.ship(backups.consensus.system_database().applied_index()).await?;
        let (copy, index) = match self.writer.copy(&cancel).await {
            Ok(copied) => copied,
            Err(e) => {
                self.bases.failed(&backups, &e);
                return Ok(());
            }
        };
        let made = backups.now();
        self.ship(index).await?;
        let to = match self.tip.filter(|tip| tip.index == index) {
            Some(tip) => tip,
            None => {
                // If the log is purged, use a random point that no segment leads to.
                let unknown = Point { index, mark: random_u64()?, time: made };
                let to = self.writer.point(index).await?.unwrap_or(unknown);
                self.tip = self.writer.options.is_continuous().then_some(to);
                self.has_base = false;
                to
            }
        };
        let name = self.writer.name(Kind::Base { made }, to);
        let writer = self.writer.clone();
        let base = name.clone();
        let ends = cancel.clone();
        // A deposed leader must not overwrite a newer base.
        let upload = async move { writer.upload(&base, copy, &ends, writer.confirm()).await };
        let task = env::spawn_tracked(&backups.tasks, upload.in_current_span());
        self.base = Some(name.clone());
        self.upload = Some(Upload { name, cancel, task });
        Ok(())
    }

    /// Waits for the running base upload, if any, and has expired backups deleted.
    async fn end_base(&mut self) {
        let Some(upload) = &mut self.upload else { return };
        let uploaded = (&mut upload.task).await.unwrap_or_else(|_| Err(task_failed()));
        let name = upload.name.clone();
        let backups = self.writer.backups.clone();
        self.upload = None;
        if let Err(e) = uploaded {
            self.base = None;
            self.tip.take_if(|_| !self.has_base);
            return self.bases.failed(&backups, &e);
        }
        self.has_base = self.tip.is_some();
        backups.progress.lock().base_time = name.made().unwrap_or(0);
        backups.reaches(self.tip.unwrap_or(name.to).index);
        let message = format!("the database at log index {} is backed up as {name}", name.to.index);
        tracing::info!(index = name.to.index, %name, "the database is backed up");
        backups.events.send(
            Event::new(EventKind::BackupMade, message)
                .about(backups.replica.node_id())
                .at(name.to.index),
        );
        self.bases.succeeded(&backups);
        self.pruner.request(&self.writer, name.to.index);
    }
}

/// Starts the task of one node; it ends with [`BackupService::stop`].
pub(crate) fn start(backups: &Arc<BackupService>, prepared: Option<Destination>) {
    let Some((archive, options)) = prepared else { return };
    let backups = backups.clone();
    let opened_at = backups.consensus.system_database().applied_index();
    *backups.destination.lock() = Some((archive.clone(), options.clone()));
    if backups.replica.server.is_some() {
        sharing::start(&backups, Check::interval(&options));
    }
    let tasks = backups.tasks.clone();
    let task = async move {
        let mut panics = Retries::new(Work::Log);
        // A panic in the store's client must not stop backups silently.
        loop {
            let shipper =
                Shipper::new(backups.clone(), archive.clone(), options.clone(), opened_at);
            if env::spawn_tracked(&backups.tasks, shipper.run().in_current_span()).await.is_ok() {
                return;
            }
            panics.failed(&backups, &task_failed());
            let pause = async {
                env::sleep_until(panics.until).await;
                Ok(())
            };
            if backups.closing.unless(pause).await.is_err() {
                return;
            }
        }
    };
    env::spawn_tracked(&tasks, task.in_current_span());
}
