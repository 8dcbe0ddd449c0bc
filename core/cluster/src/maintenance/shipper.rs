//! [`Shipper`]: uploads bases and log segments while this node leads.
//!
//! After an election or a failure the leader **resyncs**: it lists the store and then confirms its
//! leadership, which proves that no later leader listed it first. It continues from the end of the
//! store if its log contains that point, and otherwise uploads a new base. Only applied entries are
//! uploaded, because only then is it known whether they were voided.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::events::{Event, EventKind};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use quorumlite_sqlite::check_copy;
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::backups::{Backoff, BackupService, Work};
use crate::archive::{Archive, Backups, Kind, Name, Point};
use crate::random::random_u64;

/// The maximum size of a segment, unless one entry is larger.
const SEGMENT: usize = 4 << 20;
/// The longest interval between checks for leadership and for a due base.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest interval of routine resyncs, which detect deleted objects.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Also check that the base exists after this many segment intervals.
const SEGMENTS_PER_CHECK: u32 = 60;
/// How long a base waits for open transactions, which copying would abort.
const MAX_BASE_DELAY: Duration = Duration::from_secs(60);
/// How long it may take to make sure that this node leads.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);

/// The context of a leader's uploads between two resyncs.
#[derive(Clone)]
struct LeaderTerm {
    backups: Arc<BackupService>,
    archive: Arc<Archive>,
    options: Arc<Backups>,
    term: u64,
    epoch: u64,
}

/// A base being uploaded.
struct Upload {
    name: Name,
    cancel: Cancel,
    task: JoinHandle<Result<()>>,
}

/// The state of the backup task.
pub(super) struct Shipper {
    leader: LeaderTerm,
    /// The end of the archived log, if this node can continue from it.
    tip: Option<Point>,
    /// Whether a base that leads there is in the store.
    has_base: bool,
    /// The last base, unless a new one is needed at once.
    base: Option<Name>,
    upload: Option<Upload>,
    logs: Backoff,
    bases: Backoff,
}

impl Shipper {
    pub(super) fn new(
        backups: Arc<BackupService>,
        archive: Arc<Archive>,
        options: Arc<Backups>,
    ) -> Shipper {
        Shipper {
            leader: LeaderTerm { backups, archive, options, term: 0, epoch: 0 },
            tip: None,
            has_base: false,
            base: None,
            upload: None,
            logs: Backoff::new(Work::Log),
            bases: Backoff::new(Work::Base),
        }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self) {
        let backups = self.leader.backups.clone();
        // Check only for failure: a closing node still makes a final upload.
        while backups.consensus.failure().is_none() {
            let is_last = backups.closing.ended();
            if !backups.consensus.leadership.is_leader() {
                backups.consensus.export.keep_log_from(None);
                self.logs.succeeded(&backups);
                self.bases.succeeded(&backups);
            } else if is_last || env::now() >= self.logs.until {
                let led = backups.cancel.unless(self.lead()).await;
                if let Some(upload) = self.upload.take() {
                    upload.cancel.close();
                }
                match led {
                    Ok(true) => return,
                    Ok(false) => continue,
                    Err(e) => self.logs.failed(&backups, &e),
                }
            }
            if is_last {
                return;
            }
            self.pause(POLL_INTERVAL).await;
        }
    }

