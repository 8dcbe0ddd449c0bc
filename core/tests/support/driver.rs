//! Connections like those of an application's own SQLite driver. Their calls block.

use std::time::Duration;

use quorumlite::driver::VFS_NAME;
use quorumlite::{Consistency, Database};
use rusqlite::{Connection, OpenFlags};

use super::TEST_TIMEOUT;

/// SQLite ends a transaction with other calls of the VFS in each of these.
pub const JOURNAL_MODES: [&str; 2] = ["DELETE", "WAL"];

/// A connection with a driver's default options.
pub fn open(database: &Database) -> Connection {
    open_with(database, Consistency::Acknowledged, TEST_TIMEOUT)
}

/// `timeout` limits its waits for other nodes.
pub fn open_with(database: &Database, consistency: Consistency, timeout: Duration) -> Connection {
    let file = quorumlite::driver::file(database, None, None).expect("the node is open");
    let db = Connection::open_with_flags_and_vfs(file.path, OpenFlags::default(), VFS_NAME);
    let db = db.expect("a connection");
    db.busy_timeout(TEST_TIMEOUT).expect("a busy handler");
    set_options(&db, database, consistency, timeout);
    db
}

pub fn set_options(
    db: &Connection,
    database: &Database,
    consistency: Consistency,
    timeout: Duration,
) {
    let file = quorumlite::driver::file(database, Some(consistency), Some(timeout));
    db.query_row(&file.expect("the node is open").pragma, [], |_| Ok(())).expect("valid options");
}

pub fn set_journal_mode(database: &Database, mode: &str) {
    open(database).pragma_update(None, "journal_mode", mode).expect("a journal mode");
}
