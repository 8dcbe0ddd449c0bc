//! Opens a [`Database`] together with its [`Writer`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::host::memory_folder::MemoryFolder;
use rusqlite::Connection;

use crate::apply::writer::Writer;
use crate::exec::{connection, tokens};
use crate::feature_versions::FeatureVersions;
use crate::feeds::capture::Capture;
use crate::feeds::store::{has_feeds, states};
use crate::policy::analyze;
use crate::policy::schema::{has_references, has_virtual_tables, uses_changes};
use crate::runtime::{budget, internal};
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta;
use crate::state::meta::Applied;
use crate::state::settings::Switches;
use crate::storage::checkpointer::Checkpointer;
use crate::storage::database::{Database, Shared};
use crate::storage::integrity::IntegrityCache;
use crate::storage::verify::track_wal;
use crate::vfs::disk;
use crate::vfs::file_lock::FileLock;
use crate::vfs::file_names::FileNames;
use crate::vfs::paths::Files;
use crate::watchdog::crash_marker::CrashMarker;

impl Database {
    /// Opens or creates the database in the data directory `dir`. The caller must hold the
    /// directory lock, since a database may be open only once.
    ///
    /// # Errors
    /// `Corruption` if the file is corrupt or not a replica; `Unavailable` on disk errors.
    pub fn open(dir: &Path) -> Result<(Database, Writer)> {
        Database::open_with(dir, Limits::default())
    }

    pub(crate) fn open_with(dir: &Path, limits: Limits) -> Result<(Database, Writer)> {
        let files = Files::prepare(dir)?;
        files.complete_repair()?;
        let lock = Arc::new(FileLock::take(&files.main)?);
        files.remove_wal_index()?;
        let (conn, applied, dedup) = open_writer(&files, limits)?;
        let owner = meta::load_owner(&conn)?;
        let virtual_tables = has_virtual_tables(&conn)?;
        let references = has_references(&conn)?;
        let uses_changes = uses_changes(&conn)?;
        let stale_statistics = analyze::read_statistics(&conn)?;
        // Temporary files in memory would save nothing, and have a quota.
        let is_on_disk = !MemoryFolder::is_memory_path(&files.main);
        let capture = Capture::new(is_on_disk.then(disk::name).transpose()?);
        let checkpointer = Checkpointer::open(&files.main)?;
        files.sync_dir()?;
        let names = Arc::new(FileNames::of(&files.main, &files.wal)?);
        let mark = CrashMarker::open(dir, applied.index());
        let shared = Arc::new(Shared::new(files, names, checkpointer, &applied, &mark, &lock));
        shared.watch_checksums();
        shared.readers.require_files(shared.names.clone());
        shared.publish_feeds(states(&conn)?);
        shared.tokens.send_replace(tokens::load_all(&conn)?);
        shared.lease_ages.observe_all(&conn)?;
        let mut writer = Writer {
            shared: shared.clone(),
            conn: Some(conn),
            dedup,
            capture,
            changed_tokens: Vec::new(),
            changed_locks: BTreeSet::new(),
            applied,
            stale_statistics,
            new_statistics: false,
            virtual_tables,
            references,
            uses_changes,
            savepoint_countdown: 0,
            budget: budget::DEFAULT_STEPS,
            stale_settings: true,
            switches: Switches::default(),
            has_chunks: false,
            mark,
            pause: Default::default(),
            voids: BTreeSet::new(),
            expected: Default::default(),
            owner,
            feature_versions: FeatureVersions::default(),
            lock,
            integrity_cache: IntegrityCache::default(),
        };
        writer.publish_halted();
        writer.publish_settings()?;
        shared.health.persist_in(&shared.files.folder);
        shared.readers.require_sound(shared.health.clone());
        let database = Database { shared };
        if is_on_disk && !database.has_checksums() {
            tracing::info!("this database has no page checksums: VACUUM adds them");
        }
        Ok((database, writer))
    }
}

/// Opens the write connection and loads the state machine's internal tables.
pub(crate) fn open_writer(
    files: &Files,
    limits: Limits,
) -> Result<(Connection, Applied, DedupTable)> {
    let conn = connection::open_writer(&files.main)?;
    track_wal(&conn, files)?;
    if !Applied::exists(&conn)? {
        internal::run(&conn, "BEGIN IMMEDIATE")?;
        Applied::create(&conn)?;
        internal::run(&conn, "COMMIT")?;
    }
    let applied = Applied::load(&conn)?;
    // This fails if there are feeds that this build cannot record.
    has_feeds(&conn)?;
    let dedup = DedupTable::load(&conn, limits)?;
    Ok((conn, applied, dedup))
}