    /// Uploads until the next resync is due. Returns true if the node is closing.
    async fn lead(&mut self) -> Result<bool> {
        let (backups, options) = (self.leader.backups.clone(), self.leader.options.clone());
        self.resync().await?;
        let (resynced, mut shipped) = (env::now(), None::<Instant>);
        let (mut checked, mut due) = (resynced, None::<Instant>);
        let pause = if options.is_continuous() { options.continuous } else { POLL_INTERVAL };
        let check_interval =
            if options.is_continuous() { pause * SEGMENTS_PER_CHECK } else { RESYNC_INTERVAL };
        let pause = pause.min(options.interval).min(POLL_INTERVAL);
        while self.leader.is_current() {
            let is_last = backups.closing.ended();
            if self.upload.is_none() && env::now() >= self.bases.until && self.is_due().await? {
                let is_late = env::since(*due.get_or_insert_with(env::now)) >= MAX_BASE_DELAY;
                if is_last || is_late || !backups.consensus.database().readers().has_long_reads() {
                    due = None;
                    self.begin_base().await?;
                }
            }
            let is_time = shipped.is_none_or(|at| env::since(at) >= options.continuous);
            if is_last || (is_time && env::now() >= self.logs.until) {
                shipped = Some(env::now());
                match self.ship(backups.consensus.database().applied_index()).await {
                    Ok(()) => self.logs.succeeded(&backups),
                    // Do not abort a running base upload because a segment failed.
                    Err(e) if self.upload.is_some() => self.logs.failed(&backups, &e),
                    Err(e) => return Err(e),
                }
            }
            if is_last {
                self.end_base().await;
                return Ok(true);
            }
            self.pause(pause).await;
            if self.upload.as_ref().is_some_and(|upload| upload.task.is_finished()) {
                self.end_base().await;
            }
            if self.upload.is_none()
                && env::since(resynced) >= options.interval.max(RESYNC_INTERVAL)
            {
                break;
            }
            // Without its base the log restores nothing.
            if let Some(base) = self.base.as_ref().filter(|_| self.upload.is_none())
                && env::since(checked) >= check_interval.min(RESYNC_INTERVAL)
            {
                checked = env::now();
                if !self.leader.archive.has(base).await {
                    break;
                }
            }
        }
        Ok(false)
    }

    async fn pause(&self, time: Duration) {
        let sleep = async {
            env::sleep(time).await;
            Ok(())
        };
        _ = self.leader.backups.closing.unless(sleep).await;
    }

    async fn resync(&mut self) -> Result<()> {
        let LeaderTerm { backups, archive, options, .. } = self.leader.clone();
        if options.is_continuous() {
            backups.consensus.export.keep_log_from(Some(0));
        }
        self.leader.term = backups.consensus.leadership.term();
        let catalog = archive.catalog(&backups.replica.identity.cluster_hex()).await?;
        self.leader.confirm().await?;
        self.leader.epoch = catalog.next_epoch();
        let latest = catalog.latest();
        let (mut base, mut tip) = (None, None);
        if let (Some(first), Some(last)) = (latest.first(), latest.last())
            && archive.is_compatible(first).await?
        {
            let end = last.name.to;
            let is_ours = self.tip == Some(end) || self.leader.point(end.index).await? == Some(end);
            if is_ours {
                backups.reaches(end.index);
            }
            tip = (is_ours && options.is_continuous()).then_some(end);
            base = (is_ours || !options.is_continuous()).then(|| first.name.clone());
        }
        (self.base, self.tip, self.has_base) = (base, tip, tip.is_some());
        Ok(())
    }

    async fn is_due(&self) -> Result<bool> {
        let LeaderTerm { backups, options, .. } = &self.leader;
        let Some(base) = &self.base else { return Ok(true) };
        // The absolute difference also handles a base dated in the future.
        let age = Duration::from_micros(self.leader.now().abs_diff(base.made().unwrap_or(0)));
        if age < options.interval || !options.only_if_changed {
            return Ok(age >= options.interval);
        }
        let applied = backups.consensus.database().applied_index();
        let now = match self.tip {
            Some(tip) => Some(tip),
            None if applied == base.to.index => Some(base.to),
            None => self.leader.point(applied).await?,
        };
        // Elections and changes of the members change nothing that is restored.
        Ok(now.is_none_or(|now| now.time != base.to.time))
    }

