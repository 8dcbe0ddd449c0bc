//! Offline checks of a data directory's database.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::OpenFlags;

use crate::exec::connection::prepare_to_check;
use crate::runtime::{error, internal};
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta;
use crate::state::meta::{Applied, Owner};
use crate::storage::integrity;
use crate::storage::verify::{check_recovery, verify_step};
use crate::vfs::disk;
use crate::vfs::file_lock::FileLock;
use crate::vfs::paths::{Files, absolute};

/// The maximum number of page problems reported.
const MAX_PROBLEMS: usize = 100;

/// The result of [`check_database`].
#[derive(Debug, Default)]
pub struct CheckedDatabase {
    /// The applied state; `None` if there is no database, or nothing in it yet.
    pub applied: Option<Applied>,
    /// The ID of the data directory, if stored.
    pub owner: Option<Owner>,
    /// The problems found.
    pub problems: Vec<Error>,
}

/// Checks all pages and internal tables in the data directory `dir`, which the caller has locked.
/// The data is not changed, but SQLite may run crash recovery.
pub fn check_database(dir: &Path) -> CheckedDatabase {
    let mut checked = CheckedDatabase::default();
    if let Err(problem) = check(&Files::in_directory(dir), &mut checked) {
        let is_mismatch = problem.code() == "SQLITE_IOERR_DATA";
        checked.problems.push(if is_mismatch {
            damaged(problem.message().into())
        } else {
            problem
        });
    }
    checked
}

fn check(files: &Files, checked: &mut CheckedDatabase) -> Result<()> {
    let main = &files.main;
    if !main.exists() {
        return Ok(());
    }
    let _lock = FileLock::take(main)?;
    // Opening would create a WAL, and so hide this from the next start.
    if files.has_lost_wal() {
        return Err(damaged("another program has removed its write-ahead log".into()));
    }
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = rusqlite::Connection::open_with_flags_and_vfs(absolute(main)?, flags, disk::name()?)
        .map_err(error::internal)?;
    prepare_to_check(&conn)?;
    // After a crash during its creation, the file may not be in WAL mode yet.
    let mode: String =
        internal::with(&conn, "PRAGMA journal_mode", |s| s.query_row([], |row| row.get(0)))?;
    if mode == "wal"
        && let Some(checksums) = check_recovery(&conn, files)?
    {
        let mut step = 0;
        while verify_step(&conn, &checksums, step)? {
            step += 1;
        }
    }
    let problems = integrity::problems(&conn).map_err(|e| e.context(main.display()))?;
    checked.problems.extend(problems.into_iter().take(MAX_PROBLEMS).map(damaged));
    if Applied::exists(&conn)? {
        checked.applied = Some(Applied::load(&conn)?);
        checked.owner = meta::load_owner(&conn)?;
        DedupTable::load(&conn, Limits::default())?;
    }
    Ok(())
}

fn damaged(line: String) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_DATABASE",
        format!(
            "the database file is damaged: {line}. Open the node to repair it from its cluster; \
             if there is no healthy majority, restore a backup"
        ),
    )
}
