//! [`Capture`]: commits the changes to the folders, on the active machine.
//!
//! An event says only which name has changed. A [`batch`] therefore examines what has that name now,
//! and publishes the results for all of its events in one commit. The application continues
//! meanwhile, so a file may have moved on by then, and the batch follows its [`trail`].
//!
//! [`watched`] relates the files on the disk to the entries, [`upload`] stages the chunks that
//! differ, and [`costs`] finds the files that delay commits.

mod batch;
mod costs;
mod deletions;
mod examine;
mod root;
mod trail;
mod upload;
mod watched;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite::tool::files::{Mount, Options};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};

use self::batch::{Batch, Work};
use self::deletions::Deletions;
pub(crate) use self::deletions::warn_of_recent_deletions;
pub(crate) use self::root::Root;
use self::watched::Watched;
use crate::above;
use crate::database::Database;
use crate::events::{Action, Events};
use crate::notices::Topic;
use crate::replica::Replica;
use crate::stat;
use crate::trash::{self, Pressure};

/// How often the roots are checked while nothing commits. No event says that a folder above one has moved.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often skipped files are tried again, and deleted ones expire.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A failure that ends sooner, such as an election, is not reported.
const QUIET_TIME: Duration = Duration::from_secs(3);
/// The size of the temporary files in the trash is checked after this many bytes of deletions.
const DELETED_BYTES_PER_CHECK: u64 = 64 << 20;
/// After this many bytes of files, the next pause of `CHECKPOINT_DELAY` is used for a checkpoint.
/// The node would otherwise make one when the WAL is full, between a file and the commit that
/// waits for it.
const BYTES_PER_CHECKPOINT: u64 = 2 << 20;
const CHECKPOINT_DELAY: Duration = Duration::from_millis(50);

pub(crate) struct Capture<'a> {
    replica: &'a mut Replica,
    events: &'a Events,
    mount: &'a Arc<Mount>,
    /// They have the fence of the instance.
    options: Options,
    roots: Vec<Root>,
    /// `None` after a failure, which may have left the tree ahead of the database.
    session: Option<Session>,
    /// When the roots and the skipped files are due.
    next_check: Instant,
    next_cleanup: Instant,
    /// How long to let events collect while no commit waits.
    pause: Duration,
    deletions: Deletions,
    /// Since the last check of the temporary files.
    deleted_bytes: u64,
    /// Since the last checkpoint.
    stored_bytes: u64,
}

struct Session {
    database: Database,
    watched: Watched,
}