    /// Sends the log up to `last`, which is applied.
    async fn ship(&mut self, last: u64) -> Result<()> {
        while let Some(from) = self.tip.filter(|tip| tip.index < last) {
            let (backups, first) = (self.leader.backups.clone(), from.index + 1);
            let read = self.leader.run_blocking(move || {
                let entries = backups.consensus.export.to_ship(first, last, SEGMENT)?;
                Ok((from.after(&entries), entries))
            });
            let (to, entries) = read.await?;
            // A follower that received a snapshot may have uncommitted entries in its log.
            if !self.leader.is_current() {
                return Ok(());
            }
            if entries.is_empty() {
                tracing::warn!(
                    first,
                    "the log was purged before it was backed up: a full backup follows"
                );
                (self.tip, self.base, self.has_base) = (None, None, false);
                break;
            }
            // A forced void can cancel an entry that an earlier leader already uploaded as applied.
            let voids = entries.iter().any(|entry| entry.voids());
            let LeaderTerm { backups, archive, options, .. } = &self.leader;
            let name = self.leader.name(Kind::Segment { from, is_early: !self.has_base }, to);
            archive.write_segment(&name, entries, options).await?;
            self.tip = Some(to);
            self.base.take_if(|_| voids);
            backups.consensus.export.keep_log_from(Some(to.index));
            if self.has_base {
                backups.reaches(to.index);
            }
        }
        Ok(())
    }

    /// Copies the database, ends a segment at the copy's index, and starts the upload.
    async fn begin_base(&mut self) -> Result<()> {
        let backups = self.leader.backups.clone();
        let cancel = Cancel::child([&backups.cancel]);
        if self.leader.options.is_continuous() && self.tip.is_none() {
            backups
                .consensus
                .export
                .keep_log_from(Some(backups.consensus.database().applied_index()));
        }
        let (copy, index) = match self.leader.copy(&cancel).await {
            Ok(copied) => copied,
            Err(e) => {
                self.bases.failed(&backups, &e);
                return Ok(());
            }
        };
        let made = self.leader.now();
        self.ship(index).await?;
        let to = match self.tip.filter(|tip| tip.index == index) {
            Some(tip) => tip,
            None => {
                // If the log is purged, use a random point that no segment leads to.
                let unknown = Point { index, mark: random_u64()?, time: made };
                let to = self.leader.point(index).await?.unwrap_or(unknown);
                self.tip = self.leader.options.is_continuous().then_some(to);
                self.has_base = false;
                to
            }
        };
        let name = self.leader.name(Kind::Base { made }, to);
        let upload = self.leader.clone().upload(name.clone(), copy, cancel.clone());
        let task = env::spawn_tracked(&backups.tasks, upload.in_current_span());
        self.base = Some(name.clone());
        self.upload = Some(Upload { name, cancel, task });
        Ok(())
    }

    /// Waits for the running base upload, if any, and deletes expired backups.
    async fn end_base(&mut self) {
        let Some(upload) = &mut self.upload else { return };
        let uploaded = (&mut upload.task).await.unwrap_or_else(|_| Err(task_failed()));
        let (name, backups) = (upload.name.clone(), self.leader.backups.clone());
        self.upload = None;
        if let Err(e) = uploaded {
            self.base = None;
            self.tip.take_if(|_| !self.has_base);
            return self.bases.failed(&backups, &e);
        }
        self.has_base = self.tip.is_some();
        backups.reaches(self.tip.unwrap_or(name.to).index);
        let message = format!("the database at log index {} is backed up as {name}", name.to.index);
        tracing::info!(index = name.to.index, %name, "the database is backed up");
        backups.events.send(
            Event::new(EventKind::BackupMade, message)
                .about(backups.replica.node_id())
                .at(name.to.index),
        );
        match self.leader.prune().await {
            Ok(()) => self.bases.succeeded(&backups),
            Err(e) => self.bases.failed(&backups, &e),
        }
    }
}

impl LeaderTerm {
    fn is_current(&self) -> bool {
        let consensus = &self.backups.consensus;
        consensus.leadership.is_leader()
            && consensus.leadership.term() == self.term
            && consensus.failure().is_none()
    }

    /// Confirms that this node still leads in this term and has applied everything that earlier
    /// leaders uploaded.
    async fn confirm(&self) -> Result<()> {
        let consensus = &self.backups.consensus;
        let confirmed = env::timeout(CONFIRM_TIMEOUT, async {
            let index = consensus.reads.read_index().await?;
            let applied =
                consensus.apply.applied().wait_for(|applied| *applied >= index).await.is_ok();
            Ok::<_, Error>(applied && self.is_current())
        });
        if confirmed.await.unwrap_or(Ok(false))? {
            return Ok(());
        }
        let message = "this node does not lead any more, or has not applied what is committed";
        Err(Error::new(ErrorKind::Unavailable, "BACKUP_FAILED", message))
    }

