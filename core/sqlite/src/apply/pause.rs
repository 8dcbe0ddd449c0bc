//! The [`Writer`]'s handling of faults from which a running node recovers: a full disk and damage.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::ffi;

use crate::apply::writer::{Writer, connection};
use crate::runtime::internal;
use crate::state::record::CommandResult;
use crate::storage::database::Database;
use crate::vfs::disk_full::is_disk_full;
use crate::vfs::paths::remove_with_journals;

/// While space is plentiful, it is measured after this many written pages or this much time.
const MEASURE_PAGES: u32 = 64;
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

impl Writer {
    /// Prepares another attempt after `error`. Returns false if the node must stop instead.
    pub(crate) fn recover_from(&mut self, error: &Error) -> bool {
        if self.shared.check().and_then(|()| self.shared.names.check()).is_err() {
            return false;
        }
        let is_damage = error.kind() == ErrorKind::Corruption;
        if is_damage {
            self.shared.health.report_damage(format!("{}: {}", error.code(), error.message()));
        }
        let is_recoverable = match error.code() {
            _ if is_damage || is_disk_full(error) => true,
            code if code.starts_with("SQLITE_IOERR") || code == "DISK_ERROR" => false,
            // A pause ended a wait or prevented a commit, and may be over already.
            "REPLICA_DAMAGED" => true,
            "CLOSED" if !self.shared.watchdog.is_closed() => true,
            _ => {
                let condition = self.shared.health.get();
                condition.damage.is_some() || condition.skips_backlog
            }
        };
        if !is_recoverable || self.roll_back().is_err() {
            return false;
        }
        _ = remove_with_journals(&self.shared.files.incoming);
        // The error may have come from COMMIT, or just after it.
        self.shared.watchdog.stopped_at(self.applied.index());
        self.shared.publish_committing(&self.applied);
        self.shared.publish_applied(&self.applied);
        self.mark.ended(self.applied.index());
        self.mark.clear();
        true
    }

    /// The results of entry `index`, which the last failed call committed. Empty if unknown.
    pub fn take_committed(&mut self, index: u64) -> Vec<CommandResult> {
        self.pause.committed.remove(&index).unwrap_or_default()
    }

    /// Updates [`Database::usage`] after a commit if that is due, and truncates a WAL that takes
    /// too much of the remaining space.
    pub fn measure_space(&mut self) {
        if let Err(error) = self.try_measure_space() {
            // The next transaction reads the same page, and reports the fault.
            tracing::debug!(%error, "cannot count the database's pages");
        }
    }

    fn try_measure_space(&mut self) -> Result<()> {
        let conn = connection(&self.conn)?;
        let written = internal::status(conn, ffi::SQLITE_DBSTATUS_CACHE_WRITE)?;
        let is_near_limit = self.shared.space.usage.lock().is_near_limit();
        if let Some((at, before)) = self.pause.measured
            && (1..MEASURE_PAGES).contains(&written.wrapping_sub(before).cast_unsigned())
            && env::since(at) < MEASURE_INTERVAL
            && !is_near_limit
        {
            return Ok(());
        }
        // A read would disturb a full checkpoint. Wait for it only if no write may follow.
        let lock = &self.shared.write_lock;
        let Some(guard) = lock.try_lock().or_else(|| is_near_limit.then(|| lock.lock())) else {
            return Ok(());
        };
        self.pause.measured = Some((env::now(), written));
        let number = |sql: &str| {
            internal::with(conn, sql, |s| s.query_row([], |row| row.get::<_, u32>(0)))
                .map(u64::from)
        };
        let page = number("PRAGMA page_size")?;
        let size = number("PRAGMA page_count")? * page;
        let used = size.saturating_sub(number("PRAGMA freelist_count")? * page);
        drop(guard);
        {
            let mut usage = self.shared.space.usage.lock();
            (usage.size, usage.used, usage.ran_out) = (size, used, false);
        }
        let database = Database { shared: self.shared.clone() };
        if database.measure_disk().needs_truncation() {
            database.shrink_wal();
        }
        if database.usage().needs_maintenance() {
            database.space_task().notify_one();
        }
        Ok(())
    }
}
