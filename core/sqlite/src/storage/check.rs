//! Checking the database of a directory that no node has open.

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

/// The most problems that one check lists.
const PROBLEMS: usize = 100;

/// What a check of the database found.
#[derive(Debug, Default)]
pub struct CheckedDatabase {
    /// The applied state; `None` if there is no database, or nothing in it yet.
    pub applied: Option<Applied>,
    /// The ID of the data directory, if stored.
    pub owner: Option<Owner>,
    /// What is wrong with it.
    pub problems: Vec<Error>,
}

/// Checks the database in `dir`, a node's directory, which the caller has locked: every page, and
/// what the node keeps in it. Content is not changed; SQLite may end what a crash interrupted.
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
    checked.problems.extend(problems.into_iter().take(PROBLEMS).map(damaged));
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