    fn now(&self) -> u64 {
        let recorded = self.backups.consensus.database().applied().timestamp_us;
        self.backups.consensus.clock().stamp_us(recorded).max(0).cast_unsigned()
    }

    fn name(&self, kind: Kind, to: Point) -> Name {
        Name { cluster: self.backups.replica.identity.cluster_hex(), epoch: self.epoch, kind, to }
    }

    /// Runs `work` on the blocking pool. Shutdown waits for it even if this future is dropped.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let kept = self.backups.tasks.token();
        let done = blocking::run(move || (work(), kept)).await;
        done.map_or_else(|_| Err(task_failed()), |(done, _)| done)
    }

    /// The point at `index`, or `None` if that entry is unapplied or purged.
    async fn point(&self, index: u64) -> Result<Option<Point>> {
        let backups = self.backups.clone();
        self.run_blocking(move || {
            if index > backups.consensus.database().applied_index() {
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

    async fn copy(&self, cancel: &Cancel) -> Result<(TempCopy, u64)> {
        let folder =
            self.backups.replica.identity.staging_dir()?.join(format!("{:016x}", random_u64()?));
        let (database, cancel) = (self.backups.consensus.database().clone(), cancel.clone());
        self.run_blocking(move || {
            files::create_dir_all(&folder).map_err(|e| backup_failed("create", &folder, e))?;
            let copy = TempCopy(folder);
            let index = database.copy_replica_to(&copy.file(), &cancel)?;
            Ok((copy, index))
        })
        .await
    }

    async fn upload(self, name: Name, copy: TempCopy, cancel: Cancel) -> Result<()> {
        let (file, ends) = (copy.file(), cancel.clone());
        let uploaded = async {
            self.run_blocking(move || check_copy(&file, &ends)).await?;
            // A deposed leader must not overwrite a newer base.
            self.archive
                .write_base(&name, &copy.file(), &self.options, &cancel, self.confirm())
                .await
        };
        let uploaded = uploaded.await;
        let removed = self.run_blocking(move || {
            drop(copy);
            Ok(())
        });
        removed.await.and(uploaded)
    }

    async fn prune(&self) -> Result<()> {
        // Keep objects written before `timestamped` was turned off.
        if !self.options.timestamped {
            return Ok(());
        }
        let catalog = self.archive.catalog(&self.backups.replica.identity.cluster_hex()).await?;
        let surplus = catalog.surplus(self.options.keep as usize);
        if surplus.is_empty() {
            return Ok(());
        }
        // A newer leader may depend on objects that this node considers expired.
        self.confirm().await?;
        self.archive.remove(&surplus).await
    }
}

/// A copy of the database, deleted on drop.
struct TempCopy(PathBuf);

impl TempCopy {
    fn file(&self) -> PathBuf {
        self.0.join("base")
    }
}

impl Drop for TempCopy {
    fn drop(&mut self) {
        if let Err(e) = files::remove_dir_all(&self.0) {
            tracing::warn!(path = %self.0.display(), error = %e, "cannot remove a temporary backup copy");
        }
    }
}

/// Omits the panic message, which may contain secrets.
pub(super) fn task_failed() -> Error {
    let message =
        "a backup task failed unexpectedly: check the credentials and the options of the store";
    Error::new(ErrorKind::Unavailable, "BACKUP_FAILED", message)
}

/// Starts the task of one node; it ends with [`BackupService::stop`].
pub(crate) fn start(backups: &Arc<BackupService>, prepared: Option<(Archive, Backups)>) {
    let Some((archive, options)) = prepared else { return };
    let (backups, archive, options) = (backups.clone(), Arc::new(archive), Arc::new(options));
    *backups.archive.lock() = Some(archive.clone());
    let tasks = backups.tasks.clone();
    let task = async move {
        let mut panics = Backoff::new(Work::Log);
        // A panic in the store's client must not stop backups silently.
        loop {
            let shipper = Shipper::new(backups.clone(), archive.clone(), options.clone());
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
