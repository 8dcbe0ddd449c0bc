//! [`Scrubber`]: each node regularly reads all of its pages, so that damage is found before they
//! are needed.
//!
//! A page that fails its checksum is repaired from another node. Damage that SQLite's `quick_check`
//! finds in sound pages came with a commit, so every replica has it and it is only reported.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::Result;
use quorumlite_base::host::files;
use quorumlite_sqlite::{Connection, quick_check};
use quorumlite_vfs::{Mount, Options};
use tokio_util::task::TaskTracker;

use super::checks::Checker;
use super::context::Context;

/// Has the time of the last scrub in Unix seconds, so that restarts do not postpone the next. It is
/// not synced: losing it only delays one.
const TIME_FILE: &str = "state/scrubbed";
/// An overdue scrub waits this long after the start.
const OVERDUE_DELAY: Duration = Duration::from_secs(60);

pub(crate) struct Scrubber {
    context: Context,
    mount: Arc<Mount>,
    checker: Arc<Checker>,
    /// Interrupts a scrub.
    closing: Cancel,
    checked_index: AtomicU64,
    failures: AtomicU64,
}

impl Scrubber {
    pub(super) fn new(
        context: &Context,
        mount: &Arc<Mount>,
        checker: &Arc<Checker>,
    ) -> Arc<Scrubber> {
        Arc::new(Scrubber {
            context: context.clone(),
            mount: mount.clone(),
            checker: checker.clone(),
            closing: Cancel::new(),
            checked_index: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        })
    }

    /// See `Status::checked_index`.
    pub(crate) fn checked_index(&self) -> u64 {
        self.checked_index.load(Ordering::Acquire)
    }

    /// How many scrubs have not verified all pages.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Interrupts the running scrub, and all later ones.
    pub(crate) fn close(&self) {
        self.closing.close();
    }

    /// Runs until it is dropped. A scrub counts among `tasks` while it uses the files.
    pub(crate) async fn run(self: &Arc<Self>, interval: Duration, tasks: &TaskTracker) {
        let file = self.context.store.places().dir().join(TIME_FILE);
        let since = {
            let file = file.clone();
            blocking(move || Ok(time_since_scrub(&file))).await.unwrap_or_default()
        };
        env::sleep(interval.saturating_sub(since).max(interval.min(OVERDUE_DELAY))).await;
        loop {
            let dropped = Cancel::new();
            let _on_drop = dropped.on_drop();
            let token = tasks.token();
            let cancel = Cancel::child([&dropped, &self.closing]);
            let scrubber = self.clone();
            let file = file.clone();
            let scrub = move || {
                let _token = token;
                record_time(&file);
                scrubber.scrub(&cancel)
            };
            if let Err(error) = blocking(scrub).await {
                tracing::warn!(%error, "a scrub has not verified all pages");
                self.failures.fetch_add(1, Ordering::Relaxed);
            }
            self.checker.note_activity();
            env::sleep(interval).await;
        }
    }

    /// Continues after a failure, and returns the first. Blocks.
    fn scrub(&self, cancel: &Cancel) -> Result<()> {
        let Context { replica, store, .. } = &self.context;
        let system = replica.consensus.system_database();
        let index = system.applied_index();
        let mut result = system.image().and_then(|image| image.scan(cancel, |_| Ok(())));
        let mut damage = None;
        for (name, _) in store.catalog() {
            match self.scrub_database(&name, cancel) {
                Ok(None) => {}
                Ok(Some(description)) => damage = Some(description),
                Err(error) => result = result.and(Err(error)),
            }
        }
        if result.is_ok() && damage.is_none() {
            self.checked_index.store(index, Ordering::Release);
        }
        replica.file_faults.findings.send_modify(|findings| findings.shared_damage = damage);
        result
    }

    /// Verifies the pages of `name`, and describes any damage that all nodes share. Blocks.
    fn scrub_database(&self, name: &str, cancel: &Cancel) -> Result<Option<String>> {
        if let Some(reason) = cancel.reason() {
            return Err(reason);
        }
        self.context.store.repair().scrub(name)?;
        let options = Options { consistency: Consistency::None, ..Options::default() };
        let mut connection = Connection::open(&self.mount, name, options)?;
        let Some(found) = quick_check(&mut connection, cancel)? else { return Ok(None) };
        tracing::error!(database = name, found, "a database is damaged on all nodes");
        Ok(Some(format!(
            "SQLite finds damage in the database {name:?}, which all nodes share ({found}): repair \
             it with REINDEX or load(), or restore a backup from before the damage"
        )))
    }
}

/// The first call starts the count.
fn time_since_scrub(file: &Path) -> Duration {
    let last = std::fs::read_to_string(file).ok().and_then(|text| text.parse::<u64>().ok());
    if last.is_none() {
        record_time(file);
    }
    // A clock that was far ahead must not suspend scrubs.
    Duration::from_secs(last.map_or(0, |last| unix_seconds().abs_diff(last)))
}

fn record_time(file: &Path) {
    let written = files::create(file).and_then(|mut file| write!(file, "{}", unix_seconds()));
    if let Err(error) = written {
        tracing::debug!(%error, "cannot store the time of a scrub");
    }
}

fn unix_seconds() -> u64 {
    env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
