//! Offline checks of a data directory's database.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::OpenFlags;

use crate::exec::connection::prepare_to_check;
use crate::runtime::error;
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta;
use crate::state::meta::{Applied, Owner};
use crate::storage::integrity;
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
    if let Err(problem) = check(&Files::in_directory(dir).main, &mut checked) {
        checked.problems.push(problem);
    }
    checked
}

fn check(main: &Path, checked: &mut CheckedDatabase) -> Result<()> {
    if !main.exists() {
        return Ok(());
    }
    let _lock = FileLock::take(main)?;
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = rusqlite::Connection::open_with_flags_and_vfs(absolute(main)?, flags, disk::name()?)
        .map_err(error::internal)?;
    prepare_to_check(&conn)?;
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
            "the database file is damaged: {line}. Restore this node: remove its directory and let \
             it join the cluster again"
        ),
    )
}
