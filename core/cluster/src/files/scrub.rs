//! The scrub: each node regularly reads all of its pages, so that damage is found before they are needed.
//!
//! A page that fails its checksum is repaired from another node. Damage that SQLite's `quick_check` finds
//! in sound pages came with a commit, so every replica has it and it is only reported.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::Result;
use quorumlite_base::host::files;
use quorumlite_sqlite::{Connection, quick_check};
use quorumlite_vfs::Options;

use crate::databases::Databases;

/// Has the time of the last scrub in Unix seconds, so that restarts do not postpone the next. It is not
/// synced: losing it only delays one.
const TIME_FILE: &str = "state/scrubbed";
/// An overdue scrub waits this long after the start.
const OVERDUE_DELAY: Duration = Duration::from_secs(60);

impl Databases {
    /// Runs until it is dropped.
    pub(crate) async fn keep_scrubbing(self: &Arc<Self>, interval: Duration) {
        let file = self.store.places().dir().join(TIME_FILE);
        let since = {
            let file = file.clone();
            blocking(move || Ok(time_since_scrub(&file))).await.unwrap_or_default()
        };
        env::sleep(interval.saturating_sub(since).max(interval.min(OVERDUE_DELAY))).await;
        loop {
            let this = self.clone();
            let file = file.clone();
            let cancel = Cancel::new();
            // Closing cancels the scrub, and waits until it has left the files.
            let _on_drop = cancel.on_drop();
            let token = self.sessions.0.token();
            let cancel = Cancel::child([&cancel, &self.closing]);
            let scrub = move || {
                let _token = token;
                record_time(&file);
                this.scrub(&cancel)
            };
            if let Err(error) = blocking(scrub).await {
                tracing::warn!(%error, "a scrub has not verified all pages");
                self.scrub_failures.fetch_add(1, Ordering::Relaxed);
            }
            self.activity.send_replace(());
            env::sleep(interval).await;
        }
    }

    /// Continues after a failure, and returns the first. Blocks.
    fn scrub(&self, cancel: &Cancel) -> Result<()> {
        let system = self.replica.consensus.database();
        let mut damage = None;
        let index = system.applied_index();
        let mut result = system.image().and_then(|image| image.scan(cancel, |_| Ok(())));
        for (name, _) in self.store.catalog() {
            let mut check = || {
                cancel.reason().map_or_else(|| self.store.repair().scrub(&name), Err)?;
                let options = Options { consistency: Consistency::None, ..Options::default() };
                if let Some(found) =
                    quick_check(&mut Connection::open(&self.mount, &name, options)?, cancel)?
                {
                    tracing::error!(database = name, found, "a database is damaged on all nodes");
                    damage = Some(format!(
                        "SQLite finds damage in the database {name:?}, which all nodes share ({found}): \
                         repair it with REINDEX or load(), or restore a backup from before the damage"
                    ));
                }
                Ok(())
            };
            result = result.and(check());
        }
        if result.is_ok() && damage.is_none() {
            self.checked_index.store(index, Ordering::Release);
        }
        self.replica.file_faults.findings.send_modify(|it| it.shared_damage = damage);
        result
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
    if let Err(error) = files::create(file).and_then(|mut it| write!(it, "{}", unix_seconds())) {
        tracing::debug!(%error, "cannot store the time of a scrub");
    }
}

fn unix_seconds() -> u64 {
    env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
