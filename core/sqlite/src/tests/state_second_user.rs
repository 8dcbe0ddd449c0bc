//! Another connection from the same SQLite library finds the database locked.

use std::time::Duration;

use rusqlite::{Connection, ErrorCode, OpenFlags};

use super::state_support::*;

fn is_locked(result: rusqlite::Result<()>) -> bool {
    matches!(result, Err(e) if e.sqlite_error_code() == Some(ErrorCode::DatabaseBusy))
}

#[test]
fn a_second_connection_finds_the_file_locked() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)", "INSERT INTO t VALUES (1)"]).unwrap();
    let path = r.db.shared.files.main.clone();
    for flags in [OpenFlags::default(), OpenFlags::SQLITE_OPEN_READ_ONLY] {
        let other = Connection::open_with_flags(&path, flags).unwrap();
        other.busy_timeout(Duration::ZERO).unwrap();
        for sql in ["SELECT * FROM t", "PRAGMA journal_mode = DELETE", "DELETE FROM t"] {
            assert!(is_locked(other.execute_batch(sql)), "{sql}");
        }
        drop(other);
        // Closing that connection removed neither the WAL nor the lock.
        r.execute(&["INSERT INTO t VALUES (2)"]).unwrap();
        assert!(path.with_extension("replica-wal").exists());
    }
    let mut r = r.reopen();
    assert_eq!(r.count("t"), 3);
    r.execute(&["INSERT INTO t VALUES (3)"]).unwrap();
    // After the node closes, any connection can open the file.
    let Replica { dir, db, writer, .. } = r;
    db.close();
    drop((writer, db));
    let other = Connection::open(&path).unwrap();
    assert_eq!(other.query_row("SELECT count(*) FROM t", [], |row| row.get(0)), Ok(4));
    let in_use = crate::Database::open(dir.path()).err().unwrap();
    assert_eq!(in_use.code(), "CONFIG_DATABASE_IN_USE");
    drop(other);
    crate::Database::accept_external_checkpoint(dir.path()).unwrap();
    assert_eq!(Replica::open(dir, Default::default()).count("t"), 4);
}
