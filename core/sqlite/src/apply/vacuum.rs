//! Builds the file that replaces the database in a VACUUM.
//!
//! Unlike plain VACUUM, SQLite's `VACUUM INTO` keeps every rowid. It also copies the internal
//! tables, so feeds, keys, locks and a load in progress are unaffected.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files::File;
use rusqlite::ffi;

use crate::apply::load::finish_image;
use crate::apply::load_step::VACUUMED;
use crate::apply::writer::{Writer, connection};
use crate::exec::connection::prepare_to_check;
use crate::feature_versions::MAINTENANCE_FEATURE_VERSION;
use crate::runtime::error::is_deterministic;
use crate::runtime::internal::sqlite_io_error;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{error, internal};
use crate::state::meta;
use crate::state::meta::Applied;
use crate::state::record::CommandResult;
use crate::state::storage_pragmas::{auto_vacuum, next_auto_vacuum};
use crate::storage::copy::{check_free_space, vacuum_replica_into};
use crate::storage::private_copy;
use crate::storage::private_copy::with_copy;
use crate::vfs::paths::{absolute, disk_error, remove_with_journals};

impl Writer {
    /// The result of the VACUUM `id`, or `None` if it has to run.
    pub(super) fn known_vacuum_result(&self, id: u64) -> Result<Option<CommandResult>> {
        if self.applied.feature_version() < MAINTENANCE_FEATURE_VERSION {
            let message = "VACUUM needs a newer feature version: upgrade all members";
            return Ok(Some(Err(Error::config("CONFIG_FEATURE", message))));
        }
        let is_retry = meta::integer(connection(&self.conn)?, VACUUMED)? == Some(id.cast_signed());
        Ok(is_retry.then(|| Ok(Vec::new())))
    }

    /// Writes the compacted database to `image`. The inner error is the same on every replica.
    pub(super) fn build_vacuumed(
        &self,
        image: &Path,
        applied: &Applied,
        id: u64,
        cancel: &Cancel,
    ) -> Result<Result<()>> {
        match with_deep_stack(|| self.compact(image, cancel)).map_err(error::internal)? {
            // An error that the schema causes must not stop every node.
            Err(refusal) if is_deterministic(&refusal) => return Ok(Err(refusal)),
            compacted => compacted?,
        }
        with_copy(image, cancel, prepare_to_check, |new| {
            internal::run(new, "BEGIN")?;
            meta::put(new, VACUUMED, id.cast_signed())?;
            finish_image(new, applied).map(Ok)
        })
    }

    fn compact(&self, image: &Path, cancel: &Cancel) -> Result<()> {
        // The reader gate does not cover this connection, so checkpoints must treat it as a write.
        let _write = self.shared.write_lock.lock();
        let source = private_copy::open(&absolute(&self.shared.files.main)?, cancel)?;
        prepare_to_check(&source)?;
        let mode = next_auto_vacuum(&source)?;
        // In the other cases the mode is already set, and the PRAGMA would write to the source.
        if (mode == 0) != (auto_vacuum(&source)? == 0) {
            internal::batch(&source, &format!("PRAGMA auto_vacuum = {mode}"))?;
        }
        let number = |sql: &str| -> Result<u64> {
            internal::with(&source, sql, |s| s.query_row([], |row| row.get::<_, u32>(0)))
                .map(u64::from)
        };
        let pages = number("PRAGMA page_count")?.saturating_sub(number("PRAGMA freelist_count")?);
        remove_with_journals(image)?;
        let file = File::create(image).map_err(|e| disk_error("create", image, e))?;
        // Filling the disk with the new file would leave no room for the log.
        check_free_space(&file, pages * number("PRAGMA page_size")?)
            .map_err(|e| sqlite_io_error("VACUUM failed", ffi::SQLITE_FULL).with_source(e))?;
        drop(file);
        vacuum_replica_into(&source, image)
    }
}