impl<'a> Capture<'a> {
    pub(crate) fn new(
        replica: &'a mut Replica,
        events: &'a Events,
        mount: &'a Arc<Mount>,
        options: Options,
        roots: Vec<Root>,
    ) -> Capture<'a> {
        let now = Instant::now();
        Capture {
            replica,
            events,
            mount,
            options,
            roots,
            session: None,
            next_check: now + CHECK_INTERVAL,
            next_cleanup: now + CLEANUP_INTERVAL,
            pause: Duration::ZERO,
            deletions: Deletions::default(),
            deleted_bytes: 0,
            stored_bytes: 0,
        }
    }

    /// Watches the folders, and commits all that differs from the database. The application may
    /// start afterwards.
    pub(crate) fn start(&mut self) -> Result<()> {
        let first = || Work { is_first: true, ..Work::default() };
        let started = self.step(first(), Duration::ZERO);
        if started.as_ref().is_err_and(|error| error.code() == ErrorCode::SQLITE_FULL) {
            self.make_room()?;
            return self.step(first(), Duration::ZERO);
        }
        started
    }

    /// Replicates the changes until the events end, or until it cannot continue. Returns the reason.
    pub(crate) fn run(&mut self) -> Error {
        let mut failing_since = None;
        loop {
            let stepped = self.step(Work::default(), CHECK_INTERVAL);
            if let Err(end) = self.events.check_running() {
                return end;
            }
            let Err(error) = stepped else {
                failing_since = None;
                self.replica.notices.set_failure(None);
                continue;
            };
            let is_lost = |root: &&Root| matches!(root.find(self.events), Ok(None));
            if let Some(root) = self.roots.iter().find(is_lost).cloned() {
                _ = self.undo_removal(&root);
                return root::lost(&root.folder.given);
            }
            let error = error.context("cannot replicate the files");
            let failing_time = failing_since.get_or_insert_with(Instant::now).elapsed();
            let is_full = error.code() == ErrorCode::SQLITE_FULL;
            if is_full && self.make_room().is_ok_and(|has_made_room| has_made_room) {
                continue;
            } else if is_full {
                self.events.fail_waiters(&error);
            } else if !may_pass(&error) || failing_time > self.options.timeout {
                return error;
            }
            if is_full || failing_time > QUIET_TIME {
                self.replica.notices.set_failure(Some(error.message().to_owned()));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Waits up to `timeout` for changes, adds them to `work`, and replicates them.
    fn step(&mut self, mut work: Work, timeout: Duration) -> Result<()> {
        let mut session = match self.session.take() {
            Some(session) => {
                let wants_checkpoint = self.stored_bytes >= BYTES_PER_CHECKPOINT;
                let timeout = if wants_checkpoint { CHECKPOINT_DELAY } else { timeout };
                let timeout =
                    timeout.min(self.next_cleanup.saturating_duration_since(Instant::now()));
                work.events = self.events.wait(self.pause, timeout);
                if wants_checkpoint && work.events.is_empty() {
                    self.stored_bytes = 0;
                    // The node makes its own checkpoint later, and reports any fault.
                    _ = session.database.checkpoint();
                }
                session
            }
            None => {
                work.events = self.events.wait(Duration::ZERO, Duration::ZERO);
                work.scans_all = true;
                self.connect()?
            }
        };
        let now = Instant::now();
        work.checks_roots = now >= self.next_check;
        if work.checks_roots {
            self.next_check = now + CHECK_INTERVAL;
        }
        work.retries_skipped = now >= self.next_cleanup;
        let is_cleanup_due = work.retries_skipped;

        let Session { database, watched } = &mut session;
        let batch = Batch::new(self.replica, database, watched, self.events, &self.roots);
        let begun = stat::now();
        let summary = batch.run(work).inspect_err(|_| self.replica.unload())?;
        let refusal = watched.refusal();
        let is_refusing = refusal.is_some();
        self.events.finish(refusal);
        self.pause = summary.pause;
        self.deletions.add(&summary.deleted, begun, self.mount.places());
        self.deleted_bytes += summary.deleted.bytes;
        self.stored_bytes += summary.stored_bytes;
        self.replica.index.save();
        // A root that exists now is no longer new if the user makes the cluster forget it.
        self.roots.iter_mut().for_each(|root| root.is_new = false);

        if is_cleanup_due {
            watched.costs.expire(&self.replica.notices);
            self.replica.report_kept();
            let is_busy = self.deleted_bytes >= DELETED_BYTES_PER_CHECK;
            let pressure = if is_busy { Pressure::Churn } else { Pressure::None };
            // The trash may have the last copy of what a skipped name has replaced.
            let has_more = !is_refusing && trash::purge(database, pressure)?;
            if is_busy && !has_more {
                self.deleted_bytes = 0;
            }
            self.next_cleanup =
                Instant::now() + if has_more { RETRY_PAUSE } else { CLEANUP_INTERVAL };
        }
        self.session = Some(session);
        Ok(())
    }

    /// Opens the database, and makes the tree equal to it.
    fn connect(&mut self) -> Result<Session> {
        let database = Database::open(self.mount, self.options)?;
        let state = database.begin_write()?;
        database.delete_staged_chunks(state)?;
        if self.replica.sequence != state.sequence {
            self.replica.load(&database, state)?;
        }
        above::record(self.replica, &database)?;
        database.commit()?;

        let replica = &*self.replica;
        self.roots.retain(|root| root.is_new || replica.root(&root.folder).is_some());
        for topic in [Topic::Skipped, Topic::Excluded, Topic::Costly] {
            replica.notices.retain(topic, |_| false);
        }
        for folder in &replica.selection.folders {
            if self.roots.iter().all(|root| root.folder.key != folder.key) {
                let text = format!(
                    "{} is no longer replicated, because of `quorumlite files forget`: restart \
                     `run` without its --files",
                    folder.path.display()
                );
                replica.notices.set(Topic::Skipped, &folder.path, text);
            }
        }
        Ok(Session { database, watched: Watched::default() })
    }

    /// Gives up some of the deleted files. Returns whether there were any.
    fn make_room(&self) -> Result<bool> {
        let database = Database::open(self.mount, self.options)?;
        let state = database.begin_write()?;
        database.delete_staged_chunks(state)?;
        database.commit()?;
        trash::purge(&database, Pressure::Full)
    }

    /// `rm -r` deletes the files before their folder, so some of that may be replicated by the time
    /// that `root` is missing.
    fn undo_removal(&mut self, root: &Root) -> Result<()> {
        let Session { database, .. } = self.connect()?;
        let Some(id) = self.replica.root(&root.folder).map(|entry| entry.id) else { return Ok(()) };
        let is_deleting = self.events.after(0).iter().any(|event| event.action == Action::Deleted);
        if is_deleting || self.replica.tree.children(id).next().is_none() {
            let restored = trash::restore(
                &database,
                &mut self.replica.tree,
                id,
                self.deletions.start_of_removal(),
            );
            self.replica.unload();
            restored?;
        }
        Ok(())
    }
}

/// Whether trying again may succeed. The supervisor ends an instance whose outage lasts.
fn may_pass(error: &Error) -> bool {
    let is_local_fault =
        matches!(error.code(), ErrorCode::InstanceReplaced | ErrorCode::DatabaseUnavailable);
    let is_transient = error.retryable() || error.effect() == Effect::Unknown;
    (is_transient || error.kind() == ErrorKind::Timeout) && !is_local_fault
}
